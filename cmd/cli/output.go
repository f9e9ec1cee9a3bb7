package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"k8s.io/client-go/util/jsonpath"
)

// objectOutputs are the -o formats for commands that print objects.
const objectOutputs = "wide json yaml name jsonpath"

// printJSON prints a value as JSON, with the indentation of kubectl.
func printJSON(w io.Writer, value any) error {
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "    ")
	return encoder.Encode(value)
}

// printJSONPath prints what a template selects from a JSON value. As in kubectl, a template with
// a single expression needs no braces.
func printJSONPath(w io.Writer, template string, value []byte) error {
	if template == "" {
		return fmt.Errorf("-o jsonpath needs a template, as in -o jsonpath='{.status.phase}'")
	}
	path := jsonpath.New("output").AllowMissingKeys(true)
	if err := path.Parse(relaxed(template)); err != nil {
		return fmt.Errorf("-o jsonpath=%s: %w", template, err)
	}
	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber()
	var data any
	if err := decoder.Decode(&data); err != nil {
		return err
	}
	var b bytes.Buffer
	if err := path.Execute(&b, numbers(data)); err != nil {
		return fmt.Errorf("-o jsonpath=%s: %w", template, err)
	}
	_, err := w.Write(b.Bytes())
	return err
}

// numbers converts each json.Number in value to a Go number, so that jsonpath filters can compare
// it. Integers become int64, so that they are printed exactly. Other numbers become float64.
func numbers(value any) any {
	switch v := value.(type) {
	case json.Number:
		if i, err := v.Int64(); err == nil {
			return i
		}
		f, _ := v.Float64() // a number out of range becomes infinity
		return f
	case map[string]any:
		for name := range v {
			v[name] = numbers(v[name])
		}
	case []any:
		for i := range v {
			v[i] = numbers(v[i])
		}
	}
	return value
}

// relaxed completes a template that was written without braces or without its first dot. For
// example, "status.phase" becomes "{.status.phase}".
func relaxed(template string) string {
	if strings.Contains(template, "{") {
		return template
	}
	if !strings.ContainsAny(template[:1], ".[$") {
		template = "." + template
	}
	return "{" + template + "}"
}

// table prints rows as aligned columns, as kubectl does. Empty cells are printed as <none>.
type table struct {
	header []string
	rows   [][]string
	widths []int // the minimum width of each column; optional
}

func newTable(header ...string) *table { return &table{header: header} }

func (t *table) add(cells ...string) { t.rows = append(t.rows, cells) }

// print writes the table to w.
func (t *table) print(w io.Writer, noHeaders bool) {
	lines := make([][]string, 0, len(t.rows)+1)
	if !noHeaders {
		lines = append(lines, t.header)
	}
	var b strings.Builder
	columns := tabwriter.NewWriter(&b, 0, 0, 3, ' ', 0)
	for _, line := range append(lines, t.rows...) {
		for i, cell := range line {
			cell = orNone(cell)
			if i < len(line)-1 {
				if t.widths != nil {
					cell = fmt.Sprintf("%-*s", t.widths[i], cell)
				}
				cell += "\t"
			}
			io.WriteString(columns, cell)
		}
		io.WriteString(columns, "\n")
	}
	columns.Flush()
	io.WriteString(w, b.String())
}

// printTable prints a table to standard output, without its header if --no-headers is set.
func (a *app) printTable(t *table) error {
	noHeaders, err := a.settings.NoHeaders()
	if err == nil {
		t.print(a.stdout, noHeaders)
	}
	return err
}

// indented writes the table indented by two spaces, with a row of dashes under the column headers.
func (t *table) indented(b *strings.Builder) {
	rule := make([]string, len(t.header))
	for i, name := range t.header {
		rule[i] = strings.Repeat("-", utf8.RuneCountInString(name))
	}
	ruled := table{header: t.header, rows: append([][]string{rule}, t.rows...)}
	var text strings.Builder
	ruled.print(&text, false)
	for line := range strings.Lines(text.String()) {
		b.WriteString("  " + strings.TrimRight(line, " \n") + "\n")
	}
}
