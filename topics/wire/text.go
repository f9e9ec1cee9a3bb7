package wire

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// ByteOrderMark is U+FEFF in UTF-8. Some editors write it at the start of a file.
const ByteOrderMark = "\ufeff"

// ErrEncoding is wrapped by the errors of a reader from DecodeText that concern the encoding.
var ErrEncoding = errors.New("save the input as UTF-8")

type encodingError string

func (e encodingError) Error() string { return string(e) + "; " + ErrEncoding.Error() }
func (encodingError) Unwrap() error   { return ErrEncoding }

// DecodeText returns a reader for the lines of a text file. It skips a byte order mark. If the mark
// is that of UTF-16, it converts the text to UTF-8, and CRLF to LF. It fails on UTF-32, and on UTF-16
// without a mark. Any other bytes are unchanged. It never waits for input beyond the current line.
func DecodeText(r io.Reader) io.Reader { return &textReader{in: bufio.NewReader(r)} }

type textReader struct {
	in      *bufio.Reader
	began   bool
	order   binary.ByteOrder // nil unless the text is UTF-16
	pending []byte           // converted, but not yet returned
	buf     [utf8.UTFMax]byte
	err     error
}

func (t *textReader) Read(p []byte) (n int, err error) {
	if !t.began {
		t.began, t.err = true, t.begin()
	}
	if t.order == nil && t.err == nil {
		return t.in.Read(p)
	}
	for n < len(p) && (n == 0 || p[n-1] != '\n') {
		if len(t.pending) == 0 && t.err == nil {
			t.err = t.convert()
		}
		if t.err != nil {
			return n, t.err
		}
		copied := copy(p[n:], t.pending)
		n, t.pending = n+copied, t.pending[copied:]
	}
	return n, nil
}

// begin finds out the encoding, and skips the byte order mark.
func (t *textReader) begin() error {
	const enough = 8
	var start []byte
	for len(start) < enough && bytes.IndexByte(start, '\n') < 0 {
		more, err := t.in.Peek(len(start) + 1)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		start = more
	}
	start, _ = t.in.Peek(min(t.in.Buffered(), 64)) // cannot fail
	mark := 0
	switch has := func(mark string) bool { return bytes.HasPrefix(start, []byte(mark)) }; {
	case has(ByteOrderMark):
		mark = len(ByteOrderMark)
	case has("\xff\xfe\x00\x00"), has("\x00\x00\xfe\xff"):
		return encodingError("it is UTF-32")
	case has("\xff\xfe"):
		mark, t.order = 2, binary.LittleEndian
	case has("\xfe\xff"):
		mark, t.order = 2, binary.BigEndian
	case len(start) >= enough && (isWideText(start, binary.LittleEndian) || isWideText(start, binary.BigEndian)):
		return encodingError("it looks like UTF-16 without a byte order mark")
	}
	_, err := t.in.Discard(mark)
	return err
}

// isWideText reports whether b, read as UTF-16, is printable and mostly from alphabets such as Latin,
// Greek or Cyrillic. Every second byte of such text is a control character, so it is not UTF-8 text.
func isWideText(b []byte, order binary.ByteOrder) bool {
	alphabetic, ascii := 0, false
	for i := 0; i+1 < len(b); i += 2 {
		r := rune(order.Uint16(b[i:]))
		if !unicode.IsGraphic(r) && !unicode.IsSpace(r) && !utf16.IsSurrogate(r) {
			return false
		}
		if ascii = ascii || r < utf8.RuneSelf; r < 0x800 {
			alphabetic++
		}
	}
	return ascii && 4*alphabetic >= 3*(len(b)/2)
}

// convert reads one character of UTF-16 into t.pending.
func (t *textReader) convert() error {
	r, err := t.peek()
	if err != nil {
		return err
	}
	_, _ = t.in.Discard(2) // these bytes are buffered
	if r == '\r' || utf16.IsSurrogate(r) {
		next, err := t.peek()
		switch pair := utf16.DecodeRune(r, next); {
		case err != nil && !errors.Is(err, io.EOF):
			return err
		case r == '\r' && next == '\n':
			return t.convert()
		case pair != utf8.RuneError:
			r = pair
			_, _ = t.in.Discard(2)
		case r != '\r':
			return encodingError("it is UTF-16 with an unpaired surrogate")
		}
	}
	t.pending = utf8.AppendRune(t.buf[:0], r)
	return nil
}

// peek returns the next code unit of UTF-16.
func (t *textReader) peek() (rune, error) {
	b, err := t.in.Peek(2)
	switch {
	case err == nil:
		return rune(t.order.Uint16(b)), nil
	case len(b) == 1 && errors.Is(err, io.EOF):
		return 0, encodingError("it is UTF-16 that ends within a character")
	}
	return 0, err
}
