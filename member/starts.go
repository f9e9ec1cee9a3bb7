package member

import (
	"fmt"
	"math"
	"slices"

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

// recordStart asks the catalogue to record this start of the node. It is called at each tick, but
// sends another request only if the previous one has failed.
func (e *Engine) recordStart() {
	if e.recorded.Swap(true) {
		return
	}
	e.Change(topics.NewStart(), 0, func(_ topics.Result, err error) {
		if err != nil {
			e.recorded.Store(false)
		}
	})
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
	newest := e.met(raftID)
	for _, g := range e.groups {
		g.mu.Lock()
		newest = max(newest, Start(g.sm.LastStart(raftID)))
		g.mu.Unlock()
	}
	return newest
}

// maxStartsMissed limits how far a node's start count may jump beyond the last count that its peers
// know. If an absurdly high start number were accepted, the node's real starts would be refused
// forever.
const maxStartsMissed = 1 << 20

// checkSession returns an error if a peer's requests claim to come from another node, or carry a
// higher start number than the peer's connection does. If a group accepted requests with too high a
// start number, it would afterwards refuse the peer's real requests as outdated.
func (e *Engine) checkSession(peer uint64, from topics.ForwardingSession) error {
	if start := Start(from.Start); from.RaftID != peer || start > e.met(peer) && planted.Bug != planted.ForgedStart {
		return fmt.Errorf("requests of start %d of node %s, which is not connected", start.Count(), e.nodeName(from.RaftID))
	}
	return nil
}

// takesPart is called for the first message on a peer's connection. It records the peer's start
// number, which Engine.met then returns.
func (e *Engine) takesPart(peer, incarnation uint64) {
	e.starts.mu.Lock()
	defer e.starts.mu.Unlock()
	if start := Start(incarnation); start.Count() >= e.starts.met[peer].Count() {
		e.starts.met[peer] = start
	}
}

// met returns the latest start of the given peer from which this node has received a message, or 0
// if there is none.
func (e *Engine) met(peer uint64) Start {
	e.starts.mu.Lock()
	defer e.starts.mu.Unlock()
	return e.starts.met[peer]
}

// Greetings returns r with the handshake callbacks set. On each new connection, these callbacks
// check each side's folder against what the other side knows about it. stop is called if the check
// shows that this node must exit.
func (e *Engine) Greetings(r transport.Receiver, stop func(error)) transport.Receiver {
	r.OnFirst = e.takesPart
	r.Hello = func(peer uint64) transport.Hello {
		id := e.newestID(peer)
		return transport.Hello{Committed: e.committed(), Level: uint16(e.levels.own), Known: transport.Known{ID: id, Start: uint64(e.NewestStart(id)), Synced: e.synced(id)}}
	}
	r.Accept = func(peer uint64, h transport.Hello) error {
		if err := e.compare(peer, h.Known); err != nil {
			stop(refusal(err))
			return err
		}
		if peer < e.newestID(peer) {
			return fmt.Errorf("the folder of %s was replaced by a newer one", e.nodeName(peer))
		}
		if start, newest := Start(h.Incarnation), e.NewestStart(peer); start.Count() > newest.Count()+maxStartsMissed {
			return fmt.Errorf("start %d of %s is impossible: the latest one known to the cluster is %d", start.Count(), e.nodeName(peer), newest.Count())
		}
		for i, index := range h.Committed[:min(len(h.Committed), len(e.groups))] {
			if index < raftnode.MaxIndex {
				e.groups[i].raiseCommitted(index)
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

// committed returns this node's own commit index of each group. It ignores the commit indexes that
// other nodes have reported (see raiseCommitted). If nodes passed those on, a wrong value would
// circulate in the cluster forever.
func (e *Engine) committed() []uint64 {
	indexes := make([]uint64, len(e.groups))
	for i, s := range e.Status() {
		indexes[i] = s.Commit
	}
	return indexes
}

// raiseCommitted records a commit index that another node has reported.
func (g *group) raiseCommitted(index uint64) {
	for old := g.committed.Load(); index > old && !g.committed.CompareAndSwap(old, index); old = g.committed.Load() {
	}
}

// readAhead scans the entries that are in the log but not yet applied. It collects the start
// numbers of nodes, and each group's last Clock command, in which the leader lists how far each
// replica has synced the log. This information is valid even if the entries are not committed.
func (e *Engine) readAhead() error {
	for _, g := range e.groups {
		log := e.log.Group(uint64(g.id))
		last, err := log.LastIndex()
		if err != nil {
			return err
		}
		g.atStart = last
		for clocked := false; last > max(g.applied(), g.lost.Load()) && (!clocked || g.id == raftnode.Catalogue); last-- {
			entries, err := log.Entries(last, last+1, math.MaxUint64)
			if err != nil {
				return err
			}
			it := topics.Commands(entries[0].GetData())
			for it.Next() {
				if o := it.Command.Session; o.RaftID != 0 {
					e.starts.met[o.RaftID] = max(e.starts.met[o.RaftID], Start(o.Start))
				}
				if replicas, ok := it.Command.Replicas(); ok {
					clocked = true
					g.clocked = append(g.clocked, replicas...)
				}
			}
		}
	}
	return nil
}

// synced returns, for each group, the index of the last entry that a peer has acknowledged. It
// takes the index from the group's last Clock command (see readAhead) and, if this node leads the
// group, also from the peer's replication progress.
func (e *Engine) synced(peer uint64) []uint64 {
	indexes := make([]uint64, len(e.groups))
	for i, g := range e.groups {
		g.mu.Lock()
		indexes[i] = g.sm.Synced(peer)
		for _, r := range g.clocked {
			if r.RaftID == peer {
				indexes[i] = max(indexes[i], r.Synced)
			}
		}
		g.mu.Unlock()
		for _, r := range e.replicas(g.id) {
			if r.RaftID == peer {
				indexes[i] = max(indexes[i], r.Synced)
			}
		}
	}
	return indexes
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
		return &LostError{fmt.Sprintf("the data folder of this node was replaced by a newer one, as node %s reports", e.nodeName(peer))}
	}
	start := Start(known.Start)
	if start != 0 && !slices.Contains(e.log.Starts(), known.Start) && start.Count() <= Start(e.session.Start).Count()+maxStartsMissed {
		return &LostError{fmt.Sprintf("the data folder of this node is an older copy: node %s has seen start %d, which is not in the log",
			e.nodeName(peer), start.Count())}
	}
	for i, index := range known.Synced[:min(len(known.Synced), len(e.groups))] {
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
