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
				if g := e.groups.Of(s); g != nil {
					g.RetryExpiry(s)
				}
			}
		}
		e.expired = version
	}
	for _, g := range e.groups.Shards() {
		g.Expire()
	}
}
