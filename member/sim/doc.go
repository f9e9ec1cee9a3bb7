// Package sim runs whole clusters in one goroutine, with simulated time, disks that lose power, and
// a network that loses, delays, repeats and reorders messages.
//
// The nodes are real: bootstrap, engine, log, state machines, checkpoints. Only clock, disk,
// network and randomness are simulated, and one queue of events replaces the goroutines. A run with
// the same seed is exactly the same. To repeat a failed one:
//
//	make sim SEED=n
//
// Network and disks share that queue, because only a single order of all events is repeatable.
//
// A run has two phases. Faults are injected in the first. In the second they stop, and all nodes
// must converge to the same state. The checks are in checks.go. They include: each term has at most
// one leader; no node forgets its vote; replicas have the same chain hash at the same index (D5);
// an acknowledged message is in the synced logs of a majority (D1) and is stored exactly once, at
// its offset; and a read returns everything that was acknowledged before the read began. D1 to D7
// are the invariants in docs/internals/architecture.md.
//
// Some nodes start with a wrong clock, which must not affect the others. In some runs, all clocks
// are wrong by hours and are corrected one by one. The cluster's time then jumps, which must not
// make a shard forget the message ids that it uses to detect duplicates.
//
// Simulated Kafka clients take part too, but bypass the nodes' Kafka listeners. Idempotent
// producers send batches to the leaders; each batch must be stored once and in order (batches.go).
// The members of a consumer group talk to the nodes' real coordinators (consumer.go). The checks
// for the consumer group are in group.go: each generation has exactly one assignment; the
// generation number never decreases; a committed offset is never lost or replaced by an older one;
// a change of coordinator causes no rebalance; and the group becomes stable when the faults end.
//
// Other clients overwrite and delete the keys of compacted topics (keyed.go). Each node's partitions
// are compared with all messages that they ever had (history.go, replay.go). When the faults have
// ended, two passes must leave only the latest values (sweep.go).
//
// In half of the runs an operator changes the cluster's nodes (scaling.go). The checks in moves.go
// follow the layout and the configurations of all groups.
//
// Tests with planted bugs (member/sim/planted) show that the checks work: each bug must be found
// within 40 seeds.
//
// Start reading at Run.
package sim
