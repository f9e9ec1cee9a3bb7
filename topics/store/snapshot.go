package store

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics"
)

// A snapshot is read from the source's state files and written to a state file of the receiver, so
// neither holds it in memory. docs/internals/formats/transfer.md has its format.

// recordHead is the size of the two lengths before each record of a snapshot.
const recordHead = 8

// Outgoing reads a group's checkpoint as a snapshot. It keeps the files open, so later checkpoints
// do not affect it.
type Outgoing struct {
	records *merge
	offset  uint64 // position of buf in the snapshot
	buf     []byte
}

// OpenSnapshot opens the last checkpoint of a group, which must have one. Damage is reported as a
// *CorruptError, here and by Read.
func (s *State) OpenSnapshot(group uint64) (*Outgoing, error) {
	records, err := openMerge(s.fs, s.dir, s.manifests[group].Files, group)
	if err != nil {
		return nil, err
	}
	return &Outgoing{records: records}, nil
}

// Read returns up to limit bytes from an offset, and whether more follow. The bytes are valid until
// the next call. An offset below the previous one makes it read the files from the beginning.
func (o *Outgoing) Read(offset uint64, limit int) (data []byte, more bool, err error) {
	if offset < o.offset {
		if err := o.rewind(); err != nil {
			return nil, false, err
		}
	}
	for {
		if skip := min(offset-o.offset, uint64(len(o.buf))); skip > 0 {
			o.buf, o.offset = slices.Delete(o.buf, 0, int(skip)), o.offset+skip
		}
		if len(o.buf) > limit {
			return o.buf[:limit], true, nil
		}
		key, value, err := o.records.next()
		if errors.Is(err, io.EOF) {
			return o.buf, false, nil
		}
		if err != nil {
			return nil, false, err
		}
		if topics.InSnapshot(key) {
			o.buf = binary.LittleEndian.AppendUint32(o.buf, uint32(len(key)))
			o.buf = binary.LittleEndian.AppendUint32(o.buf, uint32(len(value)))
			o.buf = append(append(o.buf, key...), value...)
		}
	}
}

func (o *Outgoing) rewind() error {
	m := o.records
	for _, r := range m.files {
		*r = fileReader{path: r.path, group: r.group, file: r.file, f: r.f, sum: sha256.New(), buf: r.buf}
		if err := r.open(r.group); err != nil {
			return err
		}
	}
	o.offset, o.buf, m.open = 0, o.buf[:0], slices.Clone(m.files)
	return m.skip(nil)
}

// Close closes the files.
func (o *Outgoing) Close() {
	_ = o.records.close() // they were only read
}

// Incoming writes a snapshot to a state file. The caller must end it with Abort or State.Install.
type Incoming struct {
	s     *State
	group uint64
	w     *fileWriter // nil once the file is closed
	file  File
	rest  []byte // the beginning of a record
	sum   uint32
}

// ReceiveSnapshot creates the file for a snapshot that probably has the given level.
func (s *State) ReceiveSnapshot(group uint64, level topics.Level) (*Incoming, error) {
	w, name, err := s.create(group, level)
	if err != nil {
		return nil, err
	}
	s.incoming[name] = true
	return &Incoming{s: s, group: group, w: w, file: File{Name: name}}, nil
}

func invalid(what string) error { return fmt.Errorf("%w: %s", topics.ErrMalformed, what) }

// Write adds the next bytes of the snapshot. If they are invalid, the error is topics.ErrMalformed.
func (in *Incoming) Write(data []byte) error {
	in.sum = crc32.Update(in.sum, castagnoli, data)
	in.rest = append(in.rest, data...)
	b := in.rest
	for len(b) >= recordHead {
		k, v := binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:])
		if k > maxKeyBytes || v > topics.MaxStateValueBytes {
			return invalid("a record is too large")
		}
		if len(b) < int(recordHead+k+v) {
			break
		}
		key, value := b[recordHead:][:k], b[recordHead+k:][:v]
		if !topics.InSnapshot(key) || slices.Compare(in.w.last, key) >= 0 {
			return invalid("an unexpected record")
		}
		if err := in.w.add(key, value, false); err != nil {
			return err
		}
		b = b[recordHead+k+v:]
	}
	in.rest = append(in.rest[:0], b...)
	return nil
}

// Finish compares the snapshot with its CRC-32C, and syncs the file.
func (in *Incoming) Finish(sum uint32) error {
	if in.sum != sum || len(in.rest) > 0 {
		return invalid("its checksum is wrong")
	}
	w := in.w
	in.w, in.rest = nil, nil
	file, err := w.finish(in.file.Name)
	if err == nil {
		in.file = file
	}
	return err
}

// Size returns the size of the finished file.
func (in *Incoming) Size() int64 { return in.file.Size }

// Restore passes the records of the finished file to a function such as topics.Broker.Restore.
func (in *Incoming) Restore(restore func(next func() (key, value []byte, err error)) error) error {
	records, err := openMerge(in.s.fs, in.s.dir, []File{in.file}, in.group)
	if err != nil {
		return err
	}
	return errors.Join(restore(records.next), records.close())
}

// SetLevel gives the finished file the version of the snapshot's level, which only its last records
// reveal.
func (in *Incoming) SetLevel(level topics.Level) (err error) {
	version := level.Formats().State
	if version == max(in.file.Version, firstVersion) {
		return nil
	}
	f, err := in.s.fs.Open(vfs.Join(in.s.dir, in.file.Name))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.WriteAt([]byte{version}, int64(len(fileMagic))); err != nil {
		return err
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, io.NewSectionReader(f, 0, in.file.Size)); err != nil {
		return err
	}
	if in.file.SHA256, in.file.Version = hex.EncodeToString(sum.Sum(nil)), 0; version > firstVersion {
		in.file.Version = version
	}
	return f.Sync()
}

// Abort removes the file. It does nothing after State.Install was called.
func (in *Incoming) Abort() {
	if !in.s.incoming[in.file.Name] {
		return
	}
	delete(in.s.incoming, in.file.Name)
	if in.w != nil {
		_ = in.w.f.Close()
	}
	_ = in.s.fs.Remove(vfs.Join(in.s.dir, in.file.Name)) // if this fails, the next Save removes it
}

// Install makes a finished snapshot the checkpoint of its group, and stores the given values in the
// same step. Its errors are those of Save, but the snapshot cannot be installed again.
func (s *State) Install(in *Incoming, applied uint64, confState []byte, values map[string]any) error {
	delete(s.incoming, in.file.Name)
	m := &Manifest{Applied: applied, ConfState: confState, Files: []File{in.file}}
	return s.sweepIfFull(s.commit(map[uint64]*Manifest{in.group: m}, values))
}
