package wal

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

// Pos is a position in the log: the number of a segment, and an offset in its file. The Pos of an
// entry is where the entry's data begins.
type Pos struct {
	Segment uint64 `json:"segment"`
	Offset  int64  `json:"offset"`
}

// Record is what Append writes for one group: a new hard state, entries, or both. HardState is nil
// if it has not changed. The indexes of the entries must be consecutive. If the group already has
// an entry at the first of these indexes, that entry and all later ones are replaced. The WAL keeps
// the entries: they must not be modified afterwards.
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
	// Rand generates each segment's life, the random number that identifies its file. Both Append
	// and Store.Add read from it, and they run in different goroutines. Default: crypto/rand.
	Rand io.Reader
	// SegmentBytes is the full size of a segment. After the node starts, PrepareSpare creates
	// smaller files at first, and doubles their size until it reaches SegmentBytes. Larger segments
	// mean fewer checkpoints, but more entries to apply at startup. Default: 64 MiB.
	SegmentBytes int64
	// FirstSegmentBytes is the size of segments that Open or Append create when no spare is ready. (A
	// spare is the file that PrepareSpare prepares in advance for the next segment.) Default: 4 MiB.
	FirstSegmentBytes int64
	// TailBytes limits the memory for the newest entries of all groups. Older ones are
	// read from disk. Default: 32 MiB.
	TailBytes int64
	// IndexCacheBytes limits the memory for blocks of index files. Default: 8 MiB.
	IndexCacheBytes int64
	// Mono is the monotonic clock that measures how long syncs take (see WAL.SyncTimes). Default: a
	// clock that does not advance.
	Mono func() time.Duration
	// Start is the start number of the running node. It is written to the header of each new
	// segment, where LastStart finds it.
	Start uint64
	// Newest is the highest segment number that was passed to Begun in earlier runs, or 0 if it is
	// unknown. If the log ends before that segment, files have been lost, and Open returns an
	// error.
	Newest uint64
	// Begun is called with the number of each new segment, after the segment's file name has become
	// durable and before any frame is written to it. Begun must store the number durably, so that
	// the next Open can be given it as Newest. If Begun returns an error other than ENOSPC, the log
	// cannot be written any more. Begun may be nil.
	Begun func(segment uint64) error
	// Snapshots lists, for each group that was ever restored from a snapshot, the latest such
	// snapshot.
	Snapshots []Snapshot
	// CheckFrom is the first segment whose entries may have to be applied again, or 0. Open verifies
	// all blocks of the index files from this segment on, so that it scans a segment instead of
	// relying on a damaged file. In older index files, it verifies only the blocks that it needs.
	CheckFrom uint64
	// Unfit reports whether an existing file must not become a new segment, because a write to it can
	// fail on a full disk. It gets the file's path, and may be nil.
	Unfit func(path string) bool
	// ReadOnly opens the log without changing any files. Append and Idle return
	// ErrReadOnly.
	ReadOnly bool
}

// CorruptError means that a file of the log is damaged or missing. If Open returns it, no file was
// changed, and the node must not vote in raft elections, because it may have lost entries or an
// earlier vote.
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
	TornBytes  int64  // size of what an interrupted write left after End, up to its last non-zero byte
	TornFrames int    // valid frames that were dropped because they follow an incomplete one
	Synced     Pos    // everything before this position is known to have been synced
	End        Pos    // the end of the log
	Groups     []GroupRange
	// DamagedIndexes are index files that could not be used. Their segments were scanned instead.
	// Unless the log is ReadOnly, the files were renamed with the suffix ".damaged".
	DamagedIndexes []*CorruptError
	// DamagedSegments are segments that are missing or have a damaged header. They stay in the log,
	// because their index files still say what they contained.
	DamagedSegments []*CorruptError
}

// GroupRange is the range of a group's entries in the log or in a segment.
type GroupRange struct {
	Group uint64 `json:"group"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"` // less than First if the range is empty
}

// Sealed is a sealed segment without an index file. The index file can be written once every group
// in Groups has applied its entries up to GroupRange.Last.
type Sealed struct {
	Number uint64
	Groups []GroupRange // the range of each group's entries in the segment, sorted by group
}

// IndexName returns the name that the segment's index file will have.
func (s Sealed) IndexName() string { return indexName(s.Number) }

// Stream identifies a partition of a topic.
type Stream struct {
	UID       uint64
	Partition uint32
}

// StreamRecord is a row of an index file. It describes one or more adjacent batches, which this
// package treats as one batch. Together they hold Count messages. Base is the offset of the first
// message, and TS is the timestamp of the last one. The batches come from the raft entry (Term,
// Index), and occupy Len bytes at the byte position Offset of their segment.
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
