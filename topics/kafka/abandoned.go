package kafka

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

// A client that gives up on a request closes its connection, and continues on a new one. The server
// may read the old request only afterwards: the node has stalled, the request has waited behind
// another one, or the network has delayed it. Kafka's protocol has nothing that orders the two
// connections. So the server drops a write if its connection has ended.

// abandoned reports whether the server must drop the current request, and close the connection. For
// Produce, see conn.abandonedProduce.
func (c *conn) abandoned() bool {
	return apis[c.api].dropAbandoned && access.Ended(c.nc)
}

// writers remembers which connections have written, by their access.Number.
type writers struct {
	producer atomic.Uint64 // the newest connection that has produced

	// mu is held from the check of a connection until the coordinator has its request. So a later
	// request, which the client sends after closing that connection, cannot get ahead. mu comes
	// before Coordinator.mu.
	mu         sync.Mutex
	committers map[uint64]uint64 // the connection of the last commit, by the hash of group and partition
}

const (
	// maxCommitters limits the entries of writers.committers. One request may add half of them.
	maxCommitters = 1 << 15
	// awaitEnd is how long a commit waits for the end of its connection, if a newer connection has
	// committed in one of its partitions. After a network has healed, the end of a connection can
	// arrive a round trip later than its data.
	awaitEnd = 250 * time.Millisecond
	// checkProducerEvery limits the system calls that check a producer's connection. No client gives
	// up on a request this quickly.
	checkProducerEvery = 100 * time.Millisecond
)

var committerSeed = maphash.MakeSeed()

// commitKeys returns the keys of a request in writers.committers. It returns none for a request that
// is not a commit.
func commitKeys(req kmsg.Request) (keys []uint64) {
	if req, ok := req.(*kmsg.OffsetCommitRequest); ok {
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				keys = append(keys, maphash.Comparable(committerSeed, groupPartition{req.Group, partitionKey{t.Topic, p.Partition}}))
			}
		}
	}
	return keys[:min(len(keys), maxCommitters/2)]
}

// overtaken reports whether a newer connection has made the last commit for one of the keys.
func (w *writers) overtaken(keys []uint64, number uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(keys, func(key uint64) bool { return w.committers[key] > number })
}

func (w *writers) recordLocked(keys []uint64, number uint64) {
	if w.committers == nil || len(w.committers)+len(keys) > maxCommitters {
		w.committers = map[uint64]uint64{}
	}
	for _, key := range keys {
		w.committers[key] = number
	}
}

// handOver calls Coordinator.Handle unless the request is abandoned, and reports whether it has.
func (c *conn) handOver(ctx context.Context, req kmsg.Request, reply func(kmsg.Response)) bool {
	w, keys, number := &c.writers, commitKeys(req), access.Number(c.nc)
	if len(keys) > 0 && w.overtaken(keys, number) {
		timer := c.o.Clock.NewTimer(awaitEnd)
		defer timer.Stop()
		select {
		case <-timer.C():
		case <-ctx.Done():
			return false
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.abandoned() {
		return false
	}
	w.recordLocked(keys, number)
	c.coordinator.Handle(req, c.client, reply)
	return true
}

// abandonedProduce reports whether the server must drop a produce request, and close the
// connection. Producers may also close their connection because they do not wait for responses. So
// a request is dropped only if it asks for a response, and a newer connection has produced.
func (c *conn) abandonedProduce(req *kmsg.ProduceRequest) bool {
	number, newest := access.Number(c.nc), c.writers.producer.Load()
	for number > newest && !c.writers.producer.CompareAndSwap(newest, number) {
		newest = c.writers.producer.Load()
	}
	if number >= newest || req.Acks == 0 {
		return false
	}
	now := c.o.Clock.Mono()
	if now < c.checkAt {
		return false
	}
	c.checkAt = now + checkProducerEvery
	return access.Ended(c.nc)
}
