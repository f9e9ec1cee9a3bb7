package group

import (
	"math"
	"slices"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
)

// syncedAt returns how many voters are known to have synced an applied entry, and the total number
// of voters. Because the entry is applied, synced is at least a majority.
func (g *Replica) syncedAt(index uint64) (synced, replicas int) {
	status := g.Status()
	n, have := len(status.Voters), 0
	if slices.Contains(status.Voters, g.o.ID) {
		have++
	}
	for _, p := range status.Peers {
		if p.Match >= index && slices.Contains(status.Voters, p.ID) {
			have++
		}
	}
	return max(have, n/2+1), n
}

// Chain returns the group's chain hash after its last applied entry, and the index of that entry.
func (g *Replica) Chain() (chain topics.Chain, applied uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sm.Chain(), g.applied()
}

// Synced returns the index of the last entry of the group that the node with the given raft id has
// synced. The leader records these indexes in the group's log. The result is 0 if none is recorded.
func (g *Replica) Synced(raftID uint64) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sm.Synced(raftID)
}

// LastStamp returns the timestamp of the last entry of the group that this node has applied.
func (g *Replica) LastStamp() topics.Stamp {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sm.LastStamp()
}

// Stored returns how many messages a shard has stored since the node started, and how many of them
// were replayed from the log.
func (g *Replica) Stored() (all, replayed uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broker.Stored(), g.replayed
}

// Committed returns the highest index that was passed to RaiseCommitted.
func (g *Replica) Committed() uint64 { return g.committed.Load() }

// RaiseCommitted records a commit index that another node has reported.
func (g *Replica) RaiseCommitted(index uint64) {
	for old := g.committed.Load(); index > old && !g.committed.CompareAndSwap(old, index); old = g.committed.Load() {
	}
}

// readAhead scans the entries that are in the log but not yet applied. It passes the sessions of
// their commands to saw. It also collects the group's last Clock command, in which the leader lists
// how far each replica has synced the log. This information is valid even if the entries are not
// committed.
func (g *Replica) readAhead(saw func(topics.ForwardingSession)) error {
	log := g.o.Log.Group(uint64(g.id))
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
				saw(o)
			}
			if replicas, ok := it.Command.Replicas(); ok {
				clocked = true
				g.clocked = append(g.clocked, replicas...)
			}
		}
	}
	return nil
}

// Acknowledged returns the index of the last entry that a peer is known to have synced. It takes the
// index from the group's last Clock command (see readAhead) and, if this node leads the group, also
// from the peer's replication progress.
func (g *Replica) Acknowledged(peer uint64) uint64 {
	index := g.Synced(peer)
	for _, r := range slices.Concat(g.clocked, g.replicas()) {
		if r.RaftID == peer {
			index = max(index, r.Synced)
		}
	}
	return index
}

// watchStampsLocked logs when a group's last timestamp gets too far ahead of the reference time,
// and again when the reference time has caught up. It runs on every tick, because a timestamp can
// get ahead without any new entry: the reference time can jump back when a node with a wrong clock
// synchronises.
func (g *Replica) watchStampsLocked(now int64) {
	was := g.ahead
	if g.ahead = int64(g.sm.LastStamp().TS) - now; g.ahead <= timesvc.MaxEps {
		g.ahead = 0
	}
	switch {
	case was == 0 && g.ahead != 0:
		ahead := g.ahead
		g.laterLocked(func() {
			g.o.Logger.Warn("stamps are more than 500 ms ahead of the cluster's time, because a leader's clock was ahead; each new stamp is one microsecond higher until the time catches up",
				g.id.Attr(), "micros", ahead)
		})
	case was != 0 && g.ahead == 0:
		g.laterLocked(func() { g.o.Logger.Info("stamps are no longer ahead of the cluster's time", g.id.Attr()) })
	}
}

// Ahead returns the number of microseconds by which the group's last timestamp is ahead of the
// reference time, or 0 if that is 500 ms or less.
func (g *Replica) Ahead() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ahead
}
