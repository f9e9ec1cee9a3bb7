package wal

import (
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/raftnode/vfs"
)

// Names in the log's folder.
const (
	segmentSuffix = ".wal"
	storeSuffix   = ".store"
	indexSuffix   = ".idx"
	spareName     = "spare"
	nextName      = "next" + vfs.TempSuffix
	nameDigits    = 12
)

// Store segments have numbers above storeNumbers. To form the file name of a store segment,
// storeNumbers is subtracted from its number.
const storeNumbers = 1 << 48

func segmentName(number uint64) string {
	suffix := segmentSuffix
	if number > storeNumbers {
		number, suffix = number-storeNumbers, storeSuffix
	}
	digits := strconv.FormatUint(number, 10)
	return strings.Repeat("0", max(nameDigits-len(digits), 0)) + digits + suffix
}

func indexName(number uint64) string {
	return strings.TrimSuffix(segmentName(number), segmentSuffix) + indexSuffix
}

// numberOf returns the number of the segment or store segment to which a file belongs, or 0 if the
// file belongs to no segment.
func numberOf(name string) uint64 {
	for suffix, base := range map[string]uint64{segmentSuffix: 0, indexSuffix: 0, storeSuffix: storeNumbers, storeSuffix + indexSuffix: storeNumbers} {
		if n, ok := parseName(name, suffix); ok {
			return base + n
		}
	}
	return 0
}

func (w *WAL) path(name string) string { return vfs.Join(w.o.Dir, name) }

// parseName returns the number in a segment's or index file's name.
func parseName(name, suffix string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, suffix)
	if !ok || len(digits) < nameDigits {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, err == nil && n > 0
}

// readFull reads len(p) bytes. Fewer bytes are an error.
func readFull(r io.ReaderAt, p []byte, off int64) error {
	n, err := r.ReadAt(p, off)
	if n == len(p) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return err
}

// maxOpenFiles limits the number of open segments and index files.
const maxOpenFiles = 128

// fileCache keeps files open for reading. If there are too many, it closes the
// least recently used one.
type fileCache struct {
	fs     vfs.FS
	dir    string
	preads atomic.Uint64

	mu     sync.Mutex
	open   map[string]*openFile
	clock  uint64
	pinned *openFile // the active segment, in use by Append
}

type openFile struct {
	f     vfs.File
	users int
	used  uint64
}

// pin adds the file of the active segment to the cache. The cache keeps this file open at least
// until pin is called again.
func (c *fileCache) pin(name string, f vfs.File) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pinned != nil {
		c.pinned.users--
	}
	c.shrinkLocked()
	c.pinned = &openFile{f: f, users: 1}
	c.open[name] = c.pinned
}

// read reads len(p) bytes of a file.
func (c *fileCache) read(name string, p []byte, off int64) error {
	of, err := c.acquire(name)
	if err != nil {
		return unreadable(vfs.Join(c.dir, name), off, err)
	}
	c.preads.Add(1)
	err = readFull(of.f, p, off)
	c.mu.Lock()
	of.users--
	c.mu.Unlock()
	if err != nil {
		return unreadable(vfs.Join(c.dir, name), off, err)
	}
	return nil
}

func (c *fileCache) acquire(name string) (*openFile, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock++
	of := c.open[name]
	if of == nil {
		f, err := c.fs.OpenRead(vfs.Join(c.dir, name))
		if err != nil {
			return nil, err
		}
		c.shrinkLocked()
		of = &openFile{f: f}
		c.open[name] = of
	}
	of.users++
	of.used = c.clock
	return of, nil
}

// forget closes a file that has no readers any more.
func (c *fileCache) forget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if of := c.open[name]; of != nil {
		of.f.Close()
		delete(c.open, name)
	}
}

func (c *fileCache) shrinkLocked() {
	if len(c.open) < maxOpenFiles {
		return
	}
	oldest := ""
	for name, of := range c.open {
		if of.users == 0 && (oldest == "" || of.used < c.open[oldest].used) {
			oldest = name
		}
	}
	if oldest != "" {
		c.open[oldest].f.Close()
		delete(c.open, oldest)
	}
}

func (c *fileCache) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var first error
	for _, of := range c.open {
		if err := of.f.Close(); err != nil && first == nil {
			first = err
		}
	}
	clear(c.open)
	return first
}
