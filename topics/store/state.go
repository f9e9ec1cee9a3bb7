package store

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"strings"
	"syscall"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
)

// Machine is a state machine with checkpoints: *topics.Broker or *topics.Catalogue.
type Machine interface {
	Applied() (index, term uint64)
	Checkpoint() *topics.Checkpoint
	Restore(next func() (key, value []byte, err error)) error
}

// Manifest describes the last checkpoint of a group.
type Manifest struct {
	Applied   uint64 `json:"applied"`
	ConfState []byte `json:"confState"`
	Files     []File `json:"files"` // the base, then the deltas, oldest first
}

// File is a state file. State files are never changed.
type File struct {
	Name    string `json:"name"`
	Size    int64  `json:"size"`
	Records uint64 `json:"records"`
	SHA256  string `json:"sha256"` // in hex
	// Version is the version in the file's header. It is 0 for the versions up to feature level 1.
	Version byte `json:"version,omitempty"`
}

// manifests is the value stored in Meta under checkpointsKey.
type manifests struct {
	Next   uint64               `json:"next"`   // sequence number of the next state file
	Groups map[uint64]*Manifest `json:"groups"` // by group
}

// GroupState is the checkpoint of one group.
type GroupState struct {
	Group     uint64
	ConfState []byte
	State     *topics.Checkpoint
}

// State stores the checkpoints of a node's groups in state files, which are listed in manifests
// in Meta. It is not safe for concurrent use.
type State struct {
	fs        vfs.FS
	dir       string
	meta      *Meta
	maxDeltas int // number of deltas that triggers a merge into a new base
	manifests map[uint64]*Manifest
	sequence  uint64          // sequence number of the next state file
	incoming  map[string]bool // the files of the snapshots that are being received
}

const (
	checkpointsKey = "checkpoints"
	stateSuffix    = ".state"
	asideSuffix    = ".damaged"
)

// OpenState reads the manifests from meta, and creates the folder of the state files if it
// does not exist.
func OpenState(fsys vfs.FS, dir string, meta *Meta) (*State, error) {
	if err := fsys.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, err)
	}
	var saved manifests
	if _, err := meta.Get(checkpointsKey, &saved); err != nil {
		return nil, err
	}
	s := &State{fs: fsys, dir: dir, meta: meta, maxDeltas: 8, manifests: map[uint64]*Manifest{}, sequence: saved.Next, incoming: map[string]bool{}}
	for group, m := range saved.Groups {
		if err := m.check(); err != nil {
			return nil, fmt.Errorf("the checkpoint of group %d: %w", group, err)
		}
		s.manifests[group] = m
	}
	return s, nil
}

// check checks the values in a manifest.
func (m *Manifest) check() error {
	if m == nil || len(m.Files) == 0 {
		return fmt.Errorf("%w: it has no files", nodefile.ErrDamaged)
	}
	for _, f := range m.Files {
		if f.Name == "" || f.Size < 0 || strings.ContainsAny(f.Name, "/\\") {
			return fmt.Errorf("%w: %q is not a state file", nodefile.ErrDamaged, f.Name)
		}
	}
	return nil
}

// Manifest returns the manifest of a group's last checkpoint, or false if there is none.
func (s *State) Manifest(group uint64) (Manifest, bool) {
	m, ok := s.manifests[group]
	if !ok {
		return Manifest{}, false
	}
	return *m, true
}

// Restore reads the last checkpoint of a group into a new state machine. If the group has no
// checkpoint, it does nothing. If a file is damaged, the error is a *CorruptError. If a file has an
// unsupported format version, the error is a *VersionError. After an error the state machine must
// not be used.
func (s *State) Restore(group uint64, into Machine) error {
	m, ok := s.manifests[group]
	if !ok {
		return nil
	}
	records, err := openMerge(s.fs, s.dir, m.Files, group)
	if err != nil {
		return fmt.Errorf("restore group %d: %w", group, err)
	}
	if err := errors.Join(into.Restore(records.next), records.close()); err != nil {
		return fmt.Errorf("restore group %d: %w", group, err)
	}
	if index, _ := into.Applied(); index != m.Applied {
		return fmt.Errorf("restore group %d: %w: the files end at entry %d, the manifest says %d", group, nodefile.ErrDamaged, index, m.Applied)
	}
	return nil
}

// SetAside renames the files of a group's checkpoint, so that Save does not remove them, and
// returns the new names. If forget is set, it also deletes the group's manifest. It is safe to call
// again after a crash.
func (s *State) SetAside(group uint64, forget bool) (files []string, err error) {
	m, ok := s.manifests[group]
	if !ok {
		return nil, nil
	}
	for _, f := range m.Files {
		path := vfs.Join(s.dir, f.Name)
		err := s.fs.Rename(path, path+asideSuffix)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("set %s aside: %w", path, err)
		}
		files = append(files, path+asideSuffix)
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return nil, fmt.Errorf("set the checkpoint of group %d aside: %w", group, err)
	}
	if !forget {
		return files, nil
	}
	delete(s.manifests, group)
	if err := s.meta.Update(map[string]any{checkpointsKey: manifests{s.sequence, s.manifests}}); err != nil {
		return nil, fmt.Errorf("set the checkpoint of group %d aside: %w", group, err)
	}
	return files, nil
}

// Save writes one checkpoint of several groups. It first writes and syncs their state files. Then
// it stores their manifests and the given values in Meta, in one atomic step. Finally it removes
// the files that no manifest lists any more. When it returns nil, the checkpoint is durable.
//
// A *CorruptError means that an older file is damaged; nothing has changed, and the caller should
// save the whole state instead. After ENOSPC nothing has changed either, and the call can be
// retried. After any other error the process must exit.
func (s *State) Save(groups []GroupState, values map[string]any) error {
	return s.sweepIfFull(s.save(groups, values))
}

func (s *State) sweepIfFull(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		_ = s.sweep() // if this fails, the next Save removes the incomplete files
	}
	return err
}

func (s *State) save(groups []GroupState, values map[string]any) error {
	if len(groups) == 0 {
		return nil
	}
	written := map[uint64]*Manifest{}
	for _, g := range groups {
		m, err := s.write(g)
		if err != nil {
			return fmt.Errorf("checkpoint of group %d: %w", g.Group, err)
		}
		written[g.Group] = m
	}
	return s.commit(written, values)
}

// commit replaces the manifests of some groups, whose files are synced.
func (s *State) commit(written map[uint64]*Manifest, values map[string]any) error {
	next := maps.Clone(s.manifests)
	maps.Copy(next, written)
	if err := s.fs.SyncDir(s.dir); err != nil {
		return fmt.Errorf("checkpoint: sync %s: %w", s.dir, err)
	}
	update := map[string]any{checkpointsKey: manifests{s.sequence, next}}
	maps.Copy(update, values)
	if err := s.meta.Update(update); err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	s.manifests = next
	// Some file systems need free space to remove a file. The checkpoint is already durable, so
	// ignore ENOSPC; the next Save removes the files.
	if err := s.sweep(); !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	return nil
}

// write writes a group's checkpoint to a new state file, and returns the group's new manifest. If
// the group then has many deltas (see State.many), write also merges all its files into a new base.
func (s *State) write(g GroupState) (*Manifest, error) {
	c := g.State
	c.Sort()
	m := &Manifest{Applied: c.Applied, ConfState: append([]byte{}, g.ConfState...)}
	if old := s.manifests[g.Group]; old != nil && !c.Full {
		m.Files = append(m.Files, old.Files...)
	} else if !c.Full {
		return nil, errors.New("a delta without the base that it belongs to")
	}
	file, err := s.writeDelta(g.Group, c)
	if err != nil {
		return nil, err
	}
	m.Files = append(m.Files, file)
	if !s.many(m.Files) {
		return m, nil
	}
	base, err := s.writeBase(g.Group, m.Files, c)
	if err != nil {
		return nil, fmt.Errorf("merge %d files: %w", len(m.Files), err)
	}
	m.Files = []File{base}
	return m, nil
}

// mergeBytes is the total size that a group's deltas must exceed before they are merged because of
// their size. Smaller deltas are merged only when there are maxDeltas of them.
//
// Without this threshold, a shard under load would merge constantly, because its deltas are large
// even if its state does not grow. Each delta has about 1 MiB of remembered results of requests,
// which merely replace those in the previous delta.
const mergeBytes = 4 << 20

// many reports whether the deltas should be merged into a new base.
func (s *State) many(files []File) bool {
	deltas := int64(0)
	for _, f := range files[1:] {
		deltas += f.Size
	}
	return len(files) > 1 && (len(files)-1 >= s.maxDeltas || deltas > mergeBytes && deltas*2 > files[0].Size)
}

func (s *State) create(group uint64, level topics.Level) (*fileWriter, string, error) {
	for {
		name := fmt.Sprintf("g%d-%016x%s", group, s.sequence, stateSuffix)
		w, err := newFileWriter(s.fs, vfs.Join(s.dir, name), level.Formats().State, group, s.sequence)
		s.sequence++
		// If the name exists, for example left over from a crash, try the next sequence number.
		if !errors.Is(err, fs.ErrExist) {
			return w, name, err
		}
	}
}

func (s *State) writeDelta(group uint64, c *topics.Checkpoint) (File, error) {
	w, name, err := s.create(group, c.Level)
	if err != nil {
		return File{}, err
	}
	for i := range c.Len() {
		key, value, deleted := c.Record(i)
		if deleted && c.Full {
			continue
		}
		if err := w.add(key, value, deleted); err != nil {
			return File{}, errors.Join(err, w.f.Close())
		}
	}
	return w.finish(name)
}

func (s *State) writeBase(group uint64, files []File, c *topics.Checkpoint) (File, error) {
	filter := c.Filter()
	records, err := openMerge(s.fs, s.dir, files, group)
	if err != nil {
		return File{}, err
	}
	defer records.close() // the error does not matter, because the files are only read
	w, name, err := s.create(group, c.Level)
	if err != nil {
		return File{}, err
	}
	for {
		key, value, err := records.next()
		if errors.Is(err, io.EOF) {
			return w.finish(name)
		}
		if err == nil && filter.Keep(key, value) {
			err = w.add(key, value, false)
		}
		if err != nil {
			return File{}, errors.Join(err, w.f.Close())
		}
	}
}

// sweep removes the state files that are in no manifest: those that were merged, and those left
// by a crash during a checkpoint.
func (s *State) sweep() error {
	named := maps.Clone(s.incoming)
	for _, m := range s.manifests {
		for _, f := range m.Files {
			named[f.Name] = true
		}
	}
	names, err := s.fs.ReadDir(s.dir)
	if err != nil {
		return fmt.Errorf("checkpoint: %w", err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, stateSuffix) && !named[name] {
			if err := s.fs.Remove(vfs.Join(s.dir, name)); err != nil {
				return fmt.Errorf("checkpoint: %w", err)
			}
		}
	}
	return nil
}
