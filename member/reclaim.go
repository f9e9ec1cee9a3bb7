package member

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

// reclaiming holds the state for freeing disk space. A batch is live if its topic exists and the
// batch has not expired. A segment without live batches can be freed as it is. A segment that still
// has some must be compacted (compact.go) before it is freed. Each node decides for itself which of
// its segments to free or compact.
//
// Invariant: a segment is kept for as long as the saved checkpoint refers to any of its messages.
// After a restart, the node can therefore read every message in the restored state. See outlook.go
// for the exception.
type reclaiming struct {
	usage      map[uint64]*usage // by segment number
	surveyed   uint64            // the last segment that Engine.survey examined; it continues after this one
	compaction *compaction       // nil if none is running
	changes    []plannedChange   // changes that are waiting for a checkpoint
	appended   uint64            // how many bytes had been written to the log when Reclaim last ran
	written    time.Duration     // when Reclaim last saw that the log had grown
	lookouts   []lookout         // by group
	outlooks   uint64            // how many outlooks were received
}

// usage is what is known about a segment.
type usage struct {
	wal.Segment
	// live holds the estimated live bytes of each group, or nil if they are unknown. An estimate is
	// 0 only if the group has no live batch.
	live     []int64
	removals uint64        // the result of Engine.removals at the time when live was computed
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
	// surveyRows limits how many rows of index files one call of Engine.survey reads. Opening a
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
func (e *Engine) Reclaim() error {
	r, now := &e.reclaim, e.c.Mono()
	e.plan()
	if appended := e.log.Bytes(); appended != r.appended {
		r.appended, r.written = appended, now
	}
	if now-r.written >= reuseWait || e.diskFull() {
		return e.log.Shrink()
	}
	return nil
}

// plan schedules the dead segments to be freed, and begins the next compaction.
func (e *Engine) plan() {
	r := &e.reclaim
	for _, g := range e.groups {
		r.lookouts[g.id].advance(g.appliedIndex(), e.transfers.catchUps[g.id] != nil)
	}
	segments := e.released()
	e.survey(segments)
	var dead wal.Change
	var deadBytes int64
	var mixed []*usage
	for _, u := range e.unneeded(segments) {
		if u.dead() == u.Bytes {
			dead.Free, deadBytes = append(dead.Free, u.Number), deadBytes+u.Bytes
		} else {
			mixed = append(mixed, u)
		}
	}
	// Free the dead segments only if their total size is worth it: freeing them costs a checkpoint
	// and removes the beginning of the raft log. A restart, for example, can leave a dead segment
	// that is tiny.
	if deadBytes >= e.log.SegmentBytes()/64 {
		dead.AsOf = e.appliedIndexes()
		r.changes = append(r.changes, plannedChange{Change: dead, due: e.c.Mono() + checkpointWait})
	}
	if r.compaction == nil && !slices.ContainsFunc(r.changes, func(c plannedChange) bool { return c.compacted }) {
		e.beginCompaction(segments, mixed)
	}
}

// released returns the segments whose entries this node has applied, and the store segments that an
// outlook covers. It leaves out the segments that are already scheduled to be freed.
func (e *Engine) released() (list []*usage) {
	r, status, damaged := &e.reclaim, e.Status(), e.scrub.damages.all()
	known, planned := r.usage, make(map[uint64]bool)
	for _, c := range r.changes {
		for _, number := range c.Free {
			planned[number] = true
		}
	}
	r.usage = make(map[uint64]*usage, len(known))
	for _, s := range e.log.Segments() {
		u := known[s.Number]
		if u == nil {
			u = &usage{}
		}
		u.Segment, r.usage[s.Number] = s, u
		u.damaged = len(damaged) > 0 && e.needsCopy(s, damaged)
		needed := slices.ContainsFunc(s.Groups, func(g wal.GroupRange) bool {
			return g.Group >= uint64(len(status)) || g.Last > status[g.Group].Released && !(s.IsStore() && r.lookouts[g.Group].covers(g))
		})
		if !s.Archived && (needed || s.Number > e.settling.indexed) {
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
func (e *Engine) unneeded(segments []*usage) []*usage {
	if e.diskFull() {
		return segments
	}
	sent := make([]uint64, len(e.groups)) // per group: other replicas need only the entries after this index
	for i, s := range e.Status() {
		sent[i] = math.MaxUint64
		for _, p := range s.Peers {
			if p.Active && !p.Full && p.Match >= e.log.Group(uint64(i)).Base() {
				sent[i] = min(sent[i], p.Match)
			}
		}
	}
	for _, o := range e.transfers.offers {
		if o.snapshot != nil {
			sent[o.Group] = min(sent[o.Group], o.First-1)
		}
	}
	for i, u := range segments {
		if !u.Archived && u.Number+followerSegments > e.settling.indexed &&
			slices.ContainsFunc(u.Groups, func(g wal.GroupRange) bool { return g.Last > sent[g.Group] }) {
			return segments[:i]
		}
	}
	return segments
}

// survey computes the live bytes of each segment that is new, or whose messages may have expired or
// been deleted since it was last examined. One call does a limited amount of work (surveyRows), so
// with many topics it takes several calls to cover all segments.
func (e *Engine) survey(segments []*usage) {
	r, removals := &e.reclaim, e.removals()
	next := 1 + slices.IndexFunc(segments, func(u *usage) bool { return u.Number == r.surveyed })
	for i, rows := 0, 0; i < len(segments) && rows < surveyRows; i++ {
		u := segments[(next+i)%len(segments)]
		if u.live != nil && u.removals == removals {
			continue
		}
		if u.live == nil && !u.damaged {
			e.log.TruncateUnused(u.Segment) // all decisions count the used bytes, not the file's size
		}
		live := make([]int64, len(e.groups))
		first := func(s wal.Stream) uint64 {
			g := e.shard(s)
			if entries, _ := u.Range(uint64(g.id)); r.lookouts[g.id].covers(entries) {
				return r.lookouts[g.id].firstLive(s)
			}
			return g.firstLive(s)
		}
		err := e.log.Usage(u.Number, first, func(s wal.Usage) {
			live[e.shard(s.Stream).id] += liveBytes(s)
			rows++
		})
		if rows, r.surveyed = rows+fileRows, u.Number; err != nil {
			e.limited.Warn("cannot find out how much of a segment is in use", "err", e.readError(err))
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
func (e *Engine) removals() uint64 {
	n := e.reclaim.outlooks
	for _, g := range e.groups[1:] {
		g.mu.Lock()
		n += g.broker.Removed()
		g.mu.Unlock()
	}
	return n
}

func (e *Engine) appliedIndexes() map[uint64]uint64 {
	indexes := make(map[uint64]uint64, len(e.groups))
	for _, g := range e.groups {
		indexes[uint64(g.id)] = g.appliedIndex()
	}
	return indexes
}

// free commits a planned change if the saved checkpoint has reached the indexes that the change
// requires. If a change has waited too long for a regular checkpoint, free takes an extra one.
func (e *Engine) free() (busy bool, err error) {
	r := &e.reclaim
	for i, c := range r.changes {
		saved, applied := true, true
		for id, index := range c.AsOf {
			m, _ := e.settling.state.Manifest(id)
			saved = saved && m.Applied >= index
			applied = applied && e.groups[id].appliedIndex() >= index
		}
		if saved || planted.Bug == planted.FreedBeforeCheckpoint {
			if err := e.commitChange(c.Change); err != nil {
				return false, err
			}
			if r.changes = slices.Delete(r.changes, i, i+1); c.compacted {
				e.plan()
			}
			return true, nil
		}
		if applied && e.settling.taken == nil && !e.settling.renew && (e.c.Mono() >= c.due || e.diskFull()) {
			return true, e.take(false)
		}
	}
	return false, nil
}

// commitChange applies a change to the log's files.
func (e *Engine) commitChange(c wal.Change) error {
	damaged, bytes := e.scrub.damages.all(), int64(0)
	for _, s := range e.log.Segments() {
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
		c.AsOf[id] = max(index, e.reclaim.lookouts[id].asOf)
	}
	if err := e.log.Commit(c); err != nil {
		return err
	}
	// An offer lists the batches that this node has prepared for a transfer to another node. Drop
	// the offers with batches in the freed segments.
	e.transfers.offers = slices.DeleteFunc(e.transfers.offers, func(o *offer) bool {
		return slices.ContainsFunc(o.batches, func(b wal.Located) bool { return slices.Contains(c.Free, b.Pos.Segment) })
	})
	e.storage.update(func(s *nodestatus.Storage) { s.FreedBytes += uint64(bytes) })
	for _, name := range c.Damaged {
		name = vfs.Join("log", name)
		e.storage.repaired(name)
		e.scrub.damages.remove(name)
		e.c.Logger.Info("replaced a damaged file", "file", name)
	}
	if e.diskFull() {
		return e.log.Shrink() // keep no file for reuse, because the space is needed to refill the reserve
	}
	return nil
}

// storageCounters holds the counters for Engine.Storage.
type storageCounters struct {
	mu sync.Mutex // guards s
	s  nodestatus.Storage
}

// Storage returns what this process has freed, copied and repaired.
func (e *Engine) Storage() (s nodestatus.Storage) {
	e.storage.update(func(now *nodestatus.Storage) { s = *now })
	return s
}

func (c *storageCounters) update(change func(*nodestatus.Storage)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.s)
}

func (c *storageCounters) copied(local bool, bytes int) {
	c.update(func(s *nodestatus.Storage) {
		if local {
			s.CompactedBytes += uint64(bytes)
		} else {
			s.FetchedBytes += uint64(bytes)
		}
	})
}

func (c *storageCounters) repaired(file string) {
	const kept = 16
	c.update(func(s *nodestatus.Storage) {
		if !slices.Contains(s.Repaired, file) {
			s.Repairs++
			s.Repaired = slices.Concat(s.Repaired[max(0, len(s.Repaired)+1-kept):], []string{file})
		}
	})
}
