// Package topics implements topics on replicated logs.
//
// Catalogue is the state machine of the catalogue group, which stores the topics and nodes of a
// cluster. Broker is the state machine of a data shard: it assigns offsets to published batches and
// recognises duplicates. Forwarder sends a node's requests to a group's leader, where Leader puts
// them into log entries. Reader reads the stored batches of a partition. Expiry finds the batches
// that have exceeded their topic's retention. Key compaction replaces batches by copies: see Span and
// Cleaning.
//
// All of these except Reader and Expiry are deterministic and have no goroutine, clock, lock or
// logger. For each raft group, the caller uses one lock to protect all of these objects.
//
// A publish passes through NewPublish, Forwarder.Submit, Leader.Receive, Leader.NextEntry,
// Broker.Apply on every replica, and Forwarder.Results.
//
// Invariants, each with a test of the same name:
//
//	D5Deterministic: Apply depends only on the log.
//	OnceInOrder:     the requests of a forwarding session are applied in order, each once.
//	Dense:           each offset of a partition, from the first to the next, is in exactly one row.
//	Rising:          the timestamps of a log's publishes increase.
//
// Other packages handle raft (raftnode), sockets (topics/server), files (topics/store), and the
// format of record batches (topics/batch). The format of an entry is described in
// docs/internals/formats/entry.md. Start reading at Broker.Apply.
package topics
