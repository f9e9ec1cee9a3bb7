package nodeapi

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// leaderTimeout limits how long a topic's status waits for the leaders of its partitions.
const leaderTimeout = time.Second

// addProblems completes the status of a compacted topic. Only the leader of a partition knows why its
// cleaning has stopped. Leaders that do not respond are left out.
func (o *Router) addProblems(ctx context.Context, cl *v1alpha1.Cluster, t *v1alpha1.Topic) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	nodes, partitions := o.clusters.Nodes(cl), t.Status.Partitions
	answers := make([]v1alpha1.Topic, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		if n.Alive && slices.ContainsFunc(partitions, func(p v1alpha1.PartitionStatus) bool { return p.Leader == n.ID }) {
			wg.Go(func() { _, _ = o.client.Topic(ctx, n.Addr, Request{Method: http.MethodGet, Name: t.Name}, &answers[i]) })
		}
	}
	wg.Wait()
	for i, n := range nodes {
		for p, theirs := range answers[i].Status.Partitions {
			if p < len(partitions) && partitions[p].Leader == n.ID {
				partitions[p].Cleaning.Problem = theirs.Cleaning.Problem
			}
		}
	}
}
