package storage

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics/nodestatus"
)

// reclaiming holds the state for freeing disk space. A batch is live if its topic exists, and the
// batch has neither expired nor been replaced by a copy (see topics.Cleaning). A segment without
// live batches can be freed as it is. A segment that still has some must be compacted (compact.go)
// before it is freed. Each node decides for itself which of its segments to free or compact.
//
// Invariant: a segment is kept for as long as the saved checkpoint refers to any of its messages.
// After a restart, the node can therefore read every message in the restored state. See outlook.go
// for the exception.
type reclaiming struct {
	usage      map[uint64]*usage // by segment number
	surveyed   uint64            // the last segment that Keeper.survey examined; it continues after this one
	compaction *compaction       // nil if none is running
	changes    []plannedChange   // changes that are waiting for a checkpoint
	appended   uint64            // how many bytes had been written to the log when Reclaim last ran
	written    time.Duration     // when Reclaim last saw that the log had grown
	outlooks   uint64            // how many outlooks were received
}

// usage is what is known about a segment.
type usage struct {
	wal.Segment
	// live holds the estimated live bytes of each group, or nil if they are unknown. An estimate is
	// 0 only if the group has no live batch.
	live     map[uint64]int64
	removals uint64        // the result of Keeper.removals at the time when live was computed
	damaged  bool          // the segment or its index file is damaged
	retry    time.Duration // after a failure, the segment is not compacted before this time
}

func (u *usage) dead() int64 {
	if u.live == nil {
		return 0
	}
	dead := u.Bytes
	for _, n := range u.live {
		dead -= n
	}
	return dead
}

// plannedChange is a change to the log's files. It may be committed only when the saved checkpoint
// has reached each group's index in Change.AsOf.
type plannedChange struct {
	wal.Change
	compacted bool
	due       time.Duration // when to take a checkpoint just for this change
}

const (
	// surveyRows limits how many rows of index files one call of Keeper.survey reads. Opening a
	// file takes time too, so each file counts as fileRows additional rows.
	surveyRows = 1 << 17
	fileRows   = 64
	// followerSegments is the maximum number of segments kept for a replica that is catching up.
	followerSegments = 32
	// checkpointWait is how long dead segments wait for the next regular checkpoint. After that
	// time, the node takes an extra checkpoint so that it can free them.
	checkpointWait = 1500 * time.Millisecond
	// reuseWait is how long the log must go without an append before the files of freed segments
	// are deleted. Until then, they are kept for reuse.
	reuseWait = 3 * time.Second
)

// Reclaim decides which segments to free, compact or repair; Settle then does the work. The settle
// loop calls Reclaim about once a second. After an error the process must exit.
func (k *Keeper) Reclaim() error {
	r, now := &k.reclaim, k.c.Mono()
	k.plan()
	if appended := k.log.Bytes(); appended != r.appended {
		r.appended, r.written = appended, now
	}
	if now-r.written >= reuseWait || k.DiskFull() {
		return k.log.Shrink()
	}
	return nil
}

// plan schedules the dead segments to be freed, and begins the next compaction.
func (k *Keeper) plan() {
	r := &k.reclaim
	for _, g := range k.groups {
		g.lookout.advance(g.AppliedIndex(), g.catchUp != nil)
	}
	segments := k.released()
	k.survey(segments)
	var dead wal.Change
	var deadBytes int64
	var mixed []*usage
	for _, u := range k.unneeded(segments) {
		if u.dead() == u.Bytes {
			dead.Free, deadBytes = append(dead.Free, u.Number), deadBytes+u.Bytes
		} else {
			mixed = append(mixed, u)
		}
	}
	// Free the dead segments only if their total size is worth it: freeing them costs a checkpoint
	// and removes the beginning of the raft log. A restart, for example, can leave a dead segment
	// that is tiny.
	if deadBytes >= k.log.SegmentBytes()/64 {
		dead.AsOf = k.appliedIndexes()
		r.changes = append(r.changes, plannedChange{Change: dead, due: k.c.Mono() + checkpointWait})
	}
	if r.compaction == nil && !slices.ContainsFunc(r.changes, func(c plannedChange) bool { return c.compacted }) {
		k.beginCompaction(segments, mixed)
	}
}

// released returns the segments whose entries this node has applied, and the store segments that an
// outlook covers. It leaves out the segments that are already scheduled to be freed.
func (k *Keeper) released() (list []*usage) {
	r, damaged := &k.reclaim, k.scrub.damages.all()
	known, planned := r.usage, make(map[uint64]bool)
	for _, c := range r.changes {
		for _, number := range c.Free {
			planned[number] = true
		}
	}
	r.usage = make(map[uint64]*usage, len(known))
	for _, s := range k.log.Segments() {
		u := known[s.Number]
		if u == nil {
			u = &usage{}
		}
		u.Segment, r.usage[s.Number] = s, u
		u.damaged = len(damaged) > 0 && k.needsCopy(s, damaged)
		needed := slices.ContainsFunc(s.Groups, func(entries wal.GroupRange) bool {
			g := k.byID[entries.Group]
			return g == nil || entries.Last > g.Status().Released && !(s.IsStore() && g.lookout.covers(entries))
		})
		if !s.Archived && (needed || s.Number > k.settling.indexed) {
			break // segments must leave the raft log in order, without gaps
		}
		if !needed && !planned[s.Number] {
			list = append(list, u)
		}
	}
	return list
}

// unneeded returns the segments from the start of the list that other replicas no longer need. It
// stops before the first segment with entries that this node still has to send to another replica.
// If the disk is full, it returns the whole list.
func (k *Keeper) unneeded(segments []*usage) []*usage {
	if k.DiskFull() {
		return segments
	}
	sent := make(map[uint64]uint64, len(k.groups)) // per group: other replicas need only the entries after this index
	for id, g := range k.byID {
		sent[id] = math.MaxUint64
		for _, p := range g.Status().Peers {
			if p.Active && !p.Full && p.Match >= k.log.Group(id).Base() {
				sent[id] = min(sent[id], p.Match)
			}
		}
	}
	for _, o := range k.transfers.offers {
		if o.snapshot != nil {
			sent[o.Group] = min(sent[o.Group], o.First-1)
		}
	}
	for i, u := range segments {
		if !u.Archived && u.Number+followerSegments > k.settling.indexed &&
			slices.ContainsFunc(u.Groups, func(g wal.GroupRange) bool { return g.Last > sent[g.Group] }) {
			return segments[:i]
		}
	}
	return segments
}

// survey computes the live bytes of each segment that is new, or whose messages may have expired or
// been deleted since it was last examined. One call does a limited amount of work (surveyRows), so
// with many topics it takes several calls to cover all segments.
func (k *Keeper) survey(segments []*usage) {
	r, removals := &k.reclaim, k.removals()
	next := 1 + slices.IndexFunc(segments, func(u *usage) bool { return u.Number == r.surveyed })
	for i, rows := 0, 0; i < len(segments) && rows < surveyRows; i++ {
		u := segments[(next+i)%len(segments)]
		if u.live != nil && u.removals == removals {
			continue
		}
		if u.live == nil && !u.damaged {
			k.log.TruncateUnused(u.Segment) // all decisions count the used bytes, not the file's size
		}
		live := make(map[uint64]int64)
		first := func(s wal.Stream) uint64 {
			g := k.shard(s)
			if entries, _ := u.Range(uint64(g.id)); g.lookout.covers(entries) {
				return g.lookout.firstLive(s)
			}
			return g.FirstLive(s)
		}
		err := k.log.Usage(u.Number, first, func(s wal.Usage) {
			live[uint64(k.shard(s.Stream).id)] += liveBytes(s)
			rows++
		})
		if rows, r.surveyed = rows+fileRows, u.Number; err != nil {
			k.c.Limited.Warn("cannot find out how much of a segment is in use", "err", k.ReadError(err))
			continue
		}
		u.live, u.removals = live, removals
	}
}

// liveBytes estimates the size of a stream's live stretches in a segment, assuming that all its
// messages have the same size. s.Live is the start of a stretch, so a partly removed stretch counts
// as live. That is intended, because a compaction would copy all of it.
func liveBytes(s wal.Usage) int64 {
	switch s.Live {
	case s.First:
		return s.Bytes
	case s.Next:
		return 0
	}
	return max(1, int64(float64(s.Bytes)*float64(s.Next-s.Live)/float64(s.Next-s.First)))
}

// removals returns a number that changes when messages expire or are deleted.
func (k *Keeper) removals() uint64 {
	n := k.reclaim.outlooks
	for _, g := range k.shards {
		n += g.Removed()
	}
	return n
}

func (k *Keeper) appliedIndexes() map[uint64]uint64 {
	indexes := make(map[uint64]uint64, len(k.groups))
	for _, g := range k.groups {
		indexes[uint64(g.id)] = g.AppliedIndex()
	}
	return indexes
}

// free commits a planned change if the saved checkpoint has reached the indexes that the change
// requires. If a change has waited too long for a regular checkpoint, free takes an extra one.
func (k *Keeper) free() (busy bool, err error) {
	r := &k.reclaim
	for i, c := range r.changes {
		saved, applied := true, true
		for id, index := range c.AsOf {
			m, _ := k.settling.state.Manifest(id)
			saved = saved && m.Applied >= index
			applied = applied && k.byID[id].AppliedIndex() >= index
		}
		if saved || planted.Bug == planted.FreedBeforeCheckpoint {
			if err := k.commitChange(c.Change); err != nil {
				return false, err
			}
			if r.changes = slices.Delete(r.changes, i, i+1); c.compacted {
				k.plan()
			}
			return true, nil
		}
		if applied && k.settling.taken == nil && !k.settling.renew && (k.c.Mono() >= c.due || k.DiskFull()) {
			return true, k.take(false)
		}
	}
	return false, nil
}

// commitChange applies a change to the log's files.
func (k *Keeper) commitChange(c wal.Change) error {
	damaged, bytes := k.scrub.damages.all(), int64(0)
	for _, s := range k.log.Segments() {
		if !slices.Contains(c.Free, s.Number) {
			continue
		}
		bytes += s.Bytes
		for _, name := range s.Names() {
			if _, ok := damaged[vfs.Join("log", name)]; ok {
				c.Damaged = append(c.Damaged, name)
			}
		}
	}
	// An outlook may have decided which batches are dead. No checkpoint has to wait for it, but no
	// older snapshot may be installed, and no transfer may claim that these batches exist.
	c.AsOf = maps.Clone(c.AsOf)
	for id, index := range c.AsOf {
		c.AsOf[id] = max(index, k.byID[id].lookout.asOf)
	}
	if err := k.log.Commit(c); err != nil {
		return err
	}
	// An offer lists the batches that this node has prepared for a transfer to another node. Drop
	// the offers with batches in the freed segments.
	k.transfers.offers = slices.DeleteFunc(k.transfers.offers, func(o *offer) bool {
		return slices.ContainsFunc(o.batches, func(b wal.Located) bool { return slices.Contains(c.Free, b.Pos.Segment) })
	})
	k.counters.update(func(s *nodestatus.Storage) { s.FreedBytes += uint64(bytes) })
	for _, name := range c.Damaged {
		name = vfs.Join("log", name)
		k.counters.repaired(name)
		k.scrub.damages.remove(name)
		k.c.Logger.Info("replaced a damaged file", "file", name)
	}
	if k.DiskFull() {
		return k.log.Shrink() // keep no file for reuse, because the space is needed to refill the reserve
	}
	return nil
}

// counters holds the counters for Keeper.Counters.
type counters struct {
	mu sync.Mutex // guards s
	s  nodestatus.Storage
}

// Counters returns what this process has freed, copied and repaired.
func (k *Keeper) Counters() (s nodestatus.Storage) {
	k.counters.update(func(now *nodestatus.Storage) { s = *now })
	return s
}

func (c *counters) update(change func(*nodestatus.Storage)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.s)
}

func (c *counters) copied(local bool, bytes int) {
	c.update(func(s *nodestatus.Storage) {
		if local {
			s.CompactedBytes += uint64(bytes)
		} else {
			s.FetchedBytes += uint64(bytes)
		}
	})
}

func (c *counters) repaired(file string) {
	const kept = 16
	c.update(func(s *nodestatus.Storage) {
		if !slices.Contains(s.Repaired, file) {
			s.Repairs++
			s.Repaired = slices.Concat(s.Repaired[max(0, len(s.Repaired)+1-kept):], []string{file})
		}
	})
}
