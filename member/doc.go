// Package member is one node of a cluster. It combines the replicated log (raftnode), the topics in
// it (topics), the cluster's time (timesvc) and the server for clients (topics/server).
//
// Run runs a node from startup to shutdown. Bootstrap decides how a node with an empty folder joins
// a cluster. Engine contains all the code that makes decisions, most of it in the internal packages
// layout, group, catalogue and storage. It is called by these goroutines (loops.go):
//
//	raft loop     owns the raft groups, and does not wait for writes
//	append loop   writes the log, with one fdatasync for all waiting records
//	apply loops   one per group: apply entries, answer requests, notify readers
//	settle loop   writes index files and checkpoints, frees segments, and runs transfers
//	spare loop    creates the log's next segment in advance
//
// Only the append, settle and spare loops wait for a write or a sync, and an apply loop once for
// each feature level. The raft loop reads files when it needs entries older than the log's tail in
// memory. Its inbox never blocks, and drops raft messages when it is full; so does the settle
// loop's inbox for transfers. The Host limits the queues of the apply loops. Requests and results
// from other nodes bypass the raft loop: the link's goroutine passes them to the group under
// the group's mutex. Any goroutine that delivers an answer may read the first receipt of a
// duplicate from the log.
//
// runLoops starts these loops, and node.run the other goroutines. The first error cancels all of
// them, and both functions return when every one has ended. The others are:
//
//	listeners      one each for the client, Kafka, peer and HTTP ports
//	packet reader  passes each UDP packet to the handler of its first byte, which must not block
//	clock loop     sends probes, and logs changes of the clocks
//	resolvers      one per peer with a host name: look it up for probes and gossip
//	gossip         heartbeat, check and join; its bounded queues drop packets when they are full
//	layout loop    passes changes of the nodes to links, gossip, clock, clients and node.json
//	watch loop     finds raft, append and apply loops that make no progress, for /healthz
//	load loop      samples the node's counters once a second, and publishes them in node.load
//
// Lock order, where "a > b" means that b may be locked while a is held:
//
//	group.Sender.mu of a shard > that of the catalogue
//	group.Sender.mu of the catalogue > levels.mu
//	any group.Sender.mu > starts.mu
//	catalogue.changes.mu > group.Sender.mu of the catalogue
//	node.boot.mu > Folder.mu > store.Meta.mu, which is held while node.json is written
//	group.Watch.mu > the session's mutex, so that a stopped watch sends no more notifications
//
// A Leader takes the first pair when it reads the node's catalogue. Applying a catalogue entry
// releases the catalogue's mutex before it notifies the shards. All other mutexes of this package
// and its parts are leaves, and catalogue.Copy.mu (the feed of changes) is never nested with a
// group's mutex.
//
// Before a node drains, it asks the catalogue's leader whether the cluster can keep working without
// this node (leaving.go, package leave).
//
// The package keeps these invariants (docs/internals/architecture.md), besides those of package
// storage. Each has tests that are named after it:
//
//	D3  A failed write or sync stops the node.
//	D6  A node syncs its cluster id, raft id and uid to its folder before its first vote. A node
//	    that has lost its data never votes under its previous raft id.
//
// This package does not interpret log entries (topics does) or start processes (controller does).
// Start reading at Run, then Engine.
package member
