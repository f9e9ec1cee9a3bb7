package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// workload holds three kinds of clients: publishers, readers and subscribers. A publisher
// identifies its messages by sequence numbers, by ids, or not at all. The readers use all
// consistency levels.
type workload struct {
	w           *world
	streams     []streamName
	publishers  []*publisher
	subscribers []*subscriber
	outstanding []*attempt
	stopped     bool // if true, no new messages are created, but existing ones are still sent
}

// streamName is a partition of a topic.
type streamName struct {
	topic     string
	partition uint32
}

type identity uint8

const (
	withSeq identity = iota
	withID
	plain
	restored // the messages are restored from a backup, and are identified by their offsets
)

// message is a message of a publisher.
type message struct {
	by      *publisher
	number  uint64 // starts at 1
	payload string
	id      string

	acked     bool
	receipt   wire.Receipt
	stream    topics.Stream
	abandoned bool // the outcome is unknown, and a retry is unsafe: the message has no id or sequence number
	stored    bool // the response to a request for a new epoch showed that the message is stored
	dropped   bool // the message was not stored when its publisher restarted, so it must never be stored
	tries     int
	flying    bool // an attempt is in flight
}

// before returns the offset and stamp that a restored message had when it was backed up. The stamp
// is much older than those of other messages.
func (m *message) before() *wire.Restored {
	return &wire.Restored{Offset: m.number - 1, Stamp: wire.Stamp{TS: 10 * m.number, Eps: 3, Lamport: m.number}}
}

func (m *message) ended() bool { return m.acked || m.abandoned || m.stored }

// publisher sends its messages in order through one node at a time.
type publisher struct {
	w        *world
	name     string
	kind     identity
	to       streamName
	at       *node
	messages []*message
	first    int // all messages before this index are acknowledged, abandoned or known to be stored
	flying   int // number of attempts without a result
	next     int // index of the next message to send
	pausing  bool
	epoch    uint64
	arrives  time.Duration // when the last sent message reaches the node
}

// attempt is an attempt to publish a message through a node.
type attempt struct {
	m     *message
	n     *node
	as    sending
	ended bool
}

type sending uint8

const (
	wanted   sending = iota
	repeated         // an acknowledged message is sent again
	forged           // different content is sent with the id or sequence number of an acknowledged message
)

const (
	publisherWindow = 16
	patience        = 12 * time.Second
)

var errLost = errors.New("the connection broke")

func newWorkload(w *world) *workload {
	l := &workload{w: w}
	l.streams = []streamName{{"orders", 0}, {"wide", 0}, {"wide", 1}, {"wide", 2}}
	for i := range 9 {
		kind := identity(i % 3)
		p := &publisher{w: w, name: fmt.Sprintf("p%d", i), kind: kind, to: l.streams[i%len(l.streams)]}
		l.publishers = append(l.publishers, p)
		w.after(w.between(0, time.Second), p.produce)
		if kind == withSeq {
			w.after(w.between(2*time.Second, 12*time.Second), p.restart)
		}
	}
	back := streamName{"restored", 0}
	l.streams = append(l.streams, back)
	restorer := &publisher{w: w, name: "restorer", kind: restored, to: back}
	l.publishers = append(l.publishers, restorer)
	w.after(w.between(0, time.Second), restorer.produce)
	for _, s := range l.streams {
		sub := &subscriber{w: w, of: s}
		l.subscribers = append(l.subscribers, sub)
		w.after(time.Second, sub.follow)
	}
	w.after(100*time.Millisecond, l.makeTopics)
	w.after(2*time.Second, l.read)
	return l
}

// makeTopics creates the topics, and retries until a node has all of them.
func (l *workload) makeTopics() {
	n := l.anyNode()
	missing := n == nil
	create := func(name string, spec topics.Spec, annotations ...topics.Annotation) {
		if n == nil {
			return
		}
		if _, ok := n.engine.Topic(name); !ok {
			missing = true
			n.putTopic(name, spec, annotations...)
		}
	}
	create("orders", topics.DefaultSpec)
	create("wide", topics.Spec{Partitions: 3, DedupWindowUS: 600e6, MaxMessageBytes: 1 << 20})
	create("restored", topics.DefaultSpec, topics.Annotation{Key: v1alpha1.AnnotationRestoring, Value: "backup"})
	if missing {
		l.w.after(300*time.Millisecond, l.makeTopics)
	}
}

// anyNode returns a random node that serves clients, or nil.
func (l *workload) anyNode() *node {
	var up []*node
	for _, n := range l.w.nodes {
		if n.up && n.engine != nil && !n.left {
			up = append(up, n)
		}
	}
	if len(up) == 0 {
		return nil
	}
	return up[l.w.rnd.IntN(len(up))]
}

// produce creates new messages.
func (p *publisher) produce() {
	if p.w.work.stopped {
		return
	}
	for range 1 + p.w.rnd.IntN(6) {
		m := &message{by: p, number: uint64(len(p.messages) + 1)}
		m.payload = fmt.Sprintf("%s:%d", p.name, m.number)
		if p.epoch > 0 {
			m.payload += fmt.Sprintf(" of epoch %d", p.epoch)
		}
		if p.w.chance(0.02) {
			m.payload += string(make([]byte, p.w.rnd.IntN(20_000)))
		}
		if p.kind == withID {
			m.id = fmt.Sprintf("id-%s-%d", p.name, m.number)
		}
		p.messages = append(p.messages, m)
	}
	p.send()
	pause := p.w.between(5*time.Millisecond, 150*time.Millisecond)
	if p.kind == withID && p.w.flooded {
		pause *= floodedPace
	}
	p.w.after(pause, p.produce)
}

// send sends the waiting messages, until publisherWindow of them are in flight.
func (p *publisher) send() {
	for !p.pausing && p.flying < publisherWindow && p.next < len(p.messages) {
		m := p.messages[p.next]
		if m.ended() || m.flying && p.kind == plain {
			p.next++ // a message without an id or sequence number is not sent twice
			continue
		}
		if !p.attempt(m, wanted) {
			p.pause()
			return
		}
		p.next++
	}
}

// pause waits, and then resends all unfinished messages through a random node.
func (p *publisher) pause() {
	if p.pausing {
		return
	}
	p.pausing = true
	p.w.after(p.w.between(20*time.Millisecond, 300*time.Millisecond), func() {
		p.pausing, p.at = false, p.w.work.anyNode()
		for p.first < len(p.messages) && p.messages[p.first].ended() {
			p.first++
		}
		p.next = p.first
		p.send()
	})
}

// attempt sends a message. It returns false if the node is down or does not know the message's
// partition yet.
func (p *publisher) attempt(m *message, as sending) bool {
	n := p.at
	if as != wanted {
		n = p.w.work.anyNode()
	}
	if n == nil || !n.up || n.engine == nil || n.left {
		return false
	}
	t, ok := n.engine.Topic(p.to.topic)
	if !ok || p.to.partition >= t.Partitions {
		return false
	}
	payload := m.payload
	if as == forged {
		payload = "not " + payload
	}
	a := &attempt{m: m, n: n, as: as}
	m.stream = topics.Stream{UID: t.UID, Partition: p.to.partition}
	m.tries++
	if as == wanted {
		p.flying++
		m.flying = true
	}
	p.w.work.outstanding = append(p.w.work.outstanding, a)
	pub := &backend.Publish{Topic: t.Name, UID: t.UID, Partition: p.to.partition, ID: m.id, Done: a}
	if p.kind == withSeq {
		pub.Producer = p.name
		pub.Seq = m.number
		pub.Epoch = p.epoch
	}
	if p.kind == restored {
		pub.Restored = m.before()
	}
	// Messages on one connection arrive in order.
	p.arrives = max(p.arrives, p.w.now+p.w.between(20*time.Microsecond, 500*time.Microsecond))
	p.w.after(p.arrives-p.w.now, n.do(func() { n.publish(pub, payload) }))
	p.w.after(patience, func() { a.Complete(wire.Receipt{}, errLost) })
	return true
}

// Complete implements backend.Completer. Only the first call has an effect.
func (a *attempt) Complete(r wire.Receipt, err error) {
	if a.ended {
		return
	}
	a.ended = true
	p := a.m.by
	l := p.w.work
	l.outstanding = slices.DeleteFunc(l.outstanding, func(x *attempt) bool { return x == a })
	if a.as == wanted {
		p.flying--
		a.m.flying = false
	}
	p.w.note(3, a.m.number, r.Offset, r.TS)
	p.w.checks.room(err)
	switch {
	case a.as == forged:
		p.w.checks.forged(a, r, err)
	case a.m.dropped:
		if err == nil {
			p.w.checks.fail("%.30s is acknowledged, although it is not part of the current epoch", a.m.payload)
		}
		p.send() // this attempt has ended, so another message may be sent
	case err == nil:
		p.w.checks.acknowledged(a, r)
		if a.m.tries == 1 && p.kind != plain && p.w.chance(0.1) {
			as := repeated + sending(p.w.rnd.IntN(2))
			latest := 8 * time.Second
			if p.kind == withID {
				latest = 20 * time.Second // short enough that the shard must still remember the id, whatever the clocks do
			}
			p.w.after(p.w.between(time.Millisecond, latest), func() { p.attempt(a.m, as) })
		}
		p.send()
	case a.as == wanted:
		var e *wire.Error
		if known := errors.As(err, &e) && e.Code.Class() == wire.NotWritten || errors.Is(err, backend.ErrTopicGone); !known {
			a.m.abandoned = p.kind == plain
			p.w.count("unknown outcomes")
		}
		p.pause()
	}
}

// lost ends all attempts through a node that has died.
func (l *workload) lost(n *node) {
	for _, a := range slices.Clone(l.outstanding) {
		if a.n == n {
			a.Complete(wire.Receipt{}, errLost)
		}
	}
}

// done reports whether no attempt is in flight and every message is acknowledged, abandoned or
// known to be stored.
func (l *workload) done() bool {
	for _, p := range l.publishers {
		for ; p.first < len(p.messages); p.first++ {
			if !p.messages[p.first].ended() {
				return false
			}
		}
	}
	return len(l.outstanding) == 0
}

// read periodically reads from a node, with one of the consistency levels.
func (l *workload) read() {
	defer l.w.after(l.w.between(5*time.Millisecond, 60*time.Millisecond), l.read)
	n := l.anyNode()
	if n == nil {
		return
	}
	s := l.streams[l.w.rnd.IntN(len(l.streams))]
	consistency := l.w.rnd.IntN(3)
	n.do(func() { l.readAt(n, s, consistency) })()
}

func (l *workload) readAt(n *node, s streamName, consistency int) {
	t, ok := n.engine.Topic(s.topic)
	if !ok || s.partition >= t.Partitions {
		return
	}
	stream := topics.Stream{UID: t.UID, Partition: s.partition}
	group := l.w.group(stream)
	end := l.w.checks.acked[stream]
	switch consistency {
	case 0:
		l.w.count("local reads")
		l.w.checks.read(n, stream, 0)
	case 1: // session consistency, as for a client that has just published
		n.engine.WhenApplied(group, end.index, n.do(func() {
			l.w.count("session reads")
			l.w.checks.read(n, stream, end.next)
		}))
	default:
		n.engine.Linearizable(group, n.do(func() {
			l.w.count("linearizable reads")
			l.w.checks.read(n, stream, end.next)
		}))
	}
	n.wake()
}

// subscriber reads a stream from its start, using a random node for each read.
type subscriber struct {
	w    *world
	of   streamName
	next uint64
}

// follow reads new messages from a random node.
func (s *subscriber) follow() {
	defer s.w.after(s.w.between(20*time.Millisecond, 400*time.Millisecond), s.follow)
	n := s.w.work.anyNode()
	if n == nil || n.paused {
		return
	}
	t, ok := n.engine.Topic(s.of.topic)
	if !ok || s.of.partition >= t.Partitions {
		return
	}
	stream := topics.Stream{UID: t.UID, Partition: s.of.partition}
	if _, end, err := n.engine.Bounds(stream); err != nil || end <= s.next {
		return // this node may be behind
	}
	s.w.count("reads of subscribers")
	for _, b := range s.w.checks.contents(n, stream, s.next, 8<<10) {
		s.next = b.Base + uint64(b.Count)
	}
}
