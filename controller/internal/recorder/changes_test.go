package recorder

import (
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestEventDescribesChanges(t *testing.T) {
	cluster := func() *v1alpha1.Cluster {
		return &v1alpha1.Cluster{Spec: v1alpha1.ClusterSpec{DedupIDs: 1000, Nodes: []v1alpha1.NodeSpec{{ID: "n1"}, {ID: "n2"}, {ID: "n3", Stopped: true}}}}
	}
	for _, c := range []struct {
		change func(spec *v1alpha1.ClusterSpec)
		want   string
	}{
		{func(*v1alpha1.ClusterSpec) {}, "labels or annotations changed"},
		{func(s *v1alpha1.ClusterSpec) { s.DedupIDs = 2000 }, "dedupIds changed from 1000 to 2000"},
		{func(s *v1alpha1.ClusterSpec) { s.Nodes[0].Stopped, s.Nodes[1].Stopped = true, true }, "stopping n1, n2"},
		{func(s *v1alpha1.ClusterSpec) { s.Nodes[2].Stopped, s.AutoCreateTopics = false, true }, "starting n3; autoCreateTopics changed from false to true"},
		{func(s *v1alpha1.ClusterSpec) { s.Nodes[1].Labels = map[string]string{"zone": "a"} }, "nodes.n2.labels.zone set to a"},
		{func(s *v1alpha1.ClusterSpec) {
			s.Nodes[1].Labels = map[string]string{"a": "1", "b": "2", "c": "3", "d": "4", "e": "5", "f": "6", "g": "7"}
		}, "nodes.n2.labels.a set to 1; nodes.n2.labels.b set to 2; nodes.n2.labels.c set to 3; nodes.n2.labels.d set to 4; nodes.n2.labels.e set to 5; 2 more changes"},
	} {
		cl := cluster()
		c.change(&cl.Spec)
		if got := ClusterChanges(cluster(), cl); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
	old, topic := v1alpha1.NewTopic(), v1alpha1.NewTopic()
	old.Spec.Partitions, topic.Spec.Partitions = 3, 6
	if got := TopicChanges(old, topic); got != "partitions changed from 3 to 6" {
		t.Errorf("topic: %s", got)
	}
}
