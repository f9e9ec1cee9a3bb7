package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// numbered is a message with the number of its line or repetition, counted from 1.
type numbered struct {
	client.Message
	number int
}

// input returns a function that reads the next message from stdin, and returns io.EOF at the end.
// Fields that a line does not provide are copied from m. If stdin is a file, input first checks all
// its lines, so that a malformed file is not published in part.
func (f *pubFlags) input(ctx context.Context, m client.Message, stdin io.Reader, warn func(string)) (func() (numbered, error), error) {
	if file, ok := stdin.(io.ReadSeeker); ok && isRegularFile(stdin) {
		start, err := file.Seek(0, io.SeekCurrent)
		for next := f.lines(m, file, func(string) {}); err == nil; {
			if _, err = next(); ctx.Err() != nil {
				err = errors.New("interrupted")
			}
		}
		if errors.Is(err, io.EOF) {
			_, err = file.Seek(start, io.SeekStart)
		}
		if err != nil {
			return nil, fmt.Errorf("%w; nothing was published", err)
		}
	}
	return f.lines(m, stdin, warn), nil
}

// lines is like input, but reads each line only when its message is needed.
func (f *pubFlags) lines(m client.Message, stdin io.Reader, warn func(string)) func() (numbered, error) {
	separator := []byte(strings.ReplaceAll(f.separator, `\t`, "\t"))
	longest := v1alpha1.MaxMessageBytes + len(separator)
	if f.json {
		longest = wire.MaxJSON(v1alpha1.MaxMessageBytes)
	}
	if !f.raw {
		stdin = wire.DecodeText(stdin)
	}
	r, warned := newLineReader(stdin, longest), f.raw || f.json
	return func() (numbered, error) {
		for {
			line, err := r.next()
			if errors.Is(err, wire.ErrEncoding) && !f.json {
				err = fmt.Errorf("%w, or use --raw to publish its bytes", err)
			}
			if err != nil {
				return numbered{}, err
			}
			if !f.raw && (f.json || len(separator) > 0) {
				// Each of several concatenated files may begin with a mark.
				line = bytes.TrimPrefix(line, []byte(wire.ByteOrderMark))
			}
			if len(bytes.Trim(line, " \t\r")) == 0 && (f.json || !bytes.Contains(line, separator)) {
				continue
			}
			if short, cr := bytes.CutSuffix(line, []byte("\r")); f.stripCR {
				line = short
			} else if cr && !warned {
				warned = true
				warn(crWarning(short, r.number))
			}
			next := numbered{m, r.number}
			if f.json {
				err = next.readJSON(line)
			} else {
				err = next.readText(line, separator)
			}
			return next, err
		}
	}
}

// crWarning returns the warning for a line that ends in CR. text is the line without that CR.
func crWarning(text []byte, number int) string {
	if bytes.Contains(text, []byte("\r")) {
		return fmt.Sprintf(`line %d contains CR, but only LF ends a line; to split the input there, convert it with tr '\r' '\n'`, number)
	}
	return fmt.Sprintf("line %d ends in CR, which is published as part of the message; use --strip-cr to remove it", number)
}

func (m *numbered) readText(line, separator []byte) error {
	if m.Value = line; len(separator) == 0 {
		return nil
	}
	var keyed bool
	if m.Key, m.Value, keyed = bytes.Cut(line, separator); !keyed {
		return fmt.Errorf("line %d has no key separator %q", m.number, separator)
	}
	return nil
}

func (m *numbered) readJSON(line []byte) error {
	read, refused := wire.ParseMessage(line)
	if refused != nil && bytes.HasPrefix(line, []byte("[")) {
		return fmt.Errorf(`line %d begins a JSON list: write each message on a line of its own, as "jq -c '.[]'" does`, m.number)
	}
	if refused != nil && endsEarly(line) {
		return fmt.Errorf("line %d is only the beginning of a JSON value: write each message on one line, as \"jq -c .\" does", m.number)
	}
	if refused != nil {
		return fmt.Errorf("line %d: %s", m.number, refused.Text)
	}
	m.Key, m.ID, m.Headers, m.Value, m.RecordFields = read.Key, read.ID, read.Headers, read.Value, read.RecordFields
	return nil
}

// endsEarly reports whether a line is only the beginning of a JSON value, as in pretty-printed JSON.
func endsEarly(line []byte) bool {
	var value json.RawMessage
	return errors.Is(json.NewDecoder(bytes.NewReader(line)).Decode(&value), io.ErrUnexpectedEOF)
}

// repeat returns a function that returns m count times, and then io.EOF.
func repeat(m client.Message, count int) func() (numbered, error) {
	next := numbered{Message: m}
	return func() (numbered, error) {
		if next.number == count {
			return next, io.EOF
		}
		next.number++
		return next, nil
	}
}

// lineReader splits a stream into lines at LF. A CR is part of the line, lines may be empty, and
// the last line needs no LF.
type lineReader struct {
	r      *bufio.Reader
	max    int // maximum length of a line, in bytes
	number int // number of the last returned line, starting at 1
}

func newLineReader(r io.Reader, max int) *lineReader {
	return &lineReader{r: bufio.NewReaderSize(r, 64<<10), max: max}
}

// lineTooLongError means that a line is longer than the maximum.
type lineTooLongError struct{ number, max int }

func (e *lineTooLongError) Error() string {
	return fmt.Sprintf("line %d is longer than the maximum of %d bytes", e.number, e.max)
}

// next returns the next line without its LF, or io.EOF. The caller owns the line.
func (l *lineReader) next() ([]byte, error) {
	var line []byte
	l.number++
	for {
		part, err := l.r.ReadSlice('\n')
		length := len(line) + len(part)
		if err == nil {
			length--
		}
		if length > l.max {
			return nil, &lineTooLongError{l.number, l.max}
		}
		switch {
		case err == nil:
			return append(line, part[:len(part)-1]...), nil
		case errors.Is(err, bufio.ErrBufferFull):
			line = append(line, part...)
		case errors.Is(err, io.EOF):
			line = append(line, part...)
			if len(line) == 0 {
				return nil, io.EOF
			}
			return line, nil
		default:
			return nil, fmt.Errorf("read line %d: %w", l.number, err)
		}
	}
}

const keepBoth = "to keep both, publish to a topic with dedupWindow: 0s"

var errRepeated = errors.New("already used by an earlier line")

// outcome is the result of publishing a message, with the message's id and number.
type outcome struct {
	client.Result
	id     string
	number int
}

// The type copied detects a line of "pub --json" that the topic dropped because an earlier line had
// the same id. A receipt that says "duplicate" does not prove this, because a previous run or a
// retry may have stored that same line. But if two lines of this run get the same offset, one of
// them was dropped.
//
// The map is a bit set of the offsets that this run has received so far. Each entry covers
// blockOffsets consecutive offsets of one partition.
type copied map[offsetBlock]*[blockOffsets / 64]uint64

type offsetBlock struct {
	partition int
	number    uint64
}

const blockOffsets = 4096

// check records the offset of a message, and returns an error if the message was not stored.
func (c copied) check(o *outcome) error {
	r := &o.Receipt
	switch {
	case errors.Is(o.Err, client.ErrReused):
		return fmt.Errorf("%w: %s", o.Err, keepBoth)
	case o.Err == nil && r.Offset != wire.NoOffset && !c.add(r.Partition, r.Offset):
		return fmt.Errorf("the id %s is %w (%s); a topic stores an id only once within its dedupWindow: %s",
			appendText(nil, []byte(o.id)), errRepeated, appendPlace(nil, r.Topic, r.Partition, r.Partitioned, r.Offset), keepBoth)
	}
	return o.Err
}

// add records an offset, and reports whether it is new.
func (c copied) add(partition int, offset uint64) bool {
	at := offsetBlock{partition, offset / blockOffsets}
	bits := c[at]
	if bits == nil {
		bits = new([blockOffsets / 64]uint64)
		c[at] = bits
	}
	word, bit := &bits[offset%blockOffsets/64], uint64(1)<<(offset%64)
	added := *word&bit == 0
	*word |= bit
	return added
}
