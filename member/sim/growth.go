package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// growth simulates clients that publish to a topic while partitions are added to it. Each message
// has a key and an id. The messages of a key must not be written to two partitions at the same
// time, and each id must be stored only once.
type growth struct {
	w      *world
	want   uint32 // the desired number of partitions
	made   int
	writes map[uint32]map[uint32]*period // when each key was written; indexed by key, then by the number of partitions
	acked  []*order
}

// period holds the times at which a key was first and last written while the topic had a certain
// number of partitions.
type period struct{ first, last time.Duration }

// order is a message with a key and an id. It is retried until it is acknowledged, and is sometimes
// sent again afterwards.
type order struct {
	g       *growth
	key     uint32
	id      string
	tries   int
	acked   bool
	receipt wire.Receipt
}

// try is one attempt to publish an order.
type try struct {
	o          *order
	n          *node
	number     int
	uid        uint64 // the uid of the topic
	partitions uint32
}

const grownTopic = "grown"

func newGrowth(w *world) *growth {
	g := &growth{w: w, want: 1, writes: map[uint32]map[uint32]*period{}}
	w.after(2*time.Second, g.grow)
	w.after(3*time.Second, g.publish)
	return g
}

// grow creates the topic, and adds partitions later.
func (g *growth) grow() {
	if g.w.work.stopped {
		return
	}
	g.w.after(g.w.between(2*time.Second, 8*time.Second), g.grow)
	n := g.w.work.anyNode()
	if n == nil {
		return
	}
	n.do(func() {
		if t, ok := n.engine.Topic(grownTopic); ok && t.Partitions == g.want && g.want < 12 {
			g.want += 1 + g.w.rnd.Uint32N(2)
			g.w.count("topics with more partitions")
		}
		spec := topics.DefaultSpec
		spec.Partitions = g.want
		n.putTopic(grownTopic, spec)
	})()
}

func (g *growth) publish() {
	if g.w.work.stopped {
		return
	}
	g.w.after(g.w.between(5*time.Millisecond, 150*time.Millisecond), g.publish)
	g.made++
	o := &order{g: g, key: g.w.rnd.Uint32N(9), id: fmt.Sprintf("order %d", g.made)}
	o.send()
}

// send publishes the order through a random node, and retries if there is no result.
func (o *order) send() {
	o.tries++
	s := &try{o: o, n: o.g.w.work.anyNode(), number: o.tries}
	if s.n != nil {
		s.n.do(s.route)()
	}
	o.g.w.after(patience, s.again)
}

// again sends the order again, unless it is acknowledged or a later attempt has been made.
func (s *try) again() {
	if s.o.tries == s.number && !s.o.acked {
		s.o.send()
	}
}

// route chooses the partition from the key, as a client's session does, and publishes the order. A
// shard may refuse the attempt because the node used an outdated number of partitions. In that case
// route is called again, and waits until the node has learned the new number.
func (s *try) route() {
	t, ok := s.n.engine.Topic(grownTopic)
	if !ok || t.Partitions == s.partitions {
		s.n.after(5*time.Millisecond, s.route)
		return
	}
	s.uid, s.partitions = t.UID, t.Partitions
	s.n.publish(&backend.Publish{Topic: t.Name, UID: t.UID, Partition: s.o.key % t.Partitions, Partitions: t.Partitions, Hash: s.o.key,
		ID: s.o.id, Done: s}, s.o.id)
}

// Complete implements backend.Completer.
func (s *try) Complete(r wire.Receipt, err error) {
	o, w := s.o, s.o.g.w
	switch {
	case errors.Is(err, backend.ErrPartitions):
		s.n.after(0, s.route)
		return
	case err != nil:
		w.after(w.between(10*time.Millisecond, 500*time.Millisecond), s.again)
		return
	}
	if !r.Duplicate {
		o.g.written(o.key, s.partitions, w.checks.entries[indexKey{w.group(topics.Stream{UID: s.uid, Partition: uint32(r.Partition)}), r.Index}].since)
	}
	r = lasting(r)
	if o.acked && r != o.receipt {
		w.checks.fail("%s: %s is stored twice: its receipt was %+v, and is %+v with %d partitions", s.n.name, o.id, o.receipt, r, s.partitions)
	}
	if !o.acked {
		o.g.acked = append(o.g.acked, o)
	}
	if !o.acked || w.chance(0.3) {
		w.after(w.between(time.Millisecond, 10*time.Second), o.send)
	}
	o.acked, o.receipt = true, r
}

// written records that a key was written at the given time, when the topic had the given number of
// partitions. It checks that the key was not being written to another partition during the same
// period.
func (g *growth) written(key, partitions uint32, at time.Duration) {
	if g.writes[key] == nil {
		g.writes[key] = map[uint32]*period{}
	}
	p := g.writes[key][partitions]
	if p == nil {
		p = &period{first: at}
		g.writes[key][partitions] = p
	}
	p.first, p.last = min(p.first, at), max(p.last, at)
	for n, other := range g.writes[key] {
		if key%n != key%partitions && (n < partitions && other.last > p.first || n > partitions && other.first < p.last) {
			g.w.checks.fail("key %d is written to partition %d of %d and to partition %d of %d at the same time", key, key%n, n, key%partitions, partitions)
		}
	}
}

// done reports whether every node is running and has started to use all partitions that were added
// to the topic.
func (g *growth) done() bool {
	for _, n := range g.w.wanted() {
		if n.engine == nil {
			return false
		}
		t, ok := n.engine.TopicObject(grownTopic)
		if used, _ := n.engine.Topic(grownTopic); ok && int(used.Partitions) != t.Spec.Partitions {
			return false
		}
	}
	return true
}

// final checks that each acknowledged order is stored once.
func (g *growth) final(n *node) {
	t, ok := n.engine.Topic(grownTopic)
	if !ok {
		return
	}
	at := map[string]topics.Stream{}
	for p := range t.Partitions {
		s := topics.Stream{UID: t.UID, Partition: p}
		for _, b := range g.w.checks.all(n, s) {
			v, _ := value(b.Batch)
			id := string(v)
			if before, twice := at[id]; twice {
				g.w.checks.fail("%s: %s is stored in partition %d and in partition %d", n.name, id, before.Partition, p)
			}
			at[id] = s
		}
	}
	for _, o := range g.acked {
		if s, ok := at[o.id]; !ok || int(s.Partition) != o.receipt.Partition {
			g.w.checks.fail("%s: %s was acknowledged in partition %d, and is not stored there", n.name, o.id, o.receipt.Partition)
		}
	}
}
