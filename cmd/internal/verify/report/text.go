package report

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/wiber/wiber/cmd/internal/verify/history"
)

// Text writes the report for a terminal. Its last line is the verdict.
func Text(w io.Writer, r *history.Record, res *history.Result) error {
	s := summarize(r, res)
	var b bytes.Buffer
	table := tabwriter.NewWriter(&b, 0, 0, 3, ' ', 0)
	line := func(format string, args ...any) {
		for i, arg := range args {
			if text, ok := arg.(string); ok {
				args[i] = printable(text)
			}
		}
		fmt.Fprintf(table, format+"\n", args...)
	}
	if len(s.Faults) > 0 {
		line("AT\tFOR\tFAULT\tNODES\tLONGEST PAUSE\tDETAILS")
		for _, f := range s.Faults {
			line("%.1fs\t%.1fs\t%s\t%s\t%.2fs\t%s", f.Start, f.Length(), f.Action, strings.Join(f.Nodes, ","), f.Pause, cmp.Or(f.Notes(), "-"))
		}
		line("")
	}
	if len(s.Violations) > 0 {
		line("%s (%s):", s.ViolationsTitle(), s.Notation())
		for _, v := range s.Violations {
			line("  %s at %.3fs: %s", v.Property, v.At, v.Text)
			for _, o := range v.Operations {
				line("      %.3fs to %.3fs, %s: %s", o.Start, o.End, o.Client, o.Text)
			}
		}
		line("")
	}
	line("PROPERTY\tRESULT\tMEANING")
	for _, p := range s.Properties {
		line("%s\t%s\t%s", p.Name, p.Result(), p.Meaning)
	}
	line("")
	if len(s.Unchecked) > 0 {
		line("Not checked:")
		for _, sentence := range s.Unchecked {
			line("  %s", sentence)
		}
		line("")
	}
	n := s.Counts
	line("Messages: %s acknowledged, %s refused, %s unknown, %s stored; duplicates suppressed: %s", number(n.Acknowledged), number(n.Refused), number(n.Unknown), number(n.Stored), number(n.Suppressed))
	line("Reads: %s, deliveries: %s, commits: %s, faults: %d, leader changes: %d", number(n.Reads), number(n.Deliveries), number(n.Commits), n.Faults, n.LeaderChanges)
	seed := ""
	if s.Seed != nil {
		seed = fmt.Sprintf("seed %d, ", *s.Seed)
	}
	line("%s: %s (%s%.0fs)", strings.ToUpper(s.Headline()), s.Reason, seed, s.Seconds)
	if err := table.Flush(); err != nil {
		return err
	}
	_, err := b.WriteTo(w)
	return err
}

// Headline returns the verdict for people.
func (s *summary) Headline() string {
	return map[string]string{"pass": "Pass", "fail": "Fail", "none": "No verdict"}[s.Verdict]
}

// ViolationsTitle says how many of the violations are shown.
func (s *summary) ViolationsTitle() string {
	total := 0
	for _, p := range s.Properties {
		total += p.Violations
	}
	if total > len(s.Violations) {
		return fmt.Sprintf("The first %d of %s violations", len(s.Violations), number(total))
	}
	return "Violations"
}

// Notation explains how violations name messages and their places.
func (*summary) Notation() string {
	return "3.17 is message 17 of client 3; 2@40 is offset 40 of partition 2"
}

// Result returns the finding in a few words.
func (p property) Result() string {
	switch {
	case p.Violations == 1:
		return "1 violation"
	case p.Violations > 0:
		return number(p.Violations) + " violations"
	case p.Tolerated > 0:
		return number(p.Tolerated) + " tolerated"
	case !p.Checked:
		return "not checked"
	}
	return "ok"
}

// Length returns for how many seconds the fault lasted.
func (f fault) Length() float64 { return f.End - f.Start }

// Notes returns what there is to say about the fault besides its action and nodes.
func (f fault) Notes() string {
	var notes []string
	if f.Detail != "" {
		notes = append(notes, f.Detail)
	}
	if f.Play != "" {
		notes = append(notes, "play "+f.Play)
	}
	if !f.Effective {
		notes = append(notes, "no effect")
	}
	return strings.Join(notes, "; ")
}

// Description returns the action with the notes.
func (f fault) Description() string {
	if notes := f.Notes(); notes != "" {
		return f.Action + " (" + notes + ")"
	}
	return f.Action
}

// number returns n, which is not negative, with commas between thousands.
func number(n int) string {
	text := strconv.Itoa(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// printable escapes line ends and the characters that would control a terminal.
func printable(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
