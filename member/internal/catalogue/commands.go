package catalogue

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// commit submits a change of the catalogue, and waits until this node has applied it.
func (c *Copy) commit(ctx context.Context, change topics.Request) (topics.Result, error) {
	if c.Await(ctx, c.IsFormed) != nil {
		return topics.Result{}, wire.Errorf(wire.NoQuorum, "the cluster is not formed yet: nothing was written; start more nodes of the cluster, or try again")
	}
	r, err := group.Await(ctx, func(done func(topics.Result, error)) { c.g.SubmitAndApply(change, done) })
	if err != nil && err == ctx.Err() {
		err = wire.Errorf(wire.Timeout, "timed out waiting for the catalogue: the outcome is unknown; check the topic, or try again")
	}
	return r, err
}

// Barrier waits until this node's copy of the catalogue has all changes that were
// acknowledged before the call.
func (c *Copy) Barrier(ctx context.Context) error {
	if _, err := c.groups.Barrier(ctx, wire.ReadLinearizable, []backend.MinIndex{{Group: backend.Catalogue}}); err != nil {
		return wire.Errorf(wire.NoQuorum, "the catalogue has no leader confirmed by a majority: nothing was written; start more nodes of the cluster, or try again")
	}
	return nil
}

// EnsureTopic is backend.Topics.EnsureTopic.
func (c *Copy) EnsureTopic(ctx context.Context, name string) (*topics.Topic, error) {
	if err := wire.CheckTopicName(name); err != nil {
		return nil, err
	}
	if t, ok := c.Named(name); ok && !c.isDeleted(t.UID) {
		return c.grown(ctx, t)
	}
	if !c.o.AutoCreateTopics {
		t, err := c.FindTopic(ctx, name)
		if refused := (*wire.Error)(nil); errors.As(err, &refused) && refused.Code == wire.NoTopic {
			refused.Text += " and autoCreateTopics is false: create it with wiberctl create topic"
		}
		return t, err
	}
	create := topics.TopicChange{Name: name, Spec: topics.DefaultSpec,
		SetAnnotations: true, Annotations: []topics.Annotation{topics.PublishAnnotation}}
	create.Spec.Partitions = uint32(c.AutoCreatePartitions())
	if err := c.checkWithheld(ctx, name); err != nil {
		return nil, err
	}
	if _, err := c.commit(ctx, topics.NewCreate(create)); err != nil {
		return nil, err
	}
	if t, ok := c.Named(name); ok {
		return c.grown(ctx, t)
	}
	return nil, backend.ErrTopicGone // deleted in the meantime
}

// FindTopic is backend.Topics.FindTopic.
func (c *Copy) FindTopic(ctx context.Context, name string) (*topics.Topic, error) {
	if err := c.Barrier(ctx); err != nil {
		return nil, err
	}
	t, ok := c.Named(name)
	if !ok {
		return nil, wire.Errorf(wire.NoTopic, "topic %s does not exist", name)
	}
	return c.grown(ctx, t)
}

// grown normally returns t itself. But if a shard has refused t's partition count as outdated,
// grown waits until this node's catalogue has a higher count, and returns the updated topic.
func (c *Copy) grown(ctx context.Context, t *topics.Topic) (*topics.Topic, error) {
	if !c.isRefused(t) {
		return t, nil
	}
	gone := false
	err := c.Await(ctx, func() bool {
		now, ok := c.Topic(t.UID)
		if gone = !ok; gone {
			return true
		}
		t = &now
		return !c.isRefused(t)
	})
	if gone {
		return nil, backend.ErrTopicGone
	}
	return t, err
}

// PutTopic is backend.Topics.PutTopic.
func (c *Copy) PutTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	// What is stored then depends on the settings that Kafka clients have stored.
	if t.Annotations != nil || t.Spec.Compaction.Policy != "" {
		if err := c.Barrier(ctx); err != nil {
			return nil, 0, err
		}
	}
	old, _ := c.TopicObject(t.Name)
	return c.putTopic(ctx, old, t, topics.NewPut)
}

// CreateTopic is backend.Topics.CreateTopic.
func (c *Copy) CreateTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	return c.putTopic(ctx, nil, t, topics.NewCreate)
}

func (c *Copy) putTopic(ctx context.Context, old, t *v1alpha1.Topic, request func(topics.TopicChange) topics.Request) (*v1alpha1.Topic, topics.Effect, error) {
	change, err := newChange(old, t)
	if err == nil && t.Spec.Compacted() {
		err = c.checkCompactionLevel(ctx)
	}
	if err != nil {
		return nil, 0, err
	}
	r, err := c.commit(ctx, request(change))
	switch r.Code {
	case topics.Shrink:
		err = &backend.RefusedError{Reason: "spec.partitions: " + topics.Shrink.Text(0)}
	case topics.Busy:
		err = &backend.RefusedError{Reason: fmt.Sprintf("spec.partitions: partitions were added to topic %s %d times within its dedupWindow, which is the maximum; try again when the window has passed", t.Name, topics.MaxEarlier)}
	}
	if err != nil {
		return nil, 0, err
	}
	if err := c.awaitSettings(ctx, t.Name, r.UID); err != nil {
		return nil, 0, err
	}
	after, ok := c.TopicObject(t.Name)
	if !ok {
		return nil, 0, backend.ErrTopicGone
	}
	return after, r.Effect, nil
}

// newChange returns the command that replaces the topic old by t. For a new topic, old is nil.
func newChange(old, t *v1alpha1.Topic) (topics.TopicChange, error) {
	stored := t.AsStored(old)
	if stored.Spec.Compacted() { // it may have settings that t omits
		if errs := stored.Spec.Validate(); len(errs) > 0 {
			return topics.TopicChange{}, &backend.RefusedError{Reason: errs.Error()}
		}
	}
	if t.Spec.Compaction.Policy == "" {
		stored.Spec.Compaction = v1alpha1.Compaction{} // Apply keeps it, even if old is outdated
	}
	change := topics.TopicChange{Name: t.Name, Spec: topicSpec(stored.Spec),
		SetAnnotations:   t.Annotations != nil || old != nil && !maps.Equal(old.Annotations, stored.Annotations),
		RemoveCompaction: t.Spec.Compaction.Policy == v1alpha1.CompactionNone && old != nil && old.Spec.Compacted()}
	if change.SetAnnotations {
		for _, key := range slices.Sorted(maps.Keys(stored.Annotations)) {
			change.Annotations = append(change.Annotations, topics.Annotation{Key: key, Value: stored.Annotations[key]})
		}
	}
	return change, nil
}

// checkCompactionLevel returns an error if the cluster cannot compact topics yet.
func (c *Copy) checkCompactionLevel(ctx context.Context) error {
	if c.groups.Level() < topics.CompactionLevel { // this node may not have applied the raise yet
		if err := c.Barrier(ctx); err != nil {
			return err
		}
	}
	return c.groups.CheckLevel("compaction", topics.CompactionLevel)
}

// DeleteTopic is backend.Topics.DeleteTopic. It first waits until this node's catalogue is up to date,
// so that it checks the topic's current deletionPolicy.
func (c *Copy) DeleteTopic(ctx context.Context, name string, allowDataLoss bool) error {
	if err := c.Barrier(ctx); err != nil {
		return err
	}
	t, ok := c.Lookup(name)
	if !ok {
		if uid, ok := c.deleting(name); ok {
			return c.awaitDeletion(ctx, name, uid)
		}
		return wire.Errorf(wire.NoTopic, "topic %s does not exist", name)
	}
	if !t.Spec.DeleteData && !allowDataLoss {
		return &backend.RefusedError{Reason: "topic " + name + " has deletionPolicy Retain: deleting it would lose its messages; set deletionPolicy: Delete, or allow the data loss"}
	}
	if _, err := c.commit(ctx, topics.NewDelete(topics.Delete{Name: name, UID: t.UID})); err != nil {
		return err
	}
	return c.awaitDeletion(ctx, name, t.UID)
}

// awaitSettings waits until all shards of a topic use its current dedupWindow, number of partitions,
// retention and compaction.
func (c *Copy) awaitSettings(ctx context.Context, name string, uid uint64) error {
	if c.Await(ctx, func() bool { return c.Confirmed(uid) }) != nil {
		return wire.Errorf(wire.Timeout, "topic %s was changed, but not every shard has confirmed its new settings yet: the previous ones may still be in use; apply it again to wait for the shards", name)
	}
	return nil
}

// awaitDeletion waits until no shard accepts messages for a deleted topic.
func (c *Copy) awaitDeletion(ctx context.Context, name string, uid uint64) error {
	if c.Await(ctx, func() bool { return c.Confirmed(uid) }) != nil {
		return wire.Errorf(wire.Timeout, "topic %s was deleted, but not every shard has confirmed it yet: messages published now may be deleted with it; delete it again to wait for the shards", name)
	}
	return nil
}
