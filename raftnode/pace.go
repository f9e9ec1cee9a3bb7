package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// stepBytes limits what a leader reads from files for its followers in one step, for all groups
// together. A step ends when Host.Next has nothing more to do. Without the limit, a follower that
// is far behind would delay all publishes by the time to read several megabytes per group.
const stepBytes = 512 << 10

// pacedLog is the log from which raft reads entries for followers. When the limit of the step is
// reached, raft sends nothing, and tries again at the follower's next response, at the latest
// after a heartbeat.
type pacedLog struct {
	storage
	left *int64 // bytes that may still be read in this step, shared by all groups
	// sending reports whether raft is reading entries for a follower rather than to apply them.
	sending func() bool
}

func (l pacedLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo >= l.Cached() || !l.sending() {
		return l.storage.Entries(lo, hi, maxSize)
	}
	if *l.left <= 0 {
		return nil, raft.ErrCompacted // raft tries a snapshot instead, gets none, and sends nothing
	}
	ents, err := l.storage.Entries(lo, hi, min(maxSize, uint64(*l.left)))
	for _, e := range ents {
		*l.left -= int64(len(e.GetData())) + entryOverhead
	}
	return ents, err
}
