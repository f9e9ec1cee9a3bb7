package cli

import (
	"context"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// orderTimeout is how long limitsFirst waits for a cluster that is starting.
const orderTimeout = 10 * time.Second

// limitsFirst returns the documents in the order in which they must be applied. If they lower a
// cluster's default retention, its existing topics that set limits or a compaction policy come first.
// Otherwise the new default could remove their messages before they get these. Errors are ignored,
// because the apply reports them.
func limitsFirst(ctx context.Context, s *apiclient.Client, documents []manifests.Document) []manifests.Document {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	lowered := map[string]bool{} // by cluster; clusters come before their topics
	var first, others []manifests.Document
	for _, d := range documents {
		switch o := d.Object.(type) {
		case *v1alpha1.Cluster:
			var old v1alpha1.Cluster
			lowered[o.Name] = len(o.Spec.Retention.Limits()) > 0 && s.Get(ctx, apiclient.Path+"clusters/"+o.Name, nil, &old) == nil &&
				len(o.Spec.Retention.StricterThan(old.Spec.Retention).Limits()) > 0
		case *v1alpha1.Topic:
			if !lowered[o.Namespace] || o.Spec.Retention == (v1alpha1.Retention{}) && !o.Spec.Compacted() {
				break
			}
			if _, err := s.Object(ctx, o); err == nil {
				first = append(first, d)
				continue
			}
		}
		others = append(others, d)
	}
	return append(first, others...)
}
