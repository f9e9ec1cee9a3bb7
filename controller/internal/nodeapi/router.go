package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Clusters is the controller's knowledge of clusters. Its methods are called concurrently, and
// their errors are returned to the API's clients.
type Clusters interface {
	// Pick returns the named cluster, or the default one if name is empty.
	Pick(name string) (*v1alpha1.Cluster, error)
	// List returns the named cluster, or all if name is empty.
	List(name string) ([]v1alpha1.Cluster, error)
	// Nodes returns the last observed state of a cluster's nodes, in the order of Cluster.AllNodes.
	Nodes(cl *v1alpha1.Cluster) []Node
}

// Node is the last observed state of a node.
type Node struct {
	ID    string
	Addr  string // the address of its HTTP port
	Alive bool   // it has a process
	Ready bool
	// Changing is set if the node is joining or leaving.
	Changing bool
	// ClientAddr is the address of its client port.
	ClientAddr string
	// Expected is set if the node has a process or will be started.
	Expected bool
	// Groups are the raft groups in its last response. They are only read.
	Groups []nodestatus.Group
}

// Router sends a request to any node of a cluster that can answer it. It is safe for concurrent use.
type Router struct {
	client   Client
	clusters Clusters
}

// NewRouter returns a Router that sends its requests with client.
func NewRouter(client Client, clusters Clusters) *Router { return &Router{client, clusters} }

// Error codes in the responses of a node: the topic does not exist, the consumer group does not
// exist, and the topic already exists.
const (
	noTopic     = "NO_TOPIC"
	noGroup     = "NO_GROUP"
	topicExists = "ALREADY_EXISTS"
)

// try sends a request to one node after the other until a node responds. It tries the ready
// nodes first. Retrying is safe because the requests are idempotent. Before it sends the request,
// try checks with a short timeout that the node responds at all. Otherwise a node that hangs
// would block the request until ctx ends.
func (o *Router) try(ctx context.Context, cl *v1alpha1.Cluster, r Request, into any) (http.Header, error) {
	var ready, others []string
	for _, n := range o.clusters.Nodes(cl) {
		switch {
		case n.Ready:
			ready = append(ready, n.Addr)
		case n.Alive:
			others = append(others, n.Addr)
		}
	}
	why := "none of its nodes is running"
	for _, addr := range append(ready, others...) {
		var notReady *NotReadyError
		if err := o.client.Ready(ctx, addr); err != nil && !errors.As(err, &notReady) && ctx.Err() == nil {
			why = Briefly(err)
			continue
		}
		header, err := o.client.Topic(ctx, addr, r, into)
		if err == nil {
			return header, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if ne, ok := errors.AsType[*Error](err); ok && ne.final() {
			return nil, topicError(r, ne)
		}
		why = Briefly(err)
	}
	return nil, v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "no node of cluster %q is responding: %s", cl.Name, why)
}

// final reports whether every node would return the same error, so that trying another is useless.
// A 404 is final only if its error code says that the topic or the consumer group does not exist.
// Other 404s can come from a node that has not joined its cluster yet.
func (e *Error) final() bool {
	switch e.Status {
	case http.StatusServiceUnavailable:
		return false
	case http.StatusNotFound:
		return e.Code == noTopic || e.Code == noGroup
	}
	return true
}

// topicError converts a node's error to an API error.
func topicError(r Request, ne *Error) error {
	kind, name := r.kind(), r.Name
	about := fmt.Sprintf("%s %q: %s", strings.ToLower(kind), name, ne.Message)
	switch ne.Status {
	case http.StatusNotFound:
		if r.Group && ne.Code == noTopic {
			return v1alpha1.NewStatus(v1alpha1.ReasonNotFound, "%s", about)
		}
		return v1alpha1.NotFound(kind, name)
	case http.StatusConflict:
		if ne.Code == topicExists {
			return v1alpha1.AlreadyExists(kind, name)
		}
		return v1alpha1.Conflict(kind, name, strings.TrimSpace(ne.Message))
	case http.StatusBadRequest:
		return v1alpha1.NewStatus(v1alpha1.ReasonInvalid, "%s", about)
	case http.StatusRequestEntityTooLarge:
		return v1alpha1.NewStatus(v1alpha1.ReasonTooLarge, "%s", about)
	case http.StatusGatewayTimeout:
		return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "%s", about)
	}
	return v1alpha1.NewStatus(v1alpha1.ReasonInternalError, "%s", about)
}
