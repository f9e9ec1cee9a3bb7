// Package kafka serves a node's topics to Kafka clients, and coordinates their consumer groups.
//
// It offers the APIs and versions in the table apis, and nothing else. Record batches pass through
// unchanged: a batch is checked once when it arrives, and a fetch sets only its base offset and
// leader epoch. The protocol is specified at https://kafka.apache.org/protocol; docs/kafka.md lists
// what differs from Kafka.
//
// Invariants, each with a test of the same name:
//
//	RequestsAreBounded:    the lengths in a request are checked before memory is allocated for them.
//	AssignmentsAreDurable: a member gets its assignment only after the log has it.
//
// Not here: offsets, deduplication and the stored state of groups (topics), and the format of
// record batches (topics/batch). Start reading at conn.readLoop, and for groups at
// Coordinator.Handle.
package kafka
