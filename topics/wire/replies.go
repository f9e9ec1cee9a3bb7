package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/wiber/wiber/topics/batch"
)

// ErrMalformed means that a reply is invalid: the server uses another protocol, or the data is
// damaged. ReplyReader.Next returns errors that wrap it.
var ErrMalformed = errors.New("wire: malformed reply")

// Kind is the kind of a Reply.
type Kind uint8

// The kinds of reply.
const (
	KindHello Kind = iota + 1
	KindPong
	KindAck
	KindSub
	KindOK
	KindMessage
	KindEnd
	KindTopic
	KindNode
	KindClock
	KindHelp
	KindProducer
	KindBye
	KindError
	KindNodes
)

// Reply is one reply. Kind determines which of the other fields are valid. Most fields are named
// after their kind, such as Hello for KindHello. Receipt belongs to KindAck, and Err to KindError.
// For the rest, the comment beside the field lists the kinds. The bytes in Message and Text are
// valid until the next call of ReplyReader.Next.
type Reply struct {
	Kind      Kind
	Hello     Hello
	ClusterID string // KindHello; see AppendHelloWithID
	Receipt   Receipt
	Tag       string // KindAck; the tag of an error is in Err
	SID       string // KindSub, KindMessage: the subscription's id, or "-" for a message from HISTORY
	Message   Message
	End       End
	Topic     TopicLine
	Node      NodeLine
	Clock     ClockLine
	Epoch     Epoch  // KindProducer
	Text      []byte // KindPong, KindHelp
	Err       *Error
	Nodes     NodeList
}

// ReplyReader reads the replies on one connection. It must not be used concurrently.
type ReplyReader struct {
	in     lineReader
	max    int
	fields fields // parses the current line
}

// NewReplyReader returns a ReplyReader for messages of at most maxMessageBytes (default 1 GiB). If
// the node's greeting announces a lower limit (max=), the reader uses that one instead. But it
// never lowers its limit below batch.MaxRecordBytes, because a message that was stored compressed
// may be larger than max=.
func NewReplyReader(r io.Reader, maxMessageBytes int) *ReplyReader {
	if maxMessageBytes <= 0 {
		maxMessageBytes = 1 << 30
	}
	return &ReplyReader{in: newLineReader(r, replyBuffer), max: maxMessageBytes}
}

// Buffered returns the number of bytes that were received and not yet read.
func (r *ReplyReader) Buffered() int { return r.in.br.Buffered() }

// Next reads the next reply into p. An -ERR line is returned as a Reply of KindError, not as an
// error. Errors either wrap ErrMalformed or come from the connection: io.EOF between replies, or
// io.ErrUnexpectedEOF within one.
func (r *ReplyReader) Next(p *Reply) error {
	line, cut, err := r.in.line(4*min(r.max, 256<<20) + lineOverhead)
	if err != nil {
		return err
	}
	if cut {
		return fmt.Errorf("%w: a line of more than %d bytes", ErrMalformed, len(line))
	}
	w, rest := word(line)
	f := &r.fields
	*f = fields{r: r, rest: rest, bad: true}
	for i := range replies {
		if string(w) == replies[i].word {
			p.Kind, f.bad = replies[i].kind, false
			replies[i].read(f, p)
			break
		}
	}
	switch {
	case f.err != nil:
		return f.err
	case f.bad:
		return fmt.Errorf("%w: %s", ErrMalformed, quote(string(line)))
	}
	return nil
}

// replies maps the first word of a line to its parser. The most frequent replies come first.
var replies = [...]struct {
	word string
	kind Kind
	read func(*fields, *Reply)
}{
	{"+ACK", KindAck, (*fields).ack},
	{"MSG", KindMessage, (*fields).message},
	{"+HELLO", KindHello, (*fields).hello},
	{"PONG", KindPong, (*fields).text},
	{"+PRODUCER", KindProducer, (*fields).epoch},
	{"+SUB", KindSub, func(f *fields, p *Reply) { p.SID = f.r.in.name(f.word()) }},
	{"+OK", KindOK, func(*fields, *Reply) {}},
	{"+END", KindEnd, (*fields).end},
	{"TOPIC", KindTopic, (*fields).topicLine},
	{"NODE", KindNode, (*fields).nodeLine},
	{"CLOCK", KindClock, (*fields).clockLine},
	{"+NODES", KindNodes, func(f *fields, p *Reply) { p.Nodes = NodeList{string(f.decode(f.word())), f.pairs()} }},
	{"HELP", KindHelp, (*fields).text},
	{"+BYE", KindBye, func(*fields, *Reply) {}},
	{"-ERR", KindError, (*fields).error},
}

// fields reads the words of one line.
type fields struct {
	r    *ReplyReader
	rest []byte
	bad  bool  // set if any part of the line is malformed
	err  error // error from reading a message or its payload
}

func (f *fields) word() []byte {
	w, rest := word(f.rest)
	f.rest = rest
	f.bad = f.bad || len(w) == 0
	return w
}

// all iterates over the remaining words of the line, and yields each name=value pair. A word
// without an equals sign is yielded as a name with a nil value.
func (f *fields) all(yield func(name, value []byte) bool) {
	for {
		w, rest := word(f.rest)
		if len(w) == 0 {
			return
		}
		f.rest = rest
		if name, value, _ := bytes.Cut(w, []byte{'='}); !yield(name, value) {
			return
		}
	}
}

func (f *fields) decode(v []byte) []byte {
	decoded, ok := f.r.in.decode(v)
	f.bad = f.bad || !ok
	return decoded
}

func (f *fields) uint(v []byte) uint64 {
	n, ok := number(v)
	f.bad = f.bad || !ok
	return n
}

func (f *fields) small(v []byte) int {
	n := f.uint(v)
	f.bad = f.bad || n > math.MaxInt32
	return int(n)
}

func (f *fields) offset(v []byte) uint64 {
	if string(v) == "-" {
		return NoOffset
	}
	return f.uint(v)
}

func (f *fields) eps(v []byte) int64 {
	n := f.signed(v)
	f.bad = f.bad || n < Unsynchronised
	return n
}

func (f *fields) stream(w []byte) (topic string, partition int, partitioned bool) {
	name, number, partitioned := bytes.Cut(w, []byte{'/'})
	if partitioned {
		partition = f.small(number)
	}
	topic = f.r.in.name(name)
	f.bad = f.bad || CheckTopicName(topic) != nil
	return topic, partition, partitioned
}

func (f *fields) ack(p *Reply) {
	c := &p.Receipt
	*c = Receipt{}
	p.Tag = ""
	c.Topic, c.Partition, c.Partitioned = f.stream(f.word())
	c.Offset = f.offset(f.word())
	for name, v := range f.all {
		switch string(name) {
		case "ts":
			c.TS = f.uint(v)
		case "eps":
			c.Eps = f.eps(v)
		case "lam":
			c.Lamport = f.uint(v)
		case "term":
			c.Term = f.uint(v)
		case "idx":
			c.Index = f.uint(v)
		case "sync":
			var ok bool
			c.Synced, c.Replicas, ok = parseSync(v)
			f.bad = f.bad || !ok
		case "dup":
			c.Duplicate = string(v) == "1"
		case "uid":
			c.UID = f.uint(v)
		case "tag":
			p.Tag = string(f.decode(v))
		}
	}
}

func (f *fields) epoch(p *Reply) {
	e := &p.Epoch
	*e = Epoch{}
	e.Topic, e.Partition, _ = f.stream(f.word())
	for name, v := range f.all {
		switch string(name) {
		case "epoch":
			e.Epoch = f.uint(v)
		case "next":
			e.Next = f.uint(v)
		case "uid":
			e.UID = f.uint(v)
		case "partitions":
			e.Partitions = f.small(v)
		}
	}
}

// message reads the rest of a MSG line, whose last word is the length of the payload. Then it reads
// the payload.
func (f *fields) message(p *Reply) {
	m := &p.Message
	*m = Message{Headers: m.Headers[:0]}
	m.Topic, m.Partition, m.Partitioned = f.stream(f.word())
	p.SID = f.r.in.name(f.word())
	m.Offset = f.uint(f.word())
	size := -1
	for name, v := range f.all {
		size = -1
		switch string(name) {
		case "ts":
			m.TS = f.uint(v)
		case "eps":
			m.Eps = f.eps(v)
		case "lam":
			m.Lamport = f.uint(v)
		case "uid":
			m.UID = f.uint(v)
		case "key":
			m.Key = f.decode(v)
		case "id":
			m.ID = f.decode(v)
		case "created":
			m.Created, m.HasCreated = f.signed(v), true
		case "null":
			m.Null = string(v) == "1"
		case "late":
			m.Late = string(v) == "1"
		case "size":
			m.Size = f.small(v)
		case "records":
			m.Records = f.small(v)
		default:
			if h, ok := bytes.CutPrefix(name, []byte("hdr.")); ok {
				header := Header{Name: f.decode(h)}
				if v != nil {
					header.Value = f.decode(v)
				}
				m.Headers = append(m.Headers, header)
			} else if n, ok := number(name); ok && v == nil {
				if n > uint64(4*f.r.max) {
					f.err = fmt.Errorf("%w: offset %d of partition %d of %s has %d bytes, which exceeds the node's maximum of %d", ErrMalformed, m.Offset, m.Partition, m.Topic, n, f.r.max)
					return
				}
				size = int(n)
			}
		}
	}
	if len(m.Headers) == 0 {
		m.Headers = nil
	}
	if f.bad || size < 0 {
		f.err = fmt.Errorf("%w: a MSG line", ErrMalformed)
		return
	}
	ended := false
	if m.Value, ended, f.err = f.r.in.payloadAndEnd(size); f.err == nil && !ended {
		f.err = fmt.Errorf("%w: no line end after the %d bytes of a message", ErrMalformed, size)
	}
}

func (f *fields) hello(p *Reply) {
	h := &p.Hello
	*h, p.ClusterID = Hello{}, ""
	f.bad = string(f.word()) != "wiber/1"
	for name, v := range f.all {
		switch string(name) {
		case "node":
			h.Node = string(f.decode(v))
		case "cluster":
			h.Cluster = string(f.decode(v))
		case "cluster_id":
			p.ClusterID = string(f.decode(v))
		case "now":
			h.Now = f.uint(v)
		case "eps":
			h.Eps = f.eps(v)
		case "max":
			h.Max = f.small(v)
		case "auth":
			h.Auth, h.Open = true, string(v) == "optional"
		}
	}
	f.bad = f.bad || h.Max <= 0
	if !f.bad {
		f.r.max = min(f.r.max, max(h.Max, batch.MaxRecordBytes))
	}
}

func (f *fields) end(p *Reply) {
	e := &p.End
	*e = End{}
	if w, rest := word(f.rest); len(w) > 0 && bytes.IndexByte(w, '=') < 0 {
		f.rest = rest
		e.Topic, e.Partition, e.Partitioned = f.stream(w)
	}
	for name, v := range f.all {
		switch string(name) {
		case "n":
			e.N = f.uint(v)
		case "next":
			next, err := ParsePosition(string(v))
			f.bad = f.bad || err != nil
			e.Next = next
		case "as_of":
			e.AsOf = f.uint(v)
		}
	}
}

func (f *fields) topicLine(p *Reply) {
	t := &p.Topic
	*t = TopicLine{}
	t.Topic, t.Partition, _ = f.stream(f.word())
	for name, v := range f.all {
		switch string(name) {
		case "partitions":
			t.Partitions = f.small(v)
		case "first":
			t.First = f.uint(v)
		case "next":
			t.Next = f.uint(v)
		case "leader":
			if string(v) != "-" {
				t.Leader = string(f.decode(v))
			}
		case "shard":
			t.Shard = f.small(v)
		case "uid":
			t.UID = f.uint(v)
		case "bytes":
			t.Bytes = f.uint(v)
		case "gaps":
			t.Gaps = string(v) == "1"
		}
	}
}

func (f *fields) nodeLine(p *Reply) {
	p.Node = NodeLine{Node: string(f.decode(f.word()))}
	p.Node.Fields = f.pairs()
}

// pairs returns the remaining words of the line.
func (f *fields) pairs() (list []Field) {
	for name, v := range f.all {
		list = append(list, Field{string(f.decode(name)), string(f.decode(v))})
	}
	return list
}

func (f *fields) clockLine(p *Reply) {
	c := &p.Clock
	*c = ClockLine{Node: string(f.decode(f.word())), Eps: Unsynchronised}
	for name, v := range f.all {
		switch string(name) {
		case "offset":
			if c.Known = string(v) != "-"; c.Known {
				c.Offset = f.signed(v)
			}
		case "eps":
			c.Eps = f.eps(v)
		case "drift":
			if c.DriftKnown = string(v) != "-"; c.DriftKnown {
				c.Drift = f.decimal(v)
			}
		case "state":
			c.State = string(f.decode(v))
		case "lam":
			c.Lamport = f.uint(v)
		case "test":
			c.Test = string(v) == "1"
		}
	}
}

func (f *fields) signed(v []byte) int64 {
	n, err := strconv.ParseInt(string(v), 10, 64)
	f.bad = f.bad || err != nil
	return n
}

func (f *fields) decimal(v []byte) float64 {
	n, err := strconv.ParseFloat(string(v), 64)
	f.bad = f.bad || err != nil || math.IsNaN(n) || math.IsInf(n, 0)
	return n
}

func (f *fields) text(p *Reply) { p.Text = f.rest }

func (f *fields) error(p *Reply) {
	e := &Error{Code: Code(f.word())}
	text := strings.TrimSpace(string(f.rest))
	at := strings.LastIndexByte(text, ' ') + 1
	if v, ok := strings.CutPrefix(text[at:], "tag="); ok {
		e.Tag = string(f.decode([]byte(v)))
		text = strings.TrimSpace(text[:at])
	}
	e.Text = text
	p.Err = e
}

func parseSync(v []byte) (synced, replicas int, ok bool) {
	a, b, _ := bytes.Cut(v, []byte{'/'})
	n, ok1 := number(a)
	of, ok2 := number(b)
	if !ok1 || !ok2 || n > 1<<20 || of > 1<<20 {
		return 0, 0, false
	}
	return int(n), int(of), true
}
