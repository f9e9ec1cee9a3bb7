package vfstest

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sort"
	"strings"

	"github.com/wiber/wiber/raftnode/vfs"
)

// This file implements Mem's operations on file and folder names.

// nameChange records that a name was created (from is empty), removed (to is empty) or renamed.
type nameChange struct {
	from, to string
	node     *memNode // the file, or nil if the change renames a folder
}

func (nc nameChange) apply(names map[string]*memNode) {
	if nc.node == nil {
		renameBelow(names, nc.from, nc.to)
		return
	}
	if nc.from != "" && (names[nc.from] == nc.node || nc.to == "") {
		delete(names, nc.from)
	}
	if nc.to != "" {
		names[nc.to] = nc.node
	}
}

// applyDirs renames a folder in the set of all folders.
func (nc nameChange) applyDirs(dirs map[string]bool) {
	renameBelow(dirs, nc.from, nc.to)
	delete(dirs, nc.from)
	dirs[nc.to] = true
}

// renameBelow updates the paths of everything inside a folder that is being renamed.
func renameBelow[T any](names map[string]T, from, to string) {
	for _, name := range sortedKeys(names) {
		if rest, ok := strings.CutPrefix(name, from+"/"); ok {
			names[to+"/"+rest] = names[name]
			delete(names, name)
		}
	}
}

// MkdirAll implements FS.
func (m *Mem) MkdirAll(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.off {
		return ErrPowerOff
	}
	for d := path.Clean(dir); !m.dirs[d]; d = path.Dir(d) {
		if m.live[d] != nil {
			return fmt.Errorf("mkdir %s: a file with this name exists", d)
		}
		m.dirs[d] = true
	}
	return nil
}

// ReadDir implements FS.
func (m *Mem) ReadDir(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.off {
		return nil, ErrPowerOff
	}
	clean := path.Clean(dir)
	if !m.dirs[clean] {
		return nil, notExist("open", dir)
	}
	names := []string{}
	for name := range m.live {
		if path.Dir(name) == clean {
			names = append(names, path.Base(name))
		}
	}
	for name := range m.dirs {
		if path.Dir(name) == clean && name != clean {
			names = append(names, path.Base(name))
		}
	}
	sort.Strings(names)
	return names, nil
}

// Remove implements FS.
func (m *Mem) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	half, err := m.stepLocked()
	if err != nil && !half {
		return err
	}
	clean := path.Clean(name)
	if n := m.live[clean]; n != nil {
		m.renameLocked(nameChange{from: clean, node: n})
		return err
	}
	if !m.dirs[clean] {
		return notExist("remove", name)
	}
	for other := range m.live {
		if strings.HasPrefix(other, clean+"/") {
			return fmt.Errorf("remove %s: folder not empty", name)
		}
	}
	for other := range m.dirs {
		if strings.HasPrefix(other, clean+"/") {
			return fmt.Errorf("remove %s: folder not empty", name)
		}
	}
	delete(m.dirs, clean)
	return err
}

// Rename implements FS.
func (m *Mem) Rename(from, to string) error {
	if err := vfs.SameDir(from, to); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	half, err := m.stepLocked()
	if err != nil && !half {
		return err
	}
	if m.dirs[path.Clean(from)] {
		return errors.Join(m.renameDirLocked(path.Clean(from), path.Clean(to)), err)
	}
	n := m.live[path.Clean(from)]
	if n == nil {
		return notExist("rename", from)
	}
	m.renameLocked(nameChange{from: path.Clean(from), to: path.Clean(to), node: n})
	return err
}

// renameDirLocked renames a folder. As a side effect, it makes all unsynced changes of names inside
// the folder durable. A real disk does not guarantee that.
func (m *Mem) renameDirLocked(from, to string) error {
	if m.dirs[to] || m.live[to] != nil {
		return &fs.PathError{Op: "rename", Path: to, Err: fs.ErrExist}
	}
	for _, dir := range sortedKeys(m.pending) {
		if dir == from || strings.HasPrefix(dir, from+"/") {
			m.syncNamesLocked(dir)
		}
	}
	nc := nameChange{from: from, to: to}
	nc.applyDirs(m.dirs)
	m.renameLocked(nc)
	return nil
}

// syncNamesLocked makes the names in a folder durable.
func (m *Mem) syncNamesLocked(dir string) {
	for _, nc := range m.pending[dir] {
		nc.apply(m.durable)
	}
	delete(m.pending, dir)
}

// SyncDir implements FS.
func (m *Mem) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.stepLocked(); err != nil {
		return err // Crash decides which names have reached the disk
	}
	clean := path.Clean(dir)
	if !m.dirs[clean] {
		return notExist("open", dir)
	}
	m.syncNamesLocked(clean)
	return nil
}

// renameLocked records and applies a change of names.
func (m *Mem) renameLocked(nc nameChange) {
	dir := path.Dir(nc.to)
	if nc.to == "" {
		dir = path.Dir(nc.from)
	}
	nc.apply(m.live)
	m.pending[dir] = append(m.pending[dir], nc)
}
