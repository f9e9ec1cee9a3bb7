// Package kafka serves a node's topics to Kafka clients, and coordinates their consumer groups.
//
// Each request has a file api_<request>.go with its versions, permission, layout and handler. The
// server offers no other requests and versions. Record batches pass through almost unchanged: a
// batch is checked once when it arrives, and a fetch sets only the batch's base offset and leader
// epoch. The protocol is specified at https://kafka.apache.org/protocol; docs/kafka.md lists what
// differs from Kafka.
//
// Each connection has two goroutines. writeLoop responds to produce requests, and readLoop to all
// others; it stops reading while the queue of produce requests is full. One groupLoop calls
// Coordinator.Tick. Coordinator.mu comes before the backend's locks and outcome.mu, so callbacks of
// the backend never take it. writers.mu comes before Coordinator.mu. All other mutexes are
// leaves.
//
// Invariants, each with a test of the same name:
//
//	RequestsAreBounded:    the lengths in a request are checked before memory is allocated for them.
//	AssignmentsAreDurable: a member of a consumer group is told its partitions only after the
//	                       assignment is in the log.
//
// Package topics assigns offsets, detects duplicates and stores the state of consumer groups.
// Package topics/batch has the format of record batches. Start reading at conn.readLoop, and for
// consumer groups at Coordinator.Handle.
package kafka
