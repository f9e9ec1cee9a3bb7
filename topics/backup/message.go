package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// parseLine parses the JSON that appendLine writes. It has a fast path for the common form, and falls
// back to parseAny for lines with headers, base64 or different formatting. If the line has only a
// batch or a gap, the message stands for that.
func parseLine(line []byte) (_ *wire.Message, stored batch.Batch, _ error) {
	s := scanner{rest: line}
	m := &wire.Message{Topic: string(s.text(`{"topic":`))}
	m.Partition = int(s.number(`,"partition":`, 31))
	m.Offset = s.number(`,"offset":`, 64)
	m.TS = s.number(`,"ts":`, 64)
	if s.has(`,"eps":-1,`) {
		m.Eps, s.rest = wire.Unsynchronised, s.rest[len(`,"eps":-1`):]
	} else {
		m.Eps = int64(s.number(`,"eps":`, 63))
	}
	m.Lamport = s.number(`,"lamport":`, 64)
	if s.has(`,"created":`) {
		m.Created, m.HasCreated = int64(s.number(`,"created":`, 63)), true
	}
	if s.has(`,"key":`) {
		m.Key = s.text(`,"key":`)
	}
	if s.has(`,"id":`) {
		m.ID = s.text(`,"id":`)
	}
	m.Value = s.text(`,"value":`)
	if s.has(`,"gap":`) {
		m.Gap = s.number(`,"gap":`, 64)
	}
	if s.other || string(s.rest) != "}" {
		return parseAny(line)
	}
	return m, nil, nil
}

// scanner reads the fields of a line, in the order in which wire.Message.AppendJSON writes them.
type scanner struct {
	rest  []byte
	other bool // set if the line is not in the expected form
}

func (s *scanner) has(name string) bool { return bytes.HasPrefix(s.rest, []byte(name)) }

// after consumes the name of a field. If the input does not start with that name, it sets s.other
// instead.
func (s *scanner) after(name string) {
	if s.other = s.other || !s.has(name); !s.other {
		s.rest = s.rest[len(name):]
	}
}

func (s *scanner) number(name string, bits int) uint64 {
	s.after(name)
	end := bytes.IndexAny(s.rest, ",}")
	if s.other || end < 0 || s.rest[0] == '0' && end > 1 {
		s.other = true
		return 0
	}
	n, err := strconv.ParseUint(string(s.rest[:end]), 10, bits)
	s.other, s.rest = err != nil, s.rest[end:]
	return n
}

// text consumes a string field and returns a copy of its value. An empty string yields an empty
// slice, not nil.
func (s *scanner) text(name string) []byte {
	s.after(name)
	if s.other || len(s.rest) == 0 || s.rest[0] != '"' {
		s.other = true
		return nil
	}
	in := s.rest[1:]
	text := make([]byte, 0, len(in))
	for i := 0; ; {
		start := i
		for i < len(in) && in[i] != '"' && in[i] != '\\' && in[i] >= ' ' {
			i++
		}
		text = append(text, in[start:i]...)
		if i < len(in) && in[i] == '"' {
			s.rest = in[i+1:]
			return text
		}
		c, size := unescape(in[i:])
		if size == 0 {
			s.other = true
			return nil
		}
		text = append(text, c)
		i += size
	}
}

// unescape decodes the escape sequence at the start of text, and returns the byte that it stands
// for and the length of the sequence. size is 0 if text does not start with one of the sequences
// that AppendJSON writes.
func unescape(text []byte) (c byte, size int) {
	if len(text) < 2 || text[0] != '\\' {
		return 0, 0
	}
	switch text[1] {
	case '"', '\\':
		return text[1], 2
	case 'n':
		return '\n', 2
	case 'r':
		return '\r', 2
	case 't':
		return '\t', 2
	case 'u':
		if len(text) >= 6 && string(text[2:4]) == "00" {
			if n, err := strconv.ParseUint(string(text[4:6]), 16, 7); err == nil {
				return byte(n), 6
			}
		}
	}
	return 0, 0
}

// storedMessage is the JSON form of a message.
type storedMessage struct {
	Topic       string          `json:"topic"`
	Partition   int             `json:"partition"`
	Offset      uint64          `json:"offset"`
	TS          uint64          `json:"ts"`
	Eps         int64           `json:"eps"`
	Lamport     uint64          `json:"lamport"`
	Key         *string         `json:"key"`
	KeyBase64   []byte          `json:"keyBase64"`
	ID          *string         `json:"id"`
	IDBase64    []byte          `json:"idBase64"`
	Value       *string         `json:"value"`
	ValueBase64 []byte          `json:"valueBase64"`
	Created     *int64          `json:"created"`
	Null        bool            `json:"null"`
	Headers     json.RawMessage `json:"headers"`
	Headers64   [][][]byte      `json:"headersBase64"`
	Gap         uint64          `json:"gap"`
	Batch       []byte          `json:"batch"`
}

// parseAny is the slow path of parseLine. It accepts any valid JSON form of a message.
func parseAny(line []byte) (_ *wire.Message, stored batch.Batch, _ error) {
	var s storedMessage
	if err := json.Unmarshal(line, &s); err != nil {
		return nil, nil, err
	}
	m := &wire.Message{Key: field(s.Key, s.KeyBase64), ID: field(s.ID, s.IDBase64), Value: field(s.Value, s.ValueBase64)}
	var err error
	if m.Headers, err = s.headers(); err != nil {
		return nil, nil, err
	}
	if s.Created != nil {
		m.Created, m.HasCreated = *s.Created, true
	}
	m.Null = s.Null
	m.Topic = s.Topic
	m.Partition = s.Partition
	m.Offset, m.Gap = s.Offset, s.Gap
	m.Stamp = wire.Stamp{TS: s.TS, Eps: s.Eps, Lamport: s.Lamport}
	switch {
	case s.Batch == nil && m.Value == nil && m.Null:
		m.Value = []byte{}
		return m, nil, nil
	case s.Batch == nil && m.Value == nil && m.Gap > 0 && m.Gap <= min(m.Offset, maxGap):
		return gapBefore(m), nil, nil
	case s.Batch == nil && m.Value == nil:
		return nil, nil, errors.New("a message has no value")
	case s.Batch == nil:
		return m, nil, nil
	}
	if err := batch.CheckWithGaps(s.Batch); err != nil {
		return nil, nil, err
	}
	if m.Value == nil {
		m = asBatch(m, s.Batch)
	}
	return m, s.Batch, nil
}

// headers returns the headers in their original order.
func (s *storedMessage) headers() (all []wire.Header, err error) {
	for _, pair := range s.Headers64 {
		if len(pair) != 2 || pair[0] == nil {
			return nil, errors.New("headersBase64 is not a list of [name, value]")
		}
		all = append(all, wire.Header{Name: pair[0], Value: pair[1]})
	}
	if s.Headers == nil {
		return all, nil
	}
	d := json.NewDecoder(bytes.NewReader(s.Headers))
	if first, _ := d.Token(); first != json.Delim('{') {
		return nil, errors.New("headers is not an object")
	}
	for d.More() {
		token, _ := d.Token() // json.Unmarshal has checked the syntax
		name, _ := token.(string)
		var value string
		if err := d.Decode(&value); err != nil {
			return nil, err
		}
		all = append(all, wire.Header{Name: []byte(name), Value: []byte(value)})
	}
	return all, nil
}

// field returns the value of a field that is stored as text or as base64, or nil if it is missing.
func field(text *string, coded []byte) []byte {
	if text != nil {
		return []byte(*text)
	}
	return coded
}
