package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"sync"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
)

// Meta is the file node.json: a node's identity and its checkpoint manifest. Each update
// replaces the whole file. It is safe for concurrent use.
type Meta struct {
	fs   vfs.FS
	path string

	mu      sync.Mutex // held while the file is replaced
	values  nodefile.Values
	version int
}

// OpenMeta reads the file at path. If it does not exist, the first update creates it. The error
// wraps nodefile.ErrDamaged or nodefile.ErrVersion if the content is not valid.
func OpenMeta(fsys vfs.FS, path string) (*Meta, error) {
	m := &Meta{fs: fsys, path: path, version: 1}
	b, err := fsys.ReadFile(path, nodefile.MaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return nil, err
	}
	if m.values, m.version, err = nodefile.DecodeVersion(b); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

// Get decodes the value stored under key, and reports whether the key exists.
func (m *Meta) Get(key string, into any) (found bool, err error) {
	m.mu.Lock()
	raw, ok := m.values[key]
	m.mu.Unlock()
	if !ok {
		return false, nil
	}
	if err := json.Unmarshal(raw, into); err != nil {
		return false, fmt.Errorf("%s: %w: the value %s: %w", m.path, nodefile.ErrDamaged, key, err)
	}
	return true, nil
}

// Update sets values, and deletes keys whose value is nil, in one atomic step. When it returns
// nil, the change is durable. After ENOSPC nothing has changed. After any other error the outcome
// is unknown, and the process must exit.
func (m *Meta) Update(values map[string]any) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := maps.Clone(m.values)
	if next == nil {
		next = nodefile.Values{}
	}
	return m.replaceLocked(next, values)
}

// Reset is like Update, but also deletes all other keys.
func (m *Meta) Reset(values map[string]any) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.replaceLocked(nodefile.Values{}, values)
}

// Raise gives the file the version of a feature level, unless it already has that or a higher one.
// Programs that do not support the level then refuse the folder. Errors are as for Update.
func (m *Meta) Raise(level topics.Level) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.version
	if m.version = max(before, level.Formats().NodeFile); m.version == before {
		return nil
	}
	err := m.replaceLocked(m.values, nil)
	if err != nil {
		m.version = before
	}
	return err
}

// replaceLocked adds values to next, and replaces the file with the result.
func (m *Meta) replaceLocked(next nodefile.Values, values map[string]any) error {
	for key, v := range values {
		if v == nil {
			delete(next, key)
			continue
		}
		raw, err := json.Marshal(v)
		if err != nil {
			return fmt.Errorf("write %s: %s: %w", m.path, key, err)
		}
		next[key] = raw
	}
	b, err := nodefile.EncodeVersion(next, m.version)
	if err == nil {
		err = m.fs.WriteFile(m.path, b)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", m.path, err)
	}
	m.values = next
	return nil
}
