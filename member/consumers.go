package member

import (
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// consumerShard returns the shard that stores a consumer group.
func (e *Engine) consumerShard(name string) *group {
	return e.groups[e.layout().GroupOfConsumers(name)]
}

// ConsumerGroup implements backend.Groups.
func (e *Engine) ConsumerGroup(name string) (topics.ConsumerGroup, bool) {
	g := e.consumerShard(name)
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broker.ConsumerGroup(name)
}

// ConsumerGroups implements backend.Groups.
func (e *Engine) ConsumerGroups(shard int) []topics.ConsumerGroup {
	g := e.groups[raftnode.Shard(shard)]
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broker.ConsumerGroups()
}

// Committed implements backend.Groups.
func (e *Engine) Committed(name string) []topics.Committed {
	g := e.consumerShard(name)
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broker.Committed(name)
}

// ChangeGroup implements backend.Groups. It refuses to commit offsets while the consumer group's
// shard has no majority of nodes with free disk space. Otherwise a steady stream of commits would
// use up the space that the nodes need in order to remove old messages.
func (e *Engine) ChangeGroup(c topics.GroupChange, done func(error)) {
	id := e.consumerShard(c.Name).id
	if c.Membership == nil && !c.Delete && e.Status()[id].NoSpace {
		done(resultError(topics.Result{Code: topics.NoSpace}))
		return
	}
	request := topics.NewGroupChange(c)
	if len(request.Body) > batch.MaxBytes { // the request must fit into one entry
		done(wire.Errorf(wire.TooLarge, "the change of the consumer group is too large: commit fewer offsets at once"))
		return
	}
	request.WhileLed = c.Term == 0 // a coordinator's change is already bound to its term
	e.submitAndApply(id, request, func(_ topics.Result, err error) { done(err) })
}
