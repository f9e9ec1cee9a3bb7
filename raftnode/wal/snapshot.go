package wal

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// Snapshot records that a group was restored from another node's state as of the entry (Index,
// Term). The group's entries stored before the position At are no longer part of its log.
type Snapshot struct {
	Group uint64 `json:"group"`
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	At    Pos    `json:"at"`
}

// NewSnapshot returns a snapshot to pass to Restore. Nothing may be appended to the group between
// NewSnapshot and Restore. The index files must already cover the group's entries up to index,
// which means that g.Stored().Through is at least index.
func (g *Group) NewSnapshot(index, term uint64) Snapshot {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	active := g.w.segments[len(g.w.segments)-1]
	return Snapshot{g.id, index, term, Pos{active.number, active.end}}
}

// Restore discards all entries of the group; the next entry follows the snapshot. The caller must
// already have saved s to disk, in one atomic step with the group's state. It must also pass s in
// Options.Snapshots to every later Open.
func (g *Group) Restore(s Snapshot) {
	g.w.mu.Lock()
	defer g.w.mu.Unlock()
	g.reset(s.Index, s.Term)
	g.hs, g.durable = committed(g.hs, s.Index), committed(g.durable, s.Index)
	// When a segment is sealed, it records each group's last index. If that happened after
	// NewSnapshot, the recorded index belongs to a discarded entry, so replace it with the index of
	// the snapshot.
	for _, seg := range g.w.segments {
		for i := range seg.lasts {
			if seg.number >= s.At.Segment && seg.lasts[i].group == g.id {
				seg.lasts[i].last = s.Index
			}
		}
	}
}

// committed returns hs if its commit index is at least index, and otherwise a copy of hs with the
// commit index raised to index.
func committed(hs *raftpb.HardState, index uint64) *raftpb.HardState {
	if hs.GetCommit() >= index {
		return hs
	}
	return &raftpb.HardState{Term: new(hs.GetTerm()), Vote: new(hs.GetVote()), Commit: &index}
}

// reset empties the group's log, so that it continues after the entry (index, term).
func (g *Group) reset(index, term uint64) {
	g.w.tail.drop(g, len(g.tail))
	g.base = index
	g.last = index
	g.tailFirst = index + 1
	g.terms, g.spans = []termRun{{index, term}}, nil
}

// compact forgets the entries up to and including index. It removes only whole spans (runs of
// consecutive entries in one segment), so index must not be in the middle of a span.
func (g *Group) compact(index uint64) {
	g.base = index
	g.spans = slices.DeleteFunc(g.spans, func(s span) bool { return s.first <= index })
	for len(g.terms) > 1 && g.terms[1].first <= index {
		g.terms = g.terms[1:]
	}
}

// recover applies a record that Open has read, but skips entries that were written before the group
// was restored from a snapshot.
func (g *Group) recover(seg *segment, r record) error {
	if at := g.begins; r.kind == kindEntries && (seg.number < at.Segment || seg.number == at.Segment && r.off < at.Offset) {
		seg.include(GroupRange{g.id, r.first, min(r.first+uint64(r.count)-1, g.base)})
		return nil
	}
	return g.apply(seg, r)
}
