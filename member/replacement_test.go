package member

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// engines is a set of engines on a virtual network. They have no goroutines of their own: the test
// drives them by calling until.
type engines struct {
	t      *testing.T
	rnd    *rand.Rand
	now    time.Duration
	events []event // sorted by time
	net    *transporttest.Mem
	nodes  []*networked
}

type event struct {
	at time.Duration
	do func()
}

// networked is an engine that is attached to the network.
type networked struct {
	*Engine
	disk *vfstest.Mem
	link *transporttest.MemNode
	err  error // why the node must exit; nil if it may keep running
}

func newEngines(t *testing.T, seed uint64) *engines {
	cryptotest.SetGlobalRandom(t, seed)
	c := &engines{t: t, rnd: rand.New(rand.NewPCG(seed, 1))}
	c.net = transporttest.NewMem(transporttest.MemOptions{Schedule: c.after, Rand: c.rnd})
	return c
}

func (c *engines) after(d time.Duration, do func()) {
	at := c.now + d
	i, _ := slices.BinarySearchFunc(c.events, at, func(e event, at time.Duration) int {
		if e.at <= at {
			return -1 // events at the same time keep their order
		}
		return 1
	})
	c.events = slices.Insert(c.events, i, event{at, do})
}

func (c *engines) emptyDisk() *vfstest.Mem {
	return vfstest.NewMem(rand.New(rand.NewPCG(c.rnd.Uint64(), 1)))
}

// start starts a node. If the disk is empty, the node first joins the cluster m.
func (c *engines) start(name string, m *Membership, disk *vfstest.Mem) *networked {
	c.t.Helper()
	n := c.startIn(name, startFolder(c.t, disk, name, m), openSmallLog)
	n.disk = disk
	return n
}

// startIn starts a node whose folder is ready for it.
func (c *engines) startIn(name string, folder *Folder, openLog func(*Folder) (*wal.WAL, error)) *networked {
	c.t.Helper()
	n := &networked{}
	log, err := openLog(folder)
	if err != nil {
		c.t.Fatal(err)
	}
	n.Engine, err = NewEngine(EngineConfig{
		Folder: folder, Log: log, Transport: outside(func(to uint64, m transport.Message) { n.link.Send(to, m) }),
		Reference: func() (int64, int64) { return 1_000_000 + c.now.Microseconds(), 0 },
		Raw:       func() (time.Duration, uint32) { return c.now, 0 },
		Mono:      func() time.Duration { return c.now },
		Wake:      func() {}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	n.link = c.net.Attach(n.id, uint64(folder.Identity().Start), n.Greetings(transport.Receiver{
		OnMessage: func(from uint64, m transport.Message) {
			if m.Kind != transport.KindRaft {
				n.Receive(from, m)
			} else if err := n.Step(m); err != nil {
				c.t.Errorf("%s refuses a message of %d: %v", name, from, err)
			}
		},
		OnUp: n.PeerUp, OnDown: n.PeerDown, OnLink: n.Linked,
	}, func(err error) { n.err = err }))
	c.nodes = append(c.nodes, n)
	return n
}

// stop ends a node's process, and returns its disk.
func (c *engines) stop(n *networked) *vfstest.Mem {
	c.net.Crash(n.id)
	c.nodes = slices.DeleteFunc(c.nodes, func(o *networked) bool { return o == n })
	return n.disk.Kill()
}

// until runs the nodes until done() returns true, and calls each() once per tick. If done() is
// still false after five simulated minutes, the test fails, with "what" as the error message.
func (c *engines) until(what string, each func(), done func() bool) {
	c.t.Helper()
	const tick = 100 * time.Millisecond
	for end := c.now + 5*time.Minute; !done(); {
		if c.now >= end {
			c.t.Fatalf("after five minutes: %s", what)
		}
		for _, n := range c.nodes {
			n.Tick()
			n.Release()
			if n.keeper.Waiting() { // sync the commit index, as an idle append loop does
				if err := n.log.Idle(); err != nil {
					c.t.Fatal(err)
				}
			}
			if _, err := n.Settle(); err != nil {
				c.t.Fatal(err)
			}
		}
		each()
		for next := c.now + tick; ; {
			for _, n := range c.nodes {
				c.pump(n)
			}
			if len(c.events) == 0 || c.events[0].at > next {
				c.now = next
				break
			}
			e := c.events[0]
			c.events = c.events[1:]
			c.now = e.at
			e.do()
		}
	}
}

func (c *engines) pump(n *networked) {
	c.t.Helper()
	w := n.Pump()
	if w.Err != nil {
		c.t.Fatal(w.Err)
	}
	if w.Append != nil {
		if err := n.Append(w.Append); err != nil {
			c.t.Fatal(err)
		}
		n.Appended()
	}
	for _, a := range w.Apply {
		if err := n.Apply(a); err != nil {
			c.t.Fatal(err)
		}
		n.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
	}
}

// publishing publishes messages at each tick, and collects the acknowledged ones.
type publishing struct {
	to    *networked
	sent  int
	acked []*published
	err   error
}

type published struct {
	all     *publishing
	stream  topics.Stream
	batch   []byte
	receipt wire.Receipt
}

// Complete implements backend.Completer.
func (p *published) Complete(r wire.Receipt, err error) {
	if err != nil {
		p.all.err = err
		return
	}
	p.receipt = r
	p.all.acked = append(p.all.acked, p)
}

// next publishes a message to each topic.
func (p *publishing) next() {
	for _, t := range p.to.Topics("", math.MaxInt32) {
		p.sent++
		m := &published{all: p, stream: t.Stream(0), batch: batch.AppendRecord(nil, &batch.Record{Value: fmt.Appendf(nil, "%1000d", p.sent)})}
		p.to.Publish(&backend.Publish{Topic: t.Name, UID: t.UID, Batch: m.batch, Done: m})
	}
}

// missing returns the number of acknowledged messages that a node does not have.
func (p *publishing) missing(t *testing.T, n *networked) (missing int) {
	t.Helper()
	for _, m := range p.acked {
		found, err := n.Read(m.stream, m.receipt.Offset, 1)
		switch {
		case err != nil || len(found) == 0:
			missing++
		case found[0].Base != m.receipt.Offset || !bytes.Equal(found[0].Batch, m.batch):
			t.Fatalf("offset %d of %v has another message than the acknowledged one", m.receipt.Offset, m.stream)
		}
	}
	return missing
}

// voters reports whether, on every node, every group has exactly these voters and no learners.
func (c *engines) voters(want ...uint64) bool {
	for _, n := range c.nodes {
		for _, g := range n.Status() {
			if !slices.Equal(slices.Sorted(slices.Values(g.Voters)), want) || len(g.Learners) > 0 {
				return false
			}
		}
	}
	return true
}

func testUID(i int) UID { return UID(fmt.Sprintf("%032x", i)) }

// form starts three nodes, and creates three topics.
func (c *engines) form() *Membership { return c.formFrom("n1", "n2", "n3") }

func (c *engines) formFrom(nodes ...string) *Membership {
	c.t.Helper()
	m := &Membership{ClusterID: string(testUID(9)), Cluster: "demo", Shards: 2}
	for i, name := range nodes {
		m.Nodes = append(m.Nodes, NodeIdentity{Name: name, RaftID: uint64(i + 1), UID: testUID(i + 1)})
	}
	for _, n := range m.Nodes {
		c.start(n.Name, m, c.emptyDisk())
	}
	c.until("the cluster is not formed", func() {}, c.nodes[0].cat.IsFormed)
	for _, name := range []string{"a", "b", "c"} {
		c.nodes[0].Change(made(name), 0, func(topics.Result, error) {})
	}
	c.until("a node does not know the topics", func() {}, func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *networked) bool { return len(n.Topics("", math.MaxInt32)) < 3 })
	})
	return m
}

// The folder of n3 is lost. While messages are published, a new replica with a new raft id catches
// up and becomes a voter in all groups. The old folder can no longer be used.
func TestNodeWithANewFolderReplacesTheOldOne(t *testing.T) {
	c := newEngines(t, 1)
	m := c.form()
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	p := &publishing{to: n1}
	acked := func(n int) func() bool {
		n += len(p.acked)
		return func() bool { return len(p.acked) >= n }
	}
	c.until("nothing is acknowledged", p.next, acked(100))
	old := c.stop(n3)
	c.until("two of three nodes acknowledge nothing", p.next, acked(100))

	n1.replace("n3", testUID(3), testUID(13))
	c.until("the catalogue does not have the new folder", p.next, func() bool {
		n, _ := n1.Membership().byName("n3")
		return n.UID == testUID(13)
	})
	again := c.start("n3", n1.Membership(), c.emptyDisk())
	if want := raftnode.Replacement(n3.id); again.id != want {
		t.Fatalf("the new raft id is %d, want %d", again.id, want)
	}
	c.until("n3 does not vote in all groups", p.next, func() bool { return c.voters(n1.id, 2, again.id) })
	_, replaced := n2.Chain(raftnode.Catalogue)
	c.until("nothing is acknowledged after the replacement", p.next, acked(100))
	c.until("n3 lacks messages", func() {}, func() bool { return len(p.acked) == p.sent && p.missing(t, again) == 0 })
	if p.err != nil {
		t.Errorf("a publish failed during the replacement: %v", p.err)
	}
	for _, g := range n1.groups.All() {
		if n1.Synced(g.ID(), n3.id) != 0 || n1.groups.LastStart(n3.id) != 0 {
			t.Errorf("%s still has the session of the old folder", g.ID().Name())
		}
	}

	// Stop n1, so that a majority needs the new n3. Also restart n2, which must get the new
	// configuration from its checkpoint.
	if saved := n2.keeper.Checkpointed(raftnode.Catalogue); saved < replaced {
		t.Errorf("n2 has no checkpoint since the replacement, only at entry %d", saved)
	}
	c.stop(n1)
	c.start("n2", m, c.stop(n2))
	p.to = again
	c.until("the new n3 does not count for a majority", p.next, acked(100))

	c.stop(again)
	n3 = c.start("n3", m, old)
	c.until("the old folder is accepted", func() {}, func() bool { return n3.err != nil })
	var lost *LostError
	if !errors.As(n3.err, &lost) || !strings.Contains(n3.err.Error(), "was replaced") {
		t.Errorf("%T: %v", n3.err, n3.err)
	}
}

// While messages are published, nodes lose power at random times, and each node in turn loses its
// folder. Afterwards all nodes have all acknowledged messages, and the same state.
func TestReplacementsDuringPowerFailures(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many faults")
	}
	for seed := range uint64(10) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) { replaceAll(t, seed) })
	}
}

func replaceAll(t *testing.T, seed uint64) {
	c := newEngines(t, seed)
	m := c.form()
	p := &publishing{}
	crashes := 0
	disturb := func() {
		if len(c.nodes) == 0 {
			return
		}
		if p.to = c.nodes[c.rnd.IntN(len(c.nodes))]; c.rnd.IntN(12) == 0 {
			crashes++
			name, disk := p.to.nodeName(p.to.id), c.stop(p.to).Crash()
			c.after(time.Duration(c.rnd.Int64N(int64(2*time.Second))), func() { c.start(name, m, disk) })
			return
		}
		p.next()
	}
	ids := []uint64{1, 2, 3}
	for i := range ids {
		var lost *networked
		c.until("the node is down", disturb, func() bool {
			at := slices.IndexFunc(c.nodes, func(n *networked) bool { return n.id == ids[i] })
			if at < 0 || len(p.acked) <= 200*i {
				return false
			}
			lost = c.nodes[at]
			return true
		})
		c.stop(lost)
		name, uid := m.Nodes[i].Name, testUID(10+i)
		var joined *Membership
		c.until("the catalogue does not have the new folder", disturb, func() bool {
			for _, n := range c.nodes {
				now := n.Membership()
				if now.Nodes[i].UID == uid {
					joined = now
					return true
				}
				n.replace(name, m.Nodes[i].UID, uid) // repeat the request, as a real node does
			}
			return false
		})
		c.start(name, joined, c.emptyDisk())
		ids[i] = raftnode.Replacement(ids[i])
		c.until("the new folder does not vote", disturb, func() bool { return len(c.nodes) == 3 && c.voters(slices.Sorted(slices.Values(ids))...) })
	}
	c.until("a node lacks messages", func() {}, func() bool {
		return len(c.nodes) == 3 && !slices.ContainsFunc(c.nodes, func(n *networked) bool { return p.missing(t, n) > 0 })
	})
	for _, g := range c.nodes[0].groups.All() {
		c.until("the replicas differ", func() {}, func() bool {
			return !slices.ContainsFunc(c.nodes, func(n *networked) bool {
				a, at := n.Chain(g.ID())
				b, same := c.nodes[0].Chain(g.ID())
				return a != b || at != same
			})
		})
	}
	if crashes == 0 || len(p.acked) < 100 {
		t.Errorf("%d crashes, %d acknowledged messages: this run shows nothing", crashes, len(p.acked))
	}
	t.Logf("%d crashes, %d acknowledged messages in %v", crashes, len(p.acked), c.now)
}
