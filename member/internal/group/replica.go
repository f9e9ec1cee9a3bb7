package group

import (
	"sync/atomic"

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
	Assignment() topics.Assignment
	Restore(next func() (key, value []byte, err error)) error
	Reports() []topics.ChainReport
	ChainAt(index uint64) (topics.Chain, bool)
	PointAt(index uint64) topics.Point
	Descent(topics.Point) topics.Descent
}

// Replica is this node's copy of a group. It holds the state machine, and the requests that this node
// has to propose while it is the leader. Any goroutine may call its methods, unless they say
// otherwise.
type Replica struct {
	*Sender
	place int // the position in Set.replicas
	// committed is the highest commit index that another node has reported.
	committed atomic.Uint64
	// lost is normally 0. If the group's checkpoint is damaged, lost is the raft index at which that
	// checkpoint was taken. It returns to 0 when the state has been fetched from another node.
	lost  atomic.Uint64
	phase atomic.Int32 // phaseRunning, unless a snapshot is being installed
	// rewrite is the request of Rewrite that the raft loop has not taken yet, or nil.
	rewrite atomic.Pointer[rewrite]

	// Sender.mu guards the fields below.
	sm        stateMachine
	catalogue *topics.Catalogue // the same value as sm if the group is the catalogue; otherwise nil
	broker    *topics.Broker    // the same value as sm if the group is a data shard; nil for the catalogue
	reader    *topics.Reader    // nil for the catalogue
	expiry    *topics.Expiry    // nil for the catalogue; owned by the settle loop
	leader    *topics.Leader

	// conf is the configuration at the applied index. It is replaced, never modified.
	conf          *raftnode.ConfState
	early         []earlyRequests // requests that arrived after this node was elected but before it could propose
	earlyRequests int             // number of requests in early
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
	// readAhead. It never changes afterwards.
	clocked []topics.Replica
	lagging followers // tracks the followers that are behind; used only while this node leads
	stalled []raftnode.PeerStatus
	closed  closedTime
	reads   readRounds
	waits   []appliedWait // in the order of arrival
	watches map[topics.Stream][]*Watch
}

// View is what Replica.View shows of a replica. It must not be modified.
type View struct {
	Catalogue *topics.Catalogue   // nil for a shard
	Broker    *topics.Broker      // nil for the catalogue
	Conf      *raftnode.ConfState // the configuration at the applied index
	State     raftnode.State
}

func newReplica(sender *Sender, place int, founding *raftnode.ConfState) (g *Replica, err error) {
	g = &Replica{
		Sender: sender, place: place,
		lagging: make(followers),
		watches: make(map[topics.Stream][]*Watch),
		compare: topics.NewComparison(sender.o.ID, nil),
	}
	g.setConfLocked(founding)
	o := topics.LeaderOptions{ID: g.o.ID, Replicas: g.replicas, Reference: g.o.Reference, Raw: g.o.Raw, DedupIDs: g.o.DedupIDs, QueueBytes: g.o.QueueBytes}
	if g.id == raftnode.Catalogue {
		g.catalogue = topics.NewCatalogue()
		g.sm, o.Machine = g.catalogue, g.catalogue
		o.Level = func() topics.Level { return g.o.FoundingLevel }
		o.MayRaise = g.o.MayRaise
	} else {
		g.broker = topics.NewBroker()
		g.sm, o.Machine = g.broker, g.broker
		o.View = catalogueView{g.set.Catalogue()}
		o.Level = g.set.Level
		o.NoSpace = func() bool { return g.Status().NoSpace }
		g.reader = topics.NewReader(&g.mu, g.broker, g.o.Log)
	}
	if g.leader, err = topics.NewLeader(o); err != nil {
		return nil, err
	}
	if g.broker != nil {
		g.expiry = topics.NewExpiry(g.reader, g.leader, g.o.Retention)
		g.expiry.Checked = g.o.PartitionChanged
	}
	sender.replica = g
	return g, nil
}

// catalogueView implements topics.CatalogueView for the leaders of shards.
type catalogueView struct{ g *Replica }

func (c catalogueView) Version() uint64 {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.g.catalogue.Version()
}

func (c catalogueView) Topic(uid uint64) (topics.Topic, bool) {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.g.catalogue.Topic(uid)
}

// View calls read with the group's lock held. read must not block, and must not lock another group,
// except that it may lock the catalogue while it reads a shard.
func (g *Replica) View(read func(View)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	read(View{g.catalogue, g.broker, g.conf, g.state})
}

// Conf returns the configuration at the applied index. It must not be modified.
func (g *Replica) Conf() *raftnode.ConfState {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.conf
}

// Status returns the replica's part of Set.Status.
func (g *Replica) Status() raftnode.GroupStatus { return g.set.Status()[g.place] }

// Reader returns the reader of a shard's messages, or nil for the catalogue.
func (g *Replica) Reader() *topics.Reader { return g.reader }

// NextEntry implements raftnode.Proposer.
func (g *Replica) NextEntry(term uint64) []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leader.NextEntry(term)
}

// stateChangedLocked is the replica's part of Sender.OnState.
func (g *Replica) stateChangedLocked(before raftnode.State) {
	s := g.state
	if s.Proposing != before.Proposing || s.Term != before.Term {
		if s.Proposing {
			g.leader.Reset(s.Term)
			g.leader.Above(g.closed.highest)
		} else {
			g.leader.Reset(0)
		}
	}
	if s.Leader != before.Leader || s.Term != before.Term {
		g.reads.repeatLocked()
	}
	if s.Proposing {
		for _, r := range g.early {
			g.receiveLocked(r.from, r.requests)
		}
	}
	if s.Proposing || s.Role != raftnode.Leader {
		g.early, g.earlyRequests = nil, 0
	}
}

// Assignment returns the target in the group's applied state, and whether this node can propose.
func (g *Replica) Assignment() (a topics.Assignment, leads bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sm.Assignment(), g.state.Proposing
}

// setConfLocked is called when the group has applied a change of its configuration.
func (g *Replica) setConfLocked(c *raftnode.ConfState) {
	g.conf = c
	g.compare.SetVoters(c.Voters)
	if g.o.ConfChanged != nil {
		g.o.ConfChanged()
	}
}

// stateless reports whether the state is empty because the checkpoint was damaged.
func (g *Replica) stateless() bool { return g.lost.Load() != 0 }

// AppliedIndex returns the index of the last applied entry. Unlike applied, it acquires the lock.
func (g *Replica) AppliedIndex() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.applied()
}

func (g *Replica) applied() uint64 {
	index, _ := g.sm.Applied()
	return index
}

// Expire removes expired messages from a shard, if this node leads it. Only the settle loop may call
// it.
func (g *Replica) Expire() {
	pending, err := g.expiry.Run(g.o.Mono())
	if err != nil {
		g.o.Limited.Error("cannot remove expired messages", g.id.Attr(), "err", g.o.ReadFailed(g.id, err))
	}
	if pending {
		g.wake()
	}
}

// RetryExpiry makes Expire look at a stream again. Only the settle loop may call it.
func (g *Replica) RetryExpiry(s topics.Stream) { g.expiry.Changed(s) }
