package member

import (
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// ConsumerGroup implements backend.Groups.
func (e *Engine) ConsumerGroup(name string) (c topics.ConsumerGroup, ok bool) {
	e.groups.Get(e.layout().GroupOfConsumers(name)).View(func(v group.View) { c, ok = v.Broker.ConsumerGroup(name) })
	return c, ok
}

// ConsumerGroups implements backend.Groups.
func (e *Engine) ConsumerGroups(shard int) (list []topics.ConsumerGroup) {
	e.groups.Get(raftnode.Shard(shard)).View(func(v group.View) { list = v.Broker.ConsumerGroups() })
	return list
}

// Committed implements backend.Groups.
func (e *Engine) Committed(name string) (list []topics.Committed) {
	e.groups.Get(e.layout().GroupOfConsumers(name)).View(func(v group.View) { list = v.Broker.Committed(name) })
	return list
}

// ChangeGroup implements backend.Groups. It refuses to commit offsets while the consumer group's
// shard has no majority of nodes with free disk space. Otherwise a steady stream of commits would
// use up the space that the nodes need in order to remove old messages.
func (e *Engine) ChangeGroup(c topics.GroupChange, done func(error)) {
	g := e.groups.Get(e.layout().GroupOfConsumers(c.Name))
	if c.Membership == nil && !c.Delete && g.Status().NoSpace {
		done(group.ResultError(topics.Result{Code: topics.NoSpace}))
		return
	}
	request := topics.NewGroupChange(c)
	if len(request.Body) > batch.MaxBytes { // the request must fit into one entry
		done(wire.Errorf(wire.TooLarge, "the change of the consumer group is too large: commit fewer offsets at once"))
		return
	}
	request.WhileLed = c.Term == 0 // a coordinator's change is already bound to its term
	g.SubmitAndApply(request, func(_ topics.Result, err error) { done(err) })
}
