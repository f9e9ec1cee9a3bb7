package member

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// stateMachine is a Catalogue or a Broker.
type stateMachine interface {
	topics.Machine
	Apply(topics.Entry) ([]topics.Outcome, error)
	Checkpoint() *topics.Checkpoint
	ForgetCheckpoints()
	Level() topics.Level
	Restore(next func() (key, value []byte, err error)) error
	Reports() []topics.ChainReport
	ChainAt(index uint64) (topics.Chain, bool)
	PointAt(index uint64) topics.Point
	Descent(topics.Point) topics.Descent
}

// group is this node's part of one raft group. It holds the state machine and two queues. One queue
// has the requests that this node has to propose while it is the leader. The other has the requests
// that this node sends to the leader.
//
// To hold both the mu of a shard and the mu of the catalogue, lock the shard's first. While holding
// mu, do not call the callbacks of client sessions, read from disk, or do anything else that
// blocks.
type group struct {
	id    raftnode.GroupID
	dirty atomic.Bool // set if the raft loop should check for something to send or propose
	// committed is the highest commit index that another node has reported.
	committed atomic.Uint64
	// lost is normally 0. If the group's checkpoint is damaged, lost is the raft index at which that
	// checkpoint was taken. It returns to 0 when the state has been fetched from another node.
	lost  atomic.Uint64
	phase atomic.Int32 // phaseRunning, unless a snapshot is being installed

	mu      sync.Mutex // guards the fields below; after laterLocked, release it with group.unlock
	calls   []func()   // the functions to call after mu is released; see laterLocked
	sm      stateMachine
	broker  *topics.Broker // the same value as sm if the group is a data shard; nil for the catalogue
	reader  *topics.Reader // nil for the catalogue
	expiry  *topics.Expiry // nil for the catalogue; owned by the settle loop
	leader  *topics.Leader
	forward *topics.Forwarder

	// conf is the configuration at the applied index. It is replaced, never modified.
	conf            *raftnode.ConfState
	state           raftnode.State
	lastLeader      uint64          // the last known leader
	headless        int             // ticks for which this node has known no leader
	leaderlessDrain int             // ticks for which this node has been draining while no other node leads
	changes         uint64          // number of leader changes
	early           []earlyRequests // requests that arrived after this node was elected but before it could propose
	earlyRequests   int             // number of requests in early

	pending  map[uint64]*pending // the unanswered requests, by the token passed to forward.Submit
	token    uint64
	earliest time.Duration // a lower bound of the deadlines in pending; 0 if there are none
	// ahead is the number of microseconds by which the group's last timestamp is ahead of the
	// reference time. It is 0 if the difference is 500 ms or less.
	ahead int64

	compare  *topics.Comparison // compares the chain hashes of the replicas
	verdict  topics.Verdict     // the last result of compare
	lineage  lineageChecks
	atStart  uint64 // index of the last log entry when the node started
	replayed uint64 // number of messages stored by replaying the log up to atStart

	// clocked lists how far each replica had synced its log, as reported by Clock commands. It is
	// filled at startup, from the commands that are in this node's log but not yet applied; see
	// readAhead.
	clocked []topics.Replica
	lagging followers // tracks the followers that are behind; used only while this node leads
	stalled []raftnode.PeerStatus
	closed  closedTime
	reads   readRounds
	waits   []appliedWait // in the order of arrival
	watches map[topics.Stream][]*watch
}

// earlyRequests are requests of a forwarding session that this node cannot propose yet.
type earlyRequests struct {
	from     topics.ForwardingSession
	requests []topics.Request
}

const maxEarlyRequests = 4 * 4096

// appliedWait is a waiter that is notified when the group has applied index.
type appliedWait struct {
	index uint64
	over  *atomic.Bool // set when the caller has given up
	done  func()
}

// laterLocked schedules f to be called by unlock, after the lock is released.
func (g *group) laterLocked(f func()) { g.calls = append(g.calls, f) }

// unlock releases the lock, and then calls the functions that were passed to laterLocked.
func (g *group) unlock() {
	calls := g.calls
	g.calls = nil
	g.mu.Unlock()
	for _, call := range calls {
		call()
	}
}

// setConfLocked is called when the group has applied a change of its configuration.
func (g *group) setConfLocked(c *raftnode.ConfState) {
	g.conf = c
	g.compare.SetVoters(c.Voters)
}

// stateless reports whether the state is empty because the checkpoint was damaged.
func (g *group) stateless() bool { return g.lost.Load() != 0 }

// appliedIndex returns the index of the last applied entry. Unlike applied, it acquires the lock.
func (g *group) appliedIndex() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.applied()
}

func (g *group) applied() uint64 {
	index, _ := g.sm.Applied()
	return index
}

// endWaitsLocked notifies the waiters whose index has been applied, and drops those that gave up.
func (g *group) endWaitsLocked() {
	applied := g.applied()
	g.waits = slices.DeleteFunc(g.waits, func(w appliedWait) bool {
		if w.index <= applied && !w.over.Load() {
			g.laterLocked(w.done)
		}
		return w.index <= applied || w.over.Load()
	})
}

// whenApplied calls done when the group has applied index. If index is already applied, done is
// called before whenApplied returns. The caller can set over to give up waiting.
func (g *group) whenApplied(index uint64, over *atomic.Bool, done func()) {
	g.mu.Lock()
	if g.applied() < index {
		g.waits = append(g.waits, appliedWait{index, over, done})
		g.mu.Unlock()
		return
	}
	g.mu.Unlock()
	done()
}

func compareSessions(a, b topics.ForwardingSession) int {
	return cmp.Or(cmp.Compare(a.RaftID, b.RaftID), cmp.Compare(a.Start, b.Start))
}
