package raftnode

import (
	"cmp"
	"container/heap"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3/raftpb"
)

// cluster runs Hosts in one goroutine, with virtual time, a virtual network, and disks that lose
// unsynced data. After every step it checks three properties. Election safety: a group has at most
// one leader per term. Log matching: all nodes apply the same entry at each index, in order.
// Invariant D1: a message depends only on data that is durable at its sender, and an applied entry
// is on the disks of a majority.
type cluster struct {
	t     testing.TB
	o     options
	rnd   *rand.Rand
	net   *transporttest.Mem
	now   time.Duration
	seq   uint64
	queue events
	nodes []*node                    // the current nodes, without replaced ones; node number 1 is at index 0
	every []*node                    // all nodes, including replaced ones
	conf  func(n *node, step string) // if set, called when a node appends, syncs or applies a configuration change
	move  func(n *node, g GroupID)   // if set, called at each tick instead of Host.Want

	leaders map[[2]uint64]uint64 // the raft id of the leader, by group and term
	chosen  map[GroupID][]chosen // the entries that at least one node has applied; entry 1 is at position 0
	changed map[GroupID]uint64   // index of the last entry that changed the group's configuration
	done    map[string]bool      // proposals that at least one node has applied
	imposed uint64               // entries up to this index were committed by TakeOver, without a majority
	elected int
	sends   map[raftpb.MessageType]int
	spy     func(Message) // called for each message sent, if set
}

type chosen struct {
	term       uint64
	data, conf string
}

// checkpoint is a node's saved state of a group.
type checkpoint struct {
	applied uint64
	conf    *ConfState
}

type options struct {
	nodes  int
	groups int
	seed   uint64
	faults transporttest.MemFaults
	// sync is the longest time that an append takes to become durable. Default: 1 ms.
	sync time.Duration
	// If wal is set, the nodes use package wal on simulated disks. Otherwise a node keeps the log of
	// each group in a slice.
	wal    bool
	change func(*Config)
}

// node is one process of the cluster together with its disk. The disk survives restarts.
type node struct {
	c       *cluster
	id      uint64
	disk    disk
	host    *Host
	ep      *transporttest.MemNode
	gen     uint64
	up      bool
	lost    error // the ErrLost with which the node stopped, or nil
	frozen  bool  // the node's disk hangs, so its appends do not finish
	pending []wal.Record
	work    map[GroupID]*backlog
	applied map[GroupID]uint64
	confs   map[GroupID][2]*ConfState // [0] is the configuration after the last applied entry; [1] is the configuration before [0]
	saved   map[GroupID]checkpoint
	lazy    bool // the node does not call Host.Applied, as if applying were stuck
	reads   map[uint64]Read
	states  map[GroupID]State
	drained bool
	applies []Apply
	appends int
	entries int // number of entries in all appends

	elections []Election
}

func newCluster(t testing.TB, o options) *cluster {
	t.Helper()
	if tt, ok := t.(*testing.T); ok {
		cryptotest.SetGlobalRandom(tt, o.seed)
	}
	if o.groups == 0 {
		o.groups = 1
	}
	if o.sync == 0 {
		o.sync = time.Millisecond
	}
	c := &cluster{
		t: t, o: o, rnd: rand.New(rand.NewPCG(o.seed, 7)),
		leaders: make(map[[2]uint64]uint64), chosen: make(map[GroupID][]chosen), changed: make(map[GroupID]uint64),
		done: make(map[string]bool), sends: make(map[raftpb.MessageType]int),
	}
	c.net = transporttest.NewMem(transporttest.MemOptions{Schedule: c.after, Rand: c.rnd, Faults: o.faults})
	for id := range uint64(o.nodes) {
		c.nodes = append(c.nodes, nil)
		c.add(id + 1)
	}
	return c
}

// add starts a node with an empty disk.
func (c *cluster) add(id uint64) *node {
	n := &node{c: c, id: id, disk: newSliceDisk(c), work: make(map[GroupID]*backlog), saved: make(map[GroupID]checkpoint)}
	if c.o.wal {
		n.disk = newWALDisk(c)
	}
	for g := range c.o.groups {
		n.saved[GroupID(g)] = checkpoint{0, &ConfState{Voters: c.voters()}}
	}
	c.nodes[NodeOf(id)-1] = n
	c.every = append(c.every, n)
	n.start()
	return n
}

func (c *cluster) voters() []uint64 {
	v := make([]uint64, c.o.nodes)
	for i := range v {
		v[i] = uint64(i) + 1
	}
	return v
}

// node returns the current node with the same node number as id. If the node's folder was replaced,
// the result has a newer raft id than the one passed in.
func (c *cluster) node(id uint64) *node { return c.nodes[NodeOf(id)-1] }

// start starts or restarts the node with the data on its disk.
func (n *node) start() {
	n.gen++
	n.up, n.frozen, n.drained, n.pending = true, false, false, nil
	n.applied, n.confs = make(map[GroupID]uint64), make(map[GroupID][2]*ConfState)
	for g, s := range n.saved {
		n.applied[g], n.confs[g] = s.applied, [2]*ConfState{s.conf, s.conf}
	}
	n.reads, n.states = make(map[uint64]Read), make(map[GroupID]State)
	cfg := Config{
		ID: n.id, Incarnation: n.gen,
		Conf:     func(g GroupID) *ConfState { return n.saved[g].conf },
		Applied:  func(g GroupID) uint64 { return n.saved[g].applied },
		Proposer: func(g GroupID) Proposer { n.work[g] = &backlog{}; return n.work[g] },
	}
	for g := range n.c.o.groups {
		cfg.Groups = append(cfg.Groups, GroupID(g))
	}
	if n.c.o.change != nil {
		n.c.o.change(&cfg)
	}
	var err error
	if n.host, err = n.disk.start(cfg); err != nil {
		n.c.t.Fatalf("start node %d: %v (seed %d)", n.id, err, n.c.o.seed)
	}
	n.ep = n.c.net.Attach(n.id, 1, transport.Receiver{
		OnMessage: func(from uint64, m transport.Message) {
			err := n.host.Receive(GroupID(m.Group), m.Raft)
			if errors.Is(err, ErrLost) && n.lost == nil {
				n.lost = err
				n.crash()
				return
			}
			if err != nil {
				n.c.t.Fatalf("node %d: %v", n.id, err)
			}
			n.pump()
		},
		OnLink: func(peer uint64, up bool) { n.host.Linked(peer, up) },
		OnDown: func(peer uint64) { n.host.PeerClosed(peer); n.pump() },
	})
	n.tick()
	n.pump()
}

func (n *node) tick() {
	n.schedule(100*time.Millisecond, func() {
		for g := range n.c.o.groups {
			if n.c.move != nil {
				n.c.move(n, GroupID(g))
			} else {
				n.host.Want(GroupID(g), n.c.wanted())
			}
		}
		n.host.Tick()
		n.tick()
	})
}

// schedule adds an event, which is skipped if the node crashes or restarts before the event is due.
func (n *node) schedule(after time.Duration, event func()) {
	gen := n.gen
	n.c.after(after, func() {
		if n.up && n.gen == gen {
			event()
			n.pump()
		}
	})
}

// crash simulates a power failure. An outstanding append may or may not reach the disk.
func (n *node) crash() {
	n.disk.crash(n.pending)
	n.up = false
	n.c.net.Crash(n.id)
}

// pump executes the Host's output.
func (n *node) pump() {
	for n.up {
		out, ok := n.host.Next()
		if !ok {
			return
		}
		for _, s := range out.States {
			n.states[s.Group] = s
			n.c.checkLeader(n, s)
		}
		n.elections = append(n.elections, out.Elections...)
		for _, m := range out.Send {
			n.c.checkSend(n, m)
			n.ep.Send(m.To, transport.Message{Kind: transport.KindRaft, Group: uint64(m.Group), Raft: m.Raft})
		}
		for _, a := range out.Apply {
			n.apply(a)
		}
		for _, r := range out.Reads {
			if _, twice := n.reads[r.Ctx]; twice {
				n.c.t.Fatalf("node %d: read %d was answered twice", n.id, r.Ctx)
			}
			n.reads[r.Ctx] = r
		}
		if out.Append != nil {
			if n.pending != nil {
				n.c.t.Fatalf("node %d: an append while another is outstanding", n.id)
			}
			n.pending = out.Append
			n.reportConf("append", out.Append)
			if !n.up {
				return
			}
			n.schedule(time.Duration(n.c.rnd.Int64N(int64(n.c.o.sync)))+1, n.finish)
		}
		if out.Held {
			n.schedule(time.Millisecond, func() { n.host.Release() })
		}
		n.drained = n.drained || out.Drained
	}
}

// finish completes the append, unless the disk hangs.
func (n *node) finish() {
	if n.frozen {
		n.schedule(10*time.Millisecond, n.finish)
		return
	}
	recs := n.pending
	n.pending = nil
	n.write(recs)
	n.appends++
	n.host.Appended()
	n.reportConf("sync", recs)
}

func (n *node) write(recs []wal.Record) {
	seen := make(map[uint64]bool)
	for _, r := range recs {
		if seen[r.Group] {
			n.c.t.Fatalf("node %d: two records of group %d in one append", n.id, r.Group)
		}
		seen[r.Group] = true
		n.entries += len(r.Entries)
	}
	if err := n.disk.append(recs); err != nil {
		n.c.t.Fatalf("node %d: %v (seed %d)", n.id, err, n.c.o.seed)
	}
}

func (n *node) apply(a Apply) {
	for _, e := range a.Entries {
		n.c.checkApply(n, a, e)
		n.applied[a.Group] = e.Index
		if e.Conf != nil {
			conf, err := DecodeConf(e.Conf)
			if err != nil || e.Data != nil {
				n.c.t.Fatalf("node %d: entry %d has data %q and configuration %v: %v", n.id, e.Index, e.Data, conf, err)
			}
			n.confs[a.Group] = [2]*ConfState{conf, n.confs[a.Group][0]}
			if n.c.conf != nil {
				n.c.conf(n, "apply")
			}
		}
	}
	n.applies = append(n.applies, a)
	if n.lazy {
		return
	}
	g, index := a.Group, a.Entries[len(a.Entries)-1].Index
	n.schedule(time.Duration(n.c.rnd.Int64N(int64(200*time.Microsecond))), func() { n.host.Applied(g, index) })
}

// propose adds data to the proposer of a node.
func (n *node) propose(g GroupID, data string) {
	n.work[g].wait = append(n.work[g].wait, data)
	n.host.Wake(g)
	n.pump()
}

// read starts a read and returns its ctx.
func (n *node) read(g GroupID) uint64 {
	n.c.seq++
	ctx := n.c.seq
	n.host.ReadIndex(g, ctx)
	n.pump()
	return ctx
}

// backlog is a Proposer that combines all waiting data into one entry.
type backlog struct {
	wait  []string
	calls int
	terms []uint64
}

func (b *backlog) NextEntry(term uint64) []byte {
	b.calls++
	if len(b.wait) == 0 {
		return nil
	}
	b.terms = append(b.terms, term)
	data := []byte(strings.Join(b.wait, " "))
	b.wait = nil
	return data
}

func (c *cluster) checkLeader(n *node, s State) {
	if s.Role != Leader {
		return
	}
	k := [2]uint64{uint64(s.Group), s.Term}
	if was, ok := c.leaders[k]; ok && was != n.id {
		c.t.Fatalf("group %s term %d has two leaders: %d and %d", s.Group, s.Term, was, n.id)
	} else if !ok {
		c.leaders[k] = n.id
		c.elected++
	}
}

// checkSend checks invariant D1 for a message: everything that the message depends on must already
// be on the sender's disk.
func (c *cluster) checkSend(n *node, m Message) {
	c.sends[m.Raft.GetType()]++
	if c.spy != nil {
		c.spy(m)
	}
	d, r := n.disk.group(m.Group), m.Raft
	hard, _, _ := d.InitialState()
	term, vote := hard.GetTerm(), hard.GetVote()
	last, _ := d.LastIndex()
	ok := true
	switch r.GetType() {
	case raftpb.MsgAppResp:
		ok = term >= r.GetTerm() && (r.GetReject() || last >= r.GetIndex())
	case raftpb.MsgVoteResp:
		ok = term >= r.GetTerm() && (r.GetReject() || term > r.GetTerm() || vote == m.To)
	case raftpb.MsgVote:
		ok = term >= r.GetTerm() && (term > r.GetTerm() || vote == n.id) && last >= r.GetIndex()
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgTimeoutNow:
		ok = term >= r.GetTerm()
	}
	if !ok {
		c.t.Fatalf("D1: node %d sent %s for term %d index %d to %d, but its disk has term %d vote %d last %d", n.id, r.GetType(), r.GetTerm(), r.GetIndex(), m.To, term, vote, last)
	}
}

// checkApply checks that an entry is applied in order, that all nodes apply the same entry at its
// index, and that it is on the disks of a majority (invariant D1).
func (c *cluster) checkApply(n *node, a Apply, e Entry) {
	if e.Index != n.applied[a.Group]+1 {
		c.t.Fatalf("node %d group %s: entry %d is applied after %d", n.id, a.Group, e.Index, n.applied[a.Group])
	}
	if got := n.disk.read(e); got != string(e.Data) {
		c.t.Fatalf("node %d group %s: entry %d has position %v, where the log has %q", n.id, a.Group, e.Index, e.Pos, got)
	}
	all := c.chosen[a.Group]
	got := chosen{e.Term, string(e.Data), string(e.Conf)}
	if e.Index <= uint64(len(all)) {
		if all[e.Index-1] != got {
			c.t.Fatalf("node %d group %s: entry %d is %v, and another node applied %v", n.id, a.Group, e.Index, got, all[e.Index-1])
		}
		return
	}
	// A configuration change and the entries after it may be committed together, by a majority of
	// the voters from before the change. So a majority of either the current or the previous
	// configuration is enough.
	if conf := n.confs[a.Group]; e.Index > c.imposed && !c.onMajority(a.Group, e, conf[0]) && !c.onMajority(a.Group, e, conf[1]) {
		c.t.Fatalf("D1: group %s: entry %d is applied but not on the disks of a majority of %v", a.Group, e.Index, conf[0])
	}
	c.chosen[a.Group] = append(all, got)
	if e.Conf != nil {
		c.changed[a.Group] = e.Index
	}
	for _, p := range strings.Fields(got.data) {
		c.done[p] = true
	}
}

// leader returns the running node that leads a group, or nil if there is none. If several nodes
// believe that they lead, it returns the one with the highest term.
func (c *cluster) leader(g GroupID) *node {
	var best *node
	for _, n := range c.nodes {
		if s := n.states[g]; n.up && s.Role == Leader && (best == nil || s.Term > best.states[g].Term) {
			best = n
		}
	}
	return best
}

// run advances the time by d.
func (c *cluster) run(d time.Duration) {
	end := c.now + d
	for len(c.queue) > 0 && c.queue[0].at <= end {
		c.step()
	}
	c.now = end
}

func (c *cluster) step() {
	e := heap.Pop(&c.queue).(event)
	c.now = e.at
	e.do()
}

// until advances the time until ok returns true, and returns how long that took. It fails the test
// if that takes longer than d.
func (c *cluster) until(d time.Duration, what string, ok func() bool) time.Duration {
	c.t.Helper()
	begin := c.now
	for !ok() {
		if len(c.queue) == 0 || c.queue[0].at > begin+d {
			c.t.Fatalf("%s: not within %v (seed %d)", what, d, c.o.seed)
		}
		c.step()
	}
	return c.now - begin
}

func (c *cluster) untilLeader(g GroupID) *node {
	c.t.Helper()
	c.until(10*time.Second, "a leader that may propose", func() bool {
		n := c.leader(g)
		return n != nil && n.states[g].Proposing
	})
	return c.leader(g)
}

func (c *cluster) untilDone(p string) {
	c.t.Helper()
	c.until(10*time.Second, "proposal "+p, func() bool { return c.done[p] })
}

func (c *cluster) after(d time.Duration, do func()) {
	c.seq++
	heap.Push(&c.queue, event{c.now + d, c.seq, do})
}

type event struct {
	at  time.Duration
	seq uint64
	do  func()
}

type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].seq < e[j].seq
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	x := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return x
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
