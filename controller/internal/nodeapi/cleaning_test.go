package nodeapi

import (
	"context"
	"net/http"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// cleaningNodes answers with a compacted topic, whose partitions are led by n1 and n2. Only n2 has a problem.
type cleaningNodes struct{ Client }

func (cleaningNodes) Ready(context.Context, string) error { return nil }

func (cleaningNodes) Topic(_ context.Context, addr string, _ Request, into any) (http.Header, error) {
	t := into.(*v1alpha1.Topic)
	t.Spec.Compaction.Policy = v1alpha1.Compact
	t.Status.Partitions = []v1alpha1.PartitionStatus{{Leader: "n1"}, {Partition: 1, Leader: "n2"}}
	if addr == "second" {
		t.Status.Partitions[1].Cleaning.Problem = "unreadable"
	}
	return nil, nil
}

func TestProblemsOfCleaningComeFromTheLeaders(t *testing.T) {
	t.Parallel()
	nodes := fixedNodes{nodes: []Node{{ID: "n1", Addr: "first", Alive: true, Ready: true}, {ID: "n2", Addr: "second", Alive: true, Ready: true}}}
	topic, err := NewBackend(NewRouter(cleaningNodes{}, nodes), nil, nil, nil).Topic(t.Context(), "", "a")
	if err != nil || topic.Status.Partitions[0].Cleaning.Problem != "" || topic.Status.Partitions[1].Cleaning.Problem != "unreadable" {
		t.Errorf("got %+v, %v", topic, err)
	}
}
