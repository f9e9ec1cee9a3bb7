package cli

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// place adapts the data roots and ports in prepared documents to the controller's clusters, as
// manifests.Place describes. If no controller is running, there are no clusters.
func (a *app) place(ctx context.Context, s *apiclient.Client, documents []manifests.Document) error {
	if len(clusterNames(documents)) == 0 {
		return nil
	}
	if s.Timeout > 0 {
		limited, cancel := context.WithTimeoutCause(ctx, s.Timeout, fmt.Errorf("%s did not answer within %s", s.Base, s.Timeout))
		defer cancel()
		ctx = limited
	}
	existing, err := apiclient.List[v1alpha1.Cluster](ctx, s.Unscoped(), "clusters", nil)
	if err != nil && !errors.Is(err, syscall.ECONNREFUSED) {
		return err
	}
	a.warn(manifests.Place(documents, existing, proc.PortFree))
	return nil
}
