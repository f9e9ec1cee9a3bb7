package catalogue

import (
	"math"
	"sync"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/topics"
)

// Options configures a Copy.
type Options struct {
	Cluster          string // the cluster's name
	AutoCreateTopics bool
	// AutoCreatePartitions is the number of partitions of such a topic. Default: 1.
	AutoCreatePartitions int
	// Retention applies to topics that set no limits of their own.
	Retention topics.Retention
	// Wake tells the raft loop to call group.Set.Flush. It must not block.
	Wake func()
}

// Copy is this node's copy of the catalogue. Any goroutine may call its methods, unless it holds the
// lock of the catalogue's group.
type Copy struct {
	o        Options
	groups   *group.Set
	g        *group.Replica
	outgoing changes

	mu      sync.Mutex // guards the fields below
	changes []topicChange
	cut     uint64 // the changes up to this log index have been dropped from the field changes
	// noted is the log index up to which the changes have been added to the field changes. The group may
	// already have applied later entries.
	noted uint64
	// refused lists the topics that are known to be outdated in this copy of the catalogue, because
	// a shard has refused a request for them. The key is the topic's uid. The value is the outdated
	// partition count, or DeletedTopic if the shard has deleted the topic. A topic is removed from
	// refused when this copy catches up.
	refused map[uint64]uint32
	watches []*topicWatch
	// unseen counts the changes since all watchers were last woken. Normally a watcher is woken
	// only for the topics that it wants. But when unseen reaches half of maxTopicChanges, every
	// watcher is woken, so that it can read the changes before they are dropped from the list.
	// Otherwise its next call of TopicChanges would have to return every topic.
	unseen int
}

// New returns the copy that is stored in the catalogue's replica. Its checkpoint must have been
// restored. From then on, Applied must be called for the entries that it applies.
func New(groups *group.Set, o Options) *Copy {
	c := &Copy{o: o, groups: groups, g: groups.Catalogue(), refused: make(map[uint64]uint32)}
	c.noted = c.Version()
	return c
}

// Version returns the index of the last applied entry.
func (c *Copy) Version() (index uint64) {
	c.g.View(func(v group.View) { index = v.Catalogue.Version() })
	return index
}

// Topic returns the topic with a uid.
func (c *Copy) Topic(uid uint64) (t topics.Topic, ok bool) {
	c.g.View(func(v group.View) { t, ok = v.Catalogue.Topic(uid) })
	return t, ok
}

// Lookup returns the topic with a name.
func (c *Copy) Lookup(name string) (t topics.Topic, ok bool) {
	c.g.View(func(v group.View) { t, ok = v.Catalogue.Lookup(name) })
	return t, ok
}

// Named is like Lookup, but returns a pointer.
func (c *Copy) Named(name string) (*topics.Topic, bool) {
	t, ok := c.Lookup(name)
	if !ok {
		return nil, false
	}
	return &t, true
}

// Topics is backend.Topics.Topics.
func (c *Copy) Topics(after string, limit int) []*topics.Topic {
	var list []topics.Topic
	c.g.View(func(v group.View) { list = v.Catalogue.Topics(after, limit) })
	out := make([]*topics.Topic, 0, len(list))
	for _, t := range list { // t is a copy, so a pointer to it does not keep list in memory
		out = append(out, &t)
	}
	return out
}

// Deleted reports whether a topic has been deleted.
func (c *Copy) Deleted(uid uint64) (deleted bool) {
	c.g.View(func(v group.View) { deleted = v.Catalogue.Deleted(uid) })
	return deleted
}

// Confirmed reports whether the shards of a topic have applied all of its changes.
func (c *Copy) Confirmed(uid uint64) (confirmed bool) {
	c.g.View(func(v group.View) { confirmed = v.Catalogue.Confirmed(uid) })
	return confirmed
}

// deleting returns the uid of a deleted topic that some shards may still have.
func (c *Copy) deleting(name string) (uid uint64, ok bool) {
	c.g.View(func(v group.View) { uid, ok = v.Catalogue.Deleting(name) })
	return uid, ok
}

// LargestMessage returns the largest message size that connections must support.
func (c *Copy) LargestMessage() (bytes int) {
	c.g.View(func(v group.View) { bytes = v.Catalogue.LargestMessage() })
	return bytes
}

// IsFormed reports whether the catalogue has the list of nodes.
func (c *Copy) IsFormed() (formed bool) {
	c.g.View(func(v group.View) { _, formed = v.Catalogue.Cluster() })
	return formed
}

// DeletedTopic is the partition count that tells Refuse that a topic was deleted.
const DeletedTopic = math.MaxUint32

// Refuse records that a shard has refused the partition count n as outdated, so the topic must have
// more partitions by now. If n is DeletedTopic, it records that the shard has deleted the topic.
func (c *Copy) Refuse(uid uint64, n uint32) {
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
func (c *Copy) isDeleted(uid uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refused[uid] == DeletedTopic
}

// isRefused reports whether a shard has refused t's partition count as outdated. If t has more
// partitions than the refused count, isRefused forgets the refusal.
func (c *Copy) isRefused(t *topics.Topic) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.Partitions > c.refused[t.UID] {
		delete(c.refused, t.UID)
		return false
	}
	return true
}
