package wire

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// NoOffset in a receipt's Offset means that the message is a duplicate and that the offset of the
// original is no longer known. This happens when the producer has published over 1,000 messages
// since the original.
const NoOffset = ^uint64(0)

// Unsynchronised is the Eps of a timestamp with an unknown error.
const Unsynchronised = -1

// Hello is the greeting of a connection.
type Hello struct {
	Node    string
	Cluster string
	Now     uint64 // the cluster's time, in microseconds since 1970
	Eps     int64  // maximum error of Now in microseconds, or Unsynchronised
	Max     int    // maximum size of a message in bytes
	Auth    bool   // the node uses passwords: the client must first send AUTH, unless Open is set
	Open    bool   // the client has some permissions without AUTH; set only together with Auth
}

// Stamp is the timestamp that a shard's leader assigns to a message.
type Stamp struct {
	TS      uint64 // microseconds since 1970
	Eps     int64  // maximum error of TS in microseconds, or Unsynchronised
	Lamport uint64 // logical time
}

// Restored is the offset and the stamp of a message from a backup.
type Restored struct {
	Offset uint64
	Stamp
}

// Ack holds the fields of a receipt that the cluster assigns to a message.
type Ack struct {
	Offset uint64 // NoOffset if no longer known
	Stamp
	Term      uint64
	Index     uint64
	Synced    int // how many replicas have the message on disk, as far as the leader knows
	Replicas  int // number of replicas that the shard has
	Duplicate bool
}

// Receipt is the acknowledgement of a message. The command line and the HTTP API use its JSON form.
type Receipt struct {
	Topic     string
	Partition int
	// Partitioned is set if the topic has more than one partition. The text protocol then names the
	// partition too, as topic/partition. The JSON form does not include this field.
	Partitioned bool
	// UID is the topic's uid if the PUBN had uid=, otherwise 0. It is not in the JSON form.
	UID uint64
	Ack
}

// RecordFields are properties of a Kafka record: the publisher's own timestamp, a null value, and
// unusual headers. Messages that were not published by a Kafka client usually have none of them.
type RecordFields struct {
	// Created is the time that the publisher gave the message, in milliseconds since 1970. It may be
	// any number, and is valid only if HasCreated is set.
	Created    int64
	HasCreated bool
	// Null is set if the value is null, which Kafka distinguishes from empty. The payload is then
	// empty.
	Null bool
	// AnyHeaders lets a published message have all headers that Kafka allows: repeated and empty
	// names, and more than MaxHeaders. A header with a nil Value is then null instead of empty.
	AnyHeaders bool
}

// Message is one message of a topic. The command line and the HTTP API use its JSON form.
type Message struct {
	Topic       string
	Partition   int
	Partitioned bool // as in Receipt
	// UID is the topic's uid if the SUB had uid=, otherwise 0. It is not in the JSON form.
	UID    uint64
	Offset uint64
	Stamp
	// Unstamped is set if the message was read over Kafka's protocol, which does not deliver the
	// Stamp. The JSON form then omits the stamp.
	Unstamped bool
	RecordFields
	Key     []byte   // nil if the message has no key
	ID      []byte   // nil if the message has no id
	Headers []Header // a header whose Value is nil has the value null, as in Kafka
	Late    bool     // set if a SUB with order=time has already delivered a newer message
	Value   []byte
	// Size is the original size of the payload if maxvalue= has truncated Value, otherwise 0.
	Size int
	// Records is 0 for a single message. Otherwise Value is a record batch, and the Message stands for
	// the batch's last Records offsets, which begin at Offset. Each has a record, unless compaction has
	// removed it. HasCreated then tells whether the publisher chose their timestamps. Records is not in
	// the JSON form.
	Records int
	// Gap is the number of offsets directly before Offset that compaction has removed. Only package
	// backup sets it. It is not in the JSON form.
	Gap uint64
}

// End returns the offset that follows the message, or the batch that it contains.
func (m *Message) End() uint64 { return m.Offset + uint64(max(m.Records, 1)) }

// Cut truncates the payload so that len(m.Value) <= most, without splitting a UTF-8 character.
func (m *Message) Cut(most int) {
	if len(m.Value) <= most {
		return
	}
	end := most
	for i := 0; i < utf8.UTFMax && end > 0 && !utf8.RuneStart(m.Value[end]); i++ {
		end--
	}
	m.Size, m.Value = len(m.Value), m.Value[:end]
}

// Bytes returns the total size of the payload, key, id and headers. This is the size that counts
// towards the limit set by the maxbytes option.
func (m *Message) Bytes() int {
	return len(m.Value) + len(m.Key) + len(m.ID) + headerBytes(m.Headers)
}

// End is the last line of the reply to HISTORY, TOPICS, INFO and TIME. For TOPICS, INFO and TIME,
// only the field N is set.
type End struct {
	Topic       string
	Partition   int
	Partitioned bool   // as in Receipt
	N           uint64 // how many messages (HISTORY) or lines (other verbs) the reply had before this line
	// Next is the position of the next page. Pass it as from=, or as until= when reading in
	// reverse. It is an offset if one partition was read, and a cursor if several were.
	Next Position
	AsOf uint64 // the time up to which the reply is complete
}

// TopicLine is a line of TOPICS, which describes one partition.
type TopicLine struct {
	Topic      string
	Partition  int
	Partitions int
	Shard      int
	Leader     string // name of a node, or "" if there is none
	First      uint64 // offset of the oldest message
	Next       uint64 // offset that the next published message will get
	// UID identifies the topic, and is 0 if unknown. A topic that is later created with the same name
	// has a greater UID.
	UID uint64
	// Bytes is the space that the partition's messages take in the log of one node.
	Bytes uint64
	// Gaps is set if compaction may have removed messages between First and Next.
	Gaps bool
}

// Epoch is the reply to PRODUCER, for one partition.
type Epoch struct {
	Topic      string
	Partition  int
	Epoch      uint64
	Next       uint64 // sequence number that the producer must use for its next message
	UID        uint64 // the topic's uid
	Partitions int    // how many partitions the topic has
}

// Field is one name=value pair of a NODE or +NODES line.
type Field struct{ Name, Value string }

// NodeLine is a line of INFO, which describes one node.
type NodeLine struct {
	Node   string
	Fields []Field // in the order in which they are printed
}

// NodeList is the reply to NODES.
type NodeList struct {
	// Reached is the address at which the connection has arrived. If the client has connected to
	// another one, the port is forwarded.
	Reached string
	Nodes   []Field // each node's name and client address
}

// ClockLine is a line of TIME, which describes the clock of one node.
type ClockLine struct {
	Node       string
	Known      bool  // whether Offset is valid
	Offset     int64 // microseconds by which the clock is ahead of the cluster's time
	Eps        int64 // maximum error of Offset and of the node's timestamps, or Unsynchronised
	DriftKnown bool
	Drift      float64 // parts per million by which the clock is too fast
	State      string
	Lamport    uint64
	Test       bool // the clock is wrong on purpose (WIBER_TEST_CLOCK)
}

// Field returns the value of a field, or "".
func (n *NodeLine) Field(name string) string {
	for _, f := range n.Fields {
		if f.Name == name {
			return f.Value
		}
	}
	return ""
}

// AppendHello appends the greeting line to dst. Like all Append functions, it returns the extended
// slice, and allocates only if dst must grow.
func AppendHello(dst []byte, h *Hello) []byte { return AppendHelloWithID(dst, h, "") }

// AppendHelloWithID is like AppendHello, and adds the cluster's id unless it is empty. The id tells
// clusters of the same name apart. A node that sends it supports NODES.
func AppendHelloWithID(dst []byte, h *Hello, clusterID string) []byte {
	dst = appendText(dst, "+HELLO wiber/1 node=", h.Node)
	dst = appendText(dst, " cluster=", h.Cluster)
	dst = appendNumber(dst, " now=", h.Now)
	dst = appendNumber(dst, " eps=", h.Eps)
	dst = appendNumber(dst, " max=", h.Max)
	if clusterID != "" {
		dst = appendText(dst, " cluster_id=", clusterID)
	}
	dst = appendFlag(dst, " auth=required", h.Auth && !h.Open)
	dst = appendFlag(dst, " auth=optional", h.Auth && h.Open)
	return append(dst, '\n')
}

// AppendPong appends the reply to PING.
func AppendPong(dst, text []byte) []byte {
	return append(appendWord(append(dst, "PONG"...), text), '\n')
}

// AppendAck appends the receipt of a PUB or PUBN; tag may be "".
func AppendAck(dst []byte, r *Receipt, tag string) []byte {
	dst = appendStream(append(dst, "+ACK "...), r.Topic, r.Partition, r.Partitioned)
	dst = appendOffset(dst, r.Offset)
	dst = appendStamp(dst, r.Stamp)
	dst = appendNumber(dst, " term=", r.Term)
	dst = appendNumber(dst, " idx=", r.Index)
	dst = appendNumber(dst, " sync=", r.Synced)
	dst = appendNumber(dst, "/", r.Replicas)
	if r.Duplicate {
		dst = append(dst, " dup=1"...)
	} else {
		dst = append(dst, " dup=0"...)
	}
	dst = appendOption(dst, " uid=", r.UID)
	dst = appendTag(dst, tag)
	return append(dst, '\n')
}

// AppendSub appends the reply to SUB.
func AppendSub(dst []byte, sid string) []byte {
	return append(append(append(dst, "+SUB "...), sid...), '\n')
}

// AppendOK appends the reply to UNSUB.
func AppendOK(dst []byte) []byte { return append(dst, "+OK\n"...) }

// AppendBye appends the reply to QUIT.
func AppendBye(dst []byte) []byte { return append(dst, "+BYE\n"...) }

// AppendMessage appends a MSG line, the payload and a LF. In the reply to HISTORY, sid is "-".
func AppendMessage(dst []byte, sid string, m *Message) []byte {
	return append(append(AppendMessageLine(dst, sid, m), m.Value...), '\n')
}

// AppendMessageLine appends the part of AppendMessage before the payload. The payload and an LF
// must follow.
func AppendMessageLine(dst []byte, sid string, m *Message) []byte {
	dst = appendStream(append(dst, "MSG "...), m.Topic, m.Partition, m.Partitioned)
	dst = append(append(dst, ' '), sid...)
	dst = appendOffset(dst, m.Offset)
	dst = appendStamp(dst, m.Stamp)
	dst = appendOption(dst, " uid=", m.UID)
	dst = m.appendCreated(dst, " created=")
	dst = appendKeyAndID(dst, m.Key, m.ID)
	dst = appendHeaders(dst, m.Headers, true)
	dst = appendFlag(dst, " null=1", m.Null)
	dst = appendFlag(dst, " late=1", m.Late)
	dst = appendOption(dst, " size=", m.Size)
	dst = appendOption(dst, " records=", m.Records)
	dst = appendNumber(dst, " ", len(m.Value))
	return append(dst, '\n')
}

// AppendEnd appends the last line of the reply to HISTORY.
func AppendEnd(dst []byte, e *End) []byte {
	dst = appendStream(append(dst, "+END "...), e.Topic, e.Partition, e.Partitioned)
	dst = appendNumber(dst, " n=", e.N)
	dst = append(append(dst, " next="...), e.Next.String()...)
	dst = appendNumber(dst, " as_of=", e.AsOf)
	return append(dst, '\n')
}

// AppendEndCount appends the last line of the reply to TOPICS, INFO or TIME. n is the number of
// lines before it.
func AppendEndCount(dst []byte, n int) []byte {
	dst = appendNumber(dst, "+END n=", n)
	return append(dst, '\n')
}

// AppendTopicLine appends a TOPIC line.
func AppendTopicLine(dst []byte, t *TopicLine) []byte {
	dst = appendStream(append(dst, "TOPIC "...), t.Topic, t.Partition, t.Partitions > 1)
	dst = appendNumber(dst, " partitions=", t.Partitions)
	dst = appendNumber(dst, " first=", t.First)
	dst = appendNumber(dst, " next=", t.Next)
	dst = appendText(dst, " leader=", cmp.Or(t.Leader, "-"))
	dst = appendNumber(dst, " shard=", t.Shard)
	dst = appendOption(dst, " uid=", t.UID)
	dst = appendOption(dst, " bytes=", t.Bytes)
	dst = appendFlag(dst, " gaps=1", t.Gaps)
	return append(dst, '\n')
}

// AppendNodeLine appends a NODE line.
func AppendNodeLine(dst []byte, n *NodeLine) []byte {
	return appendFields(appendText(dst, "NODE ", n.Node), n.Fields)
}

// AppendNodes appends the reply to NODES.
func AppendNodes(dst []byte, l *NodeList) []byte {
	return appendFields(appendText(dst, "+NODES ", l.Reached), l.Nodes)
}

// appendFields appends the rest of a line.
func appendFields(dst []byte, fields []Field) []byte {
	for _, f := range fields {
		dst = appendEscapedName(append(dst, ' '), []byte(f.Name))
		dst = appendEscaped(append(dst, '='), f.Value)
	}
	return append(dst, '\n')
}

// AppendClockLine appends a CLOCK line.
func AppendClockLine(dst []byte, c *ClockLine) []byte {
	dst = appendText(dst, "CLOCK ", c.Node)
	if c.Known {
		dst = appendNumber(dst, " offset=", c.Offset)
	} else {
		dst = append(dst, " offset=-"...)
	}
	dst = appendNumber(dst, " eps=", c.Eps)
	if c.DriftKnown {
		dst = strconv.AppendFloat(append(dst, " drift="...), c.Drift, 'f', 1, 64)
	} else {
		dst = append(dst, " drift=-"...)
	}
	dst = appendText(dst, " state=", c.State)
	dst = appendNumber(dst, " lam=", c.Lamport)
	dst = appendFlag(dst, " test=1", c.Test)
	return append(dst, '\n')
}

// AppendError appends an -ERR line. It replaces control characters in the text by spaces. If the
// text's last word begins with "tag=", AppendError puts that word in quotes. Otherwise the client
// would mistake it for the field that repeats the request's tag at the end of the line.
func AppendError(dst []byte, e *Error) []byte {
	dst = append(append(dst, "-ERR "...), e.Code...)
	text := strings.TrimSpace(strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f {
			return ' '
		}
		return r
	}, e.Text))
	if text != "" {
		head, last := "", text
		if i := strings.LastIndexByte(text, ' '); i >= 0 {
			head, last = text[:i+1], text[i+1:]
		}
		if strings.HasPrefix(last, "tag=") {
			last = `"` + last + `"`
		}
		dst = append(append(append(dst, ' '), head...), last...)
	}
	dst = appendTag(dst, e.Tag)
	return append(dst, '\n')
}

// AppendEpoch appends the reply to PRODUCER.
func AppendEpoch(dst []byte, e *Epoch) []byte {
	dst = appendStream(append(dst, "+PRODUCER "...), e.Topic, e.Partition, e.Partitions > 1)
	dst = appendNumber(dst, " epoch=", e.Epoch)
	dst = appendNumber(dst, " next=", e.Next)
	dst = appendNumber(dst, " uid=", e.UID)
	dst = appendNumber(dst, " partitions=", e.Partitions)
	return append(dst, '\n')
}

// Clone returns a deep copy of m.
func (m *Message) Clone() Message {
	c := *m
	c.Key = bytes.Clone(m.Key)
	c.ID = bytes.Clone(m.ID)
	c.Value = bytes.Clone(m.Value)
	if m.Headers != nil {
		c.Headers = make([]Header, len(m.Headers))
		for i, h := range m.Headers {
			c.Headers[i] = Header{Name: bytes.Clone(h.Name), Value: bytes.Clone(h.Value)}
		}
	}
	return c
}
