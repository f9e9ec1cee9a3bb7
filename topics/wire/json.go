package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"
)

// AppendJSON appends the receipt as one JSON object without a line end.
func (r *Receipt) AppendJSON(dst []byte) []byte {
	dst = appendString(append(dst, `{"topic":`...), r.Topic)
	dst = appendNumber(dst, `,"partition":`, r.Partition)
	dst = append(dst, `,"offset":`...)
	if r.Offset == NoOffset {
		dst = append(dst, "null"...)
	} else {
		dst = strconv.AppendUint(dst, r.Offset, 10)
	}
	dst = appendStampJSON(dst, r.Stamp)
	dst = appendNumber(dst, `,"term":`, r.Term)
	dst = appendNumber(dst, `,"index":`, r.Index)
	dst = appendNumber(dst, `,"synced":"`, r.Synced)
	dst = appendNumber(dst, "/", r.Replicas)
	dst = strconv.AppendBool(append(dst, `","duplicate":`...), r.Duplicate)
	return append(dst, '}')
}

// MarshalJSON returns the object of AppendJSON.
func (r Receipt) MarshalJSON() ([]byte, error) { return r.AppendJSON(nil), nil }

// UnmarshalJSON reads the object of AppendJSON.
func (r *Receipt) UnmarshalJSON(p []byte) error {
	var j struct {
		Topic     string
		Partition int
		Offset    *uint64
		Stamp
		Term, Index uint64
		Synced      string
		Duplicate   bool
	}
	if err := json.Unmarshal(p, &j); err != nil {
		return err
	}
	*r = Receipt{Topic: j.Topic, Partition: j.Partition, Ack: Ack{Offset: NoOffset, Stamp: j.Stamp, Term: j.Term, Index: j.Index, Duplicate: j.Duplicate}}
	if j.Offset != nil {
		r.Offset = *j.Offset
	}
	var ok bool
	if r.Synced, r.Replicas, ok = parseSync([]byte(j.Synced)); !ok {
		return fmt.Errorf("wire: receipt: synced %q does not have the form 2/3", j.Synced)
	}
	return nil
}

// AppendJSON appends the message as one JSON object without a line end. ParseMessage can read the
// object back without loss.
//
// A value, key or id that is not UTF-8 is written in base64, in the field valueBase64, keyBase64 or
// idBase64. Headers are normally written as an object of strings. That is not done if a header is
// null or not UTF-8, if a name is repeated, or if there are more than MaxHeaders. Then the field
// headersBase64 lists them as [name, value] pairs in base64.
func (m *Message) AppendJSON(dst []byte) []byte {
	dst = appendString(append(dst, `{"topic":`...), m.Topic)
	dst = appendNumber(dst, `,"partition":`, m.Partition)
	dst = appendNumber(dst, `,"offset":`, m.Offset)
	if !m.Unstamped {
		dst = appendStampJSON(dst, m.Stamp)
	}
	dst = m.appendCreated(dst, `,"created":`)
	if m.Key != nil {
		dst = appendBytesJSON(dst, "key", m.Key)
	}
	if m.ID != nil {
		dst = appendBytesJSON(dst, "id", m.ID)
	}
	if len(m.Headers) > 0 {
		dst = m.appendHeadersJSON(dst)
	}
	dst = appendFlag(dst, `,"null":true`, m.Null)
	dst = appendFlag(dst, `,"late":true`, m.Late)
	dst = appendOption(dst, `,"size":`, m.Size)
	return append(appendBytesJSON(dst, "value", m.Value), '}')
}

func (m *Message) appendHeadersJSON(dst []byte) []byte {
	if !m.hasTextHeaders() {
		return m.appendHeadersBase64(dst)
	}
	dst = append(dst, `,"headers":{`...)
	for i, h := range m.Headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendString(dst, h.Name)
		dst = appendString(append(dst, ':'), h.Value)
	}
	return append(dst, '}')
}

func (m *Message) appendHeadersBase64(dst []byte) []byte {
	dst = append(dst, `,"headersBase64":[`...)
	for i, h := range m.Headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendBase64(append(dst, '['), h.Name)
		if h.Value == nil {
			dst = append(dst, ",null]"...)
		} else {
			dst = append(appendBase64(append(dst, ','), h.Value), ']')
		}
	}
	return append(dst, ']')
}

// hasTextHeaders reports whether the headers can be written as a JSON object whose values are
// strings.
func (m *Message) hasTextHeaders() bool {
	if len(m.Headers) > MaxHeaders { // with so many headers, the search for repeated names below would be slow
		return false
	}
	for i, h := range m.Headers {
		same := func(other Header) bool { return bytes.Equal(other.Name, h.Name) }
		if h.Value == nil || !utf8.Valid(h.Name) || !utf8.Valid(h.Value) || slices.ContainsFunc(m.Headers[:i], same) {
			return false
		}
	}
	return true
}

// MarshalJSON returns the object of AppendJSON.
func (m Message) MarshalJSON() ([]byte, error) { return m.AppendJSON(nil), nil }

func appendStampJSON(dst []byte, s Stamp) []byte {
	dst = appendNumber(dst, `,"ts":`, s.TS)
	dst = appendNumber(dst, `,"eps":`, s.Eps)
	return appendNumber(dst, `,"lamport":`, s.Lamport)
}

// appendBytesJSON appends `,"name":"…"`, or `,"nameBase64":"…"` for bytes that are not UTF-8.
func appendBytesJSON(dst []byte, name string, v []byte) []byte {
	dst = append(append(dst, `,"`...), name...)
	if utf8.Valid(v) {
		return appendString(append(dst, `":`...), v)
	}
	return appendBase64(append(dst, `Base64":`...), v)
}

func appendBase64(dst, v []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), v), '"')
}

// appendString appends a JSON string. It replaces bytes that are not UTF-8 by U+FFFD.
func appendString[T string | []byte](dst []byte, s T) []byte {
	dst = append(dst, '"')
	from := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= ' ' && c < utf8.RuneSelf && c != '"' && c != '\\' {
			i++
			continue
		}
		size := 1
		if c >= utf8.RuneSelf {
			var r rune
			r, size = utf8.DecodeRune([]byte(s[i:min(i+utf8.UTFMax, len(s))]))
			if r != utf8.RuneError || size > 1 {
				i += size
				continue
			}
		}
		dst = append(dst, s[from:i]...)
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c == '\n':
			dst = append(dst, '\\', 'n')
		case c == '\r':
			dst = append(dst, '\\', 'r')
		case c == '\t':
			dst = append(dst, '\\', 't')
		case c < ' ':
			dst = append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		default:
			dst = append(dst, "\ufffd"...)
		}
		i += size
		from = i
	}
	return append(append(dst, s[from:]...), '"')
}
