package wal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"go.etcd.io/raft/v3/raftpb"
)

// The layout of a segment; see docs/internals/formats/wal.md. All numbers are little endian.
const (
	formatVersion = 1
	segmentMagic  = "WIBERWAL"
	blockBytes    = 4096
	headerBytes   = blockBytes // a segment's header has a block of its own
	frameHead     = 32         // bytes before a frame's payload
	recordHead    = 16         // bytes before a record's body: kind, three zero bytes, count, group
	stateBytes    = 24         // bytes of a hard state: term, vote, commit
	entryHead     = 16         // bytes before an entry's data: checksum, one field for size and type, term
	sizeBits      = 30         // an entry's size takes the low 30 bits of a 32-bit field, its type the rest

	// MaxFrameBytes is the maximum size of a frame's payload, and therefore of one Append.
	MaxFrameBytes = 256 << 20
	// maxSegmentBytes is small enough that every offset in a segment fits in 32 bits.
	maxSegmentBytes = 1 << 30
)

// Kinds of records.
const (
	kindState   = 1 // a group's hard state
	kindEntries = 2 // entries; they replace all existing entries from their first index on
	kindBatches = 4 // batches of messages in a store segment; the record's count is their size in bytes
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var le = binary.LittleEndian

// header is the first block of a segment. It seals the previous segment by recording where that
// segment ends.
type header struct {
	life, number uint64
	prevLife     uint64 // life of the previous segment; 0 if this is the first segment
	prevEnd      int64  // end of the valid frames in the previous segment
	firstFrame   uint64 // the number of the first frame in this segment
	start        uint64 // Options.Start of the process that created the segment
	size         int64  // size of the file at creation; a sealed segment's file may be shorter
	version      uint32 // format version; set by decodeHeader and ignored by encode
	// rebuilt is set if recoverHeader has rebuilt the header from index files. The fields firstFrame,
	// start and size are then unknown.
	rebuilt bool
}

func (h header) encode() []byte {
	b := make([]byte, headerBytes)
	copy(b, segmentMagic)
	le.PutUint32(b[8:], formatVersion)
	le.PutUint64(b[16:], h.life)
	le.PutUint64(b[24:], h.number)
	le.PutUint64(b[32:], h.prevLife)
	le.PutUint64(b[40:], uint64(h.prevEnd))
	le.PutUint64(b[48:], h.firstFrame)
	le.PutUint64(b[56:], h.start)
	le.PutUint64(b[64:], uint64(h.size))
	le.PutUint32(b[headerBytes-4:], crc32.Checksum(b[:headerBytes-4], castagnoli))
	return b
}

// errVersion is converted to a VersionError by the caller, which knows the file name.
var errVersion = errors.New("unknown format version")

func decodeHeader(b []byte) (header, error) {
	var h header
	if len(b) < headerBytes {
		return h, errors.New("the file is shorter than its header")
	}
	if string(b[:8]) != segmentMagic {
		return h, errors.New("no segment header")
	}
	if crc32.Checksum(b[:headerBytes-4], castagnoli) != le.Uint32(b[headerBytes-4:]) {
		return h, errors.New("the header's checksum is wrong")
	}
	if h.version = le.Uint32(b[8:]); h.version != formatVersion {
		return h, errVersion
	}
	h.life = le.Uint64(b[16:])
	h.number = le.Uint64(b[24:])
	h.prevLife = le.Uint64(b[32:])
	h.prevEnd = int64(le.Uint64(b[40:]))
	h.firstFrame = le.Uint64(b[48:])
	h.start = le.Uint64(b[56:])
	h.size = int64(le.Uint64(b[64:]))
	if h.life == 0 || h.number == 0 || h.firstFrame == 0 || h.size < headerBytes {
		return h, errors.New("the header has an invalid value")
	}
	return h, nil
}

// frame holds the fields of a frame's head.
type frame struct {
	number uint64
	synced int64 // the segment was synced up to this offset before the frame was written
	length int
}

// seal fills in the frame head at the start of b, which already contains the payload. The checksum
// also covers the segment's life and the frame's offset, so a frame that was copied or written to
// the wrong place is invalid.
func (fr frame) seal(b []byte, life uint64, off int64) {
	le.PutUint32(b[4:], uint32(len(b)-frameHead))
	le.PutUint64(b[8:], life)
	le.PutUint64(b[16:], fr.number)
	le.PutUint64(b[24:], uint64(fr.synced))
	le.PutUint32(b, frameCRC(b, life, off))
}

// frameCRC includes the segment's life and the frame's offset, so that a frame is invalid at any
// other place.
func frameCRC(b []byte, life uint64, off int64) uint32 {
	var seed [16]byte
	le.PutUint64(seed[:], life)
	le.PutUint64(seed[8:], uint64(off))
	crc := crc32.Update(0, castagnoli, seed[:])
	return crc32.Update(crc, castagnoli, b[4:])
}

// parseHead decodes a frame's head without verifying the checksum. room is the number of bytes from
// the start of the frame to the end of the segment.
func parseHead(b []byte, life uint64, off, room int64) (frame, error) {
	if le.Uint64(b[8:]) != life {
		return frame{}, errors.New("the frame belongs to a previous use of the segment")
	}
	n := int64(le.Uint32(b[4:]))
	if n > MaxFrameBytes || n > room-frameHead {
		return frame{}, fmt.Errorf("a frame of %d bytes does not fit", n)
	}
	fr := frame{number: le.Uint64(b[16:]), synced: int64(le.Uint64(b[24:])), length: int(n)}
	if fr.synced < headerBytes || fr.synced > off {
		return frame{}, errors.New("the synced position is outside the written data")
	}
	return fr, nil
}

// appendState and appendEntries encode one record.
func appendState(b []byte, group uint64, hs *raftpb.HardState) []byte {
	b = appendRecordHead(b, kindState, group, 0)
	b = le.AppendUint64(b, hs.GetTerm())
	b = le.AppendUint64(b, hs.GetVote())
	return le.AppendUint64(b, hs.GetCommit())
}

func appendEntries(b []byte, group uint64, entries []*raftpb.Entry) []byte {
	b = appendRecordHead(b, kindEntries, group, len(entries))
	b = le.AppendUint64(b, entries[0].GetIndex())
	for _, e := range entries {
		at := len(b)
		b = le.AppendUint32(b, 0)
		b = le.AppendUint32(b, uint32(len(e.GetData()))|uint32(e.GetType())<<sizeBits)
		b = le.AppendUint64(b, e.GetTerm())
		b = append(b, e.GetData()...)
		le.PutUint32(b[at:], entryCRC(b[at:], group, e.GetIndex()))
	}
	return b
}

func appendRecordHead(b []byte, kind byte, group uint64, count int) []byte {
	b = append(b, kind, 0, 0, 0)
	b = le.AppendUint32(b, uint32(count))
	return le.AppendUint64(b, group)
}

// entryCRC returns the checksum of an entry, its group and its index, so that the entry can be
// verified without its frame. b starts at the entry's head.
func entryCRC(b []byte, group, index uint64) uint32 {
	var seed [16]byte
	le.PutUint64(seed[:], group)
	le.PutUint64(seed[8:], index)
	crc := crc32.Update(0, castagnoli, seed[:])
	return crc32.Update(crc, castagnoli, b[4:])
}

// record is one decoded record of a payload. To iterate over its entries, use record.each.
type record struct {
	kind               byte
	group              uint64
	term, vote, commit uint64 // set if the record is a hard state
	first              uint64 // index of the first entry
	count              int
	body               []byte // the entries, or the batches
	off                int64  // offset of body in the segment
}

var errRecord = errors.New("a record extends past its frame")

// eachRecord calls fn for each record in a payload that starts at offset off in its segment. It
// never allocates memory based on a length read from the payload, because that length may be
// damaged.
func eachRecord(payload []byte, off int64, fn func(record) error) error {
	for len(payload) > 0 {
		if len(payload) < recordHead {
			return errRecord
		}
		r := record{kind: payload[0], count: int(le.Uint32(payload[4:])), group: le.Uint64(payload[8:])}
		if !bytes.Equal(payload[1:4], []byte{0, 0, 0}) {
			return errors.New("a record has an unknown flag")
		}
		payload, off = payload[recordHead:], off+recordHead
		n, err := r.decode(payload, off)
		if err != nil {
			return err
		}
		if err := fn(r); err != nil {
			return err
		}
		payload, off = payload[n:], off+int64(n)
	}
	return nil
}

// decode reads the part of a record that follows the head, and returns the length of that part.
func (r *record) decode(b []byte, off int64) (int, error) {
	switch r.kind {
	case kindState:
		if len(b) < stateBytes || r.count != 0 {
			return 0, errRecord
		}
		r.term = le.Uint64(b)
		r.vote = le.Uint64(b[8:])
		r.commit = le.Uint64(b[16:])
		return stateBytes, nil
	case kindBatches:
		if len(b) < r.count {
			return 0, errRecord
		}
		r.body, r.off = b[:r.count], off
		return r.count, nil
	case kindEntries:
		if len(b) < 8 {
			return 0, errRecord
		}
		r.first = le.Uint64(b)
		r.body = b[8:]
		r.off = off + 8
		if r.count == 0 || r.first == 0 || r.first+uint64(r.count) < r.first {
			return 0, errors.New("a record's entries have no valid index")
		}
		n := 0
		for range r.count {
			if len(r.body)-n < entryHead {
				return 0, errRecord
			}
			size := int(le.Uint32(r.body[n+4:]) & (1<<sizeBits - 1))
			if len(r.body)-n-entryHead < size {
				return 0, errRecord
			}
			n += entryHead + size
		}
		r.body = r.body[:n]
		return 8 + n, nil
	}
	return 0, fmt.Errorf("a record has the unknown kind %d", r.kind)
}

// each calls fn with each entry's reference and term.
func (r record) each(fn func(index uint64, ref ref, term uint64)) {
	n := 0
	for i := range r.count {
		sizeType := le.Uint32(r.body[n+4:])
		fn(r.first+uint64(i), ref{off: uint32(r.off) + uint32(n), sizeType: sizeType}, le.Uint64(r.body[n+8:]))
		n += entryHead + int(sizeType&(1<<sizeBits-1))
	}
}

// ref is the location of an entry in its segment. For segments without an index file, the log keeps
// these 8 bytes per entry in memory.
type ref struct {
	off      uint32 // offset of the entry's head
	sizeType uint32
}

func (r ref) size() int   { return int(r.sizeType & (1<<sizeBits - 1)) }
func (r ref) end() int64  { return int64(r.off) + entryHead + int64(r.size()) }
func (r ref) data() int64 { return int64(r.off) + entryHead }

func (r ref) entryType() raftpb.EntryType { return raftpb.EntryType(r.sizeType >> sizeBits) }

// decodeEntry verifies and decodes a single entry. The entry's data aliases b.
func decodeEntry(b []byte, r ref, group, index uint64) (*raftpb.Entry, error) {
	if le.Uint32(b[4:]) != r.sizeType || entryCRC(b, group, index) != le.Uint32(b) {
		return nil, fmt.Errorf("the checksum of entry %d of group %d is wrong", index, group)
	}
	term, typ := le.Uint64(b[8:]), r.entryType()
	e := &raftpb.Entry{Term: &term, Index: &index, Type: &typ}
	if data := b[entryHead:]; len(data) > 0 {
		e.Data = data[:len(data):len(data)]
	}
	return e, nil
}

// frames reads the frames of a segment one after the other.
type frames struct {
	r      io.ReaderAt
	life   uint64
	size   int64  // size of the segment's file
	off    int64  // offset of the next frame
	number uint64 // number of the next frame
	synced int64  // the largest synced-through offset among the frames that next has returned
	// traces is set if frames.behind finds a frame head that contains the segment's life, even if
	// that frame is invalid.
	traces bool

	buf    []byte // the part of the file that was read last; it starts at bufOff
	bufOff int64
	ahead  int // the minimum number of bytes to read from the file at once; 0 means windowBytes
}

const windowBytes = 1 << 20

// errFrame explains why the bytes at an offset are not a valid frame.
type errFrame struct{ reason error }

func (e errFrame) Error() string { return e.reason.Error() }

// next returns the next frame's payload and its offset. It returns an errFrame if there is no valid
// frame at this position; any other error is a read error. The payload is valid until the next
// call.
func (f *frames) next() (payload []byte, off int64, err error) {
	fr, b, err := f.at(f.off)
	if err != nil {
		return nil, 0, err
	}
	if fr.number != f.number {
		return nil, 0, errFrame{fmt.Errorf("found frame %d instead of frame %d", fr.number, f.number)}
	}
	off = f.off + frameHead
	f.off += int64(len(b))
	f.number++
	f.synced = max(f.synced, fr.synced)
	return b[frameHead:], off, nil
}

// at reads and verifies the frame at an offset. It returns the decoded head, and the bytes of the
// whole frame, including the head.
func (f *frames) at(off int64) (frame, []byte, error) {
	room := f.size - off
	if room < frameHead {
		return frame{}, nil, errFrame{errors.New("no room for a frame")}
	}
	b, err := f.window(off, frameHead)
	if err != nil {
		return frame{}, nil, err
	}
	fr, err := parseHead(b, f.life, off, room)
	if err != nil {
		return frame{}, nil, errFrame{err}
	}
	if b, err = f.window(off, frameHead+fr.length); err != nil {
		return frame{}, nil, err
	}
	if frameCRC(b, f.life, off) != le.Uint32(b) {
		return frame{}, nil, errFrame{errors.New("the frame's checksum is wrong")}
	}
	return fr, b, nil
}

// window returns n bytes at off. The range must be within the file.
func (f *frames) window(off int64, n int) ([]byte, error) {
	if off < f.bufOff || off+int64(n) > f.bufOff+int64(len(f.buf)) {
		want := int(min(int64(max(n, cmp.Or(f.ahead, windowBytes))), f.size-off))
		if cap(f.buf) < want {
			f.buf = make([]byte, want)
		}
		f.buf, f.bufOff = f.buf[:want], off
		if err := readFull(f.r, f.buf, off); err != nil {
			f.buf = f.buf[:0]
			return nil, err
		}
	}
	return f.buf[off-f.bufOff:][:n], nil
}

// behind searches for valid frames after the first invalid one; from is that frame's offset. The
// length in an invalid frame cannot be trusted, so the next frame cannot be located from it.
// Instead, behind searches for the 8 bytes of the segment's life, which every frame head contains,
// and tries to read a frame at each match. It returns the number of valid frames, the largest
// synced-through among them, and the offset after the last non-zero byte.
func (f *frames) behind(from int64) (count int, synced, used int64, err error) {
	var life [8]byte
	le.PutUint64(life[:], f.life)
	used = from
	chunk := make([]byte, min(windowBytes, max(f.size-from, 0)))
	for off := from; off < f.size; {
		b := chunk[:min(int64(len(chunk)), f.size-off)]
		if err := readFull(f.r, b, off); err != nil {
			return 0, 0, 0, err
		}
		if n := len(bytes.TrimRight(b, "\x00")); n > 0 {
			used = off + int64(n)
		}
		next := off + int64(len(b))
		if next < f.size {
			next -= int64(len(life)) - 1 // overlap the chunks, in case the 8 bytes of life cross a boundary
		}
		for p := 0; ; p++ {
			i := bytes.Index(b[p:], life[:])
			if i < 0 {
				break
			}
			p += i
			start := off + int64(p) - 8
			if start < from {
				continue
			}
			f.traces = true
			fr, _, err := f.at(start)
			var bad errFrame
			switch {
			case err == nil:
				count++
				synced = max(synced, fr.synced)
			case !errors.As(err, &bad):
				return 0, 0, 0, err
			}
		}
		off = next
	}
	return count, synced, used, nil
}
