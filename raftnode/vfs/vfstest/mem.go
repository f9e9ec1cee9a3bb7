// Package vfstest provides file systems for tests and the simulation. Mem is in memory and
// simulates power failures: Mem.Crash returns the disk as it is after such a failure, with all
// synced data and a random part of the rest. Fault wraps another file system and makes selected
// calls fail.
//
// Both pass the contract test of package vfs.
package vfstest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path"
	"sort"
	"strings"
	"sync"

	"github.com/wiber/wiber/raftnode/vfs"
)

// ErrPowerOff is returned by all calls of a Mem without power.
var ErrPowerOff = errors.New("vfs: power is off")

// Mem is a file system in memory that simulates power failures. For each file it tracks the content
// that programs see, the content on disk, and the unsynced writes. For each folder it tracks the
// unsynced changes of names. Crash decides which changes have reached the disk, for each sector
// independently.
//
// All random decisions use the generator passed to NewMem, so the same calls have the same effects.
type Mem struct {
	mu  sync.Mutex
	rnd *rand.Rand
	memTree
	locks map[string]bool
	off   bool
	fuse  int // number of changes left until the power fails, or 0 if no failure is planned
	free  uint64
	files int // number of open files
}

// memTree holds the files and folders of a Mem.
type memTree struct {
	live    map[string]*memNode // the files that programs see, by cleaned path
	durable map[string]*memNode
	dirs    map[string]bool // folders are durable at once, as MkdirAll guarantees
	pending map[string][]nameChange
}

// memNode is the content of a file, independent of its name.
type memNode struct {
	data    content // what programs see
	disk    content // what certainly remains after a power failure
	changes []change
	// stale is set after a failed sync has marked unwritten pages as clean. The field data then
	// contains bytes that will never reach the disk. They stay there until Evict drops them.
	stale bool
}

// change is a write or truncation that has not been synced yet. A truncation is recorded as a write
// of zeros over the removed part.
type change struct {
	extent
	size int64 // the file's length after the change
}

// NewMem returns an empty file system. rnd must not be used elsewhere at the same time.
func NewMem(rnd *rand.Rand) *Mem {
	return &Mem{
		memTree: memTree{
			live: map[string]*memNode{}, durable: map[string]*memNode{},
			dirs: map[string]bool{".": true, "/": true}, pending: map[string][]nameChange{},
		},
		rnd: rnd, locks: map[string]bool{}, free: 1 << 40,
	}
}

// Crash returns the disk after a power failure: all synced data and names, and a random part of the
// rest. The original is unchanged, so Crash can be called repeatedly.
func (m *Mem) Crash() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := NewMem(rand.New(rand.NewPCG(m.rnd.Uint64(), m.rnd.Uint64())))
	c.free = m.free
	for d := range m.dirs {
		c.dirs[d] = true
	}
	names := make(map[string]*memNode, len(m.durable))
	for name, n := range m.durable {
		names[name] = n
	}
	for _, dir := range sortedKeys(m.pending) {
		list := m.pending[dir]
		keep := m.chooser()
		for i, nc := range list {
			if keep(i, len(list)) {
				nc.apply(names)
			} else if nc.node == nil {
				nameChange{from: nc.to, to: nc.from}.applyDirs(c.dirs)
			}
		}
	}
	copies := map[*memNode]*memNode{}
	for _, name := range sortedKeys(names) {
		n := names[name]
		if copies[n] == nil {
			disk := m.reached(n)
			copies[n] = &memNode{data: disk.clone(), disk: disk}
		}
		c.live[name], c.durable[name] = copies[n], copies[n]
	}
	return c
}

// Kill simulates that the process is killed, and returns the file system as the next process finds
// it: all written data is there, synced or not, and no locks are held. From then on, m behaves as
// if its power were off. If the power of m was already off, the returned Mem has no power either.
func (m *Mem) Kill() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := NewMem(m.rnd)
	c.off = m.off
	c.free = m.free
	c.memTree = m.memTree
	m.memTree = memTree{}
	m.off = true
	return c
}

// PowerOffAfter makes the power fail in the middle of the k-th change from now; k = 1 is the next
// change. A change is a write, a truncation, a sync of a file or folder, or a call of Create,
// Remove or Rename. The interrupted call and all later ones return ErrPowerOff. Use Crash to get
// the disk as it is after the failure. k = 0 cancels a planned failure.
func (m *Mem) PowerOffAfter(k int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fuse = k
}

// Off reports whether the power is off.
func (m *Mem) Off() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.off
}

// OpenFiles returns the number of files that were opened and not closed.
func (m *Mem) OpenFiles() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.files
}

// SetFree sets the result of Free. It has no other effect; use Fault to simulate ENOSPC.
func (m *Mem) SetFree(bytes uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.free = bytes
}

// Flip changes one bit of a file in the page cache and on disk, like a latent disk error.
func (m *Mem) Flip(name string, off int64, bit uint) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.live[path.Clean(name)]
	if n == nil {
		return notExist("flip", name)
	}
	if off < 0 || off >= n.data.size {
		return fmt.Errorf("flip %s: offset %d is outside its %d bytes", name, off, n.data.size)
	}
	n.data.flip(off, 1<<(bit%8))
	n.disk.flip(off, 1<<(bit%8))
	return nil
}

// FlipBack returns a function that undoes the Flip that was just made with the same arguments. The
// function works even if the file was renamed or the power is off. It does nothing if the file's
// content has changed, other than by a truncation after the bit.
func (m *Mem) FlipBack(name string, off int64, bit uint) func() {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.live[path.Clean(name)]
	if n == nil {
		return func() {}
	}
	content := func() string {
		b := make([]byte, n.data.size)
		return string(b[:n.data.read(b, 0)])
	}
	flipped := content()
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if off < n.data.size && strings.HasPrefix(flipped, content()) {
			n.data.flip(off, 1<<(bit%8))
			n.disk.flip(off, 1<<(bit%8))
		}
	}
}

// chooser returns a function that reports whether change i of a list of n changes has reached the
// disk. It picks one of four patterns at random: no change has, all have, only the first few have,
// or a random subset has.
func (m *Mem) chooser() func(i, n int) bool {
	switch m.rnd.IntN(5) {
	case 0:
		return func(int, int) bool { return false }
	case 1:
		return func(int, int) bool { return true }
	case 2:
		part := m.rnd.Float64()
		return func(i, n int) bool { return float64(i) < part*float64(n) }
	}
	p := m.rnd.Float64()
	return func(int, int) bool { return m.rnd.Float64() < p }
}

// reached returns what the disk contains for a file if only a random subset of the file's unsynced
// changes has reached the disk. Each sector is in the state it had at some point since the last
// sync.
func (m *Mem) reached(n *memNode) content {
	disk := n.disk.clone()
	if len(n.changes) == 0 {
		return disk
	}
	sector := int64(512)
	if m.rnd.IntN(2) == 0 {
		sector = 4096
	}
	size := disk.size
	keep := m.chooser()
	touching := map[int64][]int{}
	for i, c := range n.changes {
		if c.size != size && keep(i, len(n.changes)) {
			size = c.size
		}
		for s := c.off / sector; s*sector < c.end; s++ {
			touching[s] = append(touching[s], i)
		}
	}
	sectors := make([]int64, 0, len(touching))
	for s := range touching {
		sectors = append(sectors, s)
	}
	sort.Slice(sectors, func(i, j int) bool { return sectors[i] < sectors[j] })
	for k, s := range sectors {
		list := touching[s]
		if !keep(k, len(sectors)) {
			continue
		}
		upto := len(list)
		if m.rnd.IntN(4) == 0 {
			upto = m.rnd.IntN(len(list) + 1)
		}
		for _, i := range list[:upto] {
			c := n.changes[i]
			part := c.clip(s*sector, (s+1)*sector)
			disk.put(part)
			size = max(size, min(part.end, c.size))
		}
	}
	disk.resize(size)
	return disk
}

// sync applies all changes to the disk.
func (n *memNode) sync() {
	n.disk.apply(n.changes)
	n.changes = nil
}

// stepLocked is called before each change. half is true if the power fails during this change. The
// caller then carries out part of the change and returns the error.
func (m *Mem) stepLocked() (half bool, err error) {
	if m.off {
		return false, ErrPowerOff
	}
	if m.fuse > 0 {
		if m.fuse--; m.fuse == 0 {
			m.off = true
			return true, ErrPowerOff
		}
	}
	return false, nil
}

// Create implements FS.
func (m *Mem) Create(name string) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	clean := path.Clean(name)
	half, err := m.stepLocked()
	if err != nil && !half {
		return nil, err
	}
	if m.live[clean] != nil || m.dirs[clean] {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	}
	if !m.dirs[path.Dir(clean)] {
		return nil, notExist("create", name)
	}
	n := &memNode{}
	m.renameLocked(nameChange{to: clean, node: n})
	if err != nil {
		return nil, err
	}
	m.files++
	return &memFile{m: m, n: n, name: name}, nil
}

// Open implements FS.
func (m *Mem) Open(name string) (vfs.File, error) { return m.open(name, false) }

// OpenRead implements FS.
func (m *Mem) OpenRead(name string) (vfs.File, error) { return m.open(name, true) }

// OpenDirect implements FS.
func (m *Mem) OpenDirect(name string) (vfs.File, error) { return m.open(name, true) }

func (m *Mem) open(name string, readOnly bool) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.off {
		return nil, ErrPowerOff
	}
	n := m.live[path.Clean(name)]
	if n == nil {
		return nil, notExist("open", name)
	}
	m.files++
	return &memFile{m: m, n: n, name: name, readOnly: readOnly}, nil
}

// ReadFile implements FS.
func (m *Mem) ReadFile(name string, limit int64) ([]byte, error) { return vfs.ReadFile(m, name, limit) }

// WriteFile implements FS.
func (m *Mem) WriteFile(name string, data []byte) error { return vfs.WriteFile(m, name, data) }

// Size implements FS.
func (m *Mem) Size(name string) (int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.off {
		return 0, ErrPowerOff
	}
	n := m.live[path.Clean(name)]
	if n == nil {
		return 0, notExist("stat", name)
	}
	return n.data.size, nil
}

// Lock implements FS.
func (m *Mem) Lock(name string) (io.Closer, error) {
	clean := path.Clean(name)
	if f, err := m.Create(name); err == nil {
		f.Close()
	} else if !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.locks[clean] {
		return nil, fmt.Errorf("lock %s: %w", name, vfs.ErrLocked)
	}
	m.locks[clean] = true
	return &memLock{m, clean}, nil
}

type memLock struct {
	m    *Mem
	name string
}

// Close implements io.Closer.
func (l *memLock) Close() error {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	delete(l.m.locks, l.name)
	return nil
}

// Free implements FS.
func (m *Mem) Free(string) (uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.free, nil
}

func notExist(op, name string) error {
	return &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	sort.Strings(keys)
	return keys
}
