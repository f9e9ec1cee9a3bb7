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
	// noByteLimit replaces a topic's own retention.bytes while the topic is being restored.
	noByteLimit = math.MaxInt64 >> 10
	// byteSlack is the fraction of retention.bytes by which a partition may exceed it before messages
	// are removed: see retentionSlack in package topics.
	byteSlack = 16
)

// withRoom returns the topic with which a restore ends. Restored messages are a little larger than
// the originals, because they have two stamps, and much larger if they have lost their compression.
// If retention.bytes would therefore remove some, withRoom raises it and returns a warning.
func withRoom(t *v1alpha1.Topic, restored []v1alpha1.PartitionStatus) (_ *v1alpha1.Topic, warnings []string) {
	limit, largest := t.Spec.Retention.Bytes, int64(0)
	for _, p := range restored {
		largest = max(largest, int64(p.Bytes))
	}
	if limit <= 0 || largest-limit <= limit/byteSlack {
		return t, nil
	}
	t = t.Clone()
	t.Spec.Retention.Bytes = largest
	return t, []string{fmt.Sprintf(`retention.bytes of topic %s is raised from %d to %d, because the restored messages need that much; "wiberctl edit topic %s" can lower it again, which removes the oldest ones`,
		t.Name, limit, largest, t.Name)}
}

// ageWarnings returns a warning if a topic has messages that are older than its own retention.age.
// oldest has the lowest timestamp of each topic.
func ageWarnings(topics []backup.Topic, oldest map[string]uint64, now time.Time) []string {
	var names []string
	for i := range topics {
		t := &topics[i].Object
		if ts, age := oldest[t.Name], time.Duration(t.Spec.Retention.Age); ts != 0 && age > 0 && now.Sub(time.UnixMicro(int64(ts))) > age {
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
		if inherited := own.Or(defaults).StricterThan(own); inherited != (v1alpha1.Retention{}) && t.Messages() > 0 {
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
