package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// This file has what a caller needs to replace the damaged or missing index file of a segment. The
// log can compute the rows of the entries itself, but not those of the batches: a segment records
// neither the offsets of its messages nor which of them were refused.

// Unreadable is a value of StreamRecord.Offset for messages whose position is unknown. It points at
// the head of a frame, so a reader finds a wrong checksum there.
const Unreadable = headerBytes

// Unindexed returns the segments whose index files are damaged or missing, sorted by number.
func (w *WAL) Unindexed() (list []Segment) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for i, seg := range slices.Concat(w.archive, w.segments) {
		if seg.unindexed() {
			list = append(list, seg.describe(i < len(w.archive)))
		}
	}
	slices.SortFunc(list, func(a, b Segment) int { return cmp.Compare(a.Number, b.Number) })
	return list
}

func (s *segment) unindexed() bool { return s.lost != nil || s.index != nil && s.index.aside.Load() }

// Content is the data of an entry, or of one frame of a store segment.
type Content struct {
	Group       uint64
	Term, Index uint64 // 0 in a store segment
	Pos         Pos    // where Data begins
	Data        []byte
}

// Contents calls fn with the contents of a sealed segment, in the order of the file. It leaves out
// changes of the configuration, and entries that were replaced. Content.Data is valid only during
// the call.
func (w *WAL) Contents(number uint64, fn func(Content) error) error {
	seg, err := w.sealedSegment(number)
	if err != nil {
		return err
	}
	entries, err := w.findEntries(seg)
	if err != nil {
		return err
	}
	return w.eachRecordOf(seg, func(r record) (err error) {
		if r.kind == kindBatches {
			return fn(Content{Group: r.group, Pos: Pos{number, r.off}, Data: r.body})
		}
		if r.kind != kindEntries {
			return nil
		}
		r.each(func(index uint64, at ref, term uint64) {
			if err == nil && at.entryType() == raftpb.EntryNormal && entries[r.group].has(index, at) {
				err = fn(Content{r.group, term, index, Pos{number, at.data()}, r.body[at.data()-r.off : at.end()-r.off]})
			}
		})
		return err
	})
}

func (w *WAL) sealedSegment(number uint64) (*segment, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if seg := w.segmentLocked(number); seg != nil && seg.sealed {
		return seg, nil
	}
	return nil, fmt.Errorf("wal: there is no sealed segment %d", number)
}

// eachRecordOf calls fn with all records of a sealed segment.
func (w *WAL) eachRecordOf(seg *segment, fn func(record) error) error {
	name := w.path(segmentName(seg.number))
	f, err := w.fs.OpenRead(name)
	if err != nil {
		return unreadable(name, 0, err)
	}
	defer f.Close()
	fr := &frames{r: f, life: seg.life, size: seg.end}
	for off := int64(headerBytes); off < seg.end; {
		_, b, err := fr.at(off)
		if err != nil {
			return unreadable(name, off, err)
		}
		if err := eachRecord(b[frameHead:], off+frameHead, fn); err != nil {
			return err
		}
		off += int64(len(b))
	}
	return nil
}

// foundEntries has the positions and terms of a group's entries in a segment.
type foundEntries struct {
	GroupRange
	refs  []ref // from First on; zero for an entry that the segment does not have
	terms []uint64
}

func (f *foundEntries) has(index uint64, at ref) bool {
	return f != nil && index >= f.First && index <= f.Last && f.refs[index-f.First] == at
}

// findEntries locates the entries in a segment's ranges, by group. If the segment has several
// entries with one index, the last one has replaced the others.
func (w *WAL) findEntries(seg *segment) (map[uint64]*foundEntries, error) {
	if seg.number > storeNumbers {
		return nil, nil
	}
	found := map[uint64]*foundEntries{}
	for _, r := range seg.ranges {
		n := r.Last + 1 - r.First
		if n > uint64(seg.end) {
			return nil, fmt.Errorf("wal: segment %d is too small for entries %d to %d of group %d", seg.number, r.First, r.Last, r.Group)
		}
		found[r.Group] = &foundEntries{r, make([]ref, n), make([]uint64, n)}
	}
	return found, w.eachRecordOf(seg, func(r record) error {
		if f := found[r.group]; f != nil && r.kind == kindEntries {
			r.each(func(index uint64, at ref, term uint64) {
				if index >= f.First && index <= f.Last {
					f.refs[index-f.First], f.terms[index-f.First] = at, term
				}
			})
		}
		return nil
	})
}

// Salvage returns what is left of the rows of batches in a segment's damaged index file, by their
// Offset and without their Stream. The footer may be lost, so it decodes every intact block as if
// it had such rows. The caller must therefore compare each row with the segment before using it.
func (w *WAL) Salvage(number uint64) map[int64]StreamRecord {
	seg, err := w.sealedSegment(number)
	if err != nil {
		return nil
	}
	f, err := w.fs.OpenRead(w.path(indexName(number)))
	if err != nil {
		f, err = w.fs.OpenRead(w.path(indexName(number) + damagedSuffix))
	}
	if err != nil {
		return nil
	}
	defer f.Close()
	size, _ := f.Size() // a file without a size has nothing to salvage
	rows, b := map[int64]StreamRecord{}, make([]byte, blockBytes)
	for block := range size / blockBytes {
		if readFull(f, b, block*blockBytes) != nil || !validBlock(b, seg.life, uint64(block)) {
			continue
		}
		for i := range rowsPerBlock(secBatches) {
			if r := decodeBatch(b[i*batchRow:], Stream{}); r.Count > 0 && r.Offset > Unreadable && r.Offset+int64(r.Len) <= seg.end {
				rows[r.Offset] = r
			}
		}
	}
	return rows
}

// Cover describes consecutive messages of a stream whose positions are known.
type Cover struct {
	First, Next     uint64 // the offset of the first message, and the offset after the last one
	FirstTS, LastTS uint64 // StreamRecord.TS of the first and the last row
	LastTerm        uint64
	Bytes           uint64
}

// Covers returns which messages of a stream the intact index files list, in no particular order.
func (w *WAL) Covers(s Stream) (covers []Cover, err error) {
	for _, seg := range w.searched() {
		if seg.unindexed() {
			continue
		}
		r, ok, err := seg.index.stream(s)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		last, err := seg.index.batch(r, r.at+r.n-1)
		if err != nil {
			return nil, err
		}
		covers = append(covers, Cover{r.first, r.next, r.firstTS, r.lastTS, last.Term, r.bytes})
	}
	return covers, nil
}

// RewriteIndex durably replaces the index file of a segment that Unindexed returns. The argument
// streams is as for WriteIndex. The damaged file is kept with the suffix ".damaged". After ENOSPC
// the call can be repeated.
func (w *WAL) RewriteIndex(number uint64, streams []StreamRecord) error {
	seg, err := w.sealedSegment(number)
	if err != nil {
		return err
	}
	rows, err := w.entryRows(seg)
	if err != nil {
		return err
	}
	name := indexName(number)
	if err = sortStreams(streams, seg.end); err == nil && seg.lost != nil {
		err = w.setAside(name)
	}
	if err == nil {
		err = w.writeIndexFile(w.path(name), seg, rows, streams)
	}
	if err != nil {
		return fmt.Errorf("wal: index %s: %w", segmentName(number), err)
	}
	w.pins.Lock()
	defer w.pins.Unlock()
	w.files.forget(name) // it may be open under its previous name
	w.files.forget(name + damagedSuffix)
	index, err := w.readIndex(seg)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	seg.index, seg.lost = index, nil
	return nil
}

// entryRows computes the rows of a segment's entries from its frames. They are in the same order as
// in the first index file, so the spans that point at them stay valid. An archived segment needs no
// such rows.
func (w *WAL) entryRows(seg *segment) (rows []indexed, err error) {
	w.mu.RLock()
	inLog := slices.Contains(w.segments, seg)
	w.mu.RUnlock()
	if !inLog {
		return nil, nil
	}
	entries, err := w.findEntries(seg)
	if err != nil {
		return nil, err
	}
	at := 0
	for _, l := range seg.lasts {
		row := indexed{group: l.group, last: l.last}
		if f := entries[l.group]; f != nil {
			if slices.Contains(f.refs, ref{}) {
				return nil, &CorruptError{w.path(segmentName(seg.number)), headerBytes, errors.New("an entry is missing")}
			}
			row.span = span{first: f.First, n: len(f.refs), refs: f.refs, at: at}
			at += len(f.refs)
			for i, term := range f.terms {
				if i == 0 || term != f.terms[i-1] {
					row.terms = append(row.terms, termRun{f.First + uint64(i), term})
				}
			}
		}
		rows = append(rows, row)
	}
	return rows, nil
}
