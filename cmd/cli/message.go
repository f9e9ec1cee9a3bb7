package cli

import (
	"bytes"
	"fmt"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/wiber/wiber/topics/wire"
)

// messageOutputs are the -o formats for commands that print messages.
const messageOutputs = "json value"

// beforeValue separates the fields of a message from its value.
const beforeValue = " | "

// printer prints messages and receipts in the format of -o.
type printer struct {
	out        *output
	format     string      // "", json or value
	tombstones *tombstones // may be nil
	line       []byte      // a buffer that is reused for each line
}

func (p *printer) message(m *wire.Message) {
	p.print(p.tombstones.mark(appendMessage(p.line[:0], m, p.format), m, p.format))
}

// appendMessage appends m without a newline. Depending on format, it appends only the value, a JSON
// object, or readable text.
func appendMessage(b []byte, m *wire.Message, format string) []byte {
	switch format {
	case "value":
		b = append(b, m.Value...)
	case "json":
		b = m.AppendJSON(b)
	default:
		b = appendPlace(b, m.Topic, m.Partition, m.Partitioned, m.Offset)
		if !m.Unstamped {
			b = appendStamp(b, m.TS, m.Eps)
		}
		if m.HasCreated {
			b = time.UnixMilli(m.Created).UTC().AppendFormat(append(b, " created="...), "2006-01-02T15:04:05.000Z07:00")
		}
		if m.Key != nil {
			b = appendField(b, "key", m.Key)
		}
		if m.ID != nil {
			b = appendField(b, "id", m.ID)
		}
		for _, h := range m.Headers {
			b = appendText(append(b, " hdr."...), h.Name)
			if h.Value != nil {
				b = appendText(append(b, '='), h.Value)
			}
		}
		if m.Null {
			b = append(b, " null"...)
		}
		if m.Late {
			b = append(b, " late"...)
		}
		b = appendText(append(b, beforeValue...), m.Value)
	}
	return b
}

func (p *printer) print(line []byte) {
	p.line = append(line, '\n')
	p.out.print(p.line)
}

// receipt prints r as a JSON object or as readable text, depending on p.format.
func (p *printer) receipt(r *wire.Receipt) {
	if p.format == "json" {
		p.print(r.AppendJSON(p.line[:0]))
		return
	}
	b := appendPlace(p.line[:0], r.Topic, r.Partition, r.Partitioned, r.Offset)
	b = appendStamp(b, r.TS, r.Eps)
	b = fmt.Appendf(b, " lamport=%d term=%d index=%d synced=%d/%d", r.Lamport, r.Term, r.Index, r.Synced, r.Replicas)
	if r.Duplicate {
		b = append(b, " duplicate"...)
	}
	p.print(b)
}

// appendPlace appends topic[/partition]@offset.
func appendPlace(b []byte, topic string, partition int, partitioned bool, offset uint64) []byte {
	b = append(b, topic...)
	if partitioned {
		b = strconv.AppendInt(append(b, '/'), int64(partition), 10)
	}
	b = append(b, '@')
	if offset == wire.NoOffset {
		return append(b, '-')
	}
	return strconv.AppendUint(b, offset, 10)
}

// appendStamp appends a timestamp in UTC and its maximum error.
func appendStamp(b []byte, micros uint64, eps int64) []byte {
	b = append(b, ' ')
	b = time.UnixMicro(int64(micros)).UTC().AppendFormat(b, "2006-01-02T15:04:05.000000Z07:00")
	return strconv.AppendInt(append(b, " eps="...), eps, 10)
}

func appendField(b []byte, name string, value []byte) []byte {
	b = append(append(append(b, ' '), name...), '=')
	return appendText(b, value)
}

// appendText appends text to b. If a terminal could not show the text on one line, it is appended
// as a quoted Go string.
func appendText(b, text []byte) []byte {
	hidden := func(r rune) bool { return !unicode.IsPrint(r) && r != '\t' }
	if !utf8.Valid(text) || bytes.ContainsFunc(text, hidden) {
		return strconv.AppendQuote(b, string(text))
	}
	return append(b, text...)
}
