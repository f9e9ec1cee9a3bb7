// Package group is a node's part of the cluster's raft groups.
//
// A node has a Sender for every group, which forwards requests to the group's leader. It has a
// Replica only for the groups that it holds. A Replica has the state machine, applies entries, serves
// reads, and proposes requests while this node leads. A Set has all Senders and Replicas of a node.
//
// The Sender and the Replica of a group share one mutex, which only this package locks. Callbacks of
// requests, reads and watches run after it is released. A shard's mutex is locked before the
// catalogue's.
//
// The package does not run raft (raftnode does), write files (member/internal/storage does) or start
// goroutines. Start reading at Sender.Submit, then Replica.Apply.
package group
