package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/topics"
)

// Options configure a run.
type Options struct {
	Seed     uint64
	Nodes    int           // default: 3
	Shards   int           // default: 2
	Duration time.Duration // how long faults are injected, in simulated time; default: 30 s
	Scaling  bool          // the cluster's nodes change; default: in half of the seeds

	clients clients
}

// clients says which clients a run has.
type clients uint8

const (
	plainClients clients = iota // those of the topics that are not compacted
	keyedClients                // those of the compacted topics, at a higher rate; see keyed
	allClients
)

// Report describes a run.
type Report struct {
	Trace   string        // hash of all events
	Virtual time.Duration // simulated time
	Events  uint64
	// Counts has the number of times that each kind of event happened. Its keys are plurals, such
	// as "crashes".
	Counts map[string]int
}

// Add adds the counts of another run.
func (r *Report) Add(o Report) {
	r.Virtual += o.Virtual
	r.Events += o.Events
	if r.Counts == nil {
		r.Counts = map[string]int{}
	}
	for what, n := range o.Counts {
		r.Counts[what] += n
	}
}

// String returns the report in one line.
func (r Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v, %d events", r.Virtual.Round(time.Millisecond), r.Events)
	for _, what := range slices.Sorted(maps.Keys(r.Counts)) {
		fmt.Fprintf(&b, ", %d %s", r.Counts[what], what)
	}
	return b.String()
}

// restWithin is the maximum time from the end of the faults until all nodes are in the same state.
const restWithin = 40 * time.Second

// Run runs the simulation with one seed, and returns the first failed check as an error. Raft takes
// its election timeouts from crypto/rand, so the caller must first seed crypto/rand with
// testing/cryptotest to make the run repeatable.
func Run(o Options) (report Report, err error) {
	w := newWorld(o)
	defer func() {
		if p := recover(); p != nil {
			report, err = w.report, fmt.Errorf("%s: panic: %v\n%s", w, p, debug.Stack())
		}
	}()
	if o.Scaling || o.Seed%4 >= 2 {
		w.scaling.begin()
	}
	switch o.Seed % 10 {
	case 0:
		w.upgrade.begin(1)
	case 5:
		w.upgrade.begin(topics.HighestLevel() - 1)
	}
	w.after(3*time.Second, nemesis{w}.act)

	w.until(w.o.Duration, func() bool { return false })
	w.work.stopped = true
	nemesis{w}.heal()
	w.until(w.o.Duration+restWithin, w.atRest)
	if w.checks.violation == nil && !w.atRest() {
		w.checks.fail("not at rest %v after the end of the faults: %s", restWithin, w.unrest())
	}
	if w.checks.violation == nil {
		w.checks.final()
		w.moves.remain(2 * tickEvery)
		w.keyed.final()
	}
	if w.reclaims {
		awaitSpace(w)
	}
	// The reserve for proposed publishes is a quarter of a small log. With keyed clients alone, that
	// can be less than what the ballast sends during one change of the leader.
	if w.checks.violation == nil && w.reclaims && o.Seed%2 == 1 && o.clients != keyedClients {
		overflow(w)
	}
	stats := w.net.Stats()
	w.report.Counts["dropped messages"] = int(stats.Lost + stats.Cut + stats.Down)
	w.report.Virtual = w.now
	w.report.Trace = fmt.Sprintf("%x", w.trace.Sum(nil)[:8])
	return w.report, w.checks.violation
}

// newWorld creates the nodes, which start within half a second, and their clients.
func newWorld(o Options) *world {
	o.Nodes = cmp.Or(o.Nodes, 3)
	o.Shards = cmp.Or(o.Shards, 2)
	o.Duration = cmp.Or(o.Duration, 30*time.Second)
	w := &world{o: o, dedupIDs: 1_000_000, rnd: rand.New(rand.NewPCG(o.Seed, 0x57696265)), trace: newTrace()}
	w.report.Counts = map[string]int{}
	w.reclaims = o.Seed%3 != 0
	w.checks, w.moves, w.scaling = newChecks(w), newMoves(w), &scaling{w: w}
	w.net = transporttest.NewMem(transporttest.MemOptions{Schedule: w.after, Rand: w.seeded(), Faults: fairWeather})
	if w.chance(0.5) {
		w.wrong = w.between(-5*time.Hour, 5*time.Hour)
	}
	for i := range o.Nodes {
		w.addNode().id = uint64(i + 1)
	}
	for _, n := range w.nodes {
		w.after(w.between(0, 500*time.Millisecond), n.start)
	}
	w.work = newWorkload(w)
	if w.chance(0.5) {
		w.flooded = true
		w.dedupIDs = floodedIDs*uint64(o.Duration/time.Second) + floodedAtOnce
		w.after(time.Second, (&flood{w: w}).run)
	}
	w.churn = newChurn(w)
	w.growth = newGrowth(w)
	w.fading = newFading(w)
	w.batchTopics = newBatchTopics(w)
	w.consumers = newConsumerGroup(w)
	w.upgrade = &upgrade{w: w, old: map[string]bool{}}
	if o.clients != plainClients {
		w.keyed = newKeyed(w)
	}
	w.work.stopped = o.clients == keyedClients
	return w
}

// seeded returns a new random generator whose seed comes from the world's own generator.
func (w *world) seeded() *rand.Rand { return rand.New(rand.NewPCG(w.rnd.Uint64(), w.rnd.Uint64())) }

// atRest reports whether all clients and moves have finished, and all nodes have the same state.
func (w *world) atRest() bool {
	return w.work.done() && w.kafkaDone() && w.scaling.done() && w.checks.atRest() && w.growth.done()
}

// kafkaDone reports whether all batches are acknowledged and the consumer group is stable.
func (w *world) kafkaDone() bool {
	return w.consumers.stable() && !slices.ContainsFunc(w.batchTopics, func(t *batchTopic) bool { return t.unacknowledged() > 0 })
}

// unrest describes what the clients and nodes have not finished yet. It is used in the error
// message of a run that does not finish in time.
func (w *world) unrest() string {
	s := fmt.Sprintf("%d unanswered requests; all partitions in use: %v", len(w.work.outstanding), w.growth.done())
	s += fmt.Sprintf("; the consumer group is stable: %v", w.consumers.stable())
	for _, t := range w.batchTopics {
		s += fmt.Sprintf("; %d unacknowledged batches for topic %s", t.unacknowledged(), t.name)
	}
	for _, p := range w.work.publishers {
		if p.first < len(p.messages) {
			s += fmt.Sprintf("; %s is waiting for message %d of %d", p.name, p.first+1, len(p.messages))
		}
	}
	s += fmt.Sprintf("; target %v, moving %v, submitting %v", w.moves.layout.Target, w.moves.layout.Moving, names(w.scaling.wish))
	for _, n := range w.nodes {
		if s += fmt.Sprintf("; %s is %s", n.name, n.state()); n.state() == topics.NodeRemoved && n.engine == nil {
			continue
		}
		if n.boot != nil {
			s += fmt.Sprintf("; %s is %s", n.name, n.boot.Waiting())
		}
		if n.altered != nil {
			s += fmt.Sprintf("; %s has a different message and has not noticed it", n.name)
		}
		if n.wounded != nil {
			s += fmt.Sprintf("; %s has not repaired %s", n.name, n.wounded.file)
		}
		if n.erased {
			s += fmt.Sprintf("; the new replica of %s is not ready", n.name)
		}
		if n.engine == nil {
			s += fmt.Sprintf("; %s is down", n.name)
			continue
		}
		for _, g := range n.engine.Status() {
			s += fmt.Sprintf("; %s %s %s leader=%d term=%d commit=%d applied=%d voters=%v outgoing=%v learners=%v",
				n.name, g.Group, g.Role, g.Leader, g.Term, g.Commit, g.Applied, g.Voters, g.Outgoing, g.Learners)
		}
	}
	return s
}
