package store

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics"
)

// The parts of a state file; docs/internals/formats/state.md has the diagram.
const (
	fileMagic = "WBSTATE" // followed by the version byte
	// firstVersion is the version of feature level 1. Manifests list only higher versions.
	firstVersion = 8
	// oldestVersion is the oldest version that can be read. Files of that version lack some kinds of
	// records and some fields.
	oldestVersion = 7
	headerBytes   = 24       // size of a file's header: magic, version, group, sequence number
	blockHead     = 8        // size of a block's header: length and CRC32C
	blockBytes    = 64 << 10 // a block ends when it reaches this size
	endBytes      = 8 + 8    // size of a file's end: an empty block's header, then the record count
	// maxBlockBytes is the maximum size of a block. Readers check a block's length against it before
	// they allocate memory, because the length may be damaged.
	maxBlockBytes = blockBytes + maxKeyBytes + topics.MaxStateValueBytes + 16
	maxKeyBytes   = 1024
)

// fileVersion is the newest version that can be read.
var fileVersion = topics.HighestLevel().Formats().State

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// VersionError means that a state file is intact, but another version of Wiber has written it.
type VersionError struct {
	Group   uint64
	File    string
	Version byte
}

// Error implements error.
func (e *VersionError) Error() string {
	return fmt.Sprintf("store: %s has format version %d, but this version of Wiber supports only %d to %d: use the version that wrote it", e.File, e.Version, oldestVersion, fileVersion)
}

// CorruptError means that a state file is damaged or missing.
type CorruptError struct {
	Group  uint64
	File   string
	Offset int64
	Err    error
}

// Error implements error.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("store: %s is damaged at offset %d: %v", e.File, e.Offset, e.Err)
}

// Unwrap returns the reason.
func (e *CorruptError) Unwrap() error { return e.Err }

// fileWriter writes a state file. Records must be added in the order of their keys.
type fileWriter struct {
	f       vfs.File
	version byte
	off     int64
	sum     hash.Hash
	block   []byte // the current block, including space for its header
	last    []byte
	records uint64
}

func newFileWriter(fsys vfs.FS, name string, version byte, group, sequence uint64) (*fileWriter, error) {
	f, err := fsys.Create(name)
	if err != nil {
		return nil, err
	}
	w := &fileWriter{f: f, version: version, sum: sha256.New(), block: make([]byte, blockHead, 4096)}
	if err := w.write(fileHeader(version, group, sequence)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return w, nil
}

func fileHeader(version byte, group, sequence uint64) []byte {
	head := append(append(make([]byte, 0, headerBytes), fileMagic...), version)
	head = binary.LittleEndian.AppendUint64(head, group)
	return binary.LittleEndian.AppendUint64(head, sequence)
}

func (w *fileWriter) write(b []byte) error {
	_, err := w.f.WriteAt(b, w.off)
	w.off += int64(len(b))
	w.sum.Write(b)
	return err
}

// add writes a record. A deleted record hides the records with this key in older files.
func (w *fileWriter) add(key, value []byte, deleted bool) error {
	if w.records > 0 && bytes.Compare(w.last, key) >= 0 {
		return errors.New("store: state records out of order")
	}
	if len(key) > maxKeyBytes || len(value) > topics.MaxStateValueBytes {
		return fmt.Errorf("store: a state record of %d and %d bytes", len(key), len(value))
	}
	w.last = append(w.last[:0], key...)
	w.records++
	if len(w.block)+len(key)+len(value) > cap(w.block) {
		// Most files are small. The others get room for a whole block at once.
		w.block = slices.Grow(w.block, blockBytes)
	}
	w.block = binary.AppendUvarint(w.block, uint64(len(key)))
	if deleted {
		w.block = binary.AppendUvarint(w.block, 0)
	} else {
		w.block = binary.AppendUvarint(w.block, uint64(len(value))+1)
	}
	w.block = append(w.block, key...)
	w.block = append(w.block, value...)
	if len(w.block) >= blockBytes {
		return w.flush()
	}
	return nil
}

func (w *fileWriter) flush() error {
	if len(w.block) == blockHead {
		return nil
	}
	payload := w.block[blockHead:]
	binary.LittleEndian.PutUint32(w.block, uint32(len(payload)))
	binary.LittleEndian.PutUint32(w.block[4:], crc32.Checksum(payload, castagnoli))
	err := w.write(w.block)
	w.block = w.block[:blockHead]
	return err
}

// finish completes and syncs the file. The caller must sync the folder.
func (w *fileWriter) finish(name string) (File, error) {
	if err := w.flush(); err != nil {
		return File{}, errors.Join(err, w.f.Close())
	}
	end := binary.LittleEndian.AppendUint64(make([]byte, 8, endBytes), w.records)
	if err := w.write(end); err != nil {
		return File{}, errors.Join(err, w.f.Close())
	}
	if err := w.f.Sync(); err != nil {
		return File{}, errors.Join(err, w.f.Close())
	}
	file := File{Name: name, Size: w.off, Records: w.records, SHA256: hex.EncodeToString(w.sum.Sum(nil))}
	if w.version > firstVersion {
		file.Version = w.version
	}
	return file, w.f.Close()
}

// fileReader reads a state file sequentially. The checksum of the whole file is compared with the
// manifest only at the end, so the records can be trusted only after next has returned io.EOF.
type fileReader struct {
	path    string
	group   uint64
	file    File
	f       vfs.File
	off     int64
	sum     hash.Hash
	block   []byte // the part of the current block that next has not decoded yet
	buf     []byte
	records uint64

	key, value []byte
	deleted    bool
}

func openFileReader(fsys vfs.FS, dir string, file File, group uint64) (*fileReader, error) {
	path := vfs.Join(dir, file.Name)
	f, err := fsys.OpenRead(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &CorruptError{Group: group, File: path, Err: errors.New("the file is missing")}
	}
	if err != nil {
		return nil, err
	}
	r := &fileReader{path: path, group: group, file: file, f: f, sum: sha256.New()}
	if err := r.open(group); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return r, nil
}

func (r *fileReader) open(group uint64) error {
	size, err := r.f.Size()
	if err != nil {
		return err
	}
	if size != r.file.Size || size < headerBytes+endBytes {
		return r.corrupt(0, "it has %d bytes, the manifest says %d", size, r.file.Size)
	}
	head, err := r.take(headerBytes)
	if err != nil {
		return err
	}
	if v := head[7]; v < oldestVersion || v > fileVersion {
		return r.otherVersion(v)
	}
	if string(head[:7]) != fileMagic || binary.LittleEndian.Uint64(head[8:]) != group {
		return r.corrupt(0, "not a state file of group %d", group)
	}
	return nil
}

// otherVersion returns the error for a file with an unknown version. It reads the rest of the file,
// because only the checksum shows whether the file really has another version or its version byte
// is damaged.
func (r *fileReader) otherVersion(version byte) error {
	for r.off < r.file.Size {
		if _, err := r.take(int(min(r.file.Size-r.off, blockBytes))); err != nil {
			return err
		}
	}
	if err := r.checkSum(); err != nil {
		return err
	}
	return &VersionError{r.group, r.path, version}
}

// checkSum compares the checksum of the file with the manifest. The whole file must have been read.
func (r *fileReader) checkSum() error {
	if hex.EncodeToString(r.sum.Sum(nil)) != r.file.SHA256 {
		return r.corrupt(0, "its checksum is not the manifest's")
	}
	return nil
}

func (r *fileReader) corrupt(at int64, format string, args ...any) error {
	return &CorruptError{Group: r.group, File: r.path, Offset: at, Err: fmt.Errorf(format, args...)}
}

// take reads the next n bytes.
func (r *fileReader) take(n int) ([]byte, error) {
	if r.off+int64(n) > r.file.Size {
		return nil, r.corrupt(r.off, "it is truncated")
	}
	if cap(r.buf) < n {
		r.buf = make([]byte, n)
	}
	b := r.buf[:n]
	if m, err := r.f.ReadAt(b, r.off); m < n && errors.Is(err, io.EOF) {
		// Do not return io.EOF: callers would mistake it for the normal end of an intact file.
		return nil, r.corrupt(r.off, "it is truncated")
	} else if m < n {
		return nil, fmt.Errorf("read %s: %w", r.path, err)
	}
	r.off += int64(n)
	r.sum.Write(b)
	return b, nil
}

// next reads the next record. It returns io.EOF at the end of an intact file.
func (r *fileReader) next() error {
	if len(r.block) == 0 {
		if err := r.nextBlock(); err != nil {
			return err
		}
	}
	at := r.off - int64(len(r.block))
	k, n := binary.Uvarint(r.block)
	if n <= 0 || k > maxKeyBytes {
		return r.corrupt(at, "a record without a key")
	}
	v, m := binary.Uvarint(r.block[n:])
	rest := uint64(len(r.block) - n - max(m, 0))
	if m <= 0 || v > topics.MaxStateValueBytes+1 || k+max(v, 1)-1 > rest {
		return r.corrupt(at, "a truncated record")
	}
	body := r.block[n+m:]
	key := body[:k]
	if r.records > 0 && bytes.Compare(r.key, key) >= 0 {
		return r.corrupt(at, "records out of order")
	}
	r.key = append(r.key[:0], key...)
	r.deleted = v == 0
	v = max(v, 1) - 1
	r.value = body[k : k+v]
	r.block = body[k+v:]
	r.records++
	return nil
}

func (r *fileReader) nextBlock() error {
	at := r.off
	head, err := r.take(blockHead)
	if err != nil {
		return err
	}
	n, crc := binary.LittleEndian.Uint32(head), binary.LittleEndian.Uint32(head[4:])
	if n == 0 {
		return r.end(at)
	}
	if n > maxBlockBytes {
		return r.corrupt(at, "a block of %d bytes", n)
	}
	if r.block, err = r.take(int(n)); err != nil {
		return err
	}
	if crc32.Checksum(r.block, castagnoli) != crc {
		return r.corrupt(at, "the checksum of a block is wrong")
	}
	return nil
}

// end checks the number of records and the checksum of the whole file.
func (r *fileReader) end(at int64) error {
	b, err := r.take(8)
	if err != nil {
		return err
	}
	records := binary.LittleEndian.Uint64(b)
	if r.off != r.file.Size || records != r.records || records != r.file.Records {
		return r.corrupt(at, "it ends after %d records, the manifest says %d", r.records, r.file.Records)
	}
	if err := r.checkSum(); err != nil {
		return err
	}
	return io.EOF
}

// merge reads several files as one. If a key is in more than one, the newest file wins. Deleted
// records are left out.
type merge struct {
	files      []*fileReader // oldest first
	open       []*fileReader // the files that have not been read to their end
	key, value []byte
}

// openMerge opens a merge of the given files, which must be listed oldest first.
func openMerge(fsys vfs.FS, dir string, files []File, group uint64) (*merge, error) {
	m := &merge{}
	for _, file := range files {
		r, err := openFileReader(fsys, dir, file, group)
		if err != nil {
			return nil, errors.Join(err, m.close())
		}
		m.files = append(m.files, r)
	}
	m.open = slices.Clone(m.files)
	if err := m.skip(nil); err != nil {
		return nil, errors.Join(err, m.close())
	}
	return m, nil
}

// skip advances every file whose current record has this key.
func (m *merge) skip(key []byte) (err error) {
	m.open = slices.DeleteFunc(m.open, func(r *fileReader) bool {
		if err != nil || !bytes.Equal(r.key, key) {
			return false
		}
		err = r.next()
		ended := errors.Is(err, io.EOF)
		if ended {
			err = nil
		}
		return ended
	})
	return err
}

// next returns the next record, or io.EOF at the end of all files. The slices are valid until the
// next call.
func (m *merge) next() (key, value []byte, err error) {
	for len(m.open) > 0 {
		r := m.open[0]
		for _, newer := range m.open[1:] {
			if bytes.Compare(newer.key, r.key) <= 0 {
				r = newer
			}
		}
		deleted := r.deleted
		m.key, m.value = append(m.key[:0], r.key...), append(m.value[:0], r.value...)
		if err := m.skip(m.key); err != nil {
			return nil, nil, err
		}
		if !deleted {
			return m.key, m.value, nil
		}
	}
	return nil, nil, io.EOF
}

func (m *merge) close() (err error) {
	for _, r := range m.files {
		err = errors.Join(err, r.f.Close())
	}
	return err
}
