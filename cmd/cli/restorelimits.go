package cli

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backup"
)

// This file keeps retention from removing restored messages unnoticed.

const (
	// liftedLimit replaces a topic's own limits on bytes and messages while it is being restored.
	liftedLimit = math.MaxInt64 >> 10
	// retentionSlack is the fraction of such a limit by which a partition may exceed it before messages
	// are removed, as in package topics.
	retentionSlack = 16
)

// lifted returns r without its own limits on bytes and messages.
func lifted(r v1alpha1.Retention) v1alpha1.Retention {
	for _, limit := range []*int64{&r.Bytes, &r.Messages} {
		if *limit > 0 {
			*limit = liftedLimit
		}
	}
	return r
}

// firstBatch describes the first message or batch that was sent to a partition.
type firstBatch struct{ offset, records, bytes uint64 }

// withRoom returns the topic with which a restore ends. A restored batch is a little larger than the
// original, because it has two stamps. One that was split may be much larger, and can be removed in
// part. If the topic's own limits would therefore remove messages, withRoom raises them and returns
// warnings. first has the first batch of each partition, or the zero value if it is unknown.
func withRoom(t *v1alpha1.Topic, restored []v1alpha1.PartitionStatus, first []firstBatch) (_ *v1alpha1.Topic, warnings []string) {
	t = t.Clone()
	if t.Spec.Compaction.Policy == v1alpha1.Compact { // its limits do not apply
		return t, nil
	}
	own, keep := t.Spec.Retention, &t.Spec.Retention
	for i, p := range restored {
		var oldest firstBatch
		if i < len(first) && first[i].offset == p.First {
			oldest = first[i]
		}
		keep.Bytes = max(keep.Bytes, limitFor(own.Bytes, p.Bytes, oldest.bytes))
		keep.Messages = max(keep.Messages, limitFor(own.Messages, p.Next-p.First, oldest.records))
	}
	report := func(field string, from, to int64) {
		if from != to {
			warnings = append(warnings, fmt.Sprintf(`retention.%s of topic %s is raised from %d to %d to keep all restored messages; "wiberctl edit topic %s" can lower it again`, field, t.Name, from, to, t.Name))
		}
	}
	report("bytes", own.Bytes, keep.Bytes)
	report("messages", own.Messages, keep.Messages)
	return t, warnings
}

// limitFor returns limit if it removes nothing from a partition of the given size, and otherwise that
// size. Retention removes the oldest batch only if the others reach the limit without it.
func limitFor(limit int64, size, oldest uint64) int64 {
	if limit <= 0 || int64(size)-limit <= limit/retentionSlack || int64(size)-int64(oldest) < limit {
		return limit
	}
	return int64(size)
}

// ageWarnings returns a warning if a topic has messages that are older than its own retention.age.
// oldest has the lowest timestamp of each topic.
func ageWarnings(topics []backup.Topic, oldest map[string]uint64, now time.Time) []string {
	var names []string
	for i := range topics {
		t := &topics[i].Object
		if ts, age := oldest[t.Name], time.Duration(t.Spec.Limits(v1alpha1.Retention{}).Age); ts != 0 && age > 0 && now.Sub(time.UnixMicro(int64(ts))) > age {
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("messages of %s are older than the topic's retention.age: a cluster that has run for that long removes them at once; to keep them, restore into a new cluster", someTopics(names))}
}

// someTopics names the first of several topics.
func someTopics(names []string) string {
	if len(names) > 1 {
		return fmt.Sprintf("topic %s and %d more", names[0], len(names)-1)
	}
	return "topic " + names[0]
}

// retentionWarnings returns a warning if a restored topic has messages and inherits a retention
// limit from the cluster's default. Such a limit may remove the restored messages.
func (r *restoring) retentionWarnings(ctx context.Context) []string {
	defaults, err := r.store.defaultRetention(ctx)
	if err != nil {
		return []string{fmt.Sprintf("cannot check whether the cluster's default retention removes restored messages: %v", err)}
	}
	var names []string
	var all v1alpha1.Retention
	for i := range r.topics {
		t := &r.topics[i]
		own := t.Object.Spec.Retention
		if inherited := t.Object.Spec.Limits(defaults).StricterThan(own); inherited != (v1alpha1.Retention{}) && t.Messages() > 0 {
			names = append(names, t.Object.Name)
			all = all.Or(inherited)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the cluster's default retention (%s) applies to %s: messages beyond it will be removed; to keep them, raise the default before you restore",
		strings.Join(all.Limits(), ", "), someTopics(names))}
}
