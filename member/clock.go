package member

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// clockPatience is how long a node waits for clock synchronisation before it takes part in
	// raft. The wait lets a leader find out that its clock is wrong before it assigns timestamps.
	clockPatience = time.Second
	// checkClocksEvery is how often probeLoop checks whether a clock has changed its state, in order
	// to log the change.
	checkClocksEvery = 100 * time.Millisecond
	// probePurpose is the label from which the key for probes is derived (docs/internals/formats/probe.md).
	probePurpose = "clock probe"
)

// clock sends and receives probes for a timesvc.Reference, and logs when a clock changes state.
type clock struct {
	n               *node
	ref             *timesvc.Reference
	asked, answered atomic.Uint64                 // how many probes this node has sent, and how many it has answered
	nodes           atomic.Pointer[layout.Layout] // for the names
	duec            chan struct{}                 // tells probeLoop that a probe is due earlier than it expects
	self            uint64                        // this node's number
	synced          chan struct{}                 // closed at the first synchronisation
	test            string                        // the skew set by WIBER_TEST_CLOCK, if any

	// The following fields are owned by probeLoop. Times are readings of the monotonic clock.
	began   time.Duration
	checked time.Duration
	logged  timesvc.State     // the last logged state of this node's clock
	peers   map[uint64]string // the last logged state of each peer's clock

	response []byte // reused buffer for responses; owned by the goroutine that reads packets
}

// startClock gives the node a new start number and creates the clock. Peers use the start number to
// tell this clock from those of earlier starts.
func (n *node) startClock() (*clock, error) {
	older, err := n.folder.CountStart()
	if err != nil {
		return nil, err
	}
	if older {
		n.log.Warn("node.json is older than the log, perhaps restored from a backup; using the start number in the log")
	}
	return n.newClock()
}

// newClock returns the node's clock. The clock starts to synchronise when its run method is called.
func (n *node) newClock() (*clock, error) {
	id := n.identity()
	c := &clock{
		n: n, self: raftnode.NodeOf(id.raftID()), began: n.clock.Mono(),
		synced: make(chan struct{}), duec: make(chan struct{}, 1), peers: make(map[uint64]string),
	}
	l := n.layout()
	c.nodes.Store(l)
	o := timesvc.ReferenceOptions{Clock: n.clock, Self: c.self, Incarnation: uint64(id.Start), Voters: likelyVoters(l)}
	o.Others = c.others(l, o.Voters)
	if s, ok := n.clock.(interface{ Skew() timesvc.Skew }); ok && !s.Skew().IsZero() {
		c.test, o.TestClock = s.Skew().String(), true
		n.log.Warn("this node's clock is shifted for testing (WIBER_TEST_CLOCK)", "clock", c.test)
	}
	var err error
	if c.ref, err = timesvc.NewReference(o); err != nil {
		return nil, err
	}
	key := n.o.Key.Derive(id.Member.ClusterID, probePurpose)
	c.ref.SetKey(key[:])
	if second := n.o.Key.DeriveSecond(id.Member.ClusterID, probePurpose); second != nil {
		c.ref.AcceptKey(second)
	}
	return c, nil
}

// others returns the numbers of the nodes that are no voters. They include this node if it was
// removed.
func (c *clock) others(l *layout.Layout, voters []uint64) (others []uint64) {
	for _, m := range l.All() {
		if !slices.Contains(voters, m.Number()) && (m.State != topics.NodeRemoved || m.Number() == c.self) {
			others = append(others, m.Number())
		}
	}
	return others
}

// setNodes changes the nodes whose clocks are read.
func (c *clock) setNodes(l *layout.Layout, voters []uint64) {
	c.nodes.Store(l)
	if err := c.ref.SetNodes(voters, c.others(l, voters)); err != nil {
		c.n.log.Error("the clock keeps its previous nodes", "err", err)
	}
	c.wake()
}

func (c *clock) wake() {
	select {
	case c.duec <- struct{}{}:
	default:
	}
}

func (c *clock) nodeName(number uint64) string { return c.nodes.Load().Name(number) }

// run probes the other nodes until ctx ends.
func (c *clock) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.n.resolver.run(ctx, c.silent) })
	c.probeLoop(ctx)
}

// silent reports whether a peer has not answered probes recently.
func (c *clock) silent(node string) bool {
	return slices.ContainsFunc(c.ref.Status().Peers, func(p timesvc.PeerStatus) bool {
		return c.nodeName(p.ID) == node && (p.State == timesvc.PeerSilent || p.State == timesvc.PeerUnknown)
	})
}

// probeLoop sends probes to the peers until ctx ends.
func (c *clock) probeLoop(ctx context.Context) {
	c.n.packets.handle(timesvc.ProbeByte, c.receive)
	defer c.n.packets.handle(timesvc.ProbeByte, nil)
	timer := c.n.clock.NewTimer(0)
	defer timer.Stop()
	var buf []byte
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C():
		case <-c.duec:
		}
		for {
			to, packet, ok := c.ref.Request(buf[:0])
			if !ok {
				break
			}
			if addr, ok := c.n.resolver.addr(c.nodeName(to)); ok {
				_ = c.n.sendPacket(c.nodeName(to), packet, addr) // lost probes are sent again
				c.asked.Add(1)
			}
			buf = packet
		}
		if now := c.n.clock.Mono(); now-c.checked >= checkClocksEvery || c.logged != timesvc.Synchronised {
			c.checked = now
			c.logChanges(c.status())
		}
		timer.Reset(max(c.ref.NextRequest(), time.Millisecond))
	}
}

// receive processes a probe or a response. It is called by the goroutine that reads packets.
func (c *clock) receive(p packet) {
	response, news := c.ref.Receive(c.response[:0], p.payload, p.came)
	if response != nil {
		c.response = response
		_ = c.n.sendPacket(c.nodeName(news.To), response, p.from)
		c.answered.Add(1)
	}
	if news.Due || response == nil && !c.wasSynced() { // the reading may be the one that await needs
		c.wake()
	}
	if news.Contradicts != 0 {
		c.n.log.Warn("the readings of a node's clock are inconsistent: it jumped, or drifts by more than 500 ppm; ignoring it for now",
			"peer", c.nodeName(news.Contradicts))
	}
}

// logChanges logs a line for each clock whose state has changed since the last call.
func (c *clock) logChanges(s timesvc.Status) {
	log := c.n.log
	if s.State != c.logged {
		switch {
		case s.State == timesvc.Unsyncd && c.logged == "" && c.n.clock.Mono()-c.began < clockPatience:
			return // every node starts unsynchronised
		case s.State == timesvc.Unsyncd:
			log.Warn("clock unsynchronised: stamps have eps=-1", "reason", s.Why)
		case s.State == timesvc.Holdover:
			log.Warn("cannot read the clocks of a majority: eps grows by 500 us per second", "eps", s.Eps)
		default:
			log.Info("clock synchronised", "offset", s.Offset, "eps", s.Eps)
		}
		if s.State != timesvc.Unsyncd && !c.wasSynced() {
			close(c.synced)
		}
		c.logged = s.State
	}
	for _, p := range s.Peers {
		if before := c.peers[p.ID]; before != p.State {
			c.peers[p.ID] = p.State
			switch {
			case p.State == timesvc.PeerAhead:
				log.Warn("a node's clock is more than 500 ms ahead; ignoring it", "peer", c.nodeName(p.ID), "offset", p.Offset)
			case p.State == timesvc.PeerOK && (before == timesvc.PeerAhead || before == timesvc.PeerDistrusted):
				log.Info("a node's clock is in use again", "peer", c.nodeName(p.ID), "offset", p.Offset)
			}
		}
	}
}

// wasSynced reports whether the clock has ever been synchronised.
func (c *clock) wasSynced() bool {
	select {
	case <-c.synced:
		return true
	default:
		return false
	}
}

// await waits until the clock is synchronised for the first time, but no longer than clockPatience.
func (c *clock) await(ctx context.Context) {
	timer := c.n.clock.NewTimer(clockPatience)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-c.n.exit.requested:
	case <-timer.C():
	case <-c.synced:
	}
}

// status returns the current status of all clocks.
func (c *clock) status() timesvc.Status {
	if e := c.n.engine.Load(); e != nil {
		c.ref.NoteLamport(e.groups.Lamport())
	}
	return c.ref.Status()
}

// lines returns the clocks of all nodes, in the order in which the membership lists the nodes.
func (c *clock) lines() []wire.ClockLine {
	s := c.status()
	var lines []wire.ClockLine
	for _, v := range c.nodes.Load().Nodes() {
		if v.Number() == c.self {
			lines = append(lines, wire.ClockLine{Node: v.Name, Known: true, Offset: s.Offset, Eps: s.Eps,
				DriftKnown: s.DriftKnown, Drift: s.Drift, State: string(s.State), Lamport: s.Lamport, Test: s.TestClock})
			continue
		}
		if i := slices.IndexFunc(s.Peers, func(p timesvc.PeerStatus) bool { return p.ID == v.Number() }); i >= 0 {
			lines = append(lines, clockLine(v.Name, &s.Peers[i]))
		}
	}
	return lines
}

// clockLine describes a peer's clock. If the peer answers probes and its readings are consistent,
// the line has the state that the peer reports about itself. Eps is the larger of the peer's own
// eps and the error of the measured offset.
func clockLine(name string, p *timesvc.PeerStatus) wire.ClockLine {
	l := wire.ClockLine{Node: name, Known: p.Known, Offset: p.Offset, Eps: timesvc.Unsynchronised,
		DriftKnown: p.DriftKnown, Drift: p.Drift, State: p.State, Lamport: p.Lamport, Test: p.TestClock}
	if p.State == timesvc.PeerOK || p.State == timesvc.PeerAhead {
		l.State = string(p.ReportedState)
	}
	if p.Known && p.ReportedState != timesvc.Unsyncd {
		l.Eps = max(p.Eps, p.Bound)
	}
	return l
}

// report returns the part of the /v1/status response that describes the clocks.
func (c *clock) report(ahead []nodestatus.Ahead) nodestatus.Clock {
	s := c.status()
	out := nodestatus.Clock{
		State: string(s.State), Reason: s.Why, OffsetMicros: s.Offset, Eps: s.Eps, DriftPPM: known(s.DriftKnown, s.Drift),
		Lamport: s.Lamport, Reference: s.Now, TestClock: c.test, Ahead: ahead, Peers: make([]nodestatus.PeerClock, 0, len(s.Peers)),
	}
	for i := range s.Peers {
		p := &s.Peers[i]
		pc := nodestatus.PeerClock{Node: c.nodeName(p.ID), State: p.State, Eps: timesvc.Unsynchronised, DriftPPM: known(p.DriftKnown, p.Drift)}
		if p.Known {
			pc.OffsetMicros, pc.Eps = &p.Offset, p.Bound
			pc.BoundMicros, pc.AgeMillis = p.Reading.Microseconds(), p.Age.Milliseconds()
		}
		out.Peers = append(out.Peers, pc)
	}
	return out
}

func known(ok bool, v float64) *float64 {
	if !ok {
		return nil
	}
	return &v
}
