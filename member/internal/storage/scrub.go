package storage

import (
	"cmp"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
)

// scrubbing is the state of the scrub, which looks for data that the disk has damaged. Once per
// Config.ScrubInterval, the scrub reads all segments, including the active one, and all index
// files and state files. Files are identified by their paths in the node's folder.
//
// A pass is one reading of all files, done in many small steps. It takes the files in descending
// order of their names. A new file has a higher number in its name than the older files of its
// kind, so it is left for the next pass. A pass therefore ends, no matter how fast files are
// created.
type scrubbing struct {
	at    scrubPosition
	last  scrubStep
	saved time.Duration // when the position was last saved; 0 if not yet in this process
	read  atomic.Uint64 // total bytes read

	damages damages
	repairs repairs
}

// scrubStep records when a step of the scrub ran and how much it read. The time of the next step is
// computed from this (see due).
type scrubStep struct {
	at    time.Duration // when the step ran, on the clock Config.Mono
	read  int64         // how many bytes the step read
	total int64         // size of all files at that time
}

// due returns the time of the next step. The pause after a step is proportional to the share of all
// data that the step read, so that a whole pass takes one interval. total is the current size of
// all files. If it has grown since the step, the next step is due earlier.
func (s scrubStep) due(total int64, interval time.Duration) time.Duration {
	share := float64(s.read) / float64(max(s.total, total))
	return s.at + time.Duration(share*float64(interval))
}

// scrubPosition is where the scrub continues after a restart.
type scrubPosition struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
}

// savedScrub is the value of scrubKey in node.json.
type savedScrub struct {
	Next scrubPosition `json:"next"`
	// Damaged lists the damaged segments by path. Damaged index files are not saved.
	Damaged map[string]damage `json:"damaged,omitempty"`
}

const (
	scrubBytes = 1 << 20 // maximum bytes per step
	scrubParts = 20      // a pass has about this many steps, or more if scrubBytes limits them
	// scrubLook is the longest pause between two calls of Scrub. Each call rechecks the files that
	// readers have reported as damaged, and such a report should not wait long.
	scrubLook = time.Minute
	scrubSave = 10 * time.Minute // how often the position is saved
)

// ScrubFile is a file that the scrub checks.
type ScrubFile struct {
	Name  string // path in the node's folder
	Bytes int64  // size of the part that is in use
	check func(from, n int64) (next int64, err error)
}

// startScrub loads the scrub's position and the list of damaged files.
func (k *Keeper) startScrub() error {
	for _, index := range k.log.Recovered().DamagedIndexes {
		k.c.Logger.Error("an index file is damaged; moving it aside and creating it again; check the disk", "file", index.Segment+".damaged", "offset", index.Offset, "reason", index.Err)
	}
	var saved savedScrub
	if _, err := k.c.Meta.Get(scrubKey, &saved); err != nil {
		return err
	}
	k.scrub.at = saved.Next
	k.scrub.damages.files = make(map[string]damage)
	for _, f := range k.log.Files() {
		name := vfs.Join("log", f.Name)
		if d, ok := saved.Damaged[name]; ok {
			d.confirmed = d.Reason == unplacedReason // no checksum shows this
			k.scrub.damages.files[name] = d
		}
	}
	for _, c := range k.log.Recovered().DamagedSegments {
		k.noteDamage(vfs.Join("log", path.Base(c.Segment)), damage{Offset: c.Offset, Reason: c.Err.Error()})
	}
	return nil
}

// Scrub does one step of the scrub, if it is due, and returns how long to wait before calling Scrub
// again. After an error the process must exit.
func (k *Keeper) Scrub() (pause time.Duration, err error) {
	files := k.ScrubFiles()
	if err := k.confirmDamage(files); err != nil {
		return 0, err
	}
	now, total := k.c.Mono(), int64(0)
	for _, f := range files {
		total += f.Bytes
	}
	if k.c.ScrubInterval == 0 {
		return scrubLook, nil
	}
	if due := k.scrub.last.due(total, k.c.ScrubInterval); now >= due {
		read, err := k.scrubPart(files, min(scrubBytes, total/scrubParts))
		if err != nil {
			return 0, err
		}
		k.scrub.last = scrubStep{at: max(due, now-time.Second), read: read, total: total}
		if k.scrub.saved == 0 || now-k.scrub.saved >= scrubSave {
			if err := k.saveScrub(); err != nil {
				return 0, err
			}
		}
	}
	return min(max(k.scrub.last.due(total, k.c.ScrubInterval)-now, 0), scrubLook), nil
}

// Scrubbed returns how many bytes Scrub has read.
func (k *Keeper) Scrubbed() uint64 { return k.scrub.read.Load() }

// ScrubFiles returns the files that Scrub checks, in the order of a pass.
func (k *Keeper) ScrubFiles() []ScrubFile {
	var files []ScrubFile
	for _, f := range k.log.Files() {
		files = append(files, ScrubFile{vfs.Join("log", f.Name), f.Bytes, func(from, n int64) (int64, error) { return k.log.Check(f.Name, from, n) }})
	}
	state := k.settling.state
	for _, f := range state.Files() {
		if len(k.settling.damaged) > 0 {
			break // skip the state files until those found damaged at startup have been replaced
		}
		files = append(files, ScrubFile{vfs.Join("state", f.Name), f.Size, func(from, n int64) (int64, error) { return state.Check(f, from, n) }})
	}
	slices.SortFunc(files, func(a, b ScrubFile) int { return cmp.Compare(b.Name, a.Name) })
	return files
}

// scrubPart checks at least n bytes, across files if necessary, and returns the number of bytes
// checked.
func (k *Keeper) scrubPart(files []ScrubFile, n int64) (read int64, err error) {
	for read == 0 || read < n {
		next, err := k.scrubNext(files, n-read)
		if err != nil {
			return 0, err
		}
		read += next
	}
	return read, nil
}

// scrubNext checks about n bytes of a single file, and returns the number of bytes checked.
func (k *Keeper) scrubNext(files []ScrubFile, n int64) (read int64, err error) {
	at := &k.scrub.at
	i := slices.IndexFunc(files, func(f ScrubFile) bool {
		return f.Name < at.File || f.Name == at.File && at.Offset < f.Bytes
	})
	if i < 0 {
		if at.File != "" {
			k.c.Logger.Info("checked all files for damage", "damaged", len(k.scrub.damages.all()))
		}
		i, *at = 0, scrubPosition{}
	}
	f := files[i]
	if f.Name != at.File {
		*at = scrubPosition{File: f.Name}
	}
	next, err := f.check(at.Offset, n)
	k.scrub.read.Add(uint64(next - at.Offset))
	switch _, damaged := damageOf(err); {
	case err == nil:
		read = next - at.Offset
	case damaged:
		read = f.Bytes - at.Offset
		next = f.Bytes // skip the rest of the damaged file
	default:
		read = scrubBytes // count a full step, so that there is a pause before this part is retried
	}
	at.Offset = next
	if err != nil {
		err = k.foundDamage(f.Name, err)
	}
	return read, err
}

// foundDamage handles an error from reading a file. If the error does not indicate damage, it is
// only logged. A damaged state file is replaced by a checkpoint of the whole state. A damaged
// segment or index file is replaced later (see repairs). Until then, the intact parts of the file
// can still be read.
func (k *Keeper) foundDamage(name string, err error) error {
	d, ok := damageOf(err)
	if !ok {
		k.c.Limited.Warn("cannot check a file for damage", "file", name, "err", err)
		return nil
	}
	d.confirmed = true
	switch path.Ext(name) {
	case ".state":
		k.c.Logger.Error("a state file is damaged; replacing it with a new checkpoint; check the disk", "file", name, "offset", d.Offset, "reason", d.Reason)
		k.settling.renew = true
		k.counters.repaired(name)
		return nil
	case ".idx":
		if err := k.log.SetIndexAside(path.Base(name)); err != nil {
			return err
		}
	}
	k.noteDamage(name, d)
	return k.saveScrub()
}

// saveScrub writes the position and the damaged segments to node.json.
func (k *Keeper) saveScrub() error {
	saved := savedScrub{Next: k.scrub.at, Damaged: k.scrub.damages.all()}
	maps.DeleteFunc(saved.Damaged, func(name string, _ damage) bool { return strings.HasSuffix(name, ".idx") })
	k.scrub.saved = max(k.c.Mono(), 1)
	err := k.c.Meta.Update(map[string]any{scrubKey: saved})
	if errors.Is(err, syscall.ENOSPC) { // node.json is unchanged; a later call will write it
		k.c.Limited.Warn("cannot save the result of the check for damaged files", "err", err)
		return nil
	}
	return err
}
