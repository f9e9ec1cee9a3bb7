package member

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// A node that runs on an older copy of its folder, or on a folder that was replaced, lacks votes
// and entries that the other nodes rely on. To detect this, each node tells a peer two things when
// they connect: the peer's latest start, as recorded in the catalogue, and the entries that the
// peer has acknowledged. If the peer's folder lacks that start or those entries, the peer stops
// before it sends anything else. The check is per raft id, so it does not affect a new replica,
// which has a new id.

// starts is what a node knows about its own start and those of its peers. Any goroutine may call its
// methods.
type starts struct {
	// recorded is set when this node asks the catalogue to record the node's start number. It is
	// cleared if that request fails, so that the request is sent again.
	recorded atomic.Bool

	mu    sync.Mutex       // guards peers; a leaf lock
	peers map[uint64]Start // the newest start number of each peer that has connected
}

// record asks the catalogue to record this start of the node. It is called at each tick, but sends
// another request only if the previous one has failed.
func (s *starts) record(cat *group.Replica) {
	if s.recorded.Swap(true) {
		return
	}
	cat.Submit(topics.NewStart(), 0, func(_ topics.Result, err error) {
		if err != nil {
			s.recorded.Store(false)
		}
	})
}

// inLog records the start of a session that has a command in the log.
func (s *starts) inLog(session topics.ForwardingSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peers[session.RaftID] = max(s.peers[session.RaftID], Start(session.Start))
}

// takesPart is called for the first message on a peer's connection. It records the peer's start
// number, which met then returns.
func (s *starts) takesPart(peer, incarnation uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if start := Start(incarnation); start.Count() >= s.peers[peer].Count() {
		s.peers[peer] = start
	}
}

// met returns the latest start of the given peer from which this node has received a message, or 0
// if there is none.
func (s *starts) met(peer uint64) Start {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peers[peer]
}

// newestID returns the newest known raft id of the node that id belongs to.
func (e *Engine) newestID(id uint64) uint64 {
	if n, ok := e.layout().Node(id); ok {
		return n.RaftID
	}
	return raftnode.NodeOf(id)
}

// NewestStart returns the latest known start of a node, from the log or from a connection, or 0.
func (e *Engine) NewestStart(raftID uint64) Start {
	return max(e.starts.met(raftID), Start(e.groups.LastStart(raftID)))
}

// maxStartsMissed limits how far a node's start count may jump beyond the last count that its peers
// know. If an absurdly high start number were accepted, the node's real starts would be refused
// forever.
const maxStartsMissed = 1 << 20

// checkSession returns an error if a peer's requests claim to come from another node, or carry a
// higher start number than the peer's connection does. If a group accepted requests with too high a
// start number, it would afterwards refuse the peer's real requests as outdated.
func (e *Engine) checkSession(peer uint64, from topics.ForwardingSession) error {
	if start := Start(from.Start); from.RaftID != peer || start > e.starts.met(peer) && planted.Bug != planted.ForgedStart {
		return fmt.Errorf("requests of start %d of node %s, which is not connected", start.Count(), e.nodeName(from.RaftID))
	}
	return nil
}

// Greetings returns r with the handshake callbacks set. On each new connection, these callbacks
// check each side's folder against what the other side knows about it. stop is called if the check
// shows that this node must exit.
func (e *Engine) Greetings(r transport.Receiver, stop func(error)) transport.Receiver {
	r.OnFirst = e.starts.takesPart
	r.Hello = e.hello
	r.OnRecovery = func(peer, theirs uint64) { survivingNode{e}.greeted(peer, theirs, stop) }
	r.Accept = func(peer uint64, h transport.Hello) error {
		if err := e.compare(peer, h.Known); err != nil {
			stop(refusal(err))
			return err
		}
		if n, known := e.layout().Node(peer); known && peer < n.RaftID {
			if n.State == topics.NodeRemoved {
				return fmt.Errorf("%s was removed from the cluster", n.Name)
			}
			return fmt.Errorf("the folder of %s was replaced by a newer one", e.nodeName(peer))
		}
		if start, newest := Start(h.Incarnation), e.NewestStart(peer); start.Count() > newest.Count()+maxStartsMissed {
			return fmt.Errorf("start %d of %s is impossible: the latest one known to the cluster is %d", start.Count(), e.nodeName(peer), newest.Count())
		}
		for i, index := range h.Committed {
			if g := e.groups.Get(raftnode.GroupID(i)); g != nil && index < raftnode.MaxIndex {
				g.RaiseCommitted(index)
			}
		}
		e.levels.greeted(peer, topics.Level(h.Level))
		if level := e.Level(); topics.Level(max(h.Level, 1)) < level {
			e.limited.Warn("a peer does not support the cluster's feature level; restart it with a newer program", "peer", e.nodeName(peer), "featureLevel", level)
		}
		return nil
	}
	return r
}

// hello returns the greeting for a peer. Its lists are indexed by group id.
//
// It has this node's own commit indexes, not those that other nodes have reported. If nodes passed
// those on, a wrong value would circulate in the cluster forever.
func (e *Engine) hello(peer uint64) transport.Hello {
	id, groups := e.newestID(peer), len(e.groups.Senders())
	h := transport.Hello{Committed: make([]uint64, groups), Level: uint16(e.levels.own), Recovery: uint64(e.survivor.ID()),
		Known: transport.Known{ID: id, Start: uint64(e.NewestStart(id)), Synced: make([]uint64, groups)}}
	for _, g := range e.groups.All() {
		h.Committed[g.ID()], h.Known.Synced[g.ID()] = g.Status().Commit, g.Acknowledged(id)
	}
	return h
}

// compare checks this node's folder against what a peer knows about it. It returns an error if the
// folder was replaced, or if the log lacks a start or an entry that the peer has seen. (The log
// records the number of every start that wrote to it.) Impossible numbers are ignored, so that a
// faulty peer cannot make this node exit.
func (e *Engine) compare(peer uint64, known transport.Known) error {
	if planted.Bug == planted.StaleAccepted {
		return nil
	}
	switch {
	case known.ID < e.id: // the peer only knows an earlier folder of this node
		return nil
	case known.ID-e.id > maxStartsMissed*raftnode.Replacement(0):
		return nil // the folder cannot have been replaced that often, so ignore the peer's claim
	case known.ID > e.id:
		return supersededError{&LostError{fmt.Sprintf("the data folder of this node was replaced by a newer one, or the node was removed, as node %s reports", e.nodeName(peer))}}
	}
	start := Start(known.Start)
	if start != 0 && !slices.Contains(e.log.Starts(), known.Start) && start.Count() <= Start(e.session.Start).Count()+maxStartsMissed {
		return &LostError{fmt.Sprintf("the data folder of this node is an older copy: node %s has seen start %d, which is not in the log",
			e.nodeName(peer), start.Count())}
	}
	for i, index := range known.Synced {
		if e.groups.Get(raftnode.GroupID(i)) == nil {
			continue
		}
		last, err := e.log.Group(uint64(i)).LastIndex()
		if err != nil {
			return err
		}
		if last < index && index < raftnode.MaxIndex {
			return fmt.Errorf("%s: this node acknowledged entry %d to node %s, but its log ends at %d: %w",
				raftnode.GroupID(i).Name(), index, e.nodeName(peer), last, raftnode.ErrLost)
		}
	}
	return nil
}
