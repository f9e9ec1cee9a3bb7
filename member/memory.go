package member

import (
	"cmp"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/server"
)

// memory holds the memory limits, in bytes, of the parts of a node. This file is the only place
// that divides the cluster's spec.memory. The limits of queues and caches add up to at most half of
// spec.memory. The other half is left for garbage that is not collected yet, for the cleaner's
// table, and for the state (topics, message ids, producers, and the positions of subscriptions).
// The state is limited by the number of its items, not in bytes.
//
// Each part accepts a single request or entry even if it is larger than the part's limit. So,
// however low spec.memory is, any message that a topic allows can be published and read.
type memory struct {
	clients  int   // not in bytes: the number of connections, each of which counts as sessionBytes
	requests int   // unanswered requests of all clients; see server.Options.NodeBytes
	session  int   // unanswered requests of one client
	leader   int   // per group: requests waiting to be written to the log
	window   int   // per group: this node's requests that the leader has not answered
	link     int   // per node of the cluster: messages that wait to be sent to that node
	apply    int   // per group: committed entries that are not applied yet
	tail     int64 // the cache of the log's newest entries
	index    int64 // cached blocks of index files
	keys     int   // the cleaner's table, which exists only during a pass
}

// sessionBytes is the memory of an idle connection with a subscription.
const sessionBytes = 16 << 10

// leastQueue is the minimum limit for a group's queues, however many groups share the memory.
const leastQueue = 256 << 10

// divideMemory divides total, which is spec.memory, into limits. A total of 0 selects the default.
// Only link and window depend on the number of nodes; node.followPeers updates them when it changes.
func divideMemory(total v1alpha1.Size, groups, nodes int) memory {
	part := int64(cmp.Or(total, v1alpha1.DefaultMemory)) / 32
	m := memory{
		clients:  min(int(5*part)/sessionBytes, server.MaxConnections),
		requests: int(2 * part),
		session:  min(int(2*part)/8, 8<<20),
		link:     int(2*part) / nodes,
		apply:    max(int(part)/groups, leastQueue),
		tail:     part / 4,
		index:    part / 8,
		keys:     int(part),
	}
	m.leader = max(int(2*part)/groups, leastQueue)
	m.window = m.leader / nodes // a leader has room for the requests of all nodes
	return m
}
