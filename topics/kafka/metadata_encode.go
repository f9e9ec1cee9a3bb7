package kafka

import (
	"encoding/binary"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
)

// A Metadata request of 20 bytes can have a response with millions of partitions. The library kmsg
// needs all of them in memory twice, so this one response is encoded here, while it is sent.

// listedTopic is a topic of a Metadata response, or the error for a requested one.
type listedTopic struct {
	topic   *topics.Topic              // nil for an error
	want    *kmsg.MetadataRequestTopic // needed only for an error
	failure code
}

// name returns nil if an unknown topic was requested by its id.
func (t listedTopic) name() *string {
	if t.topic == nil {
		return t.want.Topic
	}
	return &t.topic.Name
}

func (t listedTopic) id() [16]byte {
	if t.topic == nil {
		return t.want.TopicID
	}
	return topicID(t.topic)
}

func (t listedTopic) partitions() uint32 {
	if t.topic == nil {
		return 0
	}
	return t.topic.Partitions
}

// operations returns what a client may do with the topic.
func (t listedTopic) operations(who access.Client) int32 {
	if t.failure == topicAuthorizationFailed || t.failure == unknownTopicID {
		return noOperations
	}
	return topicOperations(who, *t.name())
}

// metadataResponse encodes the response to a Metadata request.
type metadataResponse struct {
	encoder
	req         *kmsg.MetadataRequest
	who         access.Client
	correlation uint32
	clusterID   string
	view        view
	placements  []placement
	topics      []listedTopic
	raftGroup   func(topics.Stream) uint64
}

// size returns the size of the response, without the field that states it.
func (m *metadataResponse) size() (bytes int) {
	measure := func(encode func()) int {
		encode()
		n := len(m.b)
		m.b = m.b[:0]
		return n
	}
	partition := measure(func() { m.partition(offsetsTopic, 0) }) // all have the same size
	for _, t := range m.topics {
		bytes += measure(func() { m.beginTopic(t); m.endTopic(t) }) + partition*int(t.partitions())
	}
	return bytes + measure(func() { m.begin(); m.end() })
}

// send passes the response to write, in parts of about smallBytes.
func (m *metadataResponse) send(write func([]byte) error) error {
	size := m.size()
	if size > math.MaxInt32 {
		return clientErrorf("the response to its Metadata request would have %d bytes, more than the protocol allows; request fewer topics", size)
	}
	flush := func(least int) (err error) {
		if len(m.b) >= least {
			err, m.b = write(m.b), m.b[:0]
		}
		return err
	}
	m.int32(int32(size))
	m.begin()
	for _, t := range m.topics {
		if err := flush(smallBytes); err != nil {
			return err
		}
		m.beginTopic(t)
		for p := range t.partitions() {
			if err := flush(smallBytes); err != nil {
				return err
			}
			m.partition(t.topic, p)
		}
		m.endTopic(t)
	}
	m.end()
	return flush(1)
}

// begin encodes everything before the first topic.
func (m *metadataResponse) begin() {
	m.int32(int32(m.correlation))
	m.tags()
	if m.req.Version >= 3 {
		m.int32(0) // throttle time
	}
	m.length(len(m.view.up))
	for _, b := range m.view.up {
		m.int32(int32(b.ID))
		m.string(&b.Host)
		m.int32(int32(b.Port))
		if m.req.Version >= 1 {
			m.string(nil) // rack
		}
		m.tags()
	}
	if m.req.Version >= 2 {
		m.string(&m.clusterID)
	}
	if m.req.Version >= 1 {
		m.int32(m.view.controller)
	}
	m.length(len(m.topics))
}

func (m *metadataResponse) end() {
	if m.req.Version >= 8 && m.req.Version <= 10 {
		operations := int32(noOperations)
		if m.req.IncludeClusterAuthorizedOperations {
			operations = clusterOperations(m.who)
		}
		m.int32(operations)
	}
	if m.req.Version >= 13 {
		m.int16(none)
	}
	m.tags()
}

// beginTopic encodes everything of a topic before its first partition.
func (m *metadataResponse) beginTopic(t listedTopic) {
	name, id := t.name(), t.id()
	if name == nil && m.req.Version < 12 {
		name = new("")
	}
	m.int16(t.failure)
	m.string(name)
	if m.req.Version >= 10 {
		m.b = append(m.b, id[:]...)
	}
	if m.req.Version >= 1 {
		m.bool(t.topic == offsetsTopic)
	}
	m.length(int(t.partitions()))
}

func (m *metadataResponse) endTopic(t listedTopic) {
	if m.req.IncludeTopicAuthorizedOperations {
		m.int32(t.operations(m.who))
	} else if m.req.Version >= 8 {
		m.int32(noOperations)
	}
	m.tags()
}

func (m *metadataResponse) partition(t *topics.Topic, number uint32) {
	p, failure := m.placements[m.raftGroup(t.Stream(number))], none
	if p.leader < 0 {
		failure = leaderNotAvailable
	}
	m.int16(failure)
	m.int32(int32(number))
	m.int32(p.leader)
	if m.req.Version >= 7 {
		m.int32(p.epoch)
	}
	m.array(p.replicas)
	m.array(p.inSync)
	if m.req.Version >= 5 {
		m.array(m.view.offline)
	}
	m.tags()
}

// encoder appends the fields of a response. It is the counterpart of scanner.
type encoder struct {
	b        []byte
	flexible bool // see scanner.flexible
}

func (e *encoder) int16(n int16) { e.b = binary.BigEndian.AppendUint16(e.b, uint16(n)) }
func (e *encoder) int32(n int32) { e.b = binary.BigEndian.AppendUint32(e.b, uint32(n)) }

func (e *encoder) bool(v bool) {
	if e.b = append(e.b, 0); v {
		e.b[len(e.b)-1] = 1
	}
}

// length appends the length of an array.
func (e *encoder) length(n int) {
	if e.flexible {
		e.b = binary.AppendUvarint(e.b, uint64(n+1))
	} else {
		e.int32(int32(n))
	}
}

func (e *encoder) array(items []int32) {
	e.length(len(items))
	for _, n := range items {
		e.int32(n)
	}
}

// string appends a string, or null if s is nil.
func (e *encoder) string(s *string) {
	n := -1
	if s != nil {
		n = len(*s)
	}
	if e.flexible {
		e.length(n)
	} else {
		e.int16(int16(n))
	}
	e.b = append(e.b, orEmpty(s)...)
}

// tags appends an empty list of tagged fields.
func (e *encoder) tags() {
	if e.flexible {
		e.b = append(e.b, 0)
	}
}
