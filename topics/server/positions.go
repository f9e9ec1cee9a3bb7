package server

import (
	"sync/atomic"

	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// positionBytes is the memory of a reader in one partition, without its messages.
	positionBytes = 1 << 10
	// selectionBytes is the memory of one name or pattern in a request.
	selectionBytes = 256
	// positionsShare is the size of the budget Server.positions, in multiples of Options.NodeBytes.
	positionsShare = 6
)

// positions reserves memory for the partitions that a session reads. A subscription keeps it for as
// long as the client wishes, so nothing waits for this memory. It may be used concurrently.
type positions struct {
	budget *web.Budget
	bytes  atomic.Int64
}

// take reserves memory, or returns the error for the client.
func (p *positions) take(bytes int) error {
	if !p.budget.Try(int64(bytes)) {
		return wire.Errorf(wire.Busy, "the clients of this node read too many partitions for its memory (about %d at most): try again, use another node, or raise the cluster's memory",
			p.budget.Total()/positionBytes)
	}
	p.bytes.Add(int64(bytes))
	return nil
}

func (p *positions) release(bytes int) {
	p.bytes.Add(-int64(bytes))
	p.budget.Release(int64(bytes))
}

// releaseAll is called when the session has ended.
func (p *positions) releaseAll() { p.budget.Release(p.bytes.Swap(0)) }
