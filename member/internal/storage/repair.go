package storage

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// repairs is the state of the settle loop's work on damaged files. It confirms what readers have
// reported, seals a damaged active segment, and rebuilds index files from their segments. Whatever
// is still damaged afterwards is replaced by a compaction (compact.go).
type repairs struct {
	confirm time.Duration // reports of damage are not checked again before this time
	// failed lists the segments whose index files the last attempt could not rebuild. The attempt is
	// repeated when the list of such segments changes, or at the time retry.
	failed []uint64
	retry  time.Duration
	// rebuilt waits for a checkpoint. Its rows lack the messages that had expired, and a restart from
	// an older checkpoint would look for them.
	rebuilt *rebuiltIndexes
}

// rebuiltIndexes has the content of new index files.
type rebuiltIndexes struct {
	segments   []wal.Segment
	rows       map[uint64][]topics.StreamRecord // by segment
	asOf       map[uint64]uint64                // by group: the applied index at which the rows were computed
	unreadable []uint64                         // see topics.Reindexed
}

const (
	// confirmEvery limits how often a file is read because of a report that turns out to be wrong.
	confirmEvery = time.Second
	reindexRetry = 10 * time.Minute
	// unplacedReason is the damage of a segment with topics.Reindexed.Unreadable messages.
	unplacedReason = "its index file was lost, and the offsets of some messages cannot be determined"
)

// repair does the next step in the repair of damaged files.
func (k *Keeper) repair() (busy bool, err error) {
	r, now := &k.scrub.repairs, k.c.Mono()
	if k.c.ReadOnly || r.rebuilt == nil && len(k.DamagedFiles()) == 0 {
		return false, nil
	}
	if k.scrub.damages.unconfirmed() && now >= r.confirm {
		reported := len(k.DamagedFiles())
		if err := k.confirmDamage(k.ScrubFiles()); err != nil {
			return false, err
		}
		if len(k.DamagedFiles()) < reported || k.scrub.damages.unconfirmed() {
			r.confirm = now + confirmEvery
		}
	}
	for name, d := range k.scrub.damages.all() {
		if d.confirmed {
			if err := k.log.Seal(path.Base(name)); err != nil {
				return false, fmt.Errorf("seal a damaged segment: %w", err)
			}
		}
	}
	if r.rebuilt == nil {
		k.reindex()
	}
	if r.rebuilt == nil {
		return false, nil
	}
	return k.installIndexes(r.rebuilt)
}

// needsCopy reports whether a segment is damaged in a way that only a compaction can repair.
func (k *Keeper) needsCopy(s wal.Segment, damaged map[string]damage) bool {
	confirmed := func(name string) bool { return damaged[vfs.Join("log", name)].confirmed }
	names := s.Names()
	return confirmed(names[0]) || confirmed(names[1]) && slices.Contains(k.scrub.repairs.failed, s.Number)
}

// reindex computes the content of all damaged index files, if that is due.
func (k *Keeper) reindex() {
	r, segments := &k.scrub.repairs, k.log.Unindexed()
	var numbers []uint64
	for _, s := range segments {
		if numbers = append(numbers, s.Number); !k.allApplied(wal.Sealed{Groups: s.Groups}) {
			return
		}
	}
	if len(numbers) == 0 || slices.Equal(numbers, r.failed) && k.c.Mono() < r.retry {
		return
	}
	var err error
	if r.rebuilt, err = k.computeIndexes(segments); err == nil {
		r.failed = nil
		return
	}
	r.failed, r.retry = numbers, k.c.Mono()+reindexRetry
	k.c.Logger.Warn("cannot rebuild an index file from its segment", "file", vfs.Join("log", segments[0].Names()[1]), "files", len(segments), "err", k.ReadError(err))
}

// computeIndexes reads segments and returns their rows. It returns an error rather than a result
// that is worse than what another node or a restart can provide.
func (k *Keeper) computeIndexes(segments []wal.Segment) (*rebuiltIndexes, error) {
	shards := map[uint64]*topics.Reindexer{}
	room := k.c.MemoryBytes / 2 / topics.LoggedBytes
	for i, s := range segments {
		if i > 0 && room < 0 {
			return nil, errors.New("spec.memory is too small for so many files at once; raise it until they are rebuilt")
		}
		salvaged := k.log.Salvage(s.Number)
		err := k.log.Contents(s.Number, func(c wal.Content) error {
			g := k.byID[c.Group]
			if g == nil || !g.isShard() {
				return nil
			}
			if shards[c.Group] == nil {
				shards[c.Group] = topics.NewReindexer(g.Reader(), k.log.Covers)
			}
			n, err := shards[c.Group].Add(c, salvaged)
			room -= int64(n)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	x := &rebuiltIndexes{segments: segments, rows: map[uint64][]topics.StreamRecord{}, asOf: map[uint64]uint64{}}
	for _, id := range slices.Sorted(maps.Keys(shards)) {
		found, err := shards[id].Finish()
		switch {
		case err != nil:
			return nil, err
		case found.Inferred && k.copies(raftnode.GroupID(id)) > 1:
			return nil, errors.New("the other nodes have more exact positions of its messages")
		case len(found.Unreadable) > 0 && k.logIsWhole():
			return nil, errors.New("the offsets of some messages are unknown; restart the node to compute them from the whole log")
		}
		x.asOf[id], x.unreadable = found.AsOf, append(x.unreadable, found.Unreadable...)
		for _, s := range segments {
			x.addRows(s, id, found.Rows[s.Number])
		}
	}
	return x, nil
}

// addRows adds a group's rows of a segment. A store segment does not record from which entry a batch
// came, so a row without an index gets that of the row before it, or the first of the segment.
func (x *rebuiltIndexes) addRows(s wal.Segment, group uint64, rows []topics.StreamRecord) {
	entries, _ := s.Range(group)
	for i := range rows {
		switch r := &rows[i]; {
		case r.Index != 0:
		case i > 0 && rows[i-1].Stream == r.Stream:
			r.Index = rows[i-1].Index
		default:
			r.Index = entries.First
		}
	}
	x.rows[s.Number] = append(x.rows[s.Number], rows...)
}

// installIndexes writes rebuilt index files, or takes the checkpoint for which they wait.
func (k *Keeper) installIndexes(x *rebuiltIndexes) (busy bool, err error) {
	for id, index := range x.asOf {
		if m, _ := k.settling.state.Manifest(id); m.Applied >= index {
			continue
		}
		if k.settling.taken != nil || k.settling.renew {
			return false, nil
		}
		return true, k.take(false)
	}
	for _, s := range k.log.Unindexed() {
		if !slices.ContainsFunc(x.segments, func(o wal.Segment) bool { return o.Number == s.Number }) {
			continue
		}
		segment, index := vfs.Join("log", s.Names()[0]), vfs.Join("log", s.Names()[1])
		if slices.Contains(x.unreadable, s.Number) {
			k.noteDamage(segment, damage{Reason: unplacedReason, confirmed: true})
			if err := k.saveScrub(); err != nil {
				return false, err
			}
		}
		err := k.log.RewriteIndex(s.Number, x.rows[s.Number])
		if _, damaged := damageOf(err); damaged { // the segment has just become damaged too
			_ = k.ReadError(err)
			break
		} else if err != nil {
			return false, err
		}
		k.scrub.damages.remove(index)
		k.counters.repaired(index)
		k.c.Logger.Info("rebuilt a damaged index file from its segment", "file", index)
		for i, r := range x.rows[s.Number] {
			if i == 0 || r.Stream != x.rows[s.Number][i-1].Stream {
				k.shard(r.Stream).RetryExpiry(r.Stream) // retention may have stopped at this segment
			}
		}
	}
	k.scrub.repairs.rebuilt = nil
	return true, nil
}
