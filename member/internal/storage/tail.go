package storage

import (
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode/wal"
)

// A segment gets its index file only when all its entries are applied. A group that commits nothing,
// because it has no majority or has removed this replica, would thus stop the checkpoints and the
// freeing of segments for all groups. So its tail (its uncommitted entries) is appended again, which
// moves it to the active segment.

const (
	// stallAfter is how long a group may hold up a segment without committing anything. It is longer
	// than an election.
	stallAfter = 2 * time.Second
	// rewriteRetry is the minimum time between two attempts to rewrite a group's tail.
	rewriteRetry = 500 * time.Millisecond
	// The tails are rewritten only if the segments that wait for an index file are rewriteGain times
	// as large. That limits the share of the copies in the log. A full disk gets no more segments, so
	// fullRewriteGain is enough there.
	rewriteGain     = 8
	fullRewriteGain = 2
)

// stall records that a group's tail holds up a segment.
type stall struct {
	first uint64        // index of the first uncommitted entry
	due   time.Duration // the tail is not rewritten before this time
}

// rewriteTails rewrites the tails of the stalled groups in s, the oldest segment without an index
// file.
func (k *Keeper) rewriteTails(s wal.Sealed) {
	if planted.Bug == planted.TailNotRewritten {
		return
	}
	now := k.c.Mono()
	for _, r := range s.Groups {
		g := k.byID[r.Group]
		if g == nil {
			continue
		}
		switch first := g.Status().Commit + 1; {
		case first > r.Last:
		case first != g.stall.first:
			g.stall = stall{first, now + stallAfter}
		case now >= g.stall.due:
			g.stall.due = now + rewriteRetry
			if k.worthRewriting() {
				// After a power failure, entries in indexed segments can be above the commit index. The
				// log cannot replace those, so the copy begins at r.First at the earliest.
				g.Rewrite(r.First, s.Number)
			}
		}
	}
}

// worthRewriting reports whether the tails are small compared with the segments that wait, and fit
// on the disk. It counts the tails of all groups. Otherwise several stalled groups could rewrite
// theirs forever, each because of the copies of the others.
func (k *Keeper) worthRewriting() bool {
	tails := int64(0)
	for id, g := range k.byID {
		tails += k.log.Group(id).BytesAfter(g.Status().Commit)
	}
	gain := int64(rewriteGain)
	if k.DiskFull() {
		gain = fullRewriteGain
	}
	k.measureSpace()
	return tails*gain <= k.log.SealedBytes() && tails <= k.space.roomForCopies()
}
