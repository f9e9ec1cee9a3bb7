package member

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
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
func (e *Engine) repair() (busy bool, err error) {
	r, now := &e.scrub.repairs, e.c.Mono()
	if e.c.ReadOnly || r.rebuilt == nil && len(e.DamagedFiles()) == 0 {
		return false, nil
	}
	if e.scrub.damages.unconfirmed() && now >= r.confirm {
		reported := len(e.DamagedFiles())
		if err := e.confirmDamage(e.ScrubFiles()); err != nil {
			return false, err
		}
		if len(e.DamagedFiles()) < reported || e.scrub.damages.unconfirmed() {
			r.confirm = now + confirmEvery
		}
	}
	for name, d := range e.scrub.damages.all() {
		if d.confirmed {
			if err := e.log.Seal(path.Base(name)); err != nil {
				return false, fmt.Errorf("seal a damaged segment: %w", err)
			}
		}
	}
	if r.rebuilt == nil {
		e.reindex()
	}
	if r.rebuilt == nil {
		return false, nil
	}
	return e.installIndexes(r.rebuilt)
}

// needsCopy reports whether a segment is damaged in a way that only a compaction can repair.
func (e *Engine) needsCopy(s wal.Segment, damaged map[string]damage) bool {
	confirmed := func(name string) bool { return damaged[vfs.Join("log", name)].confirmed }
	names := s.Names()
	return confirmed(names[0]) || confirmed(names[1]) && slices.Contains(e.scrub.repairs.failed, s.Number)
}

// reindex computes the content of all damaged index files, if that is due.
func (e *Engine) reindex() {
	r, segments := &e.scrub.repairs, e.log.Unindexed()
	var numbers []uint64
	for _, s := range segments {
		if numbers = append(numbers, s.Number); !e.allApplied(wal.Sealed{Groups: s.Groups}) {
			return
		}
	}
	if len(numbers) == 0 || slices.Equal(numbers, r.failed) && e.c.Mono() < r.retry {
		return
	}
	var err error
	if r.rebuilt, err = e.computeIndexes(segments); err == nil {
		r.failed = nil
		return
	}
	r.failed, r.retry = numbers, e.c.Mono()+reindexRetry
	e.c.Logger.Warn("cannot rebuild an index file from its segment", "file", vfs.Join("log", segments[0].Names()[1]), "files", len(segments), "err", e.readError(err))
}

// computeIndexes reads segments and returns their rows. It returns an error rather than a result
// that is worse than what another node or a restart can provide.
func (e *Engine) computeIndexes(segments []wal.Segment) (*rebuiltIndexes, error) {
	shards := map[uint64]*topics.Reindexer{}
	room := int64(cmp.Or(e.c.Memory, v1alpha1.DefaultMemory)) / 2 / topics.LoggedBytes
	for i, s := range segments {
		if i > 0 && room < 0 {
			return nil, errors.New("spec.memory is too small for so many files at once; raise it until they are rebuilt")
		}
		salvaged := e.log.Salvage(s.Number)
		err := e.log.Contents(s.Number, func(c wal.Content) error {
			if c.Group == 0 || c.Group >= uint64(len(e.groups)) {
				return nil
			}
			if shards[c.Group] == nil {
				shards[c.Group] = topics.NewReindexer(e.groups[c.Group].reader, e.log.Covers)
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
		case found.Inferred && len(e.member.Nodes) > 1:
			return nil, errors.New("the other nodes have more exact positions of its messages")
		case len(found.Unreadable) > 0 && e.logIsWhole():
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
func (e *Engine) installIndexes(x *rebuiltIndexes) (busy bool, err error) {
	for id, index := range x.asOf {
		if m, _ := e.settling.state.Manifest(id); m.Applied >= index {
			continue
		}
		if e.settling.taken != nil || e.settling.renew {
			return false, nil
		}
		return true, e.take(false)
	}
	for _, s := range e.log.Unindexed() {
		if !slices.ContainsFunc(x.segments, func(o wal.Segment) bool { return o.Number == s.Number }) {
			continue
		}
		segment, index := vfs.Join("log", s.Names()[0]), vfs.Join("log", s.Names()[1])
		if slices.Contains(x.unreadable, s.Number) {
			e.noteDamage(segment, damage{Reason: unplacedReason, confirmed: true})
			if err := e.saveScrub(); err != nil {
				return false, err
			}
		}
		err := e.log.RewriteIndex(s.Number, x.rows[s.Number])
		if _, damaged := damageOf(err); damaged { // the segment has just become damaged too
			_ = e.readError(err)
			break
		} else if err != nil {
			return false, err
		}
		e.scrub.damages.remove(index)
		e.storage.repaired(index)
		e.c.Logger.Info("rebuilt a damaged index file from its segment", "file", index)
		for i, r := range x.rows[s.Number] {
			if i == 0 || r.Stream != x.rows[s.Number][i-1].Stream {
				e.shard(r.Stream).expiry.Changed(r.Stream) // retention may have stopped at this segment
			}
		}
	}
	e.scrub.repairs.rebuilt = nil
	return true, nil
}
