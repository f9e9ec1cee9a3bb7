package member

import (
	"strconv"
	"strings"
	"time"
)

// describe returns the line that a busy node logs every ten seconds, for example "3,120 messages
// in, 4 clients, p99 2.1 ms, fsync 0.2 ms". The line covers the time since the sample before. It is
// "" if the node has handled no message in that time.
func (s sample) describe(before sample) string {
	published := s.work.Published.Since(before.work.Published)
	in, stored := published.Count(), s.stored-before.stored
	failed, out := s.work.Failed-before.work.Failed, s.work.Sent-before.work.Sent
	var parts []string
	count := func(n uint64, what string) {
		if n > 0 {
			parts = append(parts, withCommas(n)+" "+what)
		}
	}
	count(in, "in")
	// "in" counts the messages that this node's own clients have published. "stored" also includes
	// those published through other nodes, and is shown only if it is clearly larger.
	if 2*stored > 3*in {
		count(stored, "stored")
	}
	count(out, "out")
	count(failed, "failed")
	switch len(parts) {
	case 0:
		return ""
	case 1: // add the word "messages" only if the line has a single count
		word := " messages "
		if strings.HasPrefix(parts[0], "1 ") {
			word = " message "
		}
		parts[0] = strings.Replace(parts[0], " ", word, 1)
	}
	if clients := s.work.Clients; clients > 0 && in+out+failed > 0 {
		word := "clients"
		if clients == 1 {
			word = "client"
		}
		count(uint64(clients), word)
	}
	if in > 0 {
		parts = append(parts, "p99 "+inWords(published.Quantile(0.99)))
	}
	if syncs := s.syncs.Since(before.syncs); in+stored > 0 && syncs.Count() > 0 {
		parts = append(parts, "fsync "+inWords(syncs.Quantile(0.99)))
	}
	return strings.Join(parts, ", ")
}

// withCommas formats 1234567 as 1,234,567.
func withCommas(n uint64) string {
	s := strconv.FormatUint(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// inWords formats a duration with about two digits: 0.04 ms, 2.1 ms, 350 ms, 1.2 s.
func inWords(d time.Duration) string {
	ms, unit, digits := d.Seconds()*1000, " ms", 0
	switch {
	case ms < 0.1:
		digits = 2
	case ms < 10:
		digits = 1
	case ms >= 1000:
		ms, unit, digits = ms/1000, " s", 1
	}
	return strconv.FormatFloat(ms, 'f', digits, 64) + unit
}
