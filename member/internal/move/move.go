// Package move changes the voters of a node's groups until they match the cluster's layout.
//
// A move has four steps. Each is a log entry, so after a crash the next leader continues:
//
//	Place     the catalogue's leader chooses the voters, and commits them as the target
//	Assign    each group's leader copies the target into its own log, and changes the voters
//	Settled   it commits that the group has reached the target
//	Moved     it reports that to the catalogue. With the last report, joining nodes become members
//	          and leaving ones are removed
//
// Invariants, each with a test of the same name:
//
//	MovedFollowsSettled: a group reports a move only after it has committed Settled.
//	CatalogueMovesLast: while shards move, no node loses its copy of the catalogue.
//
// The package has no goroutine, clock or network. Package topics applies the commands, and raftnode
// changes the voters. Start reading at Mover.Tick, then choose.
package move

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// Node is what a Mover needs of the node that it runs on.
type Node interface {
	// Layout returns the layout in this node's copy of the catalogue.
	Layout() topics.Layout
	// Held returns the groups of which this node has a replica.
	Held() []raftnode.GroupID
	// Assignment returns the target in a group's applied state, and whether this node can propose.
	Assignment(raftnode.GroupID) (a topics.Assignment, leads bool)
	// Submit sends a request to a group's leader. Any goroutine may call done, once the request has
	// failed, or this node has applied it.
	Submit(g raftnode.GroupID, r topics.Request, done func())
	// Connected reports whether this node can send to a replica.
	Connected(raftID uint64) bool
	// Unfit returns why a connected node must not become a voter, or "".
	Unfit(topics.Node) string
}

// Host changes the voters of groups; see raftnode.Host.
type Host interface {
	Want(raftnode.GroupID, []uint64)
	Move(raftnode.GroupID, raftnode.Target) (reached bool)
}

// goneTicks is the number of ticks without a connection after which a move stops waiting for a node.
const goneTicks = 100

// Mover takes this node's part in moves. Only the raft loop may call its methods, except Waiting.
type Mover struct {
	node    Node
	host    Host
	absent  map[uint64]int // ticks since a replica was last connected
	busy    bool           // see Busy
	waiting atomic.Pointer[map[string]string]

	mu  sync.Mutex // guards out; a leaf lock
	out map[request]bool
}

// request identifies an unanswered request. A group has at most one of each kind.
type request struct {
	group raftnode.GroupID
	kind  topics.Kind
}

// New returns a Mover.
func New(node Node, host Host) *Mover {
	return &Mover{node: node, host: host, absent: make(map[uint64]int), out: make(map[request]bool)}
}

// Tick takes the next step in every group.
func (m *Mover) Tick() {
	l := m.node.Layout()
	if l.Revision > 0 {
		absent := make(map[uint64]int)
		for _, n := range l.Nodes {
			if n.State != topics.NodeRemoved && !m.node.Connected(n.RaftID) {
				absent[n.RaftID] = m.absent[n.RaftID] + 1
			}
		}
		m.absent = absent
	}
	m.stepAll(&l)
}

// Applied takes the steps that a group's new entries allow, without waiting for the next tick.
func (m *Mover) Applied(g raftnode.GroupID) {
	if g != raftnode.Catalogue && !m.busy {
		return
	}
	switch l := m.node.Layout(); {
	case l.Revision == 0:
	case g != raftnode.Catalogue:
		m.step(&l, g)
	case m.busy || changing(&l):
		m.stepAll(&l)
	}
}

// Busy reports whether nodes are joining or leaving, or groups are moving.
func (m *Mover) Busy() bool { return m.busy }

// Waiting returns what delays a node that is joining or leaving. It returns "" if nothing does, or
// if this node does not lead the catalogue.
func (m *Mover) Waiting(node string) string {
	if waiting := m.waiting.Load(); waiting != nil {
		return (*waiting)[node]
	}
	return ""
}

func changing(l *topics.Layout) bool {
	return len(l.Moving) > 0 ||
		slices.ContainsFunc(l.Nodes, func(n topics.Node) bool { return n.State == topics.NodeJoining || n.State == topics.NodeLeaving })
}

func (m *Mover) stepAll(l *topics.Layout) {
	m.busy = changing(l)
	m.place(l)
	for _, g := range m.node.Held() {
		m.step(l, g)
	}
}

// place submits a new target if this node leads the catalogue, and the voters should change.
func (m *Mover) place(l *topics.Layout) {
	if _, leads := m.node.Assignment(raftnode.Catalogue); !leads || l.Revision == 0 {
		m.waiting.Store(nil)
		return
	}
	voters, waiting := choose(l, m.health)
	m.waiting.Store(&waiting)
	if !slices.Equal(voters, l.Target.Voters) {
		target := topics.Target{Version: l.Target.Version + 1, Voters: voters}
		m.submit(raftnode.Catalogue, raftnode.Catalogue, topics.NewPlace(topics.Place{Revision: l.Revision, Target: target}))
	}
}

func (m *Mover) health(n topics.Node) health {
	h := health{connected: m.node.Connected(n.RaftID), gone: m.absent[n.RaftID] >= goneTicks}
	if h.connected {
		h.gone, h.unfit = false, m.node.Unfit(n)
	}
	return h
}

// step takes the next step of one group.
func (m *Mover) step(l *topics.Layout, g raftnode.GroupID) {
	a, leads := m.node.Assignment(g)
	reached := false
	switch {
	case g == raftnode.Catalogue && catalogueWaits(l):
		m.host.Move(g, raftnode.Target{Voters: entered(l), Hold: true})
	case planted.Bug == planted.StaleTarget && l.Revision > 0:
		reached = m.host.Move(g, raftnode.Target{Voters: l.Voters()}) && a.Version == l.Target.Version
	case a.Version > 0:
		reached = m.host.Move(g, raftnode.Target{Voters: a.Voters})
	case l.Revision == 0: // the nodes have never changed, so at most their folders are replaced
		m.host.Want(g, l.Voters())
	}
	settled := a.Settled || reached && planted.Bug == planted.MovedBeforeSettled
	switch {
	case !leads:
	case l.Target.Version > a.Version:
		m.submit(g, g, topics.NewAssign(l.Target))
	case reached && !settled:
		m.submit(g, g, topics.NewSettled(a.Version))
	case settled && a.Version == l.Target.Version && slices.Contains(l.Moving, uint32(g)):
		m.submit(g, raftnode.Catalogue, topics.NewMoved(topics.Moved{Group: uint32(g), Version: a.Version}))
	}
}

// catalogueWaits reports whether the catalogue must not reach its target yet. While a shard is
// moving, a node outside the target may still lead it. Without the catalogue's entries, that
// leader could neither serve nor learn of the target.
func catalogueWaits(l *topics.Layout) bool {
	return len(l.Moving) > 0 && l.Moving[len(l.Moving)-1] != uint32(raftnode.Catalogue) &&
		slices.ContainsFunc(entered(l), func(id uint64) bool { return !slices.Contains(l.Target.Voters, id) })
}

// entered returns the raft ids of the nodes that have a folder.
func entered(l *topics.Layout) (ids []uint64) {
	for _, n := range l.Nodes {
		if hasFolder(n) {
			ids = append(ids, n.RaftID)
		}
	}
	return ids
}

func hasFolder(n topics.Node) bool { return n.UID != [16]byte{} }

// submit sends a request about one group to the leader of another, unless one of its kind is
// unanswered. A request that fails is submitted again by a later step.
func (m *Mover) submit(about, to raftnode.GroupID, r topics.Request) {
	key := request{about, r.Kind}
	m.mu.Lock()
	sent := m.out[key]
	m.out[key] = true
	m.mu.Unlock()
	if sent {
		return
	}
	m.node.Submit(to, r, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.out, key)
	})
}
