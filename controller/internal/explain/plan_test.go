package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// fakeSource has the cluster "demo" with the topics "a" and "b". Each has two partitions with 1,000
// messages of 100 bytes, from the last ten hours.
type fakeSource struct{ unlisted error }

func (fakeSource) Pick(name string) (*v1alpha1.Cluster, error) {
	if cmp.Or(name, "demo") != "demo" {
		return nil, v1alpha1.NotFound(v1alpha1.KindCluster, name)
	}
	return testCluster("demo"), nil
}

func (fakeSource) Preview(_ context.Context, cl *v1alpha1.Cluster) (v1alpha1.ObjectPlan, error) {
	p := v1alpha1.ObjectPlan{Result: "configured", Tolerance: &v1alpha1.Tolerance{}}
	if cl.Spec.Nodes[0].Stopped {
		p.Tolerance.After = -1
	}
	if cl.Spec.Shards != v1alpha1.DefaultShards {
		return p, v1alpha1.NewStatus(v1alpha1.ReasonInvalid, "immutable")
	}
	return p, nil
}

func (f fakeSource) Topics(context.Context, *v1alpha1.Cluster) (all []v1alpha1.Topic, _ error) {
	if f.unlisted != nil {
		return nil, f.unlisted
	}
	for _, name := range []string{"a", "b"} {
		t := testTopic(name, 2, v1alpha1.Retention{})
		p := v1alpha1.PartitionStatus{First: 50, Next: 1050, Bytes: 100_000, Oldest: v1alpha1.MicroTime{Time: now.Add(-10 * time.Hour)}}
		t.Status.Partitions = []v1alpha1.PartitionStatus{p, p}
		all = append(all, *t)
	}
	return all, nil
}

func testTopic(name string, partitions int, r v1alpha1.Retention) *v1alpha1.Topic {
	t := v1alpha1.NewTopic()
	t.Name, t.Spec.Partitions, t.Spec.Retention = name, partitions, r
	return t
}

func TestPlanOfTopics(t *testing.T) {
	t.Parallel()
	type objects = []v1alpha1.Object
	cluster := func(name string, change func(*v1alpha1.ClusterSpec)) *v1alpha1.Cluster {
		cl := testCluster(name)
		change(&cl.Spec)
		return cl
	}
	var none v1alpha1.Retention
	lower := func(s *v1alpha1.ClusterSpec) { s.Retention.Messages = 100 }
	for _, c := range []struct {
		name    string
		source  fakeSource
		objects objects
		want    string
	}{
		{"results", fakeSource{}, objects{testTopic("a", 2, none), testTopic("b", 3, none), testTopic("c", 1, none)},
			"a unchanged; b configured spec.partitions warning; c created"},
		{"fewer partitions", fakeSource{}, objects{testTopic("a", 1, none)}, "a refused blocked"},
		{"lower limits", fakeSource{}, objects{testTopic("a", 2, v1alpha1.Retention{Age: v1alpha1.Duration(time.Hour)}), testTopic("b", 2, v1alpha1.Retention{Bytes: 75_000})},
			"a configured spec.retention.age -a:1800/2000:180000; b configured spec.retention.bytes -b:500/2000:50000"},
		{"a limit that is not reached", fakeSource{}, objects{testTopic("a", 2, v1alpha1.Retention{Messages: 5000})}, "a configured spec.retention.messages -a:0/2000:0"},
		{"a lower default", fakeSource{}, objects{cluster("demo", lower)}, "demo configured spec.retention.messages -a:1800/2000:180000 -b:1800/2000:180000"},
		{"a topic opts out of the lower default", fakeSource{}, objects{testTopic("a", 2, v1alpha1.Retention{Messages: v1alpha1.NoLimit}), cluster("demo", lower)},
			"demo configured spec.retention.messages -b:1800/2000:180000; a configured spec.retention.messages"},
		{"a refused topic gets the lower default", fakeSource{}, objects{cluster("demo", lower), testTopic("a", 1, v1alpha1.Retention{Messages: v1alpha1.NoLimit})},
			"demo configured spec.retention.messages -a:1800/2000:180000 -b:1800/2000:180000; a refused blocked"},
		{"a refused cluster lowers nothing", fakeSource{}, objects{cluster("demo", func(s *v1alpha1.ClusterSpec) { lower(s); s.Shards++ }), testTopic("a", 2, none)},
			"demo refused spec.retention.messages spec.shards blocked; a unchanged"},
		{"a new cluster", fakeSource{}, objects{cluster("new", lower), testTopic("a", 2, none)}, "new configured; a created"},
		{"a new cluster is refused", fakeSource{}, objects{cluster("new", func(s *v1alpha1.ClusterSpec) { s.Shards++ }), testTopic("a", 2, none)}, "new refused blocked; a refused blocked"},
		{"no quorum afterwards", fakeSource{}, objects{cluster("demo", func(s *v1alpha1.ClusterSpec) { s.Nodes[0].Stopped = true }), testTopic("c", 1, none)},
			"demo configured spec.nodes.n1.stopped; c created blocked"},
		{"no node responds", fakeSource{errors.New("down")}, objects{cluster("demo", lower), testTopic("a", 2, none)},
			"demo configured spec.retention.messages warning; a unknown warning"},
	} {
		plan, err := Plan(t.Context(), c.source, "", c.objects, now)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		var entries []string
		for _, o := range plan.Objects {
			text := o.Object.Name + " " + o.Result
			for _, change := range o.Changes {
				text += " " + change.Field
			}
			for _, r := range o.Removals {
				text += fmt.Sprintf(" -%s:%d/%d:%d", r.Topic, r.Messages, r.Stored, r.Bytes)
			}
			entries = append(entries, text+strings.Repeat(" warning", len(o.Warnings))+strings.Repeat(" blocked", len(o.Blocked)))
		}
		if got := strings.Join(entries, "; "); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}
