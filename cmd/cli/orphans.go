package cli

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/controller"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Commands find a controller by its port, so they work in any folder. If the controller is not
// running, they need its state folder instead. For that, a command that starts a controller leaves
// a symbolic link to the folder, named after the port, in config.UserState.

// stateLink returns the path of the link for the controller on a port, or "" if there can be none.
func (a *app) stateLink(port string) string {
	dir := a.settings.UserState()
	if dir == "" || port == "" {
		return ""
	}
	return filepath.Join(dir, "controller-"+port)
}

// rememberState links to the state folder of a controller that has started. If that fails, commands
// find the folder only from where the controller was started.
func (a *app) rememberState(o *controller.Options) {
	if link := a.stateLink(portOf(o.Listen)); link != "" {
		_ = os.MkdirAll(filepath.Dir(link), 0o700)
		_ = os.Remove(link)
		_ = os.Symlink(o.State, link)
	}
}

// forgetState removes the link for a controller that has stopped its nodes.
func (a *app) forgetState(s *apiclient.Client) {
	if link := a.stateLink(localPort(s)); link != "" {
		_ = os.Remove(link)
	}
}

// linkedState returns the state folder of the last controller at the address of s, or "" if it is
// unknown or the settings name a state folder.
func (a *app) linkedState(s *apiclient.Client) string {
	if a.settings.From(config.State) != "default" {
		return ""
	}
	state, _ := os.Readlink(a.stateLink(localPort(s)))
	return state
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// localPort returns the port of a controller on loopback, and "" for any other.
func localPort(s *apiclient.Client) string {
	u, err := url.Parse(s.Base)
	if err != nil || !(v1alpha1.NodeSpec{Host: u.Hostname()}).IsLoopback() {
		return ""
	}
	return u.Port()
}

// orphans are the nodes of a controller that is not running.
type orphans struct {
	state string          // the controller's state folder
	nodes []v1alpha1.Node // of all clusters; only those that respond have a status
}

func isRunning(n v1alpha1.Node) bool { return n.Status.PID != 0 }

// findOrphans returns the nodes of the last controller at the address of s. The result is nil if
// something listens at that address, or if none of the nodes is running.
func (a *app) findOrphans(ctx context.Context, s *apiclient.Client) *orphans {
	port := localPort(s)
	if port == "" {
		return nil
	}
	if who, err := s.Look(ctx); err != nil || who != apiclient.Absent {
		return nil
	}
	own, _ := a.settings.State() // a command that needs the setting reports the error
	for _, state := range []string{a.linkedState(s), own} {
		if state == "" {
			continue
		}
		// The folder may belong to a controller on another port, whose clusters are not meant.
		listen, clusters := controller.Inspect(state)
		if portOf(listen) != port {
			continue
		}
		if nodes := a.identify(ctx, clusters); slices.ContainsFunc(nodes, isRunning) {
			state, _ = filepath.Abs(state)
			return &orphans{state, nodes}
		}
	}
	return nil
}

// identify returns the nodes of the clusters, and asks each whether it is running. It leaves out a
// node if another one, such as that of a copied project, has its port.
func (a *app) identify(ctx context.Context, clusters []v1alpha1.Cluster) (nodes []v1alpha1.Node) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	var mu sync.Mutex // guards nodes
	var wg sync.WaitGroup
	for _, c := range clusters {
		for _, spec := range c.AllNodes() {
			wg.Go(func() {
				n := v1alpha1.Node{ObjectMeta: v1alpha1.ObjectMeta{Name: spec.ID, Namespace: c.Name}, Spec: v1alpha1.NodeObjectSpec{NodeSpec: spec}}
				var id nodestatus.Identity
				if a.nodeClient(spec).Get(ctx, "/v1/identity", nil, &id) == nil {
					folder := filepath.Join(c.Spec.DataRoot, spec.ID)
					if id.Cluster != c.Name || id.DataDir != folder && id.DataDir != dataroot.Resolve(folder) {
						return
					}
					n.Status = v1alpha1.NodeStatus{Phase: v1alpha1.NodeRunning, PID: id.PID}
				}
				mu.Lock()
				defer mu.Unlock()
				nodes = append(nodes, n)
			})
		}
	}
	wg.Wait()
	slices.SortFunc(nodes, func(a, b v1alpha1.Node) int { return strings.Compare(a.Name, b.Name) })
	return nodes
}

// orphanedNodes returns the nodes that a controller has left running, limited to the cluster in the
// settings. It returns nil if the controller is running, or none of these nodes is.
func (a *app) orphanedNodes(ctx context.Context) []v1alpha1.Node {
	s := a.controller()
	found := a.findOrphans(ctx, s)
	if found == nil {
		return nil
	}
	nodes := slices.DeleteFunc(found.nodes, func(n v1alpha1.Node) bool { return s.Cluster != "" && n.Namespace != s.Cluster })
	if !slices.ContainsFunc(nodes, isRunning) {
		return nil
	}
	return nodes
}

// local returns the nodes that are running on this machine, as CLUSTER/NODE.
func (o *orphans) local() (names []string) {
	processes := proc.NewOS()
	defer processes.Close()
	for _, n := range o.nodes {
		if isRunning(n) && processes.CheckPort("tcp", net.JoinHostPort(n.Spec.Host, "0")) == nil {
			names = append(names, n.Namespace+"/"+n.Name)
		}
	}
	return names
}

// isOurs reports whether the state folder belongs to this user. A controller of another user, even
// root, would leave files there that the owner cannot change.
func (o *orphans) isOurs() bool {
	st, err := os.Stat(o.state)
	return err == nil && int(st.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

// resumeOrphans changes the state folder of a new controller to that of the previous one at its
// address, if that one has left nodes running and there is no state in the current folder.
func (a *app) resumeOrphans(ctx context.Context, o *controller.Options) {
	if !isMissing(o.State) {
		return
	}
	s := a.controllerAt("http://127.0.0.1:" + portOf(o.Listen))
	if found := a.findOrphans(ctx, s); found != nil && found.local() != nil && found.isOurs() {
		o.State = found.state
		fmt.Fprintf(a.stderr, "using the state folder %s, because the nodes of its controller are still running\n", o.State)
	}
}
