package member

// Expire removes expired messages from the shards that this node leads. The settle loop calls it
// periodically.
func (e *Engine) Expire() {
	if since := e.expired; e.CatalogueVersion() != since {
		changes, version := e.TopicChanges(since)
		for _, c := range changes {
			if c.Topic == nil {
				continue
			}
			for p := range c.Topic.Partitions {
				s := c.Topic.Stream(p)
				e.shard(s).expiry.Changed(s)
			}
		}
		e.expired = version
	}
	for _, g := range e.groups[1:] {
		pending, err := g.expiry.Run(e.c.Mono())
		if err != nil {
			e.limited.Error("cannot remove expired messages", g.id.Attr(), "err", e.keeper.ReadFailed(g.id, err))
		}
		if pending {
			e.wake(g)
		}
	}
}
