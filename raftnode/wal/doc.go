// Package wal stores the entries and hard states of a node's raft groups on disk.
//
// All groups share one log. Append writes the waiting records as one frame, and is
// the only call that waits for the disk. When it returns nil, the entries survive a
// power failure. After an error the process must exit, because the content of the
// disk is unknown.
//
// Open recovers the log (see recover.go). It never moves, truncates or deletes data that it cannot
// read. If it finds damage, it returns a *CorruptError with the segment and the offset. Group
// implements raft's Storage. ReadAt, FindTime and Scan serve readers of messages, from the log and
// from the index files of sealed segments. Check finds damage in files that do not change any more.
//
// Commit frees segments. It also adds store segments, into which the live batches of the freed
// segments have been copied (see archive.go). The caller decides which batches are live.
//
// Readers share WAL.pins, and Commit takes it exclusively to free segments. It comes before WAL.mu
// and the caller's locks. WAL.mu is not held during a write, a sync or a read. WAL.appendMu is held
// during an append and comes before WAL.mu. WAL.spareMu is held while a segment is created, and
// fileCache.mu while a file is opened. Any write may take the mutex of vfs.Reserve, which is a leaf.
//
// Invariants, each with a test of the same name:
//
//	Durable:    after a crash, the log has all entries that Append has acknowledged,
//	            in order, and no others.
//	Contiguous: a group's entry indexes have no gap.
//	D4Damage:   Open fails if a byte was changed in a synced part of the log. A part
//	            counts as synced if the synced-through field of a later frame covers it.
//	NoPread:    in steady state, raft's reads are served from memory, not from disk.
//
// Not here: replication (raftnode), the meaning of entries (topics), the folder's lock
// (member). The format is described in docs/internals/formats/wal.md. Start reading at WAL.Append.
package wal
