package raftnode

import (
	"errors"

	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// damageable wraps a log whose older entries may be damaged on disk. Raft panics if it cannot read
// an entry for a follower, unless the entry was compacted. So damageable reports damaged entries as
// compacted, and the leader transfers the group to another voter.
type damageable struct {
	storage
	core *core
}

// Entries implements raft.Storage.
func (d damageable) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	entries, err := d.storage.Entries(lo, hi, maxSize)
	var damaged *wal.CorruptError
	if errors.As(err, &damaged) {
		d.core.lead.damaged = true
		d.core.cfg.Damaged(err)
		return nil, raft.ErrCompacted
	}
	return entries, err
}
