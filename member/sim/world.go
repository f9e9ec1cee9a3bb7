package sim

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// world contains the nodes, their clients, and the queue of events.
type world struct {
	o        Options
	dedupIDs uint64

	rnd     *rand.Rand
	now     time.Duration
	queue   eventQueue
	seq     uint64
	trace   hash.Hash
	net     *transporttest.Mem
	nodes   []*node // all machines, beginning with those of the founders
	work    *workload
	churn   *churn
	growth  *growth
	fading  *fading
	keyed   *keyed // nil if the run has no compacted topics
	upgrade *upgrade
	scaling *scaling
	moves   *moves
	checks  *checks
	report  Report
	calm    bool  // true if no new faults are injected, as in the second phase of a run
	deck    []int // the faults that remain in the current round; see nemesis.act
	silence silence
	// flooded is true if the run has an extra client (see flood). That client publishes so many
	// message ids that it fills the tables in which the shards remember ids.
	flooded bool
	// reclaims is true if nodes free and compact segments in this run. If it is false, their logs
	// keep all entries. The fault nemesis.diverge needs a complete log, so it is injected only if
	// reclaims is false.
	reclaims bool
	// wrong is how far the clocks of all machines are from the true time when the run begins.
	wrong time.Duration

	// The Kafka clients.
	batchTopics []*batchTopic
	consumers   *consumerGroup
}

// logOptions returns options for a log with small segments, so that a run has many of them.
func (w *world) logOptions(random reader) wal.Options {
	const segment = 64 << 10
	return wal.Options{Rand: random, SegmentBytes: segment, FirstSegmentBytes: segment / 2, TailBytes: 64 << 10}
}

type event struct {
	at  time.Duration
	seq uint64 // events that have the same time run in the order of this number
	run func()
}

func (e event) before(o event) bool { return e.at < o.at || e.at == o.at && e.seq < o.seq }

// eventQueue is a binary heap. It does not use container/heap, which allocates for each event.
type eventQueue []event

func (q *eventQueue) push(e event) {
	*q = append(*q, e)
	h, i := *q, len(*q)-1
	for ; i > 0 && e.before(h[(i-1)/2]); i = (i - 1) / 2 {
		h[i] = h[(i-1)/2]
	}
	h[i] = e
}

func (q *eventQueue) pop() event {
	h, n := *q, len(*q)-1
	first, last, i := h[0], h[n], 0
	for child := 1; child < n; i, child = child, 2*child+1 {
		if child+1 < n && h[child+1].before(h[child]) {
			child++
		}
		if !h[child].before(last) {
			break
		}
		h[i] = h[child]
	}
	h[i], h[n] = last, event{}
	*q = h[:n]
	return first
}

// after schedules run to be called when the simulated time has advanced by d.
func (w *world) after(d time.Duration, run func()) {
	w.seq++
	w.queue.push(event{w.now + max(d, 0), w.seq, run})
}

// until runs the queued events up to the time end. It returns early if stop returns true or if a
// check has failed.
func (w *world) until(end time.Duration, stop func() bool) {
	for len(w.queue) > 0 && w.queue[0].at <= end && w.checks.violation == nil && !stop() {
		e := w.queue.pop()
		w.now = e.at
		w.report.Events++
		e.run()
	}
	if w.checks.violation == nil && !stop() {
		w.now = max(w.now, end)
	}
}

// count counts an event for the Report.
func (w *world) count(what string) { w.report.Counts[what]++ }

// countReplacing counts n events of the kind what. If a node whose folder was erased is currently
// rejoining as a new replica, the events are counted a second time, with " during a replacement"
// appended to their name.
func (w *world) countReplacing(what string, n int) {
	w.report.Counts[what] += n
	if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.erased }) {
		w.report.Counts[what+" during a replacement"] += n
	}
}

// note adds the current time and the given values to the trace. The trace is a hash of what has
// happened in the run, so two runs with the same seed must have the same trace.
func (w *world) note(words ...uint64) {
	var b []byte
	b = binary.LittleEndian.AppendUint64(b, uint64(w.now))
	for _, x := range words {
		b = binary.LittleEndian.AppendUint64(b, x)
	}
	w.trace.Write(b)
}

// middle returns how far the cluster's time is from the true time. The cluster's time follows the
// median clock of the founders' machines.
func (w *world) middle() time.Duration {
	right := 0
	for _, n := range w.founders() {
		if n.machine == 0 {
			right++
		}
	}
	if right > w.o.Nodes/2 {
		return 0
	}
	return w.wrong
}

// correctClock corrects the clock of a node's machine. If that makes a majority of the clocks
// correct, the cluster's time jumps to the true time.
func (w *world) correctClock(n *node) {
	before := w.middle()
	n.machine = 0
	if w.middle() != before {
		w.count("jumps of the cluster's time")
	}
}

// clockFits reports whether the clock of the node with a number is good enough for a new voter.
func (w *world) clockFits(number uint64) bool {
	return w.calm || w.byName(w.moves.layout.Nodes[number-1].Name).skew.Abs() <= 500*time.Millisecond
}

// between returns a random duration.
func (w *world) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(w.rnd.Int64N(int64(hi-lo)+1))
}

// group returns the group that stores a partition.
func (w *world) group(s topics.Stream) raftnode.GroupID {
	return raftnode.Shard(int(topics.Shard(s, uint32(w.o.Shards))))
}

func (w *world) chance(p float64) bool { return w.rnd.Float64() < p }

func newTrace() hash.Hash { return sha256.New() }

// reader implements io.Reader with a rand.Rand.
type reader struct{ *rand.Rand }

func (r reader) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return len(b), nil
}

func (w *world) String() string { return fmt.Sprintf("seed %d at %v", w.o.Seed, w.now) }

// addNode adds a machine with an empty disk. Its node gets a raft id when it joins.
func (w *world) addNode() *node {
	n := newNode(w, fmt.Sprintf("n%d", len(w.nodes)+1), 0, emptyDisk(w))
	n.machine = w.wrong
	w.nodes = append(w.nodes, n)
	return n
}

func (w *world) founders() []*node { return w.nodes[:w.o.Nodes] }

// wanted returns the nodes that the newest layout lists.
func (w *world) wanted() []*node { return w.filter(func(n *node) bool { return n.state().Wanted() }) }

// present returns the nodes whose folders are in use, or will be.
func (w *world) present() []*node {
	return w.filter(func(n *node) bool { return !n.superseded() || n.erased })
}

// anyMachine returns a random node that runs or should run.
func (w *world) anyMachine() *node {
	nodes := w.filter(func(n *node) bool { return n.engine != nil || n.state() != topics.NodeRemoved })
	return nodes[w.rnd.IntN(len(nodes))]
}

func (w *world) filter(keep func(*node) bool) []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !keep(n) })
}

// replica returns what is known about the replica with a raft id, even if its folder is gone, or nil.
func (w *world) replica(id uint64) *record {
	if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == id }); i >= 0 {
		return &w.nodes[i].record
	}
	return w.checks.former[id]
}

func names(nodes []*node) []string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.name
	}
	return names
}

func (w *world) byName(name string) *node {
	for _, n := range w.nodes {
		if n.name == name {
			return n
		}
	}
	panic("no node " + name)
}

func (w *world) newID() string { return fmt.Sprintf("%016x%016x", w.rnd.Uint64(), w.rnd.Uint64()) }

// diskDelay returns a random duration for an append. A few appends are slow.
func (w *world) diskDelay() time.Duration {
	if !w.calm && w.chance(0.01) {
		return w.between(10*time.Millisecond, 200*time.Millisecond)
	}
	return w.between(80*time.Microsecond, 2*time.Millisecond)
}
