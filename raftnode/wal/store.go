package wal

import (
	"fmt"

	"github.com/wiber/wiber/raftnode/vfs"
)

// Store writes a store segment, which contains the live batches of a range of one group's entries.
// Readers can find these batches only after WAL.Commit has added the segment. If no batch is added,
// no file is created. After an error, call Abort. Only the goroutine that calls Commit may use a
// Store.
type Store struct {
	GroupRange
	w       *WAL
	seg     *segment // nil until the first batch
	f       vfs.File // nil after Finish
	frames  uint64
	records []StreamRecord
}

// StoreOverhead is the most space that a small store segment needs in addition to its batches.
const StoreOverhead = 2 * headerBytes

// NewStore begins a store segment.
func (w *WAL) NewStore(r GroupRange) *Store { return &Store{GroupRange: r, w: w} }

// Add writes batches as one frame. records describes the batches, and data holds their bytes in the
// same order. The Offset field of the records is ignored. Add syncs each frame, because one large
// sync at the end would delay the syncs of Append.
func (s *Store) Add(records []StreamRecord, data []byte) error {
	if len(records) == 0 {
		return nil
	}
	if s.seg == nil {
		if err := s.create(); err != nil {
			return fmt.Errorf("wal: create a store segment: %w", err)
		}
	}
	b := make([]byte, frameHead, frameHead+recordHead+len(data))
	b = append(appendRecordHead(b, kindBatches, s.Group, len(data)), data...)
	s.frames++
	frame{number: s.frames, synced: headerBytes}.seal(b, s.seg.life, s.seg.end)
	_, err := s.f.WriteAt(b, s.seg.end)
	if err == nil {
		err = s.f.Sync()
	}
	if err != nil {
		return fmt.Errorf("wal: write a store segment: %w", err)
	}
	at := s.seg.end + frameHead + recordHead
	for _, r := range records {
		r.Offset = at
		at += int64(r.Len)
		s.records = append(s.records, r)
	}
	s.seg.end += int64(len(b))
	return nil
}

func (s *Store) create() error {
	life, err := s.w.newLife()
	if err != nil {
		return err
	}
	s.w.lastStore++
	s.seg = &segment{number: s.w.lastStore, life: life, end: headerBytes, sealed: true, ranges: []GroupRange{s.GroupRange}}
	if s.f, err = s.w.fs.Create(s.w.path(segmentName(s.seg.number))); err != nil {
		return err
	}
	_, err = s.f.WriteAt(header{life: life, number: s.seg.number, firstFrame: 1, size: headerBytes}.encode(), 0)
	return err
}

// Finish writes the index file, and makes both files durable.
func (s *Store) Finish() error {
	if s.seg == nil {
		return nil
	}
	err := s.f.Close()
	if s.f = nil; err == nil {
		err = sortStreams(s.records, s.seg.end)
	}
	if err == nil {
		err = s.w.writeIndexFile(s.w.path(indexName(s.seg.number)), s.seg, nil, s.records)
	}
	if err != nil {
		return fmt.Errorf("wal: index %s: %w", segmentName(s.seg.number), err)
	}
	s.records = nil
	s.seg.index, err = s.w.readIndex(s.seg)
	return err
}

// Abort removes the files of a store segment that was not committed. Errors are ignored, because the
// next start removes the files too.
func (s *Store) Abort() {
	if s.f != nil {
		_ = s.f.Close()
	}
	if s.seg != nil {
		_ = s.w.fs.Remove(s.w.path(indexName(s.seg.number) + vfs.TempSuffix))
		_ = s.w.release(s.seg, nil)
	}
	s.f, s.seg = nil, nil
}
