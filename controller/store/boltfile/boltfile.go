// Package boltfile checks whether bbolt can use a file.
//
// bbolt maps its file into memory and trusts the content. A damaged file therefore crashes the
// process, either with SIGBUS or with a panic in one of bbolt's own goroutines, which the caller
// cannot recover from. This package reads the file without mapping it and checks every length
// before it uses it.
//
// Invariants, each with a test of the same name:
//
//	AcceptedFilesOpen: bbolt opens, reads and writes every file that Check has accepted,
//	                   whichever bytes of it were changed.
//
// Check cannot detect a changed byte in a key or value, because bbolt has checksums only for the
// first two pages of a file (the meta pages). To understand this package, start with Check.
package boltfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"os"
)

// DamagedError is the error for a damaged file.
type DamagedError struct {
	Path   string
	Reason string
}

// Error implements error.
func (e *DamagedError) Error() string { return fmt.Sprintf("%s is damaged: %s", e.Path, e.Reason) }

// Check reads the whole file and returns a *DamagedError if bbolt cannot use it. The file must not
// be written to at the same time.
func Check(path string) error {
	f, err := read(path)
	if err == nil {
		err = f.walk()
	}
	if err == nil {
		err = f.checkFreelist()
	}
	return err
}

// The layout of a file, from bbolt's internal/common. All numbers are in the machine's byte order.
const (
	magic       = 0xED0CDAED
	version     = 2
	minPageSize = 1 << 10
	maxPageSize = 16 << 20

	headerBytes  = 16 // bytes of a page header: id (8), type (2), count (2), overflow pages (4)
	elementBytes = 16 // bytes of the header that each key in a page has
	metaBytes    = 64 // bytes after the header of a meta page; the last 8 are the checksum

	branchPage   = 0x01
	leafPage     = 0x02
	freelistPage = 0x10

	bucketFlag = 0x01 // marks a leaf key whose value is a bucket
	// A bucket header has the id of the root page (8 bytes) and a sequence number (8 bytes). If the
	// id is 0, the bucket is inline: its only page follows the header in the same value.
	bucketBytes = 16
	noFreelist  = ^uint64(0)
)

var order = binary.NativeEndian

// file is the latest committed state of a file.
type file struct {
	path     string
	data     []byte
	pageSize uint64
	root     uint64 // id of the root page of the top bucket, which contains all other buckets
	freelist uint64
	pages    uint64 // number of pages, including free ones
	txid     uint64

	seen map[uint64]bool // pages that are in use
}

func (f *file) damaged(format string, args ...any) error {
	return &DamagedError{f.path, fmt.Sprintf(format, args...)}
}

// read loads the file into memory and parses the newer of its two meta pages.
func read(path string) (*file, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	f := &file{path: path, data: data}
	f.readMeta(0)
	if f.pageSize != 0 {
		f.readMeta(f.pageSize)
		return f, nil
	}
	for at := uint64(minPageSize); at <= maxPageSize && f.pageSize == 0; at *= 2 {
		f.readMeta(at)
	}
	if f.pageSize == 0 {
		return nil, f.damaged("both of its first pages are damaged")
	}
	return f, nil
}

// readMeta copies the fields of the meta page at the given byte offset into f. It does nothing if
// that page is invalid, or is older than a meta page that was read before.
func (f *file) readMeta(at uint64) {
	if uint64(len(f.data)) < at+headerBytes+metaBytes {
		return
	}
	m := f.data[at+headerBytes:][:metaBytes]
	sum := fnv.New64a()
	_, _ = sum.Write(m[:metaBytes-8])
	if order.Uint32(m) != magic || order.Uint32(m[4:]) != version || order.Uint64(m[56:]) != sum.Sum64() {
		return
	}
	size, txid := uint64(order.Uint32(m[8:])), order.Uint64(m[48:])
	if size < minPageSize || size > maxPageSize || f.pageSize != 0 && txid < f.txid {
		return
	}
	f.pageSize, f.txid = size, txid
	f.root = order.Uint64(m[16:])
	f.freelist = order.Uint64(m[32:])
	f.pages = order.Uint64(m[40:])
}

// page is either a page of the file together with its overflow pages, or the page of an inline
// bucket, which is embedded in a value.
type page struct {
	name  string // what error messages call this page
	kind  uint16
	count int
	data  []byte // all bytes of the page, including its header
}

func parsePage(name string, data []byte) page {
	return page{name, order.Uint16(data[8:]), int(order.Uint16(data[10:])), data}
}

// take returns the page with the given id and marks it as used. It returns an error if the page was
// already marked.
func (f *file) take(id uint64) (page, error) {
	if id < 2 || id >= f.pages || (id+1)*f.pageSize > uint64(len(f.data)) {
		return page{}, f.damaged("page %d is not in the file", id)
	}
	data := f.data[id*f.pageSize:]
	if is := order.Uint64(data); is != id {
		return page{}, f.damaged("page %d is marked as page %d", id, is)
	}
	end := id + 1 + uint64(order.Uint32(data[12:]))
	if end > f.pages || end*f.pageSize > uint64(len(f.data)) {
		return page{}, f.damaged("page %d extends past the end of the file", id)
	}
	for i := id; i < end; i++ {
		if f.seen[i] {
			return page{}, f.damaged("page %d is used twice", i)
		}
		f.seen[i] = true
	}
	return parsePage(fmt.Sprintf("page %d", id), data[:(end-id)*f.pageSize]), nil
}

// element is one key of a page. In a leaf page it has a value, and in a branch page it points to a
// child page.
type element struct {
	key, value []byte
	child      uint64 // in a branch page: the id of the child page, which begins with the same key
	bucket     bool   // in a leaf page: whether value is a bucket
}

// elements returns the elements of a page and checks that their keys are in ascending order. If the
// argument first is not nil, the page must begin with that key, because bbolt looks up a page by
// the key that it begins with. If the argument end is not nil, all keys must be less than end.
func (f *file) elements(p page, first, end []byte) ([]element, error) {
	if p.kind != leafPage && (p.kind != branchPage || p.count == 0) {
		return nil, f.damaged("%s contains no keys (type %#x)", p.name, p.kind)
	}
	if headerBytes+p.count*elementBytes > len(p.data) {
		return nil, f.damaged("%s has no room for %d keys", p.name, p.count)
	}
	if first != nil && p.count == 0 {
		return nil, f.damaged("%s is empty", p.name)
	}
	all := make([]element, 0, p.count)
	for i := range p.count {
		e := p.data[headerBytes+i*elementBytes:]
		var el element
		var pos, keyBytes, valueBytes uint64
		if p.kind == branchPage {
			pos, keyBytes, el.child = uint64(order.Uint32(e)), uint64(order.Uint32(e[4:])), order.Uint64(e[8:])
		} else {
			el.bucket = order.Uint32(e)&bucketFlag != 0
			pos, keyBytes, valueBytes = uint64(order.Uint32(e[4:])), uint64(order.Uint32(e[8:])), uint64(order.Uint32(e[12:]))
		}
		if pos+keyBytes+valueBytes > uint64(len(e)) {
			return nil, f.damaged("key %d of %s is outside its page", i, p.name)
		}
		el.key, el.value = e[pos:][:keyBytes], e[pos+keyBytes:][:valueBytes]
		switch {
		case i == 0 && first != nil && !bytes.Equal(el.key, first),
			i > 0 && bytes.Compare(el.key, all[i-1].key) <= 0,
			end != nil && bytes.Compare(el.key, end) >= 0:
			return nil, f.damaged("key %d of %s is not in order", i, p.name)
		}
		all = append(all, el)
	}
	return all, nil
}

// walk checks every page that can be reached from the root, and records these pages in f.seen.
func (f *file) walk() error {
	f.seen = map[uint64]bool{}
	return f.walkPage(f.root, true, nil, nil)
}

// walkPage checks the keys of a page and of the pages below it. top is true for the pages of the
// top bucket, in which every key must name a bucket. first and end limit the keys as described at
// elements.
func (f *file) walkPage(id uint64, top bool, first, end []byte) error {
	p, err := f.take(id)
	if err != nil {
		return err
	}
	all, err := f.elements(p, first, end)
	if err != nil {
		return err
	}
	for i, el := range all {
		switch {
		case p.kind == branchPage:
			next := end
			if i+1 < len(all) {
				next = all[i+1].key
			}
			err = f.walkPage(el.child, top, el.key, next)
		case el.bucket:
			err = f.walkBucket(p, el)
		case top:
			err = f.damaged("key %d of %s is not a bucket", i, p.name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *file) walkBucket(in page, b element) error {
	if len(b.value) < bucketBytes {
		return f.damaged("bucket %q in %s is truncated", b.key, in.name)
	}
	if root := order.Uint64(b.value); root != 0 {
		return f.walkPage(root, false, nil, nil)
	}
	if len(b.value) < bucketBytes+headerBytes {
		return f.damaged("bucket %q in %s is truncated", b.key, in.name)
	}
	p := parsePage(fmt.Sprintf("bucket %q in %s", b.key, in.name), b.value[bucketBytes:])
	if order.Uint64(p.data) != 0 || order.Uint32(p.data[12:]) != 0 {
		return f.damaged("%s is marked as a page", p.name)
	}
	if p.kind != leafPage {
		return f.damaged("%s contains no keys (type %#x)", p.name, p.kind)
	}
	all, err := f.elements(p, nil, nil)
	if err != nil {
		return err
	}
	for _, el := range all {
		if el.bucket {
			return f.damaged("%s contains another bucket", p.name)
		}
	}
	return nil
}

// checkFreelist checks that the pages in the list of free pages are not in use. walk must be called
// first.
func (f *file) checkFreelist() error {
	if f.freelist == noFreelist {
		return nil // no list is stored; bbolt builds one when it opens the file
	}
	p, err := f.take(f.freelist)
	if err != nil {
		return err
	}
	if p.kind != freelistPage {
		return f.damaged("%s is not a list of free pages (type %#x)", p.name, p.kind)
	}
	ids, count := p.data[headerBytes:], uint64(p.count)
	if count == 0xFFFF {
		count, ids = order.Uint64(ids), ids[8:]
	}
	if count > uint64(len(ids)/8) {
		return f.damaged("%s has no room for %d free pages", p.name, count)
	}
	for i := range count {
		id := order.Uint64(ids[i*8:])
		if id < 2 || id >= f.pages || f.seen[id] {
			return f.damaged("%s lists page %d as free", p.name, id)
		}
		f.seen[id] = true
	}
	return nil
}
