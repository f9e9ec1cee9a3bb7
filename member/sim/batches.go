package sim

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// batchTopic is a topic to which Kafka's idempotent producers write. Each batch must be stored once,
// in its producer's order, and at the acknowledged offset.
type batchTopic struct {
	w    *world
	name string
	// keep is the topic's retention limit in messages, or 0 for no limit. If there is a limit, the
	// method visit also asks the nodes to delete records.
	keep      uint64
	producers []*batchProducer
	batches   map[batch.Producer]*clientBatch
	records   uint64 // the number of records in all batches that were created
	acked     bool   // at least one batch is acknowledged
	// A client can ask to delete all records below an offset (a "cut"). cutRequested is the highest
	// offset of any such request. cutConfirmed is the highest offset of a request that is known to
	// have succeeded.
	cutRequested, cutConfirmed uint64
}

// clientBatch is a batch of a producer.
type clientBatch struct {
	id     batch.Producer
	data   batch.Batch
	offset uint64 // where the batch is stored; wire.NoOffset until a receipt or a read shows it
	acked  bool
}

func (b *clientBatch) String() string { return fmt.Sprintf("batch %+v", b.id) }

// batchProducer sends its batches to the partition's leader. After an error it reconnects, and
// resends all unacknowledged batches.
type batchProducer struct {
	w       *world
	to      *batchTopic
	id      batch.Producer // the producer id, epoch and sequence number for the next new batch
	batches []*clientBatch
	first   int           // index of the first unacknowledged batch in batches
	conn    *producerConn // nil after an error
}

// producerConn is a producer's connection to a node.
type producerConn struct {
	n       *node
	life    uint64
	next    int           // index of the next batch to send, in batchProducer.batches
	arrives time.Duration // when the last sent batch reaches the node
	// oldest is the first batch that reached the node on this connection. It is reset when a batch is
	// acknowledged or a new epoch begins. Batches that arrive after oldest are published with
	// Publish.Follows set, as in the real Kafka listener (see kafka.firstBatches).
	oldest *clientBatch
}

// batchAttempt is an attempt to store a batch.
type batchAttempt struct {
	by      *batchProducer
	conn    *producerConn
	b       *clientBatch
	stream  topics.Stream
	term    uint64 // the raft term in which the node accepted b
	inOrder bool   // when b was sent, all earlier batches of its producer were acknowledged
}

const (
	batchesInFlight = 5
	maxBatchRecords = 5
	produceTimeout  = 2 * time.Second
)

func newBatchTopics(w *world) []*batchTopic {
	whole := &batchTopic{w: w, name: "batches", batches: map[batch.Producer]*clientBatch{}}
	cut := &batchTopic{w: w, name: "cut", keep: 40, batches: map[batch.Producer]*clientBatch{}}
	whole.addProducer(0)
	// This producer starts just below the largest sequence number, so that its numbers wrap around
	// to 0 during the run, but only after its first batchesInFlight batches.
	whole.addProducer(math.MaxInt32 - batchesInFlight*maxBatchRecords - w.rnd.Int32N(20))
	cut.addProducer(0)
	w.after(2*time.Second, whole.visit)
	w.after(2*time.Second, cut.visit)
	return []*batchTopic{whole, cut}
}

func (t *batchTopic) addProducer(sequence int32) {
	p := &batchProducer{w: t.w, to: t, id: batch.Producer{ID: t.w.rnd.Int64(), Sequence: sequence}}
	t.producers = append(t.producers, p)
	t.w.after(t.w.between(0, time.Second), p.run)
}

// serving returns a random node that believes it leads the given group, or nil if there is none.
// The node may be wrong.
func (w *world) serving(group raftnode.GroupID) *node {
	first := w.rnd.IntN(len(w.nodes))
	for i := range w.nodes {
		if n := w.nodes[(first+i)%len(w.nodes)]; n.engine != nil && n.engine.Leadership(uint64(group)).Serving {
			return n
		}
	}
	return nil
}

// clientDelay returns a random time for a message between a client and a node.
func (w *world) clientDelay() time.Duration {
	return w.between(20*time.Microsecond, 500*time.Microsecond)
}

// run periodically creates batches, and reconnects if necessary.
func (p *batchProducer) run() {
	p.w.after(p.w.between(50*time.Millisecond, 800*time.Millisecond), p.run)
	// A partition without messages accepts only sequence number 0. A producer that starts at
	// another number therefore waits until a batch of the topic has been acknowledged.
	mayStart := len(p.batches) > 0 || p.id.Sequence == 0 || p.to.acked
	if mayStart && !p.w.work.stopped && len(p.batches)-p.first < 2*batchesInFlight {
		p.produce()
	}
	if c := p.conn; c == nil || c.n.life != c.life || p.first < c.next && p.w.now > c.arrives+produceTimeout {
		p.connect()
	}
	p.send()
}

// produce creates a few batches, sometimes in a new epoch.
func (p *batchProducer) produce() {
	if p.first > 0 && p.first == len(p.batches) && p.w.chance(0.03) {
		p.id.Epoch++
		p.id.Sequence = 0
		p.w.count("new epochs of batch producers")
	}
	for range 1 + p.w.rnd.IntN(batchesInFlight) {
		records := make([]batch.Record, 1+p.w.rnd.IntN(maxBatchRecords))
		for i := range records {
			records[i] = batch.Record{Value: fmt.Appendf(nil, "%s %d", p.to.name, p.to.records), Timestamp: truth(p.w.now) / 1000}
			p.to.records++
		}
		data, err := batch.Build(nil, records)
		if err != nil {
			panic(err)
		}
		b := &clientBatch{id: p.id, data: data, offset: wire.NoOffset}
		b.data.SetProducer(b.id)
		p.batches = append(p.batches, b)
		p.to.batches[b.id] = b
		if p.id.Sequence = (p.id.Sequence + int32(len(records))) & math.MaxInt32; p.id.Sequence < b.id.Sequence {
			p.w.count("wrapped sequence numbers")
		}
	}
}

// connect looks for the partition's leader. It creates the topic if it does not exist.
func (p *batchProducer) connect() {
	p.conn = nil
	n := p.w.work.anyNode()
	if n == nil || n.paused {
		return
	}
	topic, ok := n.engine.Topic(p.to.name)
	if !ok {
		spec := topics.DefaultSpec
		spec.Messages = p.to.keep
		n.putTopic(p.to.name, spec)
		return
	}
	if n = p.w.serving(p.w.group(topic.Stream(0))); n != nil {
		p.conn = &producerConn{n: n, life: n.life, next: p.first}
	}
}

// send sends batches until batchesInFlight of them are unacknowledged, or none is left.
func (p *batchProducer) send() {
	c := p.conn
	if c == nil || c.n.life != c.life {
		return
	}
	for c.next = max(c.next, p.first); c.next < min(len(p.batches), p.first+batchesInFlight); c.next++ {
		a := &batchAttempt{by: p, conn: c, b: p.batches[c.next], inOrder: c.next == p.first}
		c.arrives = max(c.arrives, p.w.now+p.w.clientDelay())
		p.w.after(c.arrives-p.w.now, c.n.do(a.submit))
	}
}

// submit does what the node's Kafka listener does with a batch.
func (a *batchAttempt) submit() {
	c, e := a.conn, a.conn.n.engine
	if c.oldest == nil || c.oldest.id.Epoch != a.b.id.Epoch {
		c.oldest = a.b
	}
	t, ok := e.Topic(a.by.to.name)
	if !ok {
		a.Complete(wire.Receipt{}, backend.ErrTopicGone)
		return
	}
	a.stream = t.Stream(0)
	l := e.Leadership(e.Group(a.stream))
	if !l.Serving {
		a.Complete(wire.Receipt{}, backend.ErrNotLeader)
		return
	}
	a.term = l.Term
	e.Publish(&backend.Publish{Topic: t.Name, UID: t.UID, Batch: a.b.data, ClientTime: true, Follows: c.oldest != a.b, Term: a.term, Timeout: produceTimeout, Done: a})
}

// Complete implements backend.Completer.
func (a *batchAttempt) Complete(r wire.Receipt, err error) {
	p, b, w := a.by, a.b, a.by.w
	w.note(6, uint64(b.id.Sequence), r.Offset, r.TS)
	if err != nil {
		if e, ok := errors.AsType[*wire.Error](err); ok && (e.Code == wire.Gap || e.Code == wire.Fenced) && a.inOrder && !b.acked {
			w.checks.fail("%s refuses %v, which is its producer's next one: %v", a.conn.n.name, b, err)
		}
		if p.conn == a.conn {
			p.conn = nil
		}
		return
	}
	if !r.Duplicate && r.Term != a.term {
		w.checks.fail("%s accepted %v in term %d, but it was stored in term %d", a.conn.n.name, b, a.term, r.Term)
	}
	if c := a.conn; c.oldest != nil && c.oldest.id.Epoch == b.id.Epoch {
		c.oldest = nil
	}
	if !w.calm && w.chance(0.02) { // the connection breaks before the response arrives
		p.conn = nil
	}
	if p.conn != a.conn {
		return
	}
	w.checks.onMajority(b.String(), w.group(a.stream), r)
	if r.Offset != wire.NoOffset {
		p.to.locate(b, r.Offset)
	}
	if r.Duplicate {
		w.count("duplicate batches")
	}
	w.count("acknowledged batches")
	b.acked, p.to.acked = true, true
	for p.first < len(p.batches) && p.batches[p.first].acked {
		p.first++
	}
	p.send()
}

// locate records the offset of a batch, and checks that the batch was not seen at another offset
// before.
func (t *batchTopic) locate(b *clientBatch, offset uint64) {
	if b.offset != wire.NoOffset && b.offset != offset {
		t.w.checks.fail("%v is at %d and at %d of topic %s", b, b.offset, offset, t.name)
	}
	b.offset = offset
}

// visit periodically reads from a random node, and sometimes deletes records through it.
func (t *batchTopic) visit() {
	if t.w.work.stopped {
		return
	}
	t.w.after(t.w.between(50*time.Millisecond, 500*time.Millisecond), t.visit)
	n := t.w.work.anyNode()
	if n == nil || n.paused || n.altered != nil {
		return
	}
	s, first, next := t.bounds(n)
	if first == next {
		return
	}
	offset := first + t.w.rnd.Uint64N(next-first)
	read := t.read(n, s, offset, 1<<10)
	if t.keep == 0 || len(read) == 0 || !t.w.chance(0.2) {
		return
	}
	t.cutRequested = max(t.cutRequested, offset)
	n.engine.RequestCut(s, offset, func(r topics.Result, err error) {
		if err != nil || r.Offset == 0 {
			return
		}
		t.cutConfirmed = max(t.cutConfirmed, offset)
		if read[0].Base < offset {
			t.w.count("cuts inside a batch")
		}
	})
}

// bounds returns the topic's first and next offset on a node, and checks that no message was
// removed too early. Both offsets are 0 if the node does not have the topic.
func (t *batchTopic) bounds(n *node) (s topics.Stream, first, next uint64) {
	topic, ok := n.engine.Topic(t.name)
	if !ok {
		return s, 0, 0
	}
	s = topic.Stream(0)
	first, next, err := n.engine.Bounds(s)
	if err != nil {
		return s, 0, 0
	}
	if first > t.cutRequested && (t.keep == 0 || next-first < t.keep) {
		t.w.checks.fail("%s has topic %s from %d to %d, but it keeps %d messages and records were deleted only below %d", n.name, t.name, first, next, t.keep, t.cutRequested)
	}
	return s, first, next
}

// read reads batches from node n, and compares them with those that the producers sent. It starts
// at the offset "from", which the node must have.
func (t *batchTopic) read(n *node, s topics.Stream, from uint64, maxBytes int) []topics.StoredBatch {
	stored, err := n.engine.Read(s, from, maxBytes)
	if n.unreadable(err) {
		return nil
	}
	if err != nil || len(stored) == 0 {
		t.w.checks.fail("%s cannot read topic %s at %d: %v", n.name, t.name, from, err)
		return nil
	}
	for _, got := range stored {
		id, _ := batch.Batch(got.Batch).Producer()
		b := t.batches[id]
		if b == nil || !bytes.Equal(got.Batch, b.data) || !got.ClientTime || int(got.Count) != b.data.Count() {
			t.w.checks.fail("%s has a batch at %d of topic %s that was not sent", n.name, got.Base, t.name)
			return nil
		}
		if got.Base > from || got.Next() <= from {
			t.w.checks.fail("%s returns %d messages at %d of topic %s, want offset %d", n.name, got.Count, got.Base, t.name, from)
		}
		t.locate(b, got.Base)
		from = got.Next()
	}
	return stored
}

// unacknowledged returns the number of batches that still have to be acknowledged.
func (t *batchTopic) unacknowledged() (batches int) {
	for _, p := range t.producers {
		batches += len(p.batches) - p.first
	}
	return batches
}

// final checks a node's whole copy of the topic. All batches have been acknowledged by now.
func (t *batchTopic) final(n *node) {
	s, first, next := t.bounds(n)
	if next != t.records || first < t.cutConfirmed {
		t.w.checks.fail("%s has topic %s from %d to %d, but %d records were acknowledged and those below %d were deleted", n.name, t.name, first, next, t.records, t.cutConfirmed)
	}
	if first < next {
		if all := t.read(n, s, first, 1<<30); len(all) == 0 || all[len(all)-1].Next() != next {
			t.w.checks.fail("%s cannot read topic %s up to %d", n.name, t.name, next)
		}
	}
	for _, p := range t.producers {
		end := uint64(0)
		for _, b := range p.batches {
			if b.offset == wire.NoOffset {
				continue // the batch was removed before any client saw its offset
			}
			if b.offset < end {
				t.w.checks.fail("%v is at %d of topic %s, but an earlier batch of its producer ends at %d", b, b.offset, t.name, end)
			}
			end = b.offset + uint64(b.data.Count())
		}
	}
}
