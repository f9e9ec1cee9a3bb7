package raftnode

import "github.com/wiber/wiber/raftnode/wal"

// maxRewriteBytes leaves room in a frame for the heads of the entries, and for hard states.
const maxRewriteBytes = wal.MaxFrameBytes / 2

// Rewrite appends the uncommitted entries of a group again, unchanged, so that they move to the
// log's active segment. It leaves out the entries before first. It does nothing if the entries begin
// after the given segment, or if the group is stopped or already waits for an append. The caller
// should therefore repeat the call for as long as the entries are in that segment.
//
// A record replaces all entries from its first index on, so the entries must be in a single record:
// after a crash, the log then has either their old or their new copies. The group takes no Ready
// until the record is durable, so no entry is delivered with the position of its old copy.
func (h *Host) Rewrite(g GroupID, first, segment uint64) {
	c := h.running(g)
	if c == nil || c.taken {
		return
	}
	first = max(first, c.hard.GetCommit()+1)
	last, err := c.log.LastIndex()
	if err != nil || first > last {
		return
	}
	if pos, err := c.log.Pos(first); err != nil || pos.Segment > segment {
		return
	}
	entries, err := c.log.Entries(first, last+1, maxRewriteBytes)
	if isDamage(err) {
		c.cfg.Damaged(err)
	}
	if err != nil || uint64(len(entries)) != last+1-first {
		return
	}
	c.record = wal.Record{Group: uint64(g), Entries: entries, HardState: c.hardState()}
	c.taken, c.rewrites = true, true
	h.queue = append(h.queue, c)
}
