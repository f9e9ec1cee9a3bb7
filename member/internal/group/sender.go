package group

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// Sender sends this node's requests to the leader of a group, and tracks who that is. Any goroutine
// may call its methods, unless they say otherwise.
//
// To hold both the mu of a shard and the mu of the catalogue, lock the shard's first. While holding
// mu, do not call the callbacks of client sessions, read from disk, or do anything else that
// blocks.
type Sender struct {
	id      raftnode.GroupID
	set     *Set
	o       *Options
	replica *Replica    // nil if this node does not hold the group
	dirty   atomic.Bool // set if the raft loop should check for something to send or propose

	mu      sync.Mutex // guards the fields below; after laterLocked, release it with Sender.unlock
	calls   []func()   // the functions to call after mu is released; see laterLocked
	forward *topics.Forwarder

	// Invariant: without a replica, state never names this node as the leader.
	state           raftnode.State
	lastLeader      uint64 // the last known leader
	headless        int    // ticks for which this node has known no leader
	leaderlessDrain int    // ticks for which this node has been draining while no other node leads
	changes         uint64 // number of leader changes

	pending  map[uint64]*pending // the unanswered requests, by the token passed to forward.Submit
	token    uint64
	earliest time.Duration // a lower bound of the deadlines in pending; 0 if there are none
}

func newSender(s *Set, id raftnode.GroupID) *Sender {
	return &Sender{
		id: id, set: s, o: &s.o, headless: ElectionTicks, pending: make(map[uint64]*pending),
		forward: topics.NewForwarder(s.o.Session, ElectionTicks, s.o.WindowBytes, s.o.RequestBytes),
	}
}

// ID returns the id of the group.
func (g *Sender) ID() raftnode.GroupID { return g.id }

// State returns what was last passed to OnState.
func (g *Sender) State() raftnode.State {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state
}

// HeadlessTicks returns for how many ticks the group has had no leader. When the node starts, the
// count begins at ElectionTicks, so that the node is not ready until it knows a leader.
func (g *Sender) HeadlessTicks() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.headless
}

// Counters returns the number of leader changes, and the number of unanswered requests that were sent
// and that wait to be sent.
func (g *Sender) Counters() (leaderChanges uint64, sent, waiting int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	sent, waiting = g.forward.Pending()
	return g.changes, sent, waiting
}

func (g *Sender) tick(now time.Duration, reference int64, draining bool) {
	r := g.replica
	g.mu.Lock()
	if r != nil {
		r.watchProgressLocked(now)
	}
	g.forward.Tick()
	if g.state.Proposing {
		r.leader.Tick()
	}
	g.expireLocked(g.deadlineLocked(now, draining))
	if r != nil {
		r.reads.tickLocked()
		r.endWaitsLocked()
	}
	g.watchLeaderLocked()
	if r != nil {
		r.watchStampsLocked(reference)
	}
	g.dirty.Store(true)
	g.unlock()
	if r != nil {
		r.checkLineage()
	}
}

// deadlineLocked returns the time that the deadlines of the group's requests are compared with.
// Normally that is now. But a draining node waits only half an election timeout for another node to
// lead the group. After that, deadlineLocked returns the maximum time, so that all requests expire.
// Otherwise, nodes that are stopped together would wait for each other.
func (g *Sender) deadlineLocked(now time.Duration, draining bool) time.Duration {
	if !draining || g.state.Leader != 0 && g.state.Leader != g.o.ID {
		g.leaderlessDrain = 0
		return now
	}
	if g.leaderlessDrain++; g.leaderlessDrain <= ElectionTicks/2 {
		return now
	}
	return math.MaxInt64
}

func (g *Sender) flush(host Host) {
	r := g.replica
	g.mu.Lock()
	g.forwardLocked()
	if r == nil {
		g.unlock()
		return
	}
	pending := g.state.Proposing && r.leader.Pending()
	ctx, ask := r.reads.nextLocked(g.state.Leader != 0)
	g.unlock()
	if pending {
		host.Wake(g.id)
	}
	if ask {
		host.ReadIndex(g.id, ctx)
	}
}

func (g *Sender) forwardLocked() {
	for {
		to, requests := g.forward.Outgoing()
		if len(requests) == 0 {
			return
		}
		if to != g.o.ID {
			g.Send(to, transport.KindRequests, topics.EncodeRequests(nil, g.o.Session, requests))
			continue
		}
		answers, nack := g.replica.leader.Receive(g.o.Session, requests)
		if nack != nil {
			g.forward.Nack(g.o.Session, *nack)
			if nack.Busy {
				// The leader has no room for more requests. They are sent again at the next tick.
				return
			}
		}
		g.replica.answerLocked(g.o.Session, answers)
	}
}

// OnState processes a change of leadership. Only the raft loop may call it.
func (g *Sender) OnState(s raftnode.State) {
	g.mu.Lock()
	before := g.state
	g.state = s
	leader := s.Leader
	if leader == g.o.ID && !s.Proposing {
		leader = 0 // requests wait until this node can propose them
	}
	g.expireLocked(g.o.Mono()) // after a pause of the process, the next tick may come too late
	g.cancelStaleLocked(s)
	g.forward.SetLeader(leader, s.Term)
	if g.replica != nil {
		g.replica.stateChangedLocked(before)
	}
	if s.Leader != before.Leader && s.Leader != 0 {
		g.changes++
		g.newLeaderLocked()
	}
	g.dirty.Store(true)
	g.unlock()
}

// LeaderlessTicks is the number of ticks for which a group may have no leader before a warning is
// logged. A leadership transfer or an election takes less time, even if the election has to be
// repeated once because of a split vote.
const LeaderlessTicks = 3 * ElectionTicks

// newLeaderLocked logs the group's new leader.
func (g *Sender) newLeaderLocked() {
	attrs := []any{g.id.Attr(), "leader", g.set.nodeName(g.state.Leader)}
	if g.lastLeader != 0 && g.lastLeader != g.state.Leader {
		attrs = append(attrs, "before", g.set.nodeName(g.lastLeader))
	}
	attrs = append(attrs, "term", g.state.Term)
	switch {
	case g.lastLeader != g.state.Leader:
		g.laterLocked(func() { g.o.Logger.Info("leader changed", attrs...) })
	case g.headless >= LeaderlessTicks:
		g.laterLocked(func() { g.o.Logger.Info("leader is back", attrs...) })
	}
	g.lastLeader, g.headless = g.state.Leader, 0
}

// watchLeaderLocked counts the ticks without a leader, and logs a warning if there are too many.
func (g *Sender) watchLeaderLocked() {
	if g.state.Leader != 0 {
		g.headless = 0
		return
	}
	if g.headless++; g.headless != LeaderlessTicks {
		return
	}
	attrs := []any{g.id.Attr()}
	if g.lastLeader != 0 {
		attrs = append(attrs, "before", g.set.nodeName(g.lastLeader))
	}
	if r := g.replica; r != nil && !slices.Contains(r.conf.Voters, g.o.ID) && !slices.Contains(r.conf.VotersOutgoing, g.o.ID) {
		// A leader contacts only the nodes that it has added, so this says nothing about the majority.
		g.laterLocked(func() {
			g.o.Logger.Info("no leader has contacted this node, which is not a voter of the group", attrs...)
		})
		return
	}
	g.laterLocked(func() {
		g.o.Logger.Warn("no leader: nothing can be written until a majority of the nodes is connected; if it is lost for good, see wiberctl recover --help", attrs...)
	})
}

// laterLocked schedules f to be called by unlock, after the lock is released.
func (g *Sender) laterLocked(f func()) { g.calls = append(g.calls, f) }

// unlock releases the lock, and then calls the functions that were passed to laterLocked.
func (g *Sender) unlock() {
	calls := g.calls
	g.calls = nil
	g.mu.Unlock()
	for _, call := range calls {
		call()
	}
}

// Send sends a message about the group to another node.
func (g *Sender) Send(to uint64, kind transport.Kind, body []byte) {
	g.o.Transport.Send(to, transport.Message{Kind: kind, Group: uint64(g.id), Body: body})
}

// wake tells the raft loop that the group may have something to send or propose.
func (g *Sender) wake() {
	g.dirty.Store(true)
	g.o.Wake()
}
