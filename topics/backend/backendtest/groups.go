package backendtest

import (
	"cmp"
	"maps"
	"slices"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

type consumerGroup struct {
	topics.ConsumerGroup
	offsets map[topics.Stream]topics.Committed
}

// ConsumerGroup implements backend.Groups.
func (f *Fake) ConsumerGroup(name string) (topics.ConsumerGroup, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	g, ok := f.groups[name]
	return g.ConsumerGroup, ok
}

// ConsumerGroups implements backend.Groups.
func (f *Fake) ConsumerGroups(shard int) (all []topics.ConsumerGroup) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(f.groups)) {
		if topics.GroupShard(name, int(f.Shards)) == shard {
			all = append(all, f.groups[name].ConsumerGroup)
		}
	}
	return all
}

// Committed implements backend.Groups.
func (f *Fake) Committed(name string) []topics.Committed {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.SortedFunc(maps.Values(f.groups[name].offsets), func(a, b topics.Committed) int {
		return cmp.Or(cmp.Compare(a.UID, b.UID), cmp.Compare(a.Partition, b.Partition))
	})
}

// TopicByUID implements backend.Groups.
func (f *Fake) TopicByUID(uid uint64) (*topics.Topic, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range f.topics {
		if t.UID == uid {
			return &t.Topic, true
		}
	}
	return nil, false
}

// ChangeGroup implements backend.Groups.
func (f *Fake) ChangeGroup(c topics.GroupChange, done func(error)) { done(f.changeGroup(c)) }

func (f *Fake) changeGroup(c topics.GroupChange) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	g, ok := f.groups[c.Name]
	switch {
	case !ok && c.Delete:
		return backend.ErrNoGroup
	case g.Members > 0 && (c.Delete || c.Term == 0):
		return backend.ErrGroupInUse
	case c.Delete:
		delete(f.groups, c.Name)
		return nil
	case !ok:
		g.Name, g.offsets = c.Name, map[topics.Stream]topics.Committed{}
	}
	if c.Membership != nil {
		g.Membership = *c.Membership
	}
	for _, o := range c.Offsets {
		if g.offsets[o.Stream] = o; o.Offset == topics.NoCommit {
			delete(g.offsets, o.Stream)
		}
	}
	f.groups[c.Name] = g
	return nil
}
