package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/member/internal/recovery"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// disaster is a run in which a cluster loses its majority, recovers, refuses the lost nodes, and gets
// them back with empty folders. Clients publish and change topics all the time. Topic t0 is
// compacted.
type disaster struct {
	*world
	all, survivors, lost []*plainNode

	quiet     bool // the clients have stopped
	messages  []*sentMessage
	deleted   map[uint64]bool // the topics whose deletion was requested
	recovered bool            // a request for the recovery has succeeded
	announced nodestatus.Recovery
}

// sentMessage is a publish. Its receipt is zero until it is acknowledged.
type sentMessage struct {
	key     byte
	value   string
	topic   *topics.Topic
	stream  topics.Stream
	after   bool // it was sent after the recovery
	receipt wire.Receipt
}

func (m *sentMessage) Complete(r wire.Receipt, err error) {
	if err == nil {
		m.receipt = r
	}
}

func TestRecoveryLosesOnlyWhatItAnnounced(t *testing.T) {
	seeds := uint64(8)
	if testing.Short() {
		seeds = 2
	}
	first, seeds := setting(t, "WIBER_SIM_FIRST", 1), setting(t, "WIBER_SIM_SEEDS", seeds)
	var sum Report
	for seed := first; seed < first+seeds; seed++ {
		r, err := runDisaster(t, seed)
		if sum.Add(r); err != nil {
			t.Error(err)
		}
	}
	t.Log(sum)
	for _, what := range []string{"lost messages", "kept messages", "messages after a recovery", "interrupted recoveries", "replaced messages"} {
		if seeds >= 8 && sum.Counts[what] == 0 {
			t.Errorf("no %s in %d seeds: the run proves nothing about them", what, seeds)
		}
	}
}

func runDisaster(t *testing.T, seed uint64) (report Report, err error) {
	t.Run("", func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, seed)
		d := newDisaster(seed)
		for _, phase := range []func(){d.strike, d.recover, d.refuseLost, d.regrow, d.checkMessages} {
			if d.checks.violation == nil {
				phase()
			}
		}
		d.report.Virtual = d.now
		report, err = d.report, d.checks.violation
	})
	return report, err
}

func newDisaster(seed uint64) *disaster {
	w := &world{o: Options{Seed: seed, Nodes: 3 + 2*int(seed%2), Shards: 2}, rnd: rand.New(rand.NewPCG(seed, 0))}
	w.report.Counts, w.checks = map[string]int{}, newChecks(w)
	w.net = transporttest.NewMem(transporttest.MemOptions{Schedule: w.after, Rand: w.seeded(), Faults: fairWeather})
	d := &disaster{world: w, all: make([]*plainNode, w.o.Nodes), deleted: map[uint64]bool{}}
	m := &member.Membership{ClusterID: w.newID(), Cluster: "sim", Shards: w.o.Shards, Level: topics.HighestLevel()}
	for i := range d.all {
		n := &plainNode{w: w, name: fmt.Sprint("n", i+1), cluster: d.all, disk: emptyDisk(w)}
		n.ok(n.open())
		d.all[i], m.Nodes = n, append(m.Nodes, member.NodeIdentity{Name: n.name, RaftID: uint64(i + 1), UID: n.folder.Identity().UID})
	}
	for _, n := range d.all {
		n.ok(n.folder.Join(m))
		n.start()
	}
	shuffled := slices.Clone(d.all)
	w.rnd.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	d.survivors, d.lost = shuffled[:w.o.Nodes/2], shuffled[w.o.Nodes/2:]
	d.request()
	return d
}

// request sends a client's next request to a random node.
func (d *disaster) request() {
	if d.quiet {
		return
	}
	d.after(d.between(0, 40*time.Millisecond), d.request)
	n, name := d.all[d.rnd.IntN(len(d.all))], fmt.Sprint("t", d.rnd.IntN(5))
	if n.engine == nil {
		return
	}
	defer n.wake()
	change := func(r topics.Request) { n.engine.Change(r, time.Second, func(topics.Result, error) {}) }
	switch t, exists := n.engine.Topic(name); {
	case !exists:
		spec := topics.DefaultSpec
		if name == "t0" {
			spec.Compaction = topics.Compaction{Policy: topics.Compact, DirtyPercent: 10}
		}
		change(topics.NewCreate(topics.TopicChange{Name: name, Spec: spec}))
	case name > "t2" && d.chance(0.05):
		d.deleted[t.UID] = true
		change(topics.NewDelete(topics.Delete{Name: name, UID: t.UID}))
	case d.chance(0.03):
		spec := t.Spec
		spec.Partitions++
		change(topics.NewPut(topics.TopicChange{Name: name, Spec: spec}))
	default:
		m := &sentMessage{key: byte(len(d.messages) % 9), value: fmt.Sprintf("%-500d", len(d.messages)), topic: t, after: d.recovered,
			stream: topics.Stream{UID: t.UID, Partition: d.rnd.Uint32N(t.Partitions)}}
		d.messages = append(d.messages, m)
		n.engine.Publish(&backend.Publish{Topic: name, UID: t.UID, Partition: m.stream.Partition, Timeout: time.Second, Done: m,
			Batch: batch.AppendRecord(nil, &batch.Record{Key: []byte{m.key}, Value: []byte(m.value)})})
	}
}

func (d *disaster) pass(lo, hi time.Duration) {
	d.until(d.now+d.between(lo, hi), func() bool { return false })
}

func (d *disaster) await(what string, done func() bool) {
	if d.until(d.now+restWithin, done); !done() {
		d.checks.fail("timed out waiting until %s", what)
	}
}

// strike cuts the survivors off one by one, so that their logs differ, and then stops the others.
func (d *disaster) strike() {
	d.pass(3*time.Second, 4*time.Second)
	for _, n := range d.survivors {
		if d.chance(0.3) {
			n.stop()
		} else {
			d.net.Isolate(n.id)
		}
		d.pass(0, 2500*time.Millisecond)
	}
	for _, n := range d.lost {
		n.stop()
	}
	d.net.HealAll()
	for _, n := range d.survivors {
		if n.engine == nil {
			n.start()
		}
	}
}

// recover repeats the request until it succeeds. Survivors crash before and after their steps.
func (d *disaster) recover() {
	var lost []string
	for _, n := range d.lost {
		lost = append(lost, n.name)
	}
	ask := func(to topics.Node, q recovery.Request) (recovery.Response, error) {
		n := d.all[slices.IndexFunc(d.all, func(n *plainNode) bool { return n.name == to.Name })]
		if n.engine != nil && d.chance(0.1) {
			n.restart()
		}
		if n.engine == nil {
			return recovery.Response{}, errStopped
		}
		a, restart := n.engine.Survivor().Handle(q)
		crash := d.chance(0.1)
		if restart || crash {
			n.restart()
		}
		if crash {
			return recovery.Response{}, errStopped
		}
		return a, nil
	}
	var err error
	for range 50 {
		d.pass(100*time.Millisecond, time.Second)
		if n := d.survivors[d.rnd.IntN(len(d.survivors))]; n.engine != nil {
			if d.announced, err = n.engine.Survivor().Coordinate(lost, true, ask); err == nil {
				break
			}
			d.count("interrupted recoveries")
		}
	}
	if d.recovered = true; d.announced.Number != 1 {
		d.checks.fail("recovery %d: %v", d.announced.Number, err)
	}
	d.pass(0, time.Second)
	d.survivors[0].restart()
	d.await("the survivors have all groups", func() bool { return d.settled(d.survivors) })
}

// settled reports whether exactly these nodes are members, and have recorded the recovery.
func (d *disaster) settled(nodes []*plainNode) bool {
	return !slices.ContainsFunc(nodes, func(n *plainNode) bool {
		if n.engine == nil {
			return true
		}
		l := n.engine.Layout()
		members := slices.DeleteFunc(l.Nodes, func(m nodestatus.LayoutNode) bool { return m.State != nodestatus.Member })
		return l.Recovery != 1 || l.Moving > 0 || len(members) != len(nodes)
	})
}

// refuseLost starts the lost nodes with their data. They would be a majority of the old cluster.
func (d *disaster) refuseLost() {
	for _, n := range d.lost {
		n.start()
	}
	d.pass(time.Second, time.Second)
	for _, n := range d.lost {
		// After a LostError, a node would replace its data.
		if !errors.As(n.refusal, new(*member.RefusedError)) {
			d.checks.fail("the lost node %s is not refused with its data kept: %v", n.name, n.refusal)
		}
	}
}

func (d *disaster) regrow() {
	for _, n := range d.lost {
		n.disk = emptyDisk(d.world)
		n.start()
	}
	d.await("all nodes are members", func() bool { return d.settled(d.all) })
	d.quiet = true
	d.pass(2*time.Second, 2*time.Second)
	d.await("all nodes have the same state", func() bool {
		for g := range raftnode.GroupID(d.o.Shards + 1) {
			want, _ := d.all[0].engine.Chain(g)
			for _, n := range d.all {
				if chain, _ := n.engine.Chain(g); chain != want {
					return false
				}
			}
		}
		return true
	})
}

// mayBeLost reports whether the recovery has announced that a group may lose an entry.
func (d *disaster) mayBeLost(g raftnode.GroupID, ts uint64) bool {
	return slices.ContainsFunc(d.announced.Groups, func(a nodestatus.RecoveryGroup) bool {
		return a.Group == g.Name() && int64(ts) > a.Last.UnixMicro()
	})
}

// checkMessages checks that a new replica has each acknowledged message at its offset, unless a
// later one has replaced it.
func (d *disaster) checkMessages() {
	e := d.lost[0].engine
	for _, m := range d.messages {
		if m.receipt.TS == 0 || d.deleted[m.topic.UID] {
			continue
		}
		var stored []byte
		if batches, err := e.Read(m.stream, m.receipt.Offset, 1); err == nil && len(batches) > 0 && batches[0].Base == m.receipt.Offset {
			stored, _ = value(batches[0].Batch)
		}
		switch {
		case string(stored) == m.value && m.after:
			d.count("messages after a recovery")
		case string(stored) == m.value:
			d.count("kept messages")
		case stored == nil && m.topic.Spec.Compacted() && m.replaced(e):
			d.count("replaced messages")
		case !m.after && (d.mayBeLost(d.group(m.stream), m.receipt.TS) || d.mayBeLost(raftnode.Catalogue, m.topic.CreatedTS)):
			d.count("lost messages")
		default:
			d.checks.fail("%v has %.6q at offset %d, where %.6q was acknowledged at %v; the recovery has announced %+v",
				m.stream, stored, m.receipt.Offset, m.value, time.UnixMicro(int64(m.receipt.TS)).UTC(), d.announced.Groups)
		}
	}
}

// replaced reports whether a node has a later message with the same key.
func (m *sentMessage) replaced(e *member.Engine) bool {
	for from := m.receipt.Offset + 1; ; {
		later, err := e.Read(m.stream, from, 1)
		if err != nil || len(later) == 0 {
			return false
		}
		if it := batch.Iterate(later[0].Batch, 1<<20); it.Next() && it.Record().Key[0] == m.key {
			return true
		}
		from = later[0].Next()
	}
}
