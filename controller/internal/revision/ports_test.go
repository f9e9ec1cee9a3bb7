package revision

import (
	"slices"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestUndoRestoresInternalKafkaPortsForAllNodesOrNone(t *testing.T) {
	t.Parallel()
	spec := func(ports ...int) *v1alpha1.ClusterSpec {
		var s v1alpha1.ClusterSpec
		for i, port := range ports {
			s.Nodes = append(s.Nodes, v1alpha1.NodeSpec{ID: string(rune('a' + i)), KafkaInternalPort: port})
		}
		return &s
	}
	for _, x := range []struct{ now, revision, want *v1alpha1.ClusterSpec }{
		{spec(0, 0), spec(1, 2), spec(1, 2)},
		{spec(5, 6, 7), spec(1, 2), spec(1, 2, 7)},
		{spec(5, 6, 7), spec(0, 0), spec(0, 0, 0)},
	} {
		if got := restored(x.now, x.revision).Nodes; !slices.EqualFunc(got, x.want.Nodes, func(a, b v1alpha1.NodeSpec) bool { return a.Ports() == b.Ports() }) {
			t.Errorf("got %+v, want %+v", got, x.want.Nodes)
		}
	}
}
