package wal

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// Pos is a position in the log: the number of a segment, and an offset in its
// file. The Pos of an entry is that of its data.
type Pos struct {
	Segment uint64 `json:"segment"`
	Offset  int64  `json:"offset"`
}

// Record has a new hard state of a group, entries, or both. HardState is nil if it
// has not changed. The indexes of the entries must be consecutive. If the first one
// is not above the group's last index, the existing entries from that index on are
// replaced. The WAL keeps the entries: they must not be modified afterwards.
type Record struct {
	Group     uint64
	HardState *raftpb.HardState
	Entries   []*raftpb.Entry
}

// Options configure a log. Zero values mean the defaults.
type Options struct {
	// FS is the file system. Default: vfs.OS{}.
	FS vfs.FS
	// Dir is the folder of the log. Open creates it if it does not exist.
	Dir string
	// Rand generates each segment's life, the random number that identifies its file. Append and
	// Store both read it. Default: crypto/rand.
	Rand io.Reader
	// SegmentBytes is the size of the segments that PrepareSpare creates, except for the first ones
	// after a start, which are smaller. Larger segments mean fewer checkpoints, but more entries to
	// apply at startup. Default: 64 MiB.
	SegmentBytes int64
	// FirstSegmentBytes is the size of segments that Open or Append create when no spare is ready. (A
	// spare is the file that PrepareSpare prepares in advance for the next segment.) Default: 4 MiB.
	FirstSegmentBytes int64
	// TailBytes limits the memory for the newest entries of all groups. Older ones are
	// read from disk. Default: 32 MiB.
	TailBytes int64
	// IndexCacheBytes limits the memory for blocks of index files. Default: 8 MiB.
	IndexCacheBytes int64
	// Mono is the clock for SyncTimes. Default: a clock that does not advance.
	Mono func() time.Duration
	// Start is the number of this start of the node (see LastStart). It is written to
	// each new segment.
	Start uint64
	// Newest is the highest segment number that was passed to Begun, 0 if it is unknown.
	// If the log ends before that segment, its end is missing, and Open returns an error.
	Newest uint64
	// Begun is called with the number of each new segment, after the segment's file name has become
	// durable and before any frame is written to it. Begun must store the number durably. If it
	// returns an error other than ENOSPC, the log cannot be written any more. It may be nil.
	Begun func(segment uint64) error
	// Snapshots has the last snapshot that each group was restored from.
	Snapshots []Snapshot
	// ReadOnly opens the log without changing any files. Append and Idle return
	// ErrReadOnly.
	ReadOnly bool
}

// CorruptError means that a file of the log is damaged or missing. If Open returns
// it, no file was changed, and the node must not vote.
type CorruptError struct {
	Segment string // the file's path
	Offset  int64  // offset of the first invalid frame, entry or block
	Err     error
}

// Error implements error.
func (e *CorruptError) Error() string {
	return fmt.Sprintf("wal: %s is damaged at offset %d: %v", e.Segment, e.Offset, e.Err)
}

// Unwrap returns the reason.
func (e *CorruptError) Unwrap() error { return e.Err }

// VersionError means that a file was written by another version of Wiber.
type VersionError struct {
	File    string
	Version uint32
}

// Error implements error.
func (e *VersionError) Error() string {
	return fmt.Sprintf("wal: %s has format version %d, which this version of Wiber does not support: use the version that wrote it", e.File, e.Version)
}

// ErrReadOnly means that the log was opened with Options.ReadOnly.
var ErrReadOnly = errors.New("wal: the log is open for reading only")

// ErrTooLarge means that an append exceeds MaxFrameBytes. Nothing was written.
var ErrTooLarge = errors.New("wal: append exceeds the maximum frame size")

// Recovery describes the log that Open has read.
type Recovery struct {
	Segments   int    // segments on disk, not counting the one that Open creates
	Indexed    int    // segments that were not scanned because they have an index file
	Frames     uint64 // valid frames read
	TornBytes  int64  // bytes from the end of the log to the last non-zero byte after it
	TornFrames int    // valid frames that were dropped because they follow an incomplete one
	Synced     Pos    // the largest synced-through: everything before it was durable
	End        Pos    // the end of the log
	Groups     []GroupRange
	// DamagedIndexes are index files that could not be used. Their segments were scanned instead.
	// Unless the log is ReadOnly, the files were renamed with the suffix ".damaged".
	DamagedIndexes []*CorruptError
	// DamagedSegments are segments that are missing or have a damaged header. They are still part of
	// the log, because their index files describe them.
	DamagedSegments []*CorruptError
}

// GroupRange is the range of a group's entries in the log or in a segment.
type GroupRange struct {
	Group uint64 `json:"group"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"` // less than First if the range is empty
}

// Sealed is a sealed segment without an index file. The index file can be created when each group
// has applied its entries up to the Last of its range in Groups.
type Sealed struct {
	Number uint64
	Groups []GroupRange // the segment's entries, sorted by group
}

// IndexName returns the name that the segment's index file will have.
func (s Sealed) IndexName() string { return indexName(s.Number) }

// Stream identifies a partition of a topic.
type Stream struct {
	UID       uint64
	Partition uint32
}

// StreamRecord is a row of an index file. It describes one or more adjacent batches, which this
// package treats as one batch. Together they hold Count messages, of which the first has the offset
// Base and the last has the timestamp TS. They come from the raft entry (Term, Index), and occupy
// Len bytes at the byte position Offset of their segment.
type StreamRecord struct {
	Stream
	Base        uint64
	Count       uint32
	TS          uint64
	Term, Index uint64
	Offset      int64
	Len         uint32
}

// Next returns the offset after the batch.
func (r StreamRecord) Next() uint64 { return r.Base + uint64(r.Count) }

// Located is a StreamRecord with its position in the log.
type Located struct {
	StreamRecord
	Pos Pos
}
