package apiclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Act asks the controller to kill, restart, start or stop a node. It returns when the change is
// complete, with the state of all nodes and the controller's warnings.
func (c *Client) Act(ctx context.Context, node, action string, query url.Values) (nodes []apiserver.NodeState, warnings []string, err error) {
	warnings, err = c.Read(ctx, http.MethodPost, "/cluster/node/"+url.PathEscape(node)+"/"+action, query, &nodes)
	return nodes, warnings, err
}

// Shutdown is the controller's response after all nodes have exited.
type Shutdown struct {
	proc.Identity                     // the controller's process
	Stopped       []string            `json:"stopped"`
	Kept          []string            `json:"kept"`      // says which data could not be deleted, and why
	Elsewhere     []v1alpha1.NodeSpec `json:"elsewhere"` // nodes on other machines, which keep running
	Warnings      []string            `json:"-"`
}

// Shutdown stops the nodes of all clusters and then the controller. The request names a cluster
// only if query does.
func (c *Client) Shutdown(ctx context.Context, query url.Values) (done Shutdown, err error) {
	done.Warnings, err = c.Unscoped().Read(ctx, http.MethodPost, "/cluster/shutdown", query, &done)
	return done, err
}
