package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/member/internal/clean"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// keyed is the workload of the compacted topics. Clients overwrite and delete keys, an operator
// removes the policy and sets it again, and readers replay the partitions. They all stop when the
// faults end. The checks are in history.go and replay.go.
type keyed struct {
	w          *world
	table      *keyedTopic // has the policy Compact
	expiring   *keyedTopic // has the policy CompactAndExpire
	partitions []*history
	sent       map[string]*keyedBatch // by their bytes
	// slowdown stretches the clients' pauses. It is above 1 if the run has other clients too.
	slowdown time.Duration
}

// keyedTopic is a compacted topic.
type keyedTopic struct {
	name       string
	partitions []*history
	spec       topics.Spec // has the most eager settings that the operator has asked for
	suspended  bool        // the operator wants the topic without its policy
	generation uint64      // the highest that any node has applied
}

// keyedBatch is a batch that a client has sent.
type keyedBatch struct {
	to      *history
	data    batch.Batch
	records []batch.Record
	id      string // if set, the batch is sent a second time
	sent    time.Duration
	// plainIn is the topic's generation on the receiving node if it had no policy, and otherwise 0.
	plainIn  uint64
	receipts []wire.Receipt
	stored   *topics.StoredBatch // as the first node read it; nil until then
}

// cleanLimits are so low that a pass over a few kilobytes has many windows and steps.
var cleanLimits = clean.Limits{Keys: 4, StepBytes: 4 << 10, DirtyBytes: 2 << 10, UnansweredBytes: 2 << 10, CatchUpBytes: 8 << 10, Pause: time.Second}

func newKeyed(w *world) *keyed {
	k := &keyed{w: w, sent: map[string]*keyedBatch{}, slowdown: 1}
	if w.o.clients == allClients {
		k.slowdown = 4
	}
	k.table = k.addTopic("table", 2, topics.Compact, topics.Retention{Bytes: 1}) // the limit must be ignored
	keep := topics.Retention{AgeUS: 10e6}
	if w.chance(0.3) {
		keep = topics.Retention{Bytes: 16 << 10}
	}
	k.expiring = k.addTopic("expiring", 1, topics.CompactAndExpire, keep)
	k.every(200*time.Millisecond, 600*time.Millisecond, k.configure)
	k.every(0, 80*time.Millisecond*k.slowdown, k.publish)
	k.every(0, 800*time.Millisecond*k.slowdown, k.checkAny)
	k.every(0, 4*time.Second, k.cutOldest)
	k.every(5*time.Second, 20*time.Second, k.suspend)
	for _, h := range k.partitions {
		k.every(0, 150*time.Millisecond*k.slowdown, (&slowReader{of: h}).read)
	}
	return k
}

func (k *keyed) addTopic(name string, partitions uint32, policy topics.CompactionPolicy, keep topics.Retention) *keyedTopic {
	w := k.w
	us := func(lo, hi time.Duration) uint64 { return uint64(w.between(lo, hi).Microseconds()) }
	c := topics.Compaction{Policy: policy, KeepTombstonesUS: us(2*time.Second, 8*time.Second), IntervalUS: 2e6, DirtyPercent: uint8(20 + w.rnd.IntN(40))}
	if w.chance(0.25) {
		c.MinLagUS = us(time.Second, 3*time.Second)
	}
	if w.chance(0.25) {
		c.MaxLagUS, c.DirtyPercent = 4e6, 90
	}
	t := &keyedTopic{name: name, spec: topics.DefaultSpec}
	t.spec.Partitions, t.spec.Retention, t.spec.Compaction = partitions, keep, c
	for number := range partitions {
		t.partitions = append(t.partitions, newHistory(k, t, number))
	}
	k.partitions = append(k.partitions, t.partitions...)
	return t
}

// every calls f at random intervals until the faults end.
func (k *keyed) every(lo, hi time.Duration, f func()) {
	k.w.after(k.w.between(lo, hi), func() {
		if !k.w.calm {
			f()
			k.every(lo, hi, f)
		}
	})
}

// anyNode returns a random node that answers requests now, or nil.
func (k *keyed) anyNode() *node {
	if n := k.w.work.anyNode(); n != nil && !n.paused {
		return n
	}
	return nil
}

// configure creates or changes the topics that are not as the operator wants them.
func (k *keyed) configure() {
	if n := k.anyNode(); n != nil {
		k.table.put(n)
		k.expiring.put(n)
	}
}

// put requests the wanted spec, unless the node has it. Below the feature level of compaction, that
// is a spec without a policy.
func (t *keyedTopic) put(n *node) {
	change := topics.TopicChange{Name: t.name, Spec: t.spec, RemoveCompaction: t.suspended}
	if old := n.engine.Level() < topics.CompactionLevel; old || t.suspended {
		change.Spec.Compaction, change.Spec.Retention, change.RemoveCompaction = topics.Compaction{}, topics.Retention{}, !old
	}
	if have, ok := n.engine.Topic(t.name); !ok || have.Spec != change.Spec {
		n.engine.Change(topics.NewPut(change), time.Second, func(topics.Result, error) {})
		n.wake()
	}
}

// suspend removes the policy of a topic for some time.
func (k *keyed) suspend() {
	k.table.suspended = true
	k.w.after(k.w.between(500*time.Millisecond, 3*time.Second), func() { k.table.suspended = false })
}

// publish sends a random batch.
func (k *keyed) publish() {
	w := k.w
	n, h := k.anyNode(), k.partitions[w.rnd.IntN(len(k.partitions))]
	if n == nil {
		return
	}
	t, ok := n.engine.Topic(h.topic.name)
	if !ok {
		return
	}
	records := make([]batch.Record, 1)
	if w.chance(0.5) {
		records = make([]batch.Record, 2+w.rnd.IntN(5))
	}
	for i := range records {
		if records[i] = k.record(); !t.Spec.Compacted() && w.chance(0.05) {
			records[i].Key = nil
		}
	}
	b := k.build(h, records)
	switch {
	case w.chance(0.15):
		b.data = batch.Compress(b.data)
	case w.chance(0.05):
		b.data.SetProducer(batch.Producer{ID: w.rnd.Int64()})
	case len(records) == 1 && w.chance(0.2):
		b.id = fmt.Sprint("keyed ", len(k.sent))
		w.after(w.between(0, 10*time.Second), func() {
			if !w.calm {
				k.send(k.anyNode(), b)
			}
		})
	}
	if !t.Spec.Compacted() && b.id == "" { // the second attempt may reach a node with an older catalogue
		b.plainIn = t.Generation
	}
	k.send(n, b)
}

// record returns a random value or tombstone. Three keys, one of them empty, are written all the
// time. The others are written for a few seconds, and then stay as they are.
func (k *keyed) record() batch.Record {
	w := k.w
	r := batch.Record{Key: []byte("hot")[:w.rnd.IntN(3)]}
	if w.chance(0.6) {
		r.Key = fmt.Appendf(nil, "key %d", int(w.now/(1500*time.Millisecond*k.slowdown))+w.rnd.IntN(3))
	}
	switch {
	case w.chance(0.3): // a tombstone
	case w.chance(0.05):
		r.Value = []byte{}
	default:
		r.Value = fmt.Appendf(nil, "%d%s", w.rnd.Uint32(), strings.Repeat(".", w.rnd.IntN(800/int(k.slowdown))))
	}
	return r
}

// build returns a batch of the records, and gives them timestamps that make it unique.
func (k *keyed) build(to *history, records []batch.Record) *keyedBatch {
	for i := range records {
		records[i].Timestamp, records[i].OffsetDelta = truth(0)/1000+int64(10*len(k.sent)+i), int32(i)
	}
	data, err := batch.Build(nil, records)
	if err != nil {
		panic(err)
	}
	return &keyedBatch{to: to, data: data, records: records, sent: k.w.now}
}

// send publishes a batch through a node, which may be nil. It does not retry.
func (k *keyed) send(n *node, b *keyedBatch) {
	if k.sent[string(b.data)] = b; n == nil || b.to.stream.UID == 0 {
		return
	}
	s := b.to.stream
	n.engine.Publish(&backend.Publish{Topic: b.to.topic.name, UID: s.UID, Partition: s.Partition, Batch: b.data, ClientTime: b.id == "", ID: b.id, Done: b})
	n.wake()
}

// Complete implements backend.Completer.
func (b *keyedBatch) Complete(r wire.Receipt, err error) {
	w := b.to.w
	w.note(7, r.Offset, r.TS)
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.Reused {
		w.checks.fail("%v: a repeated message is refused: %v", b.to, err)
	}
	if err == nil {
		w.checks.onMajority("a keyed batch", w.group(b.to.stream), r)
		b.receipts = append(b.receipts, r)
	}
}

// cut deletes the messages of the expiring topic below a random offset near the given one, as Kafka's
// DeleteRecords does.
func (k *keyed) cut(n *node, near uint64) {
	h := k.expiring.partitions[0]
	if first, next, err := n.engine.Bounds(h.stream); err == nil && first < next {
		offset := min(max(near, first)+1+k.w.rnd.Uint64N(12), next)
		h.cutRequested = max(h.cutRequested, offset)
		n.engine.RequestCut(h.stream, offset, func(topics.Result, error) {})
		n.wake()
	}
}

// cutOldest deletes a few of the oldest messages through a random node.
func (k *keyed) cutOldest() {
	if n := k.anyNode(); n != nil {
		k.cut(n, 0)
	}
}

// cutAtCursor sometimes deletes messages up to just above the cursor of a pass that the node leads.
// Next to a step of the cleaner, the cut races with the copies of the same offsets.
func (k *keyed) cutAtCursor(n *node) {
	s := k.expiring.partitions[0].stream
	if k.w.calm || !k.w.chance(0.04) || !n.engine.Leadership(uint64(k.w.group(s))).Serving {
		return
	}
	if c := n.engine.Cleaning(s); c.Running() {
		k.cut(n, c.Cursor)
	}
}

// clean runs one step of the node's cleaner. While there are faults, the steps are far apart, so
// that faults happen in the middle of passes.
func (n *node) clean() {
	pause := 100 * time.Millisecond
	n.w.keyed.cutAtCursor(n)
	if n.engine.Clean() {
		pause = 15 * time.Millisecond
	}
	n.w.keyed.cutAtCursor(n)
	if n.w.calm {
		pause /= 4
	}
	n.after(n.w.between(0, pause), n.clean)
}

// The simulation calls the following methods in all runs, so k may be nil.

// started is called when a node has restored its checkpoint.
func (k *keyed) started(n *node) {
	if k != nil {
		k.check(n)
		n.after(k.w.between(0, tickEvery), n.clean)
	}
}

// applied is called when a node has applied entries of a group, or installed its snapshot.
func (k *keyed) applied(n *node, group raftnode.GroupID) {
	if k == nil {
		return
	}
	for _, h := range k.partitions {
		if group == raftnode.Catalogue {
			h.resolve(n)
		} else if h.stream.UID != 0 && k.w.group(h.stream) == group {
			h.observe(n)
		}
	}
}

// has reports whether a uid is that of a compacted topic.
func (k *keyed) has(uid uint64) bool {
	return k != nil && slices.ContainsFunc(k.partitions, func(h *history) bool { return h.stream.UID == uid })
}

// check checks all partitions on a node.
func (k *keyed) check(n *node) {
	if k == nil {
		return
	}
	for _, h := range k.partitions {
		h.check(n)
	}
}

// checkAny checks a random partition on a random node.
func (k *keyed) checkAny() {
	if n := k.anyNode(); n != nil {
		k.partitions[k.w.rnd.IntN(len(k.partitions))].check(n)
	}
}
