package kafka

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/web"
)

// An element of a request can have two bytes, and becomes structs of hundreds: in the request, in
// the response, and in between. The budget Server.decoded counts these until the response is
// encoded.

const (
	// elementBytes is the memory of one element, and configuredBytes that of one whose response
	// lists the settings of a topic.
	elementBytes    = 384
	configuredBytes = 24 << 10
	// unreservedBytes is how much memory a request may use without a reservation.
	unreservedBytes = 64 << 10
	// yieldEvery is how often a waiting fetch checks whether other requests need its memory.
	yieldEvery = 100 * time.Millisecond
)

// reserveElements reserves the memory for a request that is about to be decoded.
func (c *conn) reserveElements(ctx context.Context, h header, elements int) error {
	bytes := elements * cmp.Or(apis[c.api].elementBytes, elementBytes)
	if c.api != kmsg.Produce { // Server.arriving and Server.requests count the bytes of batches
		bytes += 2 * h.size
	}
	return c.reserve(ctx, bytes)
}

// reserveConfigs adds the memory for the settings of n topics or brokers to the current request.
func (c *conn) reserveConfigs(ctx context.Context, n int) error {
	return c.reserve(ctx, int(c.structs.Held())+n*configuredBytes)
}

// reserve makes sure that at least this much is reserved for the current request.
func (c *conn) reserve(ctx context.Context, bytes int) error {
	if bytes <= unreservedBytes {
		return nil
	}
	return c.structs.Grow(ctx, int64(bytes)-c.structs.Held())
}

// isWanted reports whether other requests wait for memory that the current request holds, or for
// the budget from which the caller holds more, which may be nil. Any goroutine may call it.
func (c *conn) isWanted(budget *web.Budget) bool {
	return budget != nil && budget.Wanted() || c.incoming.Wanted() || c.structs.Wanted()
}
