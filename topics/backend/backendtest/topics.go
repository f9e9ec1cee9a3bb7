package backendtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// Topic implements backend.Topics.
func (f *Fake) Topic(name string) (*topics.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t, ok := f.topics[name]
	if !ok {
		return nil, false
	}
	return &t.Topic, true
}

// Topics implements backend.Topics.
func (f *Fake) Topics(after string, limit int) []*topics.Topic {
	f.mu.Lock()
	defer f.mu.Unlock()
	var list []*topics.Topic
	for name, t := range f.topics {
		if name > after {
			list = append(list, &t.Topic)
		}
	}
	sort.Slice(list, func(i, j int) bool { return list[i].Name < list[j].Name })
	return list[:min(limit, len(list))]
}

// TopicChanges implements backend.Topics.
func (f *Fake) TopicChanges(since uint64) ([]backend.TopicChange, uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var changes []backend.TopicChange
	for _, c := range f.changes {
		if c.version > since {
			changes = append(changes, c.TopicChange)
		}
	}
	return changes, f.version
}

// CatalogueVersion implements backend.Topics.
func (f *Fake) CatalogueVersion() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.version
}

// EnsureTopic implements backend.Topics.
func (f *Fake) EnsureTopic(ctx context.Context, name string) (*topics.Topic, error) {
	f.mu.Lock()
	check := f.ensure
	f.mu.Unlock()
	if check != nil {
		if err := check(ctx, name); err != nil {
			return nil, err
		}
	}
	if t, ok := f.Topic(name); ok {
		return t, nil
	}
	if f.NoAutoCreate {
		return nil, wire.Errorf(wire.NoTopic, "topic %s does not exist, and autoCreateTopics is false", name)
	}
	object := v1alpha1.NewTopic()
	object.Name = name
	object.Annotations = map[string]string{v1alpha1.AnnotationCreatedBy: v1alpha1.CreatedByPublish}
	object.Spec.MaxMessageBytes = f.Max
	_, _, err := f.PutTopic(ctx, object)
	// Return the topic even if PutTopic failed. It fails if a test has created the topic in the
	// meantime, with more partitions.
	if t, ok := f.Topic(name); ok {
		return t, nil
	}
	// If PutTopic succeeded or refused the change, the topic existed at that moment. It is missing
	// now, so a test has deleted it in the meantime: try again.
	if _, refused := errors.AsType[*backend.RefusedError](err); err == nil || refused {
		return f.EnsureTopic(ctx, name)
	}
	return nil, err
}

// FindTopic implements backend.Topics. It calls Barrier first, as a real node does.
func (f *Fake) FindTopic(ctx context.Context, name string) (*topics.Topic, error) {
	if _, err := f.Barrier(ctx, wire.ReadLinearizable, []backend.MinIndex{{Group: backend.Catalogue}}); err != nil {
		return nil, err
	}
	if t, ok := f.Topic(name); ok {
		return t, nil
	}
	return nil, wire.Errorf(wire.NoTopic, "topic %s does not exist", name)
}

// TopicObject implements backend.Topics.
func (f *Fake) TopicObject(name string) (*v1alpha1.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t, ok := f.topics[name]
	if !ok {
		return nil, false
	}
	return t.object.Clone(), true
}

// PutTopic implements backend.Topics.
func (f *Fake) PutTopic(_ context.Context, want *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	f.mu.Lock()
	object, effect, err := f.putLocked(want)
	f.mu.Unlock()
	if err == nil {
		f.wakeTopics(want.Name)
	}
	return object, effect, err
}

// CreateTopic implements backend.Topics.
func (f *Fake) CreateTopic(ctx context.Context, want *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	if object, ok := f.TopicObject(want.Name); ok {
		return object, topics.Unchanged, nil
	}
	return f.PutTopic(ctx, want)
}

func (f *Fake) putLocked(want *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	effect := topics.Created
	after := want.AsStored(nil)
	old, exists := f.topics[want.Name]
	if exists {
		after = want.AsStored(&old.object)
		if old.object.Spec == after.Spec && maps.Equal(old.object.Annotations, after.Annotations) {
			return old.object.Clone(), topics.Unchanged, nil
		}
		if after.Spec.Partitions < old.object.Spec.Partitions {
			return nil, 0, &backend.RefusedError{Reason: fmt.Sprintf("spec.partitions: %d is less than %d: partitions can only grow", after.Spec.Partitions, old.object.Spec.Partitions)}
		}
		effect = topics.Configured
		after.UID = old.object.UID
		after.Generation = old.object.Generation + 1
		after.CreationTimestamp = old.object.CreationTimestamp
	} else {
		f.uids++
		after.UID, after.Generation = strconv.FormatUint(f.uids, 10), 1
		after.CreationTimestamp = v1alpha1.Time{Time: time.UnixMicro(int64(f.now)).UTC()}
	}
	after.Namespace = "demo"
	after.ResourceVersion = strconv.FormatUint(f.version+1, 10)
	uid, _ := strconv.ParseUint(after.UID, 10, 64)
	t := &topic{object: *after, Topic: topics.Topic{
		Name: want.Name, UID: uid, Generation: uint64(after.Generation), Partitions: uint32(after.Spec.Partitions),
		Spec: topics.Spec{MaxMessageBytes: uint32(after.Spec.MaxMessageBytes)},
	}}
	switch after.Spec.Compaction.Policy {
	case v1alpha1.Compact:
		t.Spec.Compaction.Policy = topics.Compact
	case v1alpha1.CompactAndExpire:
		t.Spec.Compaction.Policy = topics.CompactAndExpire
	}
	for _, key := range slices.Sorted(maps.Keys(after.Annotations)) {
		t.Annotations = append(t.Annotations, topics.Annotation{Key: key, Value: after.Annotations[key]})
	}
	f.topics[want.Name] = t
	for p := range t.Partitions {
		if s := t.Stream(p); f.parts[s] == nil {
			f.parts[s] = &partition{ids: map[string]wire.Receipt{}, producers: map[string]producer{}}
		}
	}
	f.version++
	f.changes = append(f.changes, change{f.version, backend.TopicChange{Name: t.Name, Topic: &t.Topic}})
	return after.Clone(), effect, nil
}

// DeleteTopic implements backend.Topics.
func (f *Fake) DeleteTopic(_ context.Context, name string, allowDataLoss bool) error {
	f.mu.Lock()
	t, ok := f.topics[name]
	if !ok {
		f.mu.Unlock()
		return wire.Errorf(wire.NoTopic, "topic %s does not exist", name)
	}
	if t.object.Spec.DeletionPolicy == v1alpha1.DeletionRetain && !allowDataLoss {
		f.mu.Unlock()
		return &backend.RefusedError{Reason: "the deletionPolicy of " + name + " is Retain: allow data loss to delete it with its messages"}
	}
	delete(f.topics, name)
	for p := range t.Partitions {
		delete(f.parts, t.Stream(p))
	}
	f.version++
	f.changes = append(f.changes, change{f.version, backend.TopicChange{Name: name}})
	f.mu.Unlock()
	f.wakeTopics(name)
	for p := range t.Partitions {
		f.wakeStream(t.Stream(p))
	}
	return nil
}
