package member

import (
	"slices"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// syncedAt returns how many voters are known to have synced an applied entry, and the total number
// of voters. Because the entry is applied, synced is at least a majority.
func (e *Engine) syncedAt(id raftnode.GroupID, index uint64) (synced, replicas int) {
	status := e.Status()[id]
	n, have := len(status.Voters), 1
	for _, p := range status.Peers {
		if p.Match >= index && slices.Contains(status.Voters, p.ID) {
			have++
		}
	}
	return max(have, n/2+1), n
}

func (e *Engine) publishStatus() {
	s := e.host.Status()
	e.status.Store(&s)
}

// Status returns the status of all groups as of the last tick or leader change.
func (e *Engine) Status() []raftnode.GroupStatus { return *e.status.Load() }

// Chain returns a group's chain hash after its last applied entry, and the index of that entry.
func (e *Engine) Chain(id raftnode.GroupID) (chain topics.Chain, applied uint64) {
	g := e.groups[id]
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sm.Chain(), g.applied()
}

// Synced returns the index of the last entry of a group that the node with the given raft id has
// synced. The leader records these indexes in the group's log. The result is 0 if none is recorded.
func (e *Engine) Synced(id raftnode.GroupID, raftID uint64) uint64 {
	g := e.groups[id]
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sm.Synced(raftID)
}

// stored returns how many messages this node has stored in a shard since it started, including
// those replayed from the log. It returns nil for the catalogue.
func (e *Engine) stored(id raftnode.GroupID) *uint64 {
	g := e.groups[id]
	if g.broker == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.broker.Stored()
	return &n
}

// storedSinceStart returns how many messages the shards have stored, excluding those replayed from
// the log at startup.
func (e *Engine) storedSinceStart() (n uint64) {
	for _, g := range e.groups[1:] {
		g.mu.Lock()
		n += g.broker.Stored() - g.replayed
		g.mu.Unlock()
	}
	return n
}

// messageBytes returns the size of the messages of all shards.
func (e *Engine) messageBytes() (n uint64) {
	for _, g := range e.groups[1:] {
		g.mu.Lock()
		n += g.broker.Bytes()
		g.mu.Unlock()
	}
	return n
}

// LastStamp returns the timestamp of the last entry of a group that this node has applied.
func (e *Engine) LastStamp(id raftnode.GroupID) topics.Stamp {
	g := e.groups[id]
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sm.LastStamp()
}

func (e *Engine) nodeName(id uint64) string {
	return e.layout().Name(id)
}
