package raftnode

import (
	"errors"
	"fmt"

	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// damageable wraps a log whose older entries may be damaged on disk. Raft panics if it cannot read
// an entry, so damageable hides the error:
//
//   - If raft reads the damaged entry to send it to a follower, raft is told that the entry was
//     compacted. This node then hands the leadership of the group to another voter.
//   - If raft reads the damaged entry for this node itself, to apply it, the Host stops. Raft gets an
//     empty entry instead, which has no effect, because a stopped Host outputs nothing.
type damageable struct {
	storage
	core *core
}

// Entries implements raft.Storage.
func (d damageable) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	entries, err := d.storage.Entries(lo, hi, maxSize)
	if !isDamage(err) {
		return entries, err
	}
	if !d.core.sending() {
		d.core.fail(err)
		return []*raftpb.Entry{{Index: &lo}}, nil
	}
	d.core.lead.damaged = true
	d.core.cfg.Damaged(err)
	return nil, raft.ErrCompacted
}

func isDamage(err error) bool {
	_, ok := errors.AsType[*wal.CorruptError](err)
	return ok
}

// fail records that a committed entry is damaged and cannot be applied. This stops the Host; see
// Host.Err.
func (c *core) fail(err error) {
	if c.err == nil {
		c.err = fmt.Errorf("raftnode: group %s: read committed entries: %w", c.group, err)
	}
}

// HandOver transfers the leadership of a group to another voter, if this node has it. Call it when
// this node cannot serve the group's readers because its copy is damaged. The other voters may have
// the same problem, so further calls are ignored for three election timeouts.
func (h *Host) HandOver(g GroupID) {
	if c := h.running(g); c != nil && c.lead.patience == 0 && c.current().Role == Leader {
		c.lead.patience = 3 * h.cfg.ElectionTicks
		c.drain(CauseDamage)
	}
}

// Err returns the error that has stopped the Host, or nil. The error wraps a *wal.CorruptError: an
// entry that this node has to apply is damaged, so the replica cannot continue.
func (h *Host) Err() error {
	for _, c := range h.cores {
		if c.err != nil {
			return c.err
		}
	}
	return nil
}
