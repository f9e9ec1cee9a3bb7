package recorder

import (
	"fmt"
	"strings"

	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// maxChanges is the maximum number of changes listed in one event.
const maxChanges = 5

// ClusterChanges describes the changes of a cluster for an event, for example "stopping n1, n2" or
// "dedupIds changed from 1000 to 2000".
func ClusterChanges(old, cl *v1alpha1.Cluster) string {
	old = old.Clone()
	var stop, start []string
	for i, was := range old.Spec.Nodes {
		is, ok := cl.Spec.Node(was.ID)
		switch {
		case !ok || is.Stopped == was.Stopped:
			continue
		case is.Stopped:
			stop = append(stop, was.ID)
		default:
			start = append(start, was.ID)
		}
		old.Spec.Nodes[i].Stopped = is.Stopped
	}
	var parts, add, remove []string
	var kept []v1alpha1.NodeSpec
	for _, is := range cl.Spec.Nodes {
		was, ok := old.Spec.Node(is.ID)
		if !ok {
			was, add = is, append(add, is.ID)
		}
		kept = append(kept, was)
	}
	for _, was := range old.Spec.Nodes {
		if _, ok := cl.Spec.Node(was.ID); !ok {
			remove = append(remove, was.ID)
		}
	}
	old.Spec.SetNodes(kept)
	if len(add) > 0 {
		parts = append(parts, "adding "+strings.Join(add, ", "))
	}
	if len(remove) > 0 {
		parts = append(parts, "removing "+strings.Join(remove, ", "))
	}
	if len(stop) > 0 {
		parts = append(parts, "stopping "+strings.Join(stop, ", "))
	}
	if len(start) > 0 {
		parts = append(parts, "starting "+strings.Join(start, ", "))
	}
	return describeChanges(append(parts, specChanges(old.Spec, cl.Spec)...))
}

// TopicChanges describes the changes of a topic for an event. old is nil if the topic is new, or if
// the previous version is unknown because a concurrent request created the topic. The result then
// gives only the number of partitions.
func TopicChanges(old, t *v1alpha1.Topic) string {
	if old == nil {
		return plural(t.Spec.Partitions, "partition")
	}
	return describeChanges(specChanges(old.Spec, t.Spec))
}

func describeChanges(parts []string) string {
	if len(parts) == 0 {
		return "labels or annotations changed"
	}
	if more := len(parts) - maxChanges; more > 0 {
		parts = append(parts[:maxChanges:maxChanges], fmt.Sprintf("%d more changes", more))
	}
	return strings.Join(parts, "; ")
}

// specChanges returns one description for each changed field, such as "partitions changed from 3 to
// 6".
func specChanges(old, spec any) (changes []string) {
	for _, c := range manifests.Changes(old, spec) {
		switch {
		case c.New == nil:
			changes = append(changes, c.Field+" removed")
		case c.Old == nil:
			changes = append(changes, fmt.Sprintf("%s set to %s", c.Field, *c.New))
		default:
			changes = append(changes, fmt.Sprintf("%s changed from %s to %s", c.Field, *c.Old, *c.New))
		}
	}
	return changes
}

func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
