package member

import (
	"context"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

// Topic implements backend.Topics.
func (e *Engine) Topic(name string) (*topics.Topic, bool) { return e.cat.Named(name) }

// TopicByUID implements backend.Groups.
func (e *Engine) TopicByUID(uid uint64) (*topics.Topic, bool) {
	t, ok := e.cat.Topic(uid)
	if !ok {
		return nil, false
	}
	return &t, true
}

// Deleted reports whether a topic has been deleted, according to this node's copy of the catalogue.
func (e *Engine) Deleted(uid uint64) bool { return e.cat.Deleted(uid) }

// Topics implements backend.Topics.
func (e *Engine) Topics(after string, limit int) []*topics.Topic { return e.cat.Topics(after, limit) }

// TopicChanges implements backend.Topics.
func (e *Engine) TopicChanges(since uint64) (changes []backend.TopicChange, version uint64) {
	return e.cat.TopicChanges(since)
}

// CatalogueVersion implements backend.Topics.
func (e *Engine) CatalogueVersion() uint64 { return e.cat.FeedVersion() }

// WatchTopics implements backend.Topics.
func (e *Engine) WatchTopics(wants func(name string) bool, wake func()) (stop func()) {
	return e.cat.WatchTopics(wants, wake)
}

// Group implements backend.Reader.
func (e *Engine) Group(s topics.Stream) uint64 { return uint64(e.layout().GroupOf(s)) }

// Leader implements backend.Node.
func (e *Engine) Leader(group uint64) string {
	g := e.groups.Get(raftnode.GroupID(group))
	if g == nil {
		return ""
	}
	return e.nodeName(g.Status().Leader)
}

// Leadership returns what this node knows about the leader of a group.
func (e *Engine) Leadership(group uint64) backend.Leadership {
	s := e.groups.Sender(raftnode.GroupID(group)).State()
	return backend.Leadership{Node: int(raftnode.NodeOf(s.Leader)), Term: s.Term, Serving: s.Proposing}
}

// EnsureTopic implements backend.Topics.
func (e *Engine) EnsureTopic(ctx context.Context, name string) (*topics.Topic, error) {
	return e.cat.EnsureTopic(ctx, name)
}

// FindTopic implements backend.Topics.
func (e *Engine) FindTopic(ctx context.Context, name string) (*topics.Topic, error) {
	return e.cat.FindTopic(ctx, name)
}

// TopicObject implements backend.Topics.
func (e *Engine) TopicObject(name string) (*v1alpha1.Topic, bool) { return e.cat.TopicObject(name) }

// PutTopic implements backend.Topics.
func (e *Engine) PutTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	return e.cat.PutTopic(ctx, t)
}

// CreateTopic implements backend.Topics.
func (e *Engine) CreateTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	return e.cat.CreateTopic(ctx, t)
}

// DeleteTopic implements backend.Topics. It first waits until this node's catalogue is up to date,
// so that it checks the topic's current deletionPolicy.
func (e *Engine) DeleteTopic(ctx context.Context, name string, allowDataLoss bool) error {
	return e.cat.DeleteTopic(ctx, name, allowDataLoss)
}

// Confirmed reports whether the shards of a topic have applied all of its changes, according to
// this node's copy of the catalogue.
func (e *Engine) Confirmed(uid uint64) bool { return e.cat.Confirmed(uid) }
