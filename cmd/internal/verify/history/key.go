package history

import (
	"bytes"
	"strconv"
)

// Key identifies a message: it is the Number'th message of a client, counted from 0.
type Key struct{ Client, Number int }

// String returns the key as it appears at the start of the message's value, such as "3.17".
func (k Key) String() string { return string(k.append(nil)) }

// ID returns the id of the message, for clients that use ids.
func (k Key) ID() []byte { return k.append([]byte("id-")) }

func (k Key) append(dst []byte) []byte {
	dst = strconv.AppendInt(dst, int64(k.Client), 10)
	return strconv.AppendInt(append(dst, '.'), int64(k.Number), 10)
}

// appendValue appends the value of the message. The length and the letters after the key depend on
// the key, so that parts of two values do not make a valid one.
func (k Key) appendValue(dst []byte, padding int) []byte {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	dst = append(k.append(dst), ' ')
	from := (k.Client + k.Number) % len(letters)
	for n := k.Number%200 + padding; n > 0; from = 0 {
		part := letters[from:min(from+n, len(letters))]
		dst = append(dst, part...)
		n -= len(part)
	}
	return dst
}

// parseKey returns the key at the start of a value.
func parseKey(value []byte) (k Key, ok bool) {
	const longest = 20 // two numbers of 9 digits, the dot and the space
	text, _, ok := bytes.Cut(value[:min(len(value), longest)], []byte(" "))
	client, number, _ := bytes.Cut(text, []byte("."))
	c, errClient := strconv.ParseUint(string(client), 10, 30)
	n, errNumber := strconv.ParseUint(string(number), 10, 30)
	return Key{int(c), int(n)}, ok && errClient == nil && errNumber == nil
}
