package catalogue

import (
	"cmp"
	"context"
	"slices"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

// topicWatch is a watcher registered with WatchTopics.
type topicWatch struct {
	*group.Watch
	wants func(name string) bool // selects the topics to watch; if nil, every change wakes the watcher
}

// topicChange is the creation, change or deletion of a topic.
type topicChange struct {
	index uint64
	uid   uint64
	name  string
}

const maxTopicChanges = 16 << 10

// Applied notifies the shards and the watchers of what the catalogue has applied.
func (c *Copy) Applied(outcomes []topics.Outcome) {
	version := c.Version()
	var deleted []uint64
	var changed []string
	for i := range outcomes {
		if o := &outcomes[i]; o.Code == topics.OK && o.Effect != topics.Unchanged && o.UID != 0 {
			switch o.Effect {
			case topics.Confirmed:
				if _, ok := c.Topic(o.UID); !ok {
					continue // the shards have confirmed a deletion, which was recorded earlier
				}
			case topics.Deleted:
				deleted = append(deleted, o.UID)
			}
			changed = append(changed, c.note(o.Index, o.UID))
		}
	}
	c.noteAll(version, deleted)
	for _, g := range c.groups.Shards() {
		g.CatalogueChanged(deleted)
	}
	c.mu.Lock()
	watches, all := slices.Clone(c.watches), c.unseen >= maxTopicChanges/2
	if all {
		c.unseen = 0
	}
	c.mu.Unlock()
	for _, w := range watches {
		if all || w.wants == nil || slices.ContainsFunc(changed, w.wants) {
			w.Call()
		}
	}
	c.BringChanges()
	c.o.Wake()
}

// Replaced must be called when a snapshot has replaced the catalogue's state. It discards the list
// of recent changes, so that every watcher reloads all topics.
func (c *Copy) Replaced() {
	version := c.Version()
	c.mu.Lock()
	c.changes, c.cut, c.unseen = nil, version, maxTopicChanges
	c.mu.Unlock()
	c.Applied(nil)
}

// note records a change of a topic, so that TopicChanges can return it. It returns the topic's
// name, or "" if the name is unknown.
func (c *Copy) note(index, uid uint64) string {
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
func (c *Copy) noteAll(index uint64, deleted []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noted = index
	for _, uid := range deleted {
		delete(c.refused, uid)
	}
}

// TopicChanges is backend.Topics.TopicChanges.
func (c *Copy) TopicChanges(since uint64) (changes []backend.TopicChange, version uint64) {
	news, version, known := c.since(since)
	if !known {
		return c.allTopics(), version
	}
	for _, n := range news {
		if t, ok := c.Topic(n.uid); ok {
			changes = append(changes, backend.TopicChange{Name: t.Name, Topic: &t})
		} else if n.name != "" {
			changes = append(changes, backend.TopicChange{Name: n.name})
		}
	}
	return changes, version
}

// since returns the changes that were made after the given version of the catalogue, and the
// current version. known is false if the given version is 0, or if some of those changes have been
// dropped.
func (c *Copy) since(since uint64) (news []topicChange, version uint64, known bool) {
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
func (c *Copy) allTopics() (changes []backend.TopicChange) {
	const page = 256
	for after := ""; ; after = changes[len(changes)-1].Name {
		list := c.Topics(after, page)
		for _, t := range list {
			changes = append(changes, backend.TopicChange{Name: t.Name, Topic: t})
		}
		if len(list) < page {
			return changes
		}
	}
}

// FeedVersion returns the version up to which TopicChanges knows the changes.
func (c *Copy) FeedVersion() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.noted
}

// WatchTopics is backend.Topics.WatchTopics.
func (c *Copy) WatchTopics(wants func(name string) bool, wake func()) (stop func()) {
	w := &topicWatch{Watch: group.NewWatch(wake), wants: wants}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watches = append(c.watches, w)
	return func() {
		w.End()
		c.mu.Lock()
		defer c.mu.Unlock()
		c.watches = slices.DeleteFunc(c.watches, func(x *topicWatch) bool { return x == w })
	}
}

// Await waits until ready returns true. It calls ready immediately, and again after each
// change to this node's copy of the catalogue.
func (c *Copy) Await(ctx context.Context, ready func() bool) error {
	changed := make(chan struct{}, 1)
	defer c.WatchTopics(nil, func() {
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
