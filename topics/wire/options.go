package wire

import (
	"bytes"
	"math"
	"strconv"
	"time"

	"github.com/wiber/wiber/topics/batch"
)

// option describes an option that a request may have. An option is written as name=value or, if it
// is a flag, as its name alone.
type option struct {
	name  string
	verbs uint32 // bit set of the verbs that accept the option
	read  func(p *parser, name, value []byte)
}

func isFlag(name string) bool {
	return name == "noack" || name == "reverse" || name == "anyheaders" || name == "batch" || name == "batches"
}

// headerPrefix starts the name of an option that sets a message header.
const headerPrefix = "hdr."

var options = [...]option{
	{"key", 1 << Pubn, func(p *parser, _, v []byte) { p.q.Key = v }},
	{"id", 1 << Pubn, func(p *parser, name, v []byte) { p.q.ID = p.bounded(name, v, MaxIDBytes) }},
	{"p", 1 << Pubn, (*parser).producerName},
	{"seq", 1 << Pubn, func(p *parser, name, v []byte) { p.q.Seq = p.count(name, v) }},
	{"epoch", 1 << Pubn, func(p *parser, name, v []byte) { p.q.Epoch, p.hasEpoch = p.uint(name, v), true }},
	{"lam", 1 << Pubn, func(p *parser, name, v []byte) { p.q.Lamport = p.uint(name, v) }},
	{"timeout", 1<<Pubn | 1<<Producer, func(p *parser, name, v []byte) { p.q.Timeout = p.duration(name, v, MaxTimeout, "10s") }},
	{"noack", 1 << Pubn, func(p *parser, _, _ []byte) { p.q.NoAck = true }},
	{"tag", 1 << Pubn, func(p *parser, name, v []byte) { p.q.Tag = string(p.bounded(name, v, MaxTagBytes)) }},
	{"uid", 1<<Pubn | 1<<Producer | 1<<Sub, (*parser).uids},
	{"partitions", 1 << Pubn, (*parser).partitions},
	{"restore", 1 << Pubn, (*parser).restored},
	{"gap", 1 << Pubn, func(p *parser, name, v []byte) { p.q.Gap = p.count(name, v) }},
	{"batch", 1 << Pubn, func(p *parser, _, _ []byte) { p.q.Batches = true }},
	{"created", 1 << Pubn, (*parser).created},
	{"null", 1 << Pubn, (*parser).null},
	{"anyheaders", 1 << Pubn, func(p *parser, _, _ []byte) { p.q.AnyHeaders = true }},
	{"from", 1<<Sub | 1<<History, (*parser).from},
	{"until", 1 << History, func(p *parser, name, v []byte) { p.q.Until = parsed(p, name, v, ParsePosition) }},
	{"last", 1 << History, func(p *parser, name, v []byte) { p.q.Last = p.count(name, v) }},
	{"limit", 1<<Sub | 1<<History, func(p *parser, name, v []byte) { p.q.Limit = p.count(name, v) }},
	{"maxbytes", 1 << History, func(p *parser, name, v []byte) { p.q.MaxBytes = p.count(name, v) }},
	{"maxvalue", 1<<Sub | 1<<History, func(p *parser, name, v []byte) { p.q.MaxValue = p.count(name, v) }},
	{"reverse", 1 << History, func(p *parser, _, _ []byte) { p.q.Reverse = true }},
	{"batches", 1 << History, func(p *parser, _, _ []byte) { p.q.Batches = true }},
	{"read", 1 << History, func(p *parser, name, v []byte) { p.q.Read = parsed(p, name, v, ParseConsistency) }},
	{"order", 1 << Sub, func(p *parser, name, v []byte) { p.q.ByTime = parsed(p, name, v, parseOrder) }},
	{"maxdelay", 1 << Sub, func(p *parser, name, v []byte) { p.q.MaxDelay = p.duration(name, v, MaxMaxDelay, "200ms") }},
	{headerPrefix, 1 << Pubn, (*parser).header},
}

// optionIndex returns the index of the named option in the table options, or -1 if there is no such
// option.
func optionIndex(name []byte) int {
	for i := range options {
		if string(name) == options[i].name {
			return i
		}
	}
	if bytes.HasPrefix(name, []byte(headerPrefix)) {
		return len(options) - 1
	}
	return -1
}

// options parses the rest of the line as options. Each must be one that the request's verb accepts,
// and may be given only once.
func (p *parser) options() {
	seen := uint32(0)
	for w := p.word(); len(w) > 0; w = p.word() {
		name, value, hasValue := bytes.Cut(w, []byte{'='})
		i := optionIndex(name)
		if i < 0 || options[i].verbs&(1<<p.q.Verb) == 0 {
			p.fail(Syntax, "%s has no option %s", p.q.Verb, quote(string(name)))
			continue
		}
		o := &options[i]
		twice := seen&(1<<i) != 0 && o.name != headerPrefix
		seen |= 1 << i
		switch {
		case twice:
			p.fail(Syntax, "option %s is given twice", quote(string(name)))
		case isFlag(o.name) && hasValue:
			p.fail(Syntax, "option %s takes no value", quote(string(name)))
		case o.name == headerPrefix && !hasValue && p.q.takesAnyHeader():
			p.header(name, nil)
		case !isFlag(o.name) && !hasValue:
			p.fail(Syntax, "option %s needs a value: %s=...", quote(string(name)), name)
		default:
			if v, ok := p.unescaped(name, value); ok {
				o.read(p, name, v)
			}
		}
	}
	p.batches()
	p.gap()
}

// gap checks that gap= describes offsets before a restored message.
func (p *parser) gap() {
	switch q := p.q; {
	case q.Gap == 0:
	case q.Restored == nil || q.Restored.TS == 0 || q.Producer != "":
		p.fail(Syntax, "gap= needs restore= with a stamp, and excludes p=")
	case q.Gap > min(q.Restored.Offset, MaxGap):
		p.fail(Syntax, "gap= is at most the offset of restore=, and at most %d", MaxGap)
	}
}

// batches refuses options that apply to single messages, if the request is about record batches.
func (p *parser) batches() {
	switch q := p.q; {
	case !q.Batches:
	case q.Verb == History && (q.Topic.Partition == AnyPartition || q.Reverse || q.Last != 0 || q.MaxValue != 0):
		p.fail(Syntax, "batches needs a partition, as in orders/0, and excludes reverse, last= and maxvalue=")
	case q.Verb == Pubn && (q.Restored == nil || q.Restored.TS == 0):
		p.fail(Syntax, "batch needs restore= with a stamp")
	case q.Key != nil || q.ID != nil || len(q.Headers) > 0 || q.Producer != "" || q.RecordFields != RecordFields{}:
		p.fail(Syntax, "batch excludes key=, id=, p=, created=, null= and headers")
	}
}

// unescaped decodes the value of an option.
func (p *parser) unescaped(name, value []byte) ([]byte, bool) {
	v, ok := p.r.in.decode(value)
	if !ok {
		p.fail(Syntax, "%s=: write spaces, %%, control characters and non-ASCII bytes as %%XX", name)
	}
	return v, ok
}

func (p *parser) producerName(name, value []byte) {
	p.q.Producer = p.r.in.name(p.bounded(name, value, MaxProducerBytes))
}

// order validates the options of a SUB and fills in the default of maxdelay=.
func (p *parser) order() {
	q := p.q
	switch {
	case !q.ByTime && q.MaxDelay != 0:
		p.fail(Syntax, "maxdelay= requires order=time")
	case q.ByTime && q.MaxDelay == 0:
		q.MaxDelay = DefaultMaxDelay
	}
	if n := len(q.Froms); n > 0 && n != len(q.Topics) {
		p.fail(Syntax, "from= has %d positions for %d topics: give one for all, or one for each", n, len(q.Topics))
	}
}

// from parses the option from=. Its value is a single position. For SUB it may also be a
// comma-separated list with one position per topic.
func (p *parser) from(name, value []byte) {
	n := bytes.Count(value, []byte{','}) + 1
	switch {
	case p.q.Verb != Sub || n == 1:
		p.q.From = parsed(p, name, value, ParsePosition)
		return
	case n > len(p.q.Topics):
		p.fail(Syntax, "from= has %d positions for %d topics: give one for all, or one for each", n, len(p.q.Topics))
		return
	}
	for v := range bytes.SplitSeq(value, []byte{','}) {
		p.q.Froms = append(p.q.Froms, parsed(p, name, v, ParsePosition))
	}
}

// uids parses the option uid=. For PUBN and PRODUCER it is a single uid. For SUB it is either a
// single uid that applies to all topics, or a comma-separated list with one uid per topic.
func (p *parser) uids(name, value []byte) {
	if p.q.Verb != Sub {
		p.q.UIDs = append(p.q.UIDs, p.uint(name, value))
		return
	}
	n, topics := bytes.Count(value, []byte{','})+1, len(p.q.Topics)
	if n != 1 && n != topics {
		p.fail(Syntax, "uid= has %d numbers for %d topics: give one for all, or one for each", n, topics)
		return
	}
	for v := range bytes.SplitSeq(value, []byte{','}) {
		p.q.UIDs = append(p.q.UIDs, p.uint(name, v))
	}
	for len(p.q.UIDs) < topics {
		p.q.UIDs = append(p.q.UIDs, p.q.UIDs[0])
	}
}

// restored parses restore=. For a message from a backup, the value is "offset,ts,eps,lam". The
// value may also be just an offset: the request then has no message, and only advances the
// partition to that offset.
func (p *parser) restored(name, value []byte) {
	parts := bytes.Split(value, []byte{','})
	ok := len(parts) == 4 || len(parts) == 1
	var n [4]uint64
	for i := 0; ok && i < len(parts); i++ {
		if i == 2 && string(parts[i]) == "-1" {
			continue
		}
		n[i], ok = number(parts[i])
	}
	if !ok || n[2] > math.MaxInt32 {
		p.fail(Syntax, "%s=%s is not <offset>,<ts>,<eps>,<lam>, such as 17,1795341600123456,38,12", name, quote(string(value)))
		return
	}
	p.q.Restored = &Restored{Offset: n[0], Stamp: Stamp{TS: n[1], Eps: int64(n[2]), Lamport: n[3]}}
	if len(parts) == 4 && string(parts[2]) == "-1" {
		p.q.Restored.Eps = Unsynchronised
	}
}

func (p *parser) created(name, value []byte) {
	ms, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		p.fail(Syntax, "%s=%s is not a time in milliseconds since 1970", name, quote(string(value)))
	}
	p.q.Created, p.q.HasCreated = ms, true
}

func (p *parser) null(name, value []byte) {
	if p.q.Null = string(value) == "1"; !p.q.Null {
		p.fail(Syntax, "%s=%s: the only value is 1", name, quote(string(value)))
	}
}

// header adds a header to the request. If the option anyheaders or restore= came earlier in the
// line, any header that Kafka allows is accepted.
func (p *parser) header(name, value []byte) {
	n, ok := p.r.in.decode(name[len(headerPrefix):])
	if h := (Header{Name: n, Value: value}); ok && p.q.takesAnyHeader() {
		switch {
		case len(p.q.Headers) >= batch.MaxHeaders:
			p.fail(TooLarge, "a message has at most %d headers", batch.MaxHeaders)
		case p.q.Restored == nil && p.q.ID == nil && isID(h):
			p.fail(Syntax, "the header %s is reserved for id=", batch.IDHeader)
		default:
			p.q.Headers = append(p.q.Headers, h)
		}
		return
	}
	if !ok || len(n) == 0 {
		p.fail(Syntax, "%s=: a header is hdr.<name>=<value>; write spaces, %%, =, control characters and non-ASCII bytes as %%XX", quote(string(name)))
		return
	}
	if string(n) == batch.IDHeader {
		p.fail(Syntax, "the header %s is reserved for id=", batch.IDHeader)
		return
	}
	for i := range p.q.Headers {
		if bytes.Equal(p.q.Headers[i].Name, n) {
			p.fail(Syntax, "option %s is given twice", quote(string(name)))
			return
		}
	}
	if len(p.q.Headers) >= MaxHeaders {
		p.fail(TooLarge, "a message has at most %d headers", MaxHeaders)
		return
	}
	p.q.Headers = append(p.q.Headers, Header{Name: n, Value: value})
}

// isID reports whether readers would take a header for the id of a message that has none.
func isID(h Header) bool {
	return string(h.Name) == batch.IDHeader && len(h.Value) > 0 && len(h.Value) <= MaxIDBytes
}

// parsed parses the value of an option with parse, and records any error in p.
func parsed[T any](p *parser, name, value []byte, parse func(string) (T, *Error)) T {
	v, err := parse(string(value))
	if err != nil {
		p.fail(err.Code, "%s=%s", name, err.Text)
	}
	return v
}

func parseOrder(s string) (byTime bool, err *Error) {
	if s != "offset" && s != "time" {
		return false, Errorf(Syntax, "%s is not offset or time", quote(s))
	}
	return s == "time", nil
}

// bounded returns the value, or records an error if it is empty or longer than the limit most.
func (p *parser) bounded(name, value []byte, most int) []byte {
	if len(value) == 0 || len(value) > most {
		p.fail(Syntax, "%s= has 1 to %d bytes, but this one has %d", name, most, len(value))
		return nil
	}
	return value
}

func (p *parser) duration(name, value []byte, most time.Duration, example string) time.Duration {
	d, err := time.ParseDuration(string(value))
	if err != nil || d <= 0 || d > most {
		p.fail(Syntax, "%s=%s is not a duration above 0 and up to %v, such as %s", name, quote(string(value)), most, example)
	}
	return d
}

func (p *parser) partitions(name, value []byte) {
	n := p.count(name, value)
	if n > MaxPartitions {
		p.fail(Syntax, "partitions=%d: a topic has at most %d", n, MaxPartitions)
	}
	p.q.Partitions = uint32(n)
}

func (p *parser) uint(name, value []byte) uint64 {
	n, ok := number(value)
	if !ok {
		p.fail(Syntax, "%s=%s is not a number", name, quote(string(value)))
	}
	return n
}

// count parses a positive number.
func (p *parser) count(name, value []byte) uint64 {
	n := p.uint(name, value)
	if n == 0 {
		p.fail(Syntax, "%s=%s is not a positive number", name, quote(string(value)))
	}
	return n
}
