package member

import (
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
)

func (e *Engine) publishStatus() { e.groups.SetStatus(e.host.Status()) }

// Status returns the status of all groups as of the last tick or leader change.
func (e *Engine) Status() []raftnode.GroupStatus { return e.groups.Status() }

// Chain returns a group's chain hash after its last applied entry, and the index of that entry.
func (e *Engine) Chain(id raftnode.GroupID) (chain topics.Chain, applied uint64) {
	return e.groups.Get(id).Chain()
}

// Synced returns the index of the last entry of a group that the node with the given raft id has
// synced. The leader records these indexes in the group's log. The result is 0 if none is recorded.
func (e *Engine) Synced(id raftnode.GroupID, raftID uint64) uint64 {
	return e.groups.Get(id).Synced(raftID)
}

// storedSinceStart returns how many messages the shards have stored, excluding those replayed from
// the log at startup.
func (e *Engine) storedSinceStart() (n uint64) {
	for _, g := range e.groups.Shards() {
		all, replayed := g.Stored()
		n += all - replayed
	}
	return n
}

// messageBytes returns the size of the messages of all shards.
func (e *Engine) messageBytes() (n uint64) {
	for _, g := range e.groups.Shards() {
		g.View(func(v group.View) { n += v.Broker.Bytes() })
	}
	return n
}

// LastStamp returns the timestamp of the last entry of a group that this node has applied.
func (e *Engine) LastStamp(id raftnode.GroupID) topics.Stamp { return e.groups.Get(id).LastStamp() }

func (e *Engine) nodeName(id uint64) string {
	return e.layout().Name(id)
}

// problems returns the problems of the cluster that this node knows of.
func (e *Engine) problems() []nodestatus.Problem {
	return append(e.keeper.Problems(), e.groups.Problems()...)
}
