package topics

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/batch"
)

// files simulates a group's state files: it maps each key to its newest value in the checkpoints
// saved so far.
type files map[string]string

// save adds the records of a checkpoint to f. If merge is set, it then drops the records that the
// checkpoint's StateFilter rejects, as a merge of real state files does.
func (f files) save(t *testing.T, c *Checkpoint, merge bool) {
	t.Helper()
	c.Sort()
	if c.Full {
		clear(f)
	}
	for i := range c.Len() {
		key, value, deleted := c.Record(i)
		if deleted {
			delete(f, string(key))
		} else {
			f[string(key)] = string(value)
		}
	}
	if !merge {
		return
	}
	filter := c.Filter()
	for _, key := range f.keys() {
		if !filter.Keep([]byte(key), []byte(f[key])) {
			delete(f, key)
		}
	}
}

func (f files) keys() []string {
	keys := make([]string, 0, len(f))
	for k := range f {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

func (f files) reader() func() (key, value []byte, err error) {
	keys := f.keys()
	return func() ([]byte, []byte, error) {
		if len(keys) == 0 {
			return nil, nil, io.EOF
		}
		k := keys[0]
		keys = keys[1:]
		return []byte(k), []byte(f[k]), nil
	}
}

// When a replica is removed from the group, the shard forgets the replica's forwarding session, and
// how far the replica had synced its log. The next checkpoint must not contain them either. All
// replicas do the same, because the removal is part of the log.
func TestRemovedReplicaIsForgotten(t *testing.T) {
	g := newGroup(t)
	g.leader.o.Replicas = func() []Replica { return []Replica{{1, 1}, {2, 1}} }
	s := stream(g.topic("a", nil), 0)
	for _, from := range []uint64{1, 2} {
		g.send(ForwardingSession{from, 1}, 1, NewPublish(g.message(s, "x"), 0, 0), NewPublish(g.message(s, "y"), 0, 0))
	}
	g.step()
	disk := files{}
	disk.save(t, g.broker.Checkpoint(), false)
	// The first checkpoint has two results for node 2. Now node 2 restarts and sends only one
	// request, so the next checkpoint must delete the second result.
	g.send(ForwardingSession{2, 2}, 1, NewPublish(g.message(s, "z"), 0, 0))
	g.step()
	disk.save(t, g.broker.Checkpoint(), false)
	before := g.broker.Chain()

	next := raftnode.Replacement(2)
	conf, err := raftnode.EncodeConf(&raftnode.ConfState{Voters: []uint64{1, next}})
	if err != nil {
		t.Fatal(err)
	}
	g.index++
	if _, err := g.broker.Apply(Entry{Index: g.index, Term: 1, Conf: conf}); err != nil {
		t.Fatal(err)
	}
	if g.broker.Chain() == before {
		t.Error("the chain hash does not cover the configuration")
	}
	disk.save(t, g.broker.Checkpoint(), false)
	restored := NewBroker()
	if err := restored.Restore(disk.reader()); err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string]*Broker{"applied": g.broker, "restored": restored} {
		if b.LastStart(1) != 1 || b.Synced(1) != 1 || b.LastStart(2) != 0 || b.Synced(2) != 0 {
			t.Errorf("%s: starts %d and %d, synced %d and %d", name, b.LastStart(1), b.LastStart(2), b.Synced(1), b.Synced(2))
		}
	}
	for key := range disk {
		if strings.HasPrefix(key[1:], "\x00\x00\x00\x00\x00\x00\x00\x02") && (key[0] == stateSession || key[0] == stateResult || key[0] == stateReplica) {
			t.Errorf("the checkpoint still has the record %x", key)
		}
	}
}

// A node has lost its folder twice, so it now has its third raft id. It sends requests under that
// id before the id is in the group's configuration. The node's forwarding session must survive a
// configuration change that does not include the id yet.
func TestSessionOfANewReplicaIsKeptBeforeItIsAMember(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	second := raftnode.Replacement(2)
	third := raftnode.Replacement(second)
	for _, from := range []uint64{second, third} {
		g.send(ForwardingSession{from, 1}, 1, NewPublish(g.message(s, "x"), 0, 0))
	}
	g.step()
	configure := func(learners ...uint64) {
		t.Helper()
		conf, err := raftnode.EncodeConf(&raftnode.ConfState{Voters: []uint64{1, 2}, Learners: learners})
		if err != nil {
			t.Fatal(err)
		}
		g.index++
		if _, err := g.broker.Apply(Entry{Index: g.index, Term: 1, Conf: conf}); err != nil {
			t.Fatal(err)
		}
	}
	configure() // this configuration has neither the second nor the third raft id
	if next, _ := g.broker.NextSequence(ForwardingSession{third, 1}); next != 2 {
		t.Errorf("the next request of the new replica has number %d, want 2", next)
	}
	configure(third)
	if g.broker.LastStart(second) != 0 || g.broker.LastStart(third) != 1 {
		t.Errorf("starts %d and %d of the second and third id, want 0 and 1", g.broker.LastStart(second), g.broker.LastStart(third))
	}
}

// A shard is restarted from checkpoints many times. It must not differ from a shard that never
// restarts. The test compares the results of requests, the chain hash, the results that are
// remembered for repeated requests, and what reads return.
func TestRestoreAndTailEqualsReplay(t *testing.T) {
	if planted.Bug == planted.DedupInMemory || planted.Bug == planted.PartialCheckpoint {
		t.Skip("this build forgets what it must not forget")
	}
	live := uint64(0)
	for seed := range uint64(15) {
		live += restarts(t, seed)
	}
	if live == 0 {
		t.Fatal("no id was live at the end of any run")
	}
}

// restarts runs TestRestoreAndTailEqualsReplay with one seed. It returns the number of message ids
// that the shard remembers at the end.
func restarts(t *testing.T, seed uint64) uint64 {
	rng := rand.New(rand.NewPCG(seed, 4))
	g := newGroup(t)
	g.log.limit = 5000
	twin := NewBroker() // never restarts
	disk, catDisk := files{}, files{}
	var taken *Checkpoint // the last checkpoint, which is not saved to disk yet
	var at int            // number of entries that the twin has applied
	names := []string{"a", "b", "c"}
	for i := range 900 {
		g.pass(rng.Int64N(300_000))
		if rng.IntN(200) == 0 {
			g.pass(rng.Int64N(8 * 24 * 3600 * 1e6))
		}
		if rng.IntN(50) == 0 {
			g.eps = rng.Int64N(2) - 1
		}
		name := names[rng.IntN(len(names))]
		switch rng.IntN(40) {
		case 0:
			g.catalogue(NewDelete(Delete{Name: name}))
			g.settle()
			for ; at < len(g.log.entries); at++ {
				if _, err := twin.Apply(g.log.entries[at]); err != nil {
					t.Fatal(err)
				}
			}
		case 1:
			g.topic(name, func(s *Spec) { s.Partitions = 1 << 10; s.DedupWindowUS = rng.Uint64N(20e6) })
		case 2:
			g.leader.o.DedupIDs = 5 + rng.Uint64N(20)
			g.lead(g.term + 1)
		}
		tp, ok := g.cat.Lookup(name)
		if !ok {
			g.step()
			continue
		}
		s := stream(tp.UID, rng.Uint32N(2)%tp.Spec.Partitions)
		p := Publish{UID: s.UID, Partition: s.Partition, Batch: makeBatch(t, 1+rng.IntN(2), "x")}
		if rng.IntN(2) == 0 {
			p.HasID, p.ID = true, HashID(s, fmt.Sprint(rng.IntN(60)))
		}
		if rng.IntN(3) == 0 {
			p.HasProducer, p.Producer = true, HashProducer("p")
			p.Seq = 1
			if have := g.broker.producers.known[producerKey{p.Producer, s}]; have != nil {
				p.Seq = have.last + 1 - min(have.last, uint64(rng.IntN(3)))
			}
		}
		session := ForwardingSession{RaftID: 1 + rng.Uint64N(2), Start: 1 + uint64(i/300)}
		next, ok := g.broker.NextSequence(session)
		if !ok {
			t.Fatal("the session was replaced")
		}
		requests := []Request{NewPublish(p, 0, 0)}
		for range rng.IntN(3) {
			requests = append(requests, g.kafkaRequest(rng, s))
		}
		if _, nack := g.send(session, next, requests...); nack != nil {
			t.Fatalf("%+v", nack)
		}
		outs := slices.Clone(g.step())
		for ; at < len(g.log.entries); at++ {
			want, err := twin.Apply(g.log.entries[at])
			if err != nil {
				t.Fatal(err)
			}
			if len(want) > 0 && !slices.Equal(want, outs) {
				t.Fatalf("seed %d step %d: %+v\n%+v without a restart", seed, i, outs, want)
			}
		}
		if groupsOf(g.broker) != groupsOf(twin) || g.broker.groups.bytes != twin.groups.bytes {
			t.Fatalf("seed %d step %d: groups %s\n%s without a restart", seed, i, groupsOf(g.broker), groupsOf(twin))
		}
		if rng.IntN(50) == 0 && len(g.log.index)+1 < int(g.log.current) {
			n := uint64(len(g.log.index) + 1)
			g.log.index[n] = g.broker.Seal(n).Records(nil)
			g.broker.Unload(n)
		}
		if rng.IntN(20) == 0 {
			if taken != nil {
				disk.save(t, taken, rng.IntN(3) == 0)
			}
			if rng.IntN(4) == 0 {
				g.broker.ForgetCheckpoints()
				g.cat.ForgetCheckpoints()
			}
			taken = g.broker.Checkpoint()
			catDisk.save(t, g.cat.Checkpoint(), rng.IntN(3) == 0)
		}
		if rng.IntN(40) == 0 && len(disk) > 0 {
			g.restart(disk, catDisk)
			taken = nil
		}
	}
	for ; at < len(g.log.entries); at++ {
		if _, err := twin.Apply(g.log.entries[at]); err != nil {
			t.Fatal(err)
		}
	}
	if g.broker.Chain() != twin.Chain() {
		t.Fatal("chains differ")
	}
	limit, live := g.broker.DedupIDs()
	if live != twin.ids.count || limit != twin.dedupIDs {
		t.Fatalf("%d of %d ids live, %d of %d without a restart", live, limit, twin.ids.count, twin.dedupIDs)
	}
	if !slices.Equal(g.broker.topicUIDs(), twin.topicUIDs()) {
		t.Fatal("the topics differ after restarts")
	}
	for _, o := range twin.sessions {
		for n := o.oldest(); n < o.next; n++ {
			if r, ok := g.broker.Remembered(o.ForwardingSession, n); !ok || r != o.ring[(n-1)%rememberedResults] {
				t.Fatalf("number %d of %v: %+v", n, o.ForwardingSession, r)
			}
		}
	}
	mine, theirs := NewReader(&sync.Mutex{}, g.broker, g.log), NewReader(&sync.Mutex{}, twin, newMemoryLog())
	for s := range twin.partitions {
		a, _, err := mine.scan(s, 0, 1<<30, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		if b, _, err := theirs.scan(s, 0, 1<<30, 1<<30); err != nil || !slices.Equal(a, b) {
			t.Fatalf("%v: %d batches, %d without a restart, %v", s, len(a), len(b), err)
		}
	}
	return live
}

// restart simulates a restart of the node. It restores the shard from disk and the catalogue from
// catDisk, and then applies the shard's entries that follow the checkpoint.
func (g *group) restart(disk, catDisk files) {
	g.t.Helper()
	b := NewBroker()
	if err := b.Restore(disk.reader()); err != nil {
		g.t.Fatal(err)
	}
	b.Unload(uint64(len(g.log.index)))
	for _, e := range g.log.entries {
		if _, err := b.Apply(e); err != nil {
			g.t.Fatal(err)
		}
	}
	if b.Chain() != g.broker.Chain() {
		g.t.Fatal("the chain differs after a restart")
	}
	c := NewCatalogue()
	if err := c.Restore(catDisk.reader()); err != nil {
		g.t.Fatal(err)
	}
	if c.Version() == g.cat.Version() {
		// The test keeps no log of the catalogue to replay, so it can use the restored catalogue only
		// if the checkpoint is current.
		if c.Chain() != g.cat.Chain() || fmt.Sprint(c.Topics("", math.MaxInt), c.Nodes(), c.info, c.nextUID) != fmt.Sprint(g.cat.Topics("", math.MaxInt), g.cat.Nodes(), g.cat.info, g.cat.nextUID) {
			g.t.Fatal("the catalogue differs after a restart")
		}
		g.cat = c
	}
	l, err := NewLeader(LeaderOptions{Machine: b, View: g.cat, DedupIDs: g.leader.o.DedupIDs, Reference: g.leader.o.Reference, Raw: g.steady})
	if err != nil {
		g.t.Fatal(err)
	}
	g.broker, g.leader = b, l
	g.lead(g.term + 1)
}

// A checkpoint is not affected by entries that the catalogue applies while the checkpoint is being
// written.
func TestCheckpointOfTheCatalogueKeepsItsState(t *testing.T) {
	g := newGroup(t)
	grow := func(name string, partitions uint32) {
		g.topic(name, func(s *Spec) { s.Partitions = partitions })
		g.settle()
	}
	grow("a", 1)
	grow("a", 2)
	grow("a", 3)
	grow("b", 1)
	grow("c", 1)
	g.catalogue(NewDelete(Delete{Name: "c"}))
	state := func(c *Catalogue) string { return fmt.Sprint(c.Version(), c.Topics("", 10), c.Pending(0, 10)) }
	before, taken := state(g.cat), g.cat.Checkpoint()

	g.settle()
	g.pass(1200e6)
	grow("a", 4)
	g.catalogue(NewPut(TopicChange{Name: "b", Spec: DefaultSpec, SetAnnotations: true, Annotations: publishAnnotations}))
	g.catalogue(NewDelete(Delete{Name: "b"}))
	grow("d", 1)

	restored := func(c *Checkpoint, disk files) string {
		disk.save(t, c, false)
		cat := NewCatalogue()
		if err := cat.Restore(disk.reader()); err != nil {
			t.Fatal(err)
		}
		return state(cat)
	}
	disk := files{}
	if got := restored(taken, disk); got != before {
		t.Errorf("the checkpoint has\n%s, want\n%s", got, before)
	}
	if got, want := restored(g.cat.Checkpoint(), disk), state(g.cat); got != want {
		t.Errorf("the next checkpoint has\n%s, want\n%s", got, want)
	}
}

func TestDamagedStateIsNamed(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	p := g.message(a, "x")
	p.HasID, p.ID = true, HashID(a, "i")
	p.HasProducer, p.Producer, p.Seq = true, HashProducer("p"), 1
	g.publish(p)
	g.publish(g.idempotent(a, batch.Producer{ID: 1}, 2))
	g.send1(NewGroupChange(GroupChange{Name: "g", Offsets: committed(0, 1)}))
	disk := files{}
	disk.save(t, g.broker.Checkpoint(), false)
	if err := NewBroker().Restore(disk.reader()); err != nil {
		t.Fatal(err)
	}
	for _, key := range disk.keys() {
		value := disk[key]
		disk[key] = value + "x"
		if err := NewBroker().Restore(disk.reader()); err == nil {
			t.Errorf("a record of kind %d with an extra byte is accepted", key[0])
		}
		disk[key] = value
		disk[key+"x"] = value
		if err := NewBroker().Restore(disk.reader()); err == nil {
			t.Errorf("a key of kind %d with an extra byte is accepted", key[0])
		}
		delete(disk, key+"x")
		if kind := key[0]; kind == stateMeta || kind == stateResult || kind == stateGroup {
			delete(disk, key)
			if err := NewBroker().Restore(disk.reader()); err == nil {
				t.Errorf("a missing record of kind %d is not reported", kind)
			}
			disk[key] = value
		}
	}
	if err := NewBroker().Restore(files{}.reader()); err == nil {
		t.Error("an empty state is accepted")
	}
}

func FuzzRestore(f *testing.F) {
	g := newGroup(f)
	a := stream(g.topic("a", nil), 0)
	p := g.message(a, "x")
	p.HasID, p.ID = true, HashID(a, "i")
	p.HasProducer, p.Producer, p.Seq = true, HashProducer("p"), 1
	g.publish(p)
	g.publish(g.idempotent(a, batch.Producer{ID: 1}, 2))
	g.send1(NewGroupChange(GroupChange{Name: "g", Offsets: committed(0, 1)}))
	seeded := map[byte]bool{}
	for _, c := range []*Checkpoint{g.broker.Checkpoint(), g.cat.Checkpoint()} {
		c.Sort()
		_, meta, _ := c.Record(0)
		for i := range c.Len() {
			key, value, _ := c.Record(i)
			f.Add(meta, key, value)
			seeded[key[0]] = true
		}
	}
	for _, kind := range []byte{stateMeta, stateTopic, statePartition, stateProducer, stateID, stateSession, stateResult, stateItem, stateBatcher, stateGroup, stateCommitted} {
		if !seeded[kind] {
			f.Errorf("no seed has a record of kind %d", kind)
		}
	}
	f.Fuzz(func(t *testing.T, meta, key, value []byte) {
		if len(value) > MaxStateValueBytes {
			return
		}
		for _, restore := range []func(func() ([]byte, []byte, error)) error{NewBroker().Restore, NewCatalogue().Restore} {
			n := 0
			restore(func() ([]byte, []byte, error) {
				n++
				switch n {
				case 1:
					return []byte{stateMeta}, meta, nil
				case 2:
					return key, value, nil
				}
				return nil, nil, io.EOF
			})
		}
	})
}
