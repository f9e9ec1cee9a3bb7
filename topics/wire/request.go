package wire

import (
	"bytes"
	"strconv"
	"time"

	"github.com/wiber/wiber/topics/batch"
)

// Verb is the first word of a request.
type Verb uint8

// The verbs of protocol version 1.
const (
	Ping Verb = iota + 1
	Pub
	Pubn
	Producer
	Sub
	Unsub
	History
	Topics
	Info
	Time
	Help
	Quit
	Auth
	Nodes
)

var verbs = [...]string{Ping: "PING", Pub: "PUB", Pubn: "PUBN", Producer: "PRODUCER", Sub: "SUB", Unsub: "UNSUB",
	History: "HISTORY", Topics: "TOPICS", Info: "INFO", Time: "TIME", Help: "HELP", Quit: "QUIT", Auth: "AUTH", Nodes: "NODES"}

// String implements fmt.Stringer.
func (v Verb) String() string {
	if v >= Ping && int(v) < len(verbs) {
		return verbs[v]
	}
	return "verb " + strconv.Itoa(int(v))
}

// Consistency is the consistency level of a read.
type Consistency uint8

// The values of read=.
const (
	ReadSession      Consistency = iota // includes all messages that this connection has written or read
	ReadLinearizable                    // includes all messages that were acknowledged before the request
	ReadLocal                           // includes the messages that this node has applied
)

var consistencies = [...]string{"session", "linearizable", "local"}

// String returns the value of read=.
func (l Consistency) String() string {
	if int(l) < len(consistencies) {
		return consistencies[l]
	}
	return "consistency " + strconv.Itoa(int(l))
}

// ParseConsistency parses the value of read=.
func ParseConsistency(s string) (Consistency, *Error) {
	for i, name := range consistencies {
		if s == name {
			return Consistency(i), nil
		}
	}
	return 0, Errorf(Syntax, "%s is not linearizable, session or local", quote(s))
}

// MaxGap is the highest value of gap=. A longer gap needs several requests.
const MaxGap = 1 << 30

// Header is a header of a message.
type Header = batch.Header

// Request is one request. The comment beside a field names the verbs that use it and, in some
// cases, the option that sets it. Fields that do not apply to the request's verb are zero. Slices
// set by Reader.Next are valid until the next call of Next.
type Request struct {
	Verb Verb

	Topic  TopicSelector   // PUB, PUBN, PRODUCER, HISTORY
	Topics []TopicSelector // SUB (never empty), TOPICS (empty means all topics)

	Text     []byte // PING; the reply repeats this text
	SID      string // SUB, UNSUB: the subscription's id; if a SUB has none, the node chooses one
	HelpVerb string // HELP
	User     string // AUTH
	Password string // AUTH

	RecordFields // PUBN created=, null=, anyheaders

	Payload  []byte // PUB, PUBN
	Key      []byte // PUBN; nil if not given
	ID       []byte // PUBN; nil if not given
	Headers  []Header
	Producer string        // PUBN p=, PRODUCER; empty in a PUBN that has no sequence number
	Seq      uint64        // PUBN seq=; sequence numbers start at 1
	Epoch    uint64        // PUBN epoch=
	NoEpoch  bool          // PUBN with p= but without epoch=; Epoch is 0
	Lamport  uint64        // PUBN lam=
	Timeout  time.Duration // PUBN, PRODUCER timeout=; 0 if not given
	NoAck    bool          // PUBN noack
	Tag      string        // PUBN tag=
	// Partitions is the partition count that the client used to compute the partition from the key or
	// id, or 0 if not given.
	Partitions uint32 // PUBN partitions=
	// Restored is the offset and stamp of a message from a backup, or nil for a new message. If its
	// TS is 0, the request has no message and only advances the partition to the offset.
	Restored *Restored // PUBN restore=
	// Gap is the number of offsets directly before Restored.Offset that compaction has removed. If
	// Batches is set and the payload is empty, the request restores only the gap.
	Gap uint64 // PUBN gap=
	// Batches is set if the payloads of the request or its replies are record batches (package
	// batch) instead of single messages.
	Batches bool // PUBN batch, HISTORY batches

	From Position // HISTORY, SUB
	// Froms is used instead of From if the request gives a separate position for each element of
	// Topics.
	Froms []Position // SUB
	// UIDs holds the values of uid=: one per element of Topics for SUB, and a single one for PUBN
	// and PRODUCER. If the named topic has a different uid, PUBN and PRODUCER fail, and SUB ignores
	// from= and reads that topic from its beginning. The uid 0 matches any topic with that name. If
	// UIDs is not empty, messages and receipts include the topic's uid.
	UIDs     []uint64      // SUB, PUBN, PRODUCER
	ByTime   bool          // SUB order=time
	MaxDelay time.Duration // SUB maxdelay=; 0 unless ByTime
	Until    Position      // HISTORY
	Last     uint64        // HISTORY; 0 if not given
	Limit    uint64        // HISTORY, SUB; 0 for no limit
	MaxBytes uint64        // HISTORY maxbytes=; 0 for no limit
	MaxValue uint64        // HISTORY, SUB maxvalue=; 0 for no limit
	Reverse  bool          // HISTORY
	Read     Consistency
}

// MessageBytes returns the total size of the payload, key and headers. This is the size that a
// Reader compares with its limit for messages.
func (q *Request) MessageBytes() int {
	return int(q.payloadBytes(uint64(len(q.Payload)))) + len(q.Key) + headerBytes(q.Headers)
}

// payloadBytes returns how much a payload of n bytes counts towards the limit for messages. A
// record batch may be a little larger than the largest message, and then counts as such a message.
func (q *Request) payloadBytes(n uint64) uint64 {
	if q.Batches && n <= batch.MaxBytes {
		return min(n, batch.MaxRecordBytes)
	}
	return n
}

func (q *Request) takesAnyHeader() bool { return q.AnyHeaders || q.Restored != nil }

func headerBytes(headers []Header) (n int) {
	for i := range headers {
		n += len(headers[i].Name) + len(headers[i].Value)
	}
	return n
}

func (q *Request) reset() {
	if len(q.Headers) > MaxHeaders { // do not keep an unusually large slice for reuse
		q.Headers = nil
	}
	if len(q.Topics) > MaxHeaders {
		q.Topics, q.Froms, q.UIDs = nil, nil, nil
	}
	*q = Request{Headers: q.Headers[:0], Topics: q.Topics[:0], Froms: q.Froms[:0], UIDs: q.UIDs[:0]}
}

// AppendRequest appends the request as a client sends it and returns the longer slice. The payload
// of a PUB is the rest of its line, so it cannot contain LF or end with CR. A PUB with such a
// payload is written as a PUBN.
func AppendRequest(dst []byte, q *Request) []byte {
	verb := q.Verb
	if verb == Pub && (bytes.IndexByte(q.Payload, '\n') >= 0 || bytes.HasSuffix(q.Payload, []byte{'\r'})) {
		verb = Pubn
	}
	dst = append(dst, verb.String()...)
	switch verb {
	case Ping:
		dst = appendWord(dst, q.Text)
	case Pub:
		dst = appendTopic(append(dst, ' '), q.Topic)
		dst = append(append(dst, ' '), q.Payload...)
	case Pubn:
		return appendPubn(dst, q)
	case Producer:
		dst = appendTopic(append(dst, ' '), q.Topic)
		dst = appendText(dst, " ", q.Producer)
		dst = appendRange(dst, q)
		dst = appendTimeout(dst, q.Timeout)
	case Sub, Topics:
		for i, t := range q.Topics {
			dst = appendTopic(append(dst, " ,"[min(i, 1)]), t)
		}
		dst = appendWord(dst, q.SID)
		dst = appendRange(dst, q)
	case Unsub:
		dst = append(append(dst, ' '), q.SID...)
	case History:
		dst = appendTopic(append(dst, ' '), q.Topic)
		dst = appendRange(dst, q)
		dst = appendFlag(dst, " batches", q.Batches)
		if q.Read != ReadSession {
			dst = append(append(dst, " read="...), q.Read.String()...)
		}
	case Help:
		dst = appendWord(dst, q.HelpVerb)
	case Auth:
		dst = appendText(dst, " ", q.User)
		dst = appendText(dst, " ", q.Password)
	}
	return append(dst, '\n')
}

func appendPubn(dst []byte, q *Request) []byte {
	dst = appendTopic(append(dst, ' '), q.Topic)
	dst = appendNumber(dst, " ", len(q.Payload))
	dst = appendKeyAndID(dst, q.Key, q.ID)
	if q.Producer != "" {
		dst = appendText(dst, " p=", q.Producer)
		dst = appendNumber(dst, " seq=", q.Seq)
		if !q.NoEpoch {
			dst = appendNumber(dst, " epoch=", q.Epoch)
		}
	}
	dst = appendOption(dst, " lam=", q.Lamport)
	if r := q.Restored; r != nil {
		dst = appendNumber(dst, " restore=", r.Offset)
		if r.TS != 0 {
			dst = appendNumber(dst, ",", r.TS)
			dst = appendNumber(dst, ",", r.Eps)
			dst = appendNumber(dst, ",", r.Lamport)
		}
	}
	dst = appendOption(dst, " gap=", q.Gap)
	dst = appendFlag(dst, " batch", q.Batches)
	dst = q.appendCreated(dst, " created=")
	dst = appendFlag(dst, " anyheaders", q.AnyHeaders && q.Restored == nil)
	dst = appendHeaders(dst, q.Headers, q.takesAnyHeader())
	dst = appendFlag(dst, " null=1", q.Null)
	dst = appendTimeout(dst, q.Timeout)
	dst = appendFlag(dst, " noack", q.NoAck)
	dst = appendTag(dst, q.Tag)
	if len(q.UIDs) > 0 {
		dst = appendNumber(dst, " uid=", q.UIDs[0])
	}
	dst = appendOption(dst, " partitions=", q.Partitions)
	dst = append(dst, '\n')
	dst = append(dst, q.Payload...)
	return append(dst, '\n')
}

// appendRange appends the options that say which messages are wanted.
func appendRange(dst []byte, q *Request) []byte {
	dst = appendPosition(dst, " from=", q.From)
	for i, p := range q.Froms {
		dst = appendPosition(dst, [...]string{" from=", ","}[min(i, 1)], p)
	}
	for i, uid := range q.UIDs {
		dst = appendNumber(dst, [...]string{" uid=", ","}[min(i, 1)], uid)
	}
	if q.ByTime {
		dst = append(append(dst, " order=time maxdelay="...), q.MaxDelay.String()...)
	}
	dst = appendPosition(dst, " until=", q.Until)
	dst = appendOption(dst, " last=", q.Last)
	dst = appendOption(dst, " limit=", q.Limit)
	dst = appendOption(dst, " maxbytes=", q.MaxBytes)
	dst = appendOption(dst, " maxvalue=", q.MaxValue)
	dst = appendFlag(dst, " reverse", q.Reverse)
	return dst
}

func appendPosition(dst []byte, name string, p Position) []byte {
	if p.Kind == Unset {
		return dst
	}
	return append(append(dst, name...), p.String()...)
}

func appendTimeout(dst []byte, d time.Duration) []byte {
	if d == 0 {
		return dst
	}
	return append(append(dst, " timeout="...), d.String()...)
}
