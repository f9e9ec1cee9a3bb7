// Package member is one node of a cluster. It combines the replicated log (raftnode), the topics in
// it (topics), the cluster's time (timesvc) and the server for clients (topics/server).
//
// Run runs a node from startup to shutdown. Bootstrap decides how a node with an empty folder joins
// a cluster. Engine contains all the code that makes decisions. It is called by these goroutines
// (loops.go):
//
//	raft loop     owns the raft groups, and does not wait for writes
//	append loop   writes the log, with one fdatasync for all waiting records
//	apply loops   one per group: apply entries, answer requests, notify readers
//	settle loop   writes index files and checkpoints, frees segments, and runs transfers
//	spare loop    creates the log's next segment in advance
//
// Before a node drains, it asks the catalogue's leader whether the cluster can keep working without
// this node (leaving.go, package leave).
//
// The package keeps these invariants (docs/internals/architecture.md). Each has tests that are
// named after it:
//
//	D2  A checkpoint is saved only after the log on disk records that all entries in the
//	    checkpoint are committed. The state files are written first, then the manifest of all
//	    groups. Old files are removed last.
//	D3  A failed write or sync stops the node.
//	D6  A node syncs its cluster id, raft id and uid to its folder before its first vote. A node
//	    that has lost its data never votes under its previous raft id.
//
// This package does not interpret log entries (topics does) or start processes (controller does).
// Start reading at Run, then Engine.
package member
