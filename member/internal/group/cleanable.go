package group

import "github.com/wiber/wiber/topics"

// Cleanable is a shard as the cleaner sees it. Its methods are documented in clean.Shard.
type Cleanable struct{ g *Replica }

// Cleanable returns the cleaner's view of a shard.
func (g *Replica) Cleanable() Cleanable { return Cleanable{g} }

func (c Cleanable) Term() uint64 {
	if s := c.g.State(); s.Proposing {
		return s.Term
	}
	return 0
}

func (c Cleanable) NoSpace() bool { return c.g.Status().NoSpace }

func (c Cleanable) Cleaning(s topics.Stream) topics.Cleaning {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.g.broker.Cleaning(s)
}

func (c Cleanable) Ages(ageUS uint64) (ts, elapsedUS uint64) {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.g.leader.Ages(ageUS)
}

func (c Cleanable) ReadRanges(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	ranges, err := c.g.reader.ReadRanges(s, from, maxBytes)
	return ranges, c.g.o.ReadFailed(c.g.id, err)
}

func (c Cleanable) ReadBack(s topics.Stream, before uint64, maxBytes int) ([]topics.StoredBatch, error) {
	batches, err := c.g.reader.ReadBack(s, before, maxBytes)
	return batches, c.g.o.ReadFailed(c.g.id, err)
}

func (c Cleanable) OffsetAt(s topics.Stream, ts uint64) (uint64, error) {
	offset, err := c.g.reader.OffsetAt(s, ts)
	return offset, c.g.o.ReadFailed(c.g.id, err)
}

func (c Cleanable) Submit(p topics.Publish, term uint64, done func(applied bool)) {
	r := topics.NewPublish(p, 0, 0) // the leader is this node, so it has this node's catalogue
	r.Term = term
	c.g.Submit(r, 0, func(r topics.Result, err error) { done(err == nil && r.Code == topics.OK) })
}
