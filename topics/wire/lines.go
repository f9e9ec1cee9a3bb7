package wire

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"strconv"
)

const (
	firstBuffer   = 1 << 10 // initial buffer size; small because a node has many mostly idle connections
	requestBuffer = 16 << 10
	replyBuffer   = 64 << 10
	growBytes     = 64 << 10
	growFactor    = 8       // the buffers before a payload's last one add a seventh to its memory
	keepScratch   = 1 << 20 // larger scratch buffers are released after use
	lineOverhead  = 64 << 10
)

// lineReader reads the lines and payloads of one connection. The slices that it returns are valid
// until the next call of line.
type lineReader struct {
	r       io.Reader
	br      *bufio.Reader // reads from r; its size is firstBuffer until the method grow is called
	size    int           // the full size of br, which it has after the call of grow
	scratch []byte        // a line or payload that is longer than the buffer of br
	// decoded holds the unescaped values of the current line. It is kept non-nil, so that an empty
	// value is not nil, which would mean that the value is absent.
	decoded []byte
	names   map[string]string

	hold func(bytes int) error // Reader.Hold; nil if memory is not counted
	held int
}

func newLineReader(r io.Reader, bufferBytes int) lineReader {
	return lineReader{r: r, br: bufio.NewReaderSize(r, firstBuffer), size: bufferBytes, names: make(map[string]string)}
}

// grow replaces the initial buffer with a full-size one. Slices of the old buffer stay valid. The
// argument part is data that was already read from the old buffer; the new buffer returns it again.
func (l *lineReader) grow(part []byte) {
	rest, _ := l.br.Peek(l.br.Buffered())
	received := slices.Concat(part, rest)
	l.br = bufio.NewReaderSize(io.MultiReader(bytes.NewReader(received), l.r), l.size)
	if len(received) > 0 {
		// Load the bytes that were already received into the new buffer, so that Buffered counts them.
		_, _ = l.br.Peek(len(received))
	}
}

func (l *lineReader) isSmall() bool { return l.br.Size() < l.size }

// line returns the next line without LF or CRLF. If the line is longer than the limit most, the
// excess is discarded and cut is true. If the stream ends between two lines, the error is io.EOF.
// If it ends within a line, the error is io.ErrUnexpectedEOF.
func (l *lineReader) line(most int) (line []byte, cut bool, err error) {
	// A connection may now stay idle for long, and a node has thousands.
	if cap(l.scratch) > keepScratch || cap(l.scratch) > growBytes && l.br.Buffered() == 0 {
		l.scratch = nil
	}
	if l.decoded = l.decoded[:0]; cap(l.decoded) == 0 || cap(l.decoded) > l.size {
		l.decoded = make([]byte, 0, 256)
	}
	if err := l.free(); err != nil {
		return nil, false, err
	}
	if l.isSmall() && l.br.Buffered() > 0 { // the peer sends several lines at once, so a larger buffer pays off
		l.grow(nil)
	}
	part, err := l.br.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) && l.isSmall() {
		l.grow(part)
		part, err = l.br.ReadSlice('\n')
	}
	if err == nil && len(part) <= most {
		return trimEOL(part), false, nil
	}
	l.scratch = l.scratch[:0]
	for {
		if room := most - len(l.scratch); len(part) > room {
			// The line end does not count towards the limit.
			over := part[room:]
			cut = cut || len(trimEOL(over)) > 0
			part = part[:room]
		}
		// A line needs twice its length in memory, because decoding its options copies them.
		if n := 2 * (len(l.scratch) + len(part)); n > l.held {
			if err := l.need(max(growBytes, 2*n)); err != nil {
				return nil, false, err
			}
		}
		l.scratch = append(l.scratch, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			break
		}
		part, err = l.br.ReadSlice('\n')
	}
	if err == nil {
		if cut {
			return l.scratch, true, nil
		}
		return trimEOL(l.scratch), false, nil
	}
	if errors.Is(err, io.EOF) && len(l.scratch)+len(part) > 0 {
		err = io.ErrUnexpectedEOF
	}
	return nil, cut, err
}

// need makes sure that at least this many bytes are reserved for the current request, by calling
// l.hold for the amount that is still missing. Call it before allocating the memory.
func (l *lineReader) need(bytes int) error {
	if l.hold == nil || bytes <= l.held {
		return nil
	}
	more := bytes - l.held
	l.held = bytes
	return l.hold(more)
}

// free releases the memory that the method need has reserved.
func (l *lineReader) free() error {
	if l.held == 0 {
		return nil
	}
	l.scratch, l.held = nil, 0
	return l.hold(0)
}

// copied reads the next n bytes into scratch. n may exceed the buffer size of br.
func (l *lineReader) copied(n int) ([]byte, error) {
	// The line stays reserved, because the request refers to its options.
	if err := l.need(l.held + n); err != nil {
		return nil, err
	}
	l.scratch = l.scratch[:0]
	for len(l.scratch) < n { // allocate as the bytes arrive, because the peer may announce more than it sends
		at, end := len(l.scratch), n
		for end > max(growBytes, growFactor*at) {
			end = (end + growFactor - 1) / growFactor
		}
		l.scratch = slices.Grow(l.scratch, end-at)[:end]
		if _, err := io.ReadFull(l.br, l.scratch[at:]); err != nil {
			return nil, cutShort(err)
		}
	}
	return l.scratch, nil
}

// payloadAndEnd reads a payload of n bytes and the LF or CRLF after it. ended is false if
// something else follows.
func (l *lineReader) payloadAndEnd(n int) (p []byte, ended bool, err error) {
	if l.isSmall() && n+2 > l.br.Size() {
		l.grow(nil)
	}
	if n+2 > l.br.Size() {
		if p, err = l.copied(n); err != nil {
			return nil, false, err
		}
		ended, err = l.end()
		return p, ended, err
	}
	// Peek at the line end one byte at a time. A client that has sent only LF may be waiting for the
	// reply, so asking for two bytes could block.
	if p, err = l.br.Peek(n + 1); err != nil {
		return nil, false, cutShort(err)
	}
	if p[n] == '\r' {
		if p, err = l.br.Peek(n + 2); err != nil {
			return nil, false, cutShort(err)
		}
	}
	ended = p[len(p)-1] == '\n'
	_, err = l.br.Discard(len(p))
	return p[:n], ended, err
}

// skip discards n bytes and the line end after them.
func (l *lineReader) skip(n int) (ended bool, err error) {
	if _, err := l.br.Discard(n); err != nil {
		return false, cutShort(err)
	}
	return l.end()
}

func (l *lineReader) end() (bool, error) {
	c, err := l.br.ReadByte()
	if err == nil && c == '\r' {
		c, err = l.br.ReadByte()
	}
	return c == '\n', cutShort(err)
}

// decode returns a value from the line with %XX decoded.
func (l *lineReader) decode(v []byte) (decoded []byte, ok bool) {
	at := len(l.decoded)
	if l.decoded, ok = appendUnescaped(l.decoded, v); !ok {
		return nil, false
	}
	return l.decoded[at:len(l.decoded):len(l.decoded)], true
}

// name returns s as a string. Names are cached, to avoid allocations.
func (l *lineReader) name(s []byte) string {
	if v, ok := l.names[string(s)]; ok {
		return v
	}
	if len(l.names) >= 1024 {
		clear(l.names)
	}
	v := string(s)
	if len(v) <= MaxTopicBytes {
		l.names[v] = v
	}
	return v
}

func trimEOL(p []byte) []byte {
	p = bytes.TrimSuffix(p, []byte{'\n'})
	return bytes.TrimSuffix(p, []byte{'\r'})
}

func cutShort(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// word returns the first word of p, and what follows the space after it.
func word(p []byte) (w, rest []byte) {
	for len(p) > 0 && p[0] == ' ' {
		p = p[1:]
	}
	if i := bytes.IndexByte(p, ' '); i >= 0 {
		return p[:i], p[i+1:]
	}
	return p, nil
}

// number parses decimal digits.
func number(p []byte) (n uint64, ok bool) {
	n, err := strconv.ParseUint(string(p), 10, 64)
	return n, err == nil
}
