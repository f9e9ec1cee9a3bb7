package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/wiber/wiber/topics/batch"
)

// MaxJSON returns the maximum length of the JSON for a message that has the given size in bytes.
// Escaping can turn one byte into six (\u0001).
func MaxJSON(message int) int { return 6*message + 64<<10 }

// ParseMessage parses the JSON of a message to be published. The text has the format that
// AppendJSON writes, and must have the field value or valueBase64, unless null is true:
//
//	{"key":"…","id":"…","headers":{"…":"…"},"value":"…"}
//
// The fields topic, partition, ts, eps, lamport and late are set by the cluster, so a publisher
// cannot choose them. If the JSON also has the field offset, the message was read from a topic and
// is being published again, so these fields are ignored. Without offset, they are errors. Unknown
// or repeated fields, wrong types, and text that cannot be stored unchanged are also errors.
//
// A value that is not a JSON string stands for its JSON text, and so does a key, id or header that
// is a number or a boolean. A key, id or headers of null is the same as leaving it out.
func ParseMessage(text []byte) (*Message, *Error) {
	switch {
	case !utf8.Valid(text):
		return nil, Errorf(Syntax, "the message is not UTF-8; if it is Windows-1252 or Latin-1, save it as UTF-8; use valueBase64 for other bytes")
	case loneSurrogate(text):
		return nil, Errorf(Syntax, "the message has an unpaired surrogate, which is not a valid character")
	}
	m, wasRead, filled := new(Message), false, ""
	err := eachField(text, "the message", func(name string, raw json.RawMessage) *Error {
		switch name {
		case "offset":
			wasRead = true
		case "topic", "partition", "ts", "eps", "lamport", "late", "batch", "gap":
			filled = name
		case "created":
			ms, err := strconv.ParseInt(string(raw), 10, 64)
			if err != nil {
				return Errorf(Syntax, "created is not a time in milliseconds since 1970")
			}
			m.Created, m.HasCreated = ms, true
		case "null":
			if m.Null = string(raw) == "true"; !m.Null && string(raw) != "false" {
				return Errorf(Syntax, "null is not true or false")
			}
		case "size":
			return Errorf(Syntax, "the value is truncated, as the field size shows: read the message without maxvalue=")
		default:
			return m.setField(name, raw)
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case filled != "" && !wasRead:
		return nil, Errorf(Syntax, "%s is set by the cluster; give topic and partition outside the message, as in orders/2", filled)
	case m.Value == nil && m.Null:
		m.Value = []byte{}
	case m.Value == nil:
		return nil, Errorf(Syntax, "the message has neither value nor valueBase64")
	case m.Null && len(m.Value) > 0:
		return nil, Errorf(Syntax, "a message with null must have an empty value")
	}
	if err := m.checkHeaders(wasRead); err != nil {
		return nil, err
	}
	return m, nil
}

// checkHeaders sets m.AnyHeaders if the headers need it. Those that are likely a mistake are
// accepted only in a message that was read from a topic.
func (m *Message) checkHeaders(wasRead bool) *Error {
	m.AnyHeaders = len(m.Headers) > MaxHeaders
	if m.AnyHeaders && !wasRead {
		return Errorf(TooLarge, "a message has at most %d headers", MaxHeaders)
	}
	for i, h := range m.Headers {
		empty, reserved := len(h.Name) == 0, string(h.Name) == batch.IDHeader
		switch {
		case empty && !wasRead:
			return Errorf(Syntax, "a header has an empty name")
		case reserved && !wasRead, m.ID == nil && isID(h):
			return Errorf(Syntax, "the header %s is reserved for id", batch.IDHeader)
		}
		m.AnyHeaders = m.AnyHeaders || empty || reserved || h.Value == nil ||
			slices.ContainsFunc(m.Headers[:i], func(other Header) bool { return bytes.Equal(other.Name, h.Name) })
	}
	return nil
}

// setField parses the JSON field value, key, id or headers, or its Base64 variant, into m. Any
// other name is an error.
func (m *Message) setField(name string, raw json.RawMessage) *Error {
	plain, coded := strings.CutSuffix(name, "Base64")
	if string(raw) == "null" && (name == "key" || name == "id" || name == "headers") {
		return nil
	}
	var field *[]byte
	switch plain {
	case "value":
		field = &m.Value
	case "key":
		field = &m.Key
	case "id":
		field = &m.ID
	case "headers":
		if m.Headers != nil {
			return Errorf(Syntax, "headers and headersBase64 are mutually exclusive")
		}
		m.Headers = []Header{}
		if coded {
			return m.setCodedHeaders(raw)
		}
		return eachField(raw, name, func(name string, raw json.RawMessage) *Error {
			if string(raw) == "null" {
				return m.addHeader([]byte(name), nil)
			}
			value, err := scalarField("headers."+name, raw)
			if err != nil {
				return err
			}
			return m.addHeader([]byte(name), value)
		})
	default:
		return Errorf(Syntax, "%s is not a field of a message; the fields are value, key, id and headers, each also with the suffix Base64", quote(name))
	}
	if *field != nil {
		return Errorf(Syntax, "%s and %sBase64 are mutually exclusive", plain, plain)
	}
	read := stringField
	if name == "value" {
		read = valueField
	} else if !coded {
		read = scalarField
	}
	v, err := read(name, raw)
	if err == nil && coded {
		var bad error
		if v, bad = base64.StdEncoding.DecodeString(string(v)); bad != nil {
			return Errorf(Syntax, "%s is not base64: %v", name, bad)
		}
	}
	*field = v
	return err
}

// setCodedHeaders parses the field headersBase64, which is a list of [name, value] pairs in base64.
func (m *Message) setCodedHeaders(raw json.RawMessage) *Error {
	var pairs [][][]byte // encoding/json reads base64 into bytes
	bad := json.Unmarshal(raw, &pairs)
	if bad == nil && pairs == nil {
		bad = errors.New("it is null")
	}
	for _, p := range pairs {
		if len(p) != 2 || p[0] == nil {
			bad = errors.New("an item is not a pair of a name and a value")
			break
		}
		if err := m.addHeader(p[0], p[1]); err != nil {
			return err
		}
	}
	if bad != nil {
		return Errorf(Syntax, `headersBase64 is not a list of [name, value], both in base64: %v`, bad)
	}
	return nil
}

func (m *Message) addHeader(name, value []byte) *Error {
	if len(m.Headers) == batch.MaxHeaders {
		return Errorf(TooLarge, "a message has at most %d headers", batch.MaxHeaders)
	}
	m.Headers = append(m.Headers, Header{Name: name, Value: value})
	return nil
}

// eachField calls a function for each field of a JSON object. It returns an error for a repeated
// field and for data after the object.
func eachField(text []byte, what string, field func(name string, raw json.RawMessage) *Error) *Error {
	d := json.NewDecoder(bytes.NewReader(text))
	if first, err := d.Token(); err != nil || first != json.Delim('{') {
		return Errorf(Syntax, "%s is not a JSON object", what)
	}
	seen := make(map[string]bool)
	for d.More() {
		token, err := d.Token()
		name, ok := token.(string)
		var raw json.RawMessage
		if err == nil && ok {
			err = d.Decode(&raw)
		}
		switch {
		case err != nil || !ok:
			return notJSON(what, err)
		case seen[name]:
			return Errorf(Syntax, "%s is given twice", quote(name))
		}
		seen[name] = true
		if err := field(name, raw); err != nil {
			return err
		}
	}
	if _, err := d.Token(); err != nil {
		return notJSON(what, err)
	}
	if _, err := d.Token(); err != io.EOF {
		return Errorf(Syntax, "there is data after the JSON object")
	}
	return nil
}

func notJSON(what string, err error) *Error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("it is truncated")
	}
	return Errorf(Syntax, "%s is not JSON: %v", what, err)
}

// stringField reads a JSON string; the result is not nil.
func stringField(name string, raw json.RawMessage) ([]byte, *Error) {
	var s string
	if len(raw) == 0 || raw[0] != '"' || json.Unmarshal(raw, &s) != nil {
		return nil, Errorf(Syntax, "%s is not a string", quote(name))
	}
	return []byte(s), nil
}

// scalarField is like stringField, but also returns the text of a number or a boolean.
func scalarField(name string, raw json.RawMessage) ([]byte, *Error) {
	if strings.IndexByte(`"{[n`, raw[0]) < 0 {
		return raw, nil
	}
	return stringField(name, raw)
}

// valueField is like scalarField, but also returns the text of an object or a list.
func valueField(name string, raw json.RawMessage) ([]byte, *Error) {
	switch raw[0] {
	case '{', '[':
		return raw, nil
	case 'n':
		return nil, Errorf(Syntax, `"value" is null, which is ambiguous: write "value":"","null":true for Kafka's null, or "value":"null" for the text`)
	}
	return scalarField(name, raw)
}

// loneSurrogate reports whether a JSON string contains half of a surrogate pair, which
// encoding/json would silently replace with U+FFFD.
func loneSurrogate(text []byte) bool {
	for {
		at := bytes.IndexByte(text, '\\')
		if at < 0 || at+2 > len(text) {
			return false
		}
		text = text[at:]
		first := codeUnit(text)
		if !utf16.IsSurrogate(first) {
			text = text[2:]
			continue
		}
		if utf16.DecodeRune(first, codeUnit(text[6:])) == unicode.ReplacementChar {
			return true
		}
		text = text[12:]
	}
}

// codeUnit returns the value of \uXXXX at the beginning of text, or 0.
func codeUnit(text []byte) rune {
	if len(text) < 6 || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	n, _ := strconv.ParseUint(string(text[2:6]), 16, 16) // n is 0 on error
	return rune(n)
}
