package member

import (
	"cmp"
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/catalogue"
	"github.com/wiber/wiber/member/internal/clean"
	"github.com/wiber/wiber/topics"
)

// Clean does one step of cleaning the compacted partitions that this node leads, and reports whether
// it should be called again at once. It learns from Expire which partitions have changed.
func (e *Engine) Clean() (busy bool) { return e.cleaner.Step() }

// CleaningProblem returns what has stopped the cleaning of a partition, or "". Only the leader of its
// shard knows that.
func (e *Engine) CleaningProblem(s topics.Stream) string { return e.cleaner.Problem(s) }

// Ranges is topics.Reader.ReadRanges, for a shard that this node holds.
func (e *Engine) Ranges(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	return e.groups.Of(s).Cleanable().ReadRanges(s, from, maxBytes)
}

func newCleaner(e *Engine) *clean.Cleaner {
	o := clean.Options{
		Limits: e.c.Cleaning,
		ShardOf: func(s topics.Stream) clean.Shard {
			if g := e.groups.Of(s); g != nil {
				return g.Cleanable()
			}
			return nil
		},
		Settings: cleanedTopics{e.cat}.settings, Compacted: cleanedTopics{e.cat}.partitions,
		Mono: e.c.Mono, Reference: e.c.Reference, Wake: e.c.WakeSettle, Logger: e.limited,
	}
	o.Keys = cmp.Or(o.Keys, clean.Keys(e.limits().keys))
	o.CatchUpBytes = cmp.Or(o.CatchUpBytes, e.limits().requests/4)
	for _, g := range e.groups.Shards() {
		o.Shards = append(o.Shards, g.Cleanable())
	}
	return clean.New(o)
}

// cleanedTopics shows the catalogue to the cleaner.
type cleanedTopics struct{ cat *catalogue.Copy }

// settings returns no policy during a restore, which compares the stored messages with the backup when
// it is resumed.
func (c cleanedTopics) settings(uid uint64) (string, topics.Compaction) {
	t, _ := c.cat.Topic(uid)
	if isRestoring(&t) {
		return t.Name, topics.Compaction{}
	}
	return t.Name, t.Spec.Compaction
}

func isRestoring(t *topics.Topic) bool {
	return slices.ContainsFunc(t.Annotations, func(a topics.Annotation) bool { return a.Key == v1alpha1.AnnotationRestoring })
}

func (c cleanedTopics) partitions(yield func(topics.Stream) bool) {
	const page = 256 // every publish needs the catalogue's lock
	for list := c.cat.Topics("", page); len(list) > 0; list = c.cat.Topics(list[len(list)-1].Name, page) {
		for _, t := range list {
			for p := uint32(0); t.Spec.Compacted() && p < t.Partitions; p++ {
				if !yield(t.Stream(p)) {
					return
				}
			}
		}
	}
}
