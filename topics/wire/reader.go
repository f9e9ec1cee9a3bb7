package wire

import (
	"bytes"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/wiber/wiber/topics/batch"
)

// MaxTimeout is the largest value of the option timeout=.
const MaxTimeout = 24 * time.Hour

// MaxMaxDelay and DefaultMaxDelay are the largest value and the default of the option maxdelay=.
const (
	MaxMaxDelay     = time.Minute
	DefaultMaxDelay = 200 * time.Millisecond
)

// Reader reads the requests of one connection. It must not be used concurrently.
type Reader struct {
	// HTTPPort is the node's HTTP port. It appears in the error for clients that send HTTP to the
	// text port. Set it before the first call of Next.
	HTTPPort int
	// Hold, if set, lets the caller limit memory. When a request does not fit into the Reader's
	// buffer, the Reader calls Hold with the number of extra bytes before it allocates them. It calls
	// Hold(0) when it has released that memory. If Hold returns an error, Next returns it.
	Hold func(bytes int) error

	in     lineReader
	max    int
	parser parser // parses the current request
}

// NewReader returns a Reader that accepts messages of at most maxMessageBytes, counting payload,
// key and headers. The node announces this limit as max= in its greeting.
func NewReader(r io.Reader, maxMessageBytes int) *Reader {
	return &Reader{in: newLineReader(r, requestBuffer), max: maxMessageBytes}
}

// Buffered returns the number of bytes that were received and not yet read.
func (r *Reader) Buffered() int { return r.in.br.Buffered() }

// Next resets q and reads the next request into it. It skips empty lines. For an invalid request it
// returns an *Error to send as the reply, and q holds the parts that were valid. The caller should
// then close the connection only if Error.Close is set. Any other error comes from the connection:
// io.EOF between requests, or io.ErrUnexpectedEOF within one.
func (r *Reader) Next(q *Request) error {
	r.in.hold = r.Hold
	q.reset()
	lineMax := 4*r.max + lineOverhead // escaping makes key and headers up to three times as long
	for {
		line, cut, err := r.in.line(lineMax)
		if err != nil {
			return err
		}
		p := &r.parser
		*p = parser{r: r, q: q, rest: line}
		verb := p.word()
		if len(verb) == 0 && !cut {
			continue
		}
		if cut {
			p.fail(TooLarge, "a request line has at most %d bytes; for a longer message, use PUBN", lineMax)
		}
		if err := p.request(verb); err != nil {
			return err
		}
		if p.err != nil {
			if q.Tag == "" && q.Verb == 0 {
				p.findTag()
			}
			p.err.Tag = q.Tag
			return p.err
		}
		return nil
	}
}

// parser reads one request. It continues after an error, for two reasons: the error reply must
// repeat the request's tag= option, and the payload must be skipped to reach the next request.
type parser struct {
	r    *Reader
	q    *Request
	rest []byte // the part of the line that has not been parsed yet
	err  *Error // the first error

	hasEpoch bool // whether epoch= was given; Request.Epoch cannot show this, because 0 is valid
}

func (p *parser) fail(code Code, format string, args ...any) {
	if p.err == nil {
		p.err = Errorf(code, format, args...)
	}
}

// failAndClose records an error after which no further request can be read. It replaces any earlier
// error.
func (p *parser) failAndClose(code Code, format string, args ...any) {
	p.err = Errorf(code, format, args...)
	p.err.Close = true
}

// word returns the next word of the line, or an empty slice at the end of the line.
func (p *parser) word() (w []byte) {
	w, p.rest = word(p.rest)
	return w
}

// request reads the rest of the line and the payload. It returns only connection errors. Errors in
// the request itself are recorded in p.err.
func (p *parser) request(verb []byte) error {
	q := p.q
	q.Verb = parseVerb(verb)
	switch q.Verb {
	case Pubn:
		return p.pubn()
	case Pub:
		p.pub()
	case Ping:
		q.Text = p.rest
	case Sub:
		p.topics("SUB <topic>[,<topic>...]")
		if w, rest := word(p.rest); len(w) > 0 && bytes.IndexByte(w, '=') < 0 {
			q.SID, p.rest = p.sid(w), rest
		}
		p.options()
		p.order()
	case Unsub:
		w := p.word()
		if len(w) == 0 {
			p.fail(Syntax, "UNSUB <sid>: the argument is missing")
		}
		p.end()
		q.SID = p.sid(w)
	case History:
		q.Topic = p.topic("HISTORY <topic>")
		p.options()
	case Producer:
		p.producer()
	case Topics:
		if len(bytes.TrimLeft(p.rest, " ")) > 0 {
			p.topics("TOPICS [<topic>[,<topic>...]]")
		}
		p.end()
	case Help:
		q.HelpVerb = strings.ToUpper(string(p.word()))
		p.end()
	case Auth:
		p.auth()
	case Info, Nodes, Time, Quit:
		p.end()
	default:
		if other := otherProtocol(verb, p.rest); other != "" {
			p.failAndClose(Syntax, "this port uses Wiber's text protocol, not %s: use port %d for HTTP; closing", other, p.r.HTTPPort)
			return nil
		}
		p.fail(UnknownVerb, "%s: HELP lists the verbs", quote(string(verb)))
	}
	return nil
}

// otherProtocol returns "HTTP" or "TLS" if a line with an unknown verb belongs to that protocol,
// and "" otherwise. Such a connection must be closed, because a web page can make a browser send
// HTTP or TLS to this port with Wiber requests in the body. If the HTTP method happens to be one of
// our verbs, the first line of the HTTP request does not reach this function. The second line does,
// and is recognised because it is a header such as "Host: ...".
func otherProtocol(verb, rest []byte) string {
	target, _ := word(rest)
	version := rest[bytes.LastIndexByte(rest, ' ')+1:]
	switch {
	case bytes.HasPrefix(verb, []byte("\x16\x03")): // a TLS handshake
		return "TLS"
	case bytes.HasPrefix(target, []byte{'/'}), bytes.HasPrefix(version, []byte("HTTP/")), bytes.IndexByte(verb, ':') > 0:
		return "HTTP"
	}
	return ""
}

// pubn reads `<topic> <nbytes> [options]` and the payload. If nbytes is valid, it consumes the
// payload even if the request has another error, so that the next request can be read.
func (p *parser) pubn() error {
	p.q.Topic = p.topic("PUBN <topic> <nbytes>")
	count := p.word()
	n, err := strconv.ParseUint(string(count), 10, 64)
	switch {
	case len(count) == 0 || len(bytes.Trim(count, "0123456789")) > 0:
		p.failAndClose(Syntax, "PUBN <topic> <nbytes>: %s is not a number of bytes; closing", quote(string(count)))
	case err != nil || n > uint64(4*p.r.max):
		p.failAndClose(TooLarge, "a message has at most %d bytes, but this one has %s; closing", p.r.max, quote(string(count)))
	}
	p.options()
	if p.err != nil && p.err.Close {
		return nil
	}
	if p.q.Restored != nil && (p.q.Lamport != 0 || p.q.Topic.Partition == AnyPartition) {
		p.fail(Syntax, "restore= needs a partition, as in orders/0, and excludes lam=")
	}
	if p.q.Restored != nil && p.q.Restored.TS == 0 && (n > 0 || p.q.Producer == "") {
		p.fail(Syntax, "restore=<offset> without a stamp needs p= and an empty payload")
	}
	if p.q.Null && n > 0 {
		p.fail(Syntax, "null=1 needs an empty payload")
	}
	if p.q.ID != nil && len(p.q.Headers) == batch.MaxHeaders {
		p.fail(TooLarge, "a message has at most %d headers, including its id", batch.MaxHeaders)
	}
	if hasName, hasSeq := p.q.Producer != "", p.q.Seq != 0; hasName != hasSeq || p.hasEpoch && !hasName {
		p.fail(Syntax, "p= and seq= must be used together, and epoch= only with them")
	}
	p.q.NoEpoch = p.q.Producer != "" && !p.hasEpoch
	if n := int(p.q.Partitions); n > 0 && (p.q.Topic.Partition >= n || p.q.Topic.Partition == AnyPartition && n > 1) {
		p.fail(Syntax, "partitions=%d requires the chosen partition, 0 to %d, after the topic's name and a slash", n, n-1)
	}
	if p.q.payloadBytes(n) > uint64(p.r.max) {
		p.fail(TooLarge, "a message has at most %d bytes (payload, key and headers), but this payload has %d", p.r.max, n)
	}
	var ended bool
	if p.err != nil {
		ended, err = p.r.in.skip(int(n))
	} else {
		p.q.Payload, ended, err = p.r.in.payloadAndEnd(int(n))
	}
	if err != nil {
		return err
	}
	if !ended {
		p.failAndClose(Syntax, "LF or CRLF must follow the %d bytes of the payload; closing", n)
	}
	if size := p.q.MessageBytes(); size > p.r.max {
		p.fail(TooLarge, "a message has at most %d bytes (payload, key and headers), but this one has %d", p.r.max, size)
	}
	return nil
}

func (p *parser) pub() {
	p.q.Topic = p.topic("PUB <topic> <text>")
	if p.q.Payload = p.rest; p.rest == nil {
		p.q.Payload = []byte{}
	}
	if len(p.rest) > p.r.max {
		p.fail(TooLarge, "a message has at most %d bytes, but this one has %d", p.r.max, len(p.rest))
	}
}

func (p *parser) producer() {
	p.q.Topic = p.topic("PRODUCER <topic> <name>")
	switch w := p.word(); {
	case len(w) == 0:
		p.fail(Syntax, "PRODUCER <topic> <name>: the name is missing")
	case len(w) > MaxProducerBytes:
		p.fail(Syntax, "the name of a producer has at most %d bytes, but this one has %d", MaxProducerBytes, len(w))
	default:
		if name, ok := p.unescaped(nil, w); ok {
			p.producerName(nil, name)
		}
	}
	p.options()
}

func (p *parser) auth() {
	const usage = "AUTH <name> <password>"
	name, secret := p.word(), p.word()
	user, ok1 := p.r.in.decode(name)
	password, ok2 := p.r.in.decode(secret)
	switch {
	case len(secret) == 0:
		p.fail(Syntax, "%s: an argument is missing", usage)
	case len(p.word()) > 0:
		p.fail(Syntax, "%s: there are more than two arguments", usage) // do not quote the extra words: they may be part of a password
	case !ok1 || !ok2:
		p.fail(Syntax, "%s: an argument has a %% without two hexadecimal digits", usage)
	}
	p.q.User, p.q.Password = string(user), string(password)
}

// maxListedTopics limits the names and patterns in one request. It is above the number of
// partitions that a connection may follow, because a client that resumes lists each of them.
const maxListedTopics = 1 << 17

// topics reads names and patterns, separated by commas.
func (p *parser) topics(usage string) {
	list := p.word()
	if len(list) == 0 {
		p.fail(Syntax, "%s: the topic is missing", usage)
		return
	}
	if n := bytes.Count(list, []byte{','}) + 1; n > maxListedTopics {
		p.fail(TooLarge, "a request lists at most %d topics, but this one has %d: send several requests", maxListedTopics, n)
		return
	}
	for s := range bytes.SplitSeq(list, []byte{','}) {
		t, err := ParsePattern(p.r.in.name(s))
		if err != nil {
			p.fail(err.Code, "%s", err.Text)
			return
		}
		p.q.Topics = append(p.q.Topics, t)
	}
}

func (p *parser) topic(usage string) TopicSelector {
	w := p.word()
	if len(w) == 0 {
		p.fail(Syntax, "%s: the topic is missing", usage)
		return TopicSelector{}
	}
	t, err := ParseTopic(p.r.in.name(w))
	if err != nil {
		p.fail(err.Code, "%s", err.Text)
	}
	return t
}

func (p *parser) sid(w []byte) string {
	if len(w) > MaxSIDBytes || string(w) == "-" {
		p.fail(Syntax, "a sid has 1 to %d characters and is not -", MaxSIDBytes)
	}
	if bytes.ContainsFunc(w, func(r rune) bool { return r >= utf8.RuneSelf || !plain(byte(r)) }) {
		p.fail(Syntax, "a sid has visible ASCII characters except %%")
	}
	return string(w)
}

// end reports an error unless the line ends here.
func (p *parser) end() {
	if w := p.word(); len(w) > 0 {
		p.fail(Syntax, "%s: %s has too many arguments", quote(string(w)), p.q.Verb)
	}
}

// findTag looks for the option tag= in a request with an unknown verb, so that the error reply can
// repeat the tag.
func (p *parser) findTag() {
	for w := p.word(); len(w) > 0; w = p.word() {
		if v, ok := bytes.CutPrefix(w, []byte("tag=")); ok {
			if tag, ok := appendUnescaped(nil, v); ok && len(tag) <= MaxTagBytes {
				p.q.Tag = string(tag)
			}
			return
		}
	}
}

func parseVerb(w []byte) Verb {
	if string(w) == "PUBN" {
		return Pubn
	}
	for v := Ping; int(v) < len(verbs); v++ {
		if len(w) == len(verbs[v]) && strings.EqualFold(string(w), verbs[v]) {
			return v
		}
	}
	return 0
}
