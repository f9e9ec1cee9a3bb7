package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// catalogue is this node's copy of the catalogue. Any goroutine may call its methods, even while
// holding the lock of a shard.
type catalogue struct {
	g   *group
	cat *topics.Catalogue

	mu      sync.Mutex // guards the fields below
	changes []topicChange
	cut     uint64 // the changes up to this log index have been dropped from the field changes
	// noted is the log index up to which the changes have been added to the field changes. cat may
	// already have applied later entries.
	noted uint64
	// refused lists the topics that are known to be outdated in this copy of the catalogue, because
	// a shard has refused a request for them. The key is the topic's uid. The value is the outdated
	// partition count, or deletedTopic if the shard has deleted the topic. A topic is removed from
	// refused when this copy catches up.
	refused map[uint64]uint32
	watches []*topicWatch
	// unseen counts the changes since all watchers were last woken. Normally a watcher is woken
	// only for the topics that it wants. But when unseen reaches half of maxTopicChanges, every
	// watcher is woken, so that it can read the changes before they are dropped from the list.
	// Otherwise its next call of TopicChanges would have to return every topic.
	unseen int
}

// topicWatch is a watcher registered with WatchTopics.
type topicWatch struct {
	watch
	wants func(name string) bool // selects the topics to watch; if nil, every change wakes the watcher
}

const deletedTopic = math.MaxUint32

// topicChange is the creation, change or deletion of a topic.
type topicChange struct {
	index uint64
	uid   uint64
	name  string
}

const maxTopicChanges = 16 << 10

func newCatalogue(g *group, cat *topics.Catalogue) *catalogue {
	return &catalogue{g: g, cat: cat, refused: make(map[uint64]uint32)}
}

// Version implements topics.CatalogueView, together with the method Topic.
func (c *catalogue) Version() uint64 {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.cat.Version()
}

func (c *catalogue) Topic(uid uint64) (topics.Topic, bool) {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.cat.Topic(uid)
}

func (c *catalogue) lookup(name string) (topics.Topic, bool) {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.cat.Lookup(name)
}

// largestMessage returns the largest message size that connections must support.
func (c *catalogue) largestMessage() int {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.cat.LargestMessage()
}

func (c *catalogue) isFormed() bool {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	_, ok := c.cat.Cluster()
	return ok
}

// catalogueApplied notifies the shards and the watchers of what the catalogue has applied.
func (e *Engine) catalogueApplied(outcomes []topics.Outcome) {
	version := e.cat.Version()
	var deleted []uint64
	var changed []string
	for i := range outcomes {
		if o := &outcomes[i]; o.Code == topics.OK && o.Effect != topics.Unchanged && o.UID != 0 {
			switch o.Effect {
			case topics.Confirmed:
				if _, ok := e.cat.Topic(o.UID); !ok {
					continue // the shards have confirmed a deletion, which was recorded earlier
				}
			case topics.Deleted:
				deleted = append(deleted, o.UID)
			}
			changed = append(changed, e.cat.note(o.Index, o.UID))
		}
	}
	e.cat.noteAll(version, deleted)
	for _, g := range e.groups[1:] {
		g.mu.Lock()
		if g.state.Proposing {
			g.dirty.Store(true)
		}
		// notifyDeletedLocked scans all watches of the shard, which can be expensive, so call it
		// only if a topic was deleted.
		if len(deleted) > 0 {
			g.notifyDeletedLocked(deleted)
		}
		g.unlock()
	}
	e.cat.mu.Lock()
	watches, all := slices.Clone(e.cat.watches), e.cat.unseen >= maxTopicChanges/2
	if all {
		e.cat.unseen = 0
	}
	e.cat.mu.Unlock()
	for _, w := range watches {
		if all || w.wants == nil || slices.ContainsFunc(changed, w.wants) {
			w.call()
		}
	}
	e.bringChanges()
	e.c.Wake()
}

// note records a change of a topic, so that TopicChanges can return it. It returns the topic's
// name, or "" if the name is unknown.
func (c *catalogue) note(index, uid uint64) string {
	t, ok := c.Topic(uid)
	c.mu.Lock()
	defer c.mu.Unlock()
	name := t.Name
	if !ok {
		for i := len(c.changes) - 1; i >= 0 && name == ""; i-- {
			if c.changes[i].uid == uid {
				name = c.changes[i].name
			}
		}
	}
	if len(c.changes) >= maxTopicChanges {
		half := len(c.changes) / 2
		c.cut = c.changes[half-1].index
		c.changes = slices.Clone(c.changes[half:])
	}
	c.changes = append(c.changes, topicChange{index, uid, name})
	c.unseen++
	return name
}

// noteAll records that note has been called for all changes up to index. It also removes the
// deleted topics from refused.
func (c *catalogue) noteAll(index uint64, deleted []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noted = index
	for _, uid := range deleted {
		delete(c.refused, uid)
	}
}

// refuse records that a shard has refused the partition count n as outdated, so the topic must have
// more partitions by now. If n is deletedTopic, it records that the shard has deleted the topic.
func (c *catalogue) refuse(uid uint64, n uint32) {
	c.mu.Lock()
	c.refused[uid] = max(c.refused[uid], n)
	c.mu.Unlock()
	if _, ok := c.Topic(uid); !ok { // this copy has applied the deletion in the meantime
		c.mu.Lock()
		delete(c.refused, uid)
		c.mu.Unlock()
	}
}

// isDeleted reports whether a shard has deleted a topic that this copy may still have.
func (c *catalogue) isDeleted(uid uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refused[uid] == deletedTopic
}

// isRefused reports whether a shard has refused t's partition count as outdated. If t has more
// partitions than the refused count, isRefused forgets the refusal.
func (c *catalogue) isRefused(t *topics.Topic) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.Partitions > c.refused[t.UID] {
		delete(c.refused, t.UID)
		return false
	}
	return true
}

// Topic implements backend.Topics.
func (e *Engine) Topic(name string) (*topics.Topic, bool) {
	t, ok := e.cat.lookup(name)
	if !ok {
		return nil, false
	}
	return &t, true
}

// TopicByUID implements backend.Groups.
func (e *Engine) TopicByUID(uid uint64) (*topics.Topic, bool) {
	t, ok := e.cat.Topic(uid)
	if !ok {
		return nil, false
	}
	return &t, true
}

// Deleted reports whether a topic has been deleted, according to this node's copy of the catalogue.
func (e *Engine) Deleted(uid uint64) bool {
	e.cat.g.mu.Lock()
	defer e.cat.g.mu.Unlock()
	return e.cat.cat.Deleted(uid)
}

// Topics implements backend.Topics.
func (e *Engine) Topics(after string, limit int) []*topics.Topic {
	e.cat.g.mu.Lock()
	list := e.cat.cat.Topics(after, limit)
	e.cat.g.mu.Unlock()
	out := make([]*topics.Topic, 0, len(list))
	for _, t := range list { // t is a copy, so a pointer to it does not keep list in memory
		out = append(out, &t)
	}
	return out
}

// TopicChanges implements backend.Topics.
func (e *Engine) TopicChanges(since uint64) (changes []backend.TopicChange, version uint64) {
	news, version, known := e.cat.since(since)
	if !known {
		return e.allTopics(), version
	}
	for _, c := range news {
		if t, ok := e.cat.Topic(c.uid); ok {
			changes = append(changes, backend.TopicChange{Name: t.Name, Topic: &t})
		} else if c.name != "" {
			changes = append(changes, backend.TopicChange{Name: c.name})
		}
	}
	return changes, version
}

// since returns the changes that were made after the given version of the catalogue, and the
// current version. known is false if the given version is 0, or if some of those changes have been
// dropped.
func (c *catalogue) since(since uint64) (news []topicChange, version uint64, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if since == 0 || since < c.cut {
		return nil, c.noted, false
	}
	at, _ := slices.BinarySearchFunc(c.changes, since+1, func(c topicChange, index uint64) int { return cmp.Compare(c.index, index) })
	return slices.Clone(c.changes[at:]), c.noted, true
}

// allTopics returns all topics as changes. It holds the catalogue's lock for only one page of
// topics at a time, because every publish needs that lock.
func (e *Engine) allTopics() (changes []backend.TopicChange) {
	const page = 256
	for after := ""; ; after = changes[len(changes)-1].Name {
		list := e.Topics(after, page)
		for _, t := range list {
			changes = append(changes, backend.TopicChange{Name: t.Name, Topic: t})
		}
		if len(list) < page {
			return changes
		}
	}
}

// CatalogueVersion implements backend.Topics.
func (e *Engine) CatalogueVersion() uint64 {
	e.cat.mu.Lock()
	defer e.cat.mu.Unlock()
	return e.cat.noted
}

// WatchTopics implements backend.Topics.
func (e *Engine) WatchTopics(wants func(name string) bool, wake func()) (stop func()) {
	w := &topicWatch{watch: watch{wake: wake}, wants: wants}
	e.cat.mu.Lock()
	defer e.cat.mu.Unlock()
	e.cat.watches = append(e.cat.watches, w)
	return func() {
		w.end()
		e.cat.mu.Lock()
		defer e.cat.mu.Unlock()
		e.cat.watches = slices.DeleteFunc(e.cat.watches, func(x *topicWatch) bool { return x == w })
	}
}

// Group implements backend.Reader.
func (e *Engine) Group(s topics.Stream) uint64 { return uint64(e.shard(s).id) }

// shard returns the group of a stream.
func (e *Engine) shard(s topics.Stream) *group {
	return e.groups[e.layout().GroupOf(s)]
}

// Leader implements backend.Node.
func (e *Engine) Leader(group uint64) string {
	if group >= uint64(len(e.groups)) {
		return ""
	}
	return e.nodeName(e.Status()[group].Leader)
}

// Leadership returns what this node knows about the leader of a group.
func (e *Engine) Leadership(group uint64) backend.Leadership {
	g := e.groups[group]
	g.mu.Lock()
	defer g.mu.Unlock()
	return backend.Leadership{Node: int(raftnode.NodeOf(g.state.Leader)), Term: g.state.Term, Serving: g.state.Proposing}
}

// commit submits a change of the catalogue, and waits until this node has applied it.
func (e *Engine) commit(ctx context.Context, change topics.Request) (topics.Result, error) {
	if e.awaitCatalogue(ctx, e.cat.isFormed) != nil {
		return topics.Result{}, wire.Errorf(wire.NoQuorum, "the cluster is not formed yet: nothing was written; start more nodes of the cluster, or try again")
	}
	r, err := await(ctx, func(done func(topics.Result, error)) { e.submitAndApply(raftnode.Catalogue, change, done) })
	if err != nil && err == ctx.Err() {
		err = wire.Errorf(wire.Timeout, "timed out waiting for the catalogue: the outcome is unknown; check the topic, or try again")
	}
	return r, err
}

// EnsureTopic implements backend.Topics.
func (e *Engine) EnsureTopic(ctx context.Context, name string) (*topics.Topic, error) {
	if err := wire.CheckTopicName(name); err != nil {
		return nil, err
	}
	if t, ok := e.Topic(name); ok && !e.cat.isDeleted(t.UID) {
		return e.grown(ctx, t)
	}
	if !e.c.AutoCreateTopics {
		t, err := e.FindTopic(ctx, name)
		if refused := (*wire.Error)(nil); errors.As(err, &refused) && refused.Code == wire.NoTopic {
			refused.Text += " and autoCreateTopics is false: create it with wiberctl create topic"
		}
		return t, err
	}
	create := topics.TopicChange{Name: name, Spec: topics.DefaultSpec,
		SetAnnotations: true, Annotations: []topics.Annotation{topics.PublishAnnotation}}
	if _, err := e.commit(ctx, topics.NewCreate(create)); err != nil {
		return nil, err
	}
	if t, ok := e.Topic(name); ok {
		return e.grown(ctx, t)
	}
	return nil, backend.ErrTopicGone // deleted in the meantime
}

// FindTopic implements backend.Topics.
func (e *Engine) FindTopic(ctx context.Context, name string) (*topics.Topic, error) {
	if err := e.catalogueBarrier(ctx); err != nil {
		return nil, err
	}
	t, ok := e.Topic(name)
	if !ok {
		return nil, wire.Errorf(wire.NoTopic, "topic %s does not exist", name)
	}
	return e.grown(ctx, t)
}

// grown normally returns t itself. But if a shard has refused t's partition count as outdated,
// grown waits until this node's catalogue has a higher count, and returns the updated topic.
func (e *Engine) grown(ctx context.Context, t *topics.Topic) (*topics.Topic, error) {
	if !e.cat.isRefused(t) {
		return t, nil
	}
	gone := false
	err := e.awaitCatalogue(ctx, func() bool {
		now, ok := e.cat.Topic(t.UID)
		if gone = !ok; gone {
			return true
		}
		t = &now
		return !e.cat.isRefused(t)
	})
	if gone {
		return nil, backend.ErrTopicGone
	}
	return t, err
}

// awaitCatalogue waits until ready returns true. It calls ready immediately, and again after each
// change to this node's copy of the catalogue.
func (e *Engine) awaitCatalogue(ctx context.Context, ready func() bool) error {
	changed := make(chan struct{}, 1)
	defer e.WatchTopics(nil, func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})()
	for !ready() {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// catalogueBarrier waits until this node's copy of the catalogue has all changes that were
// acknowledged before the call.
func (e *Engine) catalogueBarrier(ctx context.Context) error {
	if _, err := e.Barrier(ctx, wire.ReadLinearizable, []backend.MinIndex{{Group: backend.Catalogue}}); err != nil {
		return wire.Errorf(wire.NoQuorum, "the catalogue has no leader confirmed by a majority: nothing was written; start more nodes of the cluster, or try again")
	}
	return nil
}

// TopicObject implements backend.Topics.
func (e *Engine) TopicObject(name string) (*v1alpha1.Topic, bool) {
	t, ok := e.cat.lookup(name)
	if !ok {
		return nil, false
	}
	return e.topicObject(t), true
}

// PutTopic implements backend.Topics.
func (e *Engine) PutTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	return e.putTopic(ctx, t, topics.NewPut)
}

// CreateTopic implements backend.Topics.
func (e *Engine) CreateTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error) {
	return e.putTopic(ctx, t, topics.NewCreate)
}

func (e *Engine) putTopic(ctx context.Context, t *v1alpha1.Topic, request func(topics.TopicChange) topics.Request) (*v1alpha1.Topic, topics.Effect, error) {
	change := topics.TopicChange{Name: t.Name, Spec: topicSpec(t.Spec)}
	if t.Annotations != nil {
		change.SetAnnotations = true
		for k, v := range t.Annotations {
			if k == v1alpha1.AnnotationRestoring && v == "" {
				continue
			}
			change.Annotations = append(change.Annotations, topics.Annotation{Key: k, Value: v})
		}
		slices.SortFunc(change.Annotations, func(a, b topics.Annotation) int { return strings.Compare(a.Key, b.Key) })
	}
	r, err := e.commit(ctx, request(change))
	switch r.Code {
	case topics.Shrink:
		err = &backend.RefusedError{Reason: "spec.partitions: " + topics.Shrink.Text(0)}
	case topics.Busy:
		err = &backend.RefusedError{Reason: fmt.Sprintf("spec.partitions: partitions were added to topic %s %d times within its dedupWindow, which is the maximum; try again when the window has passed", t.Name, topics.MaxEarlier)}
	}
	if err != nil {
		return nil, 0, err
	}
	if err := e.awaitSettings(ctx, t.Name, r.UID); err != nil {
		return nil, 0, err
	}
	after, ok := e.TopicObject(t.Name)
	if !ok {
		return nil, 0, backend.ErrTopicGone
	}
	return after, r.Effect, nil
}

// DeleteTopic implements backend.Topics. It first waits until this node's catalogue is up to date,
// so that it checks the topic's current deletionPolicy.
func (e *Engine) DeleteTopic(ctx context.Context, name string, allowDataLoss bool) error {
	if err := e.catalogueBarrier(ctx); err != nil {
		return err
	}
	t, ok := e.cat.lookup(name)
	if !ok {
		if uid, ok := e.cat.deleting(name); ok {
			return e.awaitDeletion(ctx, name, uid)
		}
		return wire.Errorf(wire.NoTopic, "topic %s does not exist", name)
	}
	if !t.Spec.DeleteData && !allowDataLoss {
		return &backend.RefusedError{Reason: "topic " + name + " has deletionPolicy Retain: deleting it would lose its messages; set deletionPolicy: Delete, or allow the data loss"}
	}
	if _, err := e.commit(ctx, topics.NewDelete(topics.Delete{Name: name, UID: t.UID})); err != nil {
		return err
	}
	return e.awaitDeletion(ctx, name, t.UID)
}

// forgetChanges discards the list of recent changes to topics, so that every watcher reloads all
// topics.
func (c *catalogue) forgetChanges() {
	version := c.Version()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changes = nil
	c.cut = version
	c.unseen = maxTopicChanges
}
