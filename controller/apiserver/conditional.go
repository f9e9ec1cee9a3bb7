package apiserver

import (
	"context"
	"net/http"
	"os"
	"strconv"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

// Conditional is implemented by a Backend that can make changes which depend on what exists, with no
// other change between the check and its effect.
type Conditional interface {
	// CreateCluster is PutCluster, but fails if the cluster exists.
	CreateCluster(c *v1alpha1.Cluster, dryRun bool) (Put, error)
	// ShutdownIfEmpty is Shutdown, but fails if there is a cluster.
	ShutdownIfEmpty(ctx context.Context) (Shutdown, error)
}

// conditional returns the backend if the request has the boolean parameter, and otherwise nil.
func (s *Server) conditional(r *http.Request, parameter string) (Conditional, error) {
	if set, err := web.Flag(r, parameter); err != nil || !set {
		return nil, err
	}
	back, ok := s.back.(Conditional)
	if !ok {
		return nil, badRequest("the parameter %q is not supported", parameter)
	}
	return back, nil
}

// checkPID returns an error if the request is meant for a controller with another process id.
func checkPID(r *http.Request) error {
	if q := r.URL.Query(); q.Has("pid") && q.Get("pid") != strconv.Itoa(os.Getpid()) {
		return v1alpha1.NewStatus(v1alpha1.ReasonConflict, "the controller has the pid %d, not %q", os.Getpid(), q.Get("pid"))
	}
	return nil
}
