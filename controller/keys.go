package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// The controller reads the key at startup and passes it to every node that it starts. Nodes that
// were already running may have a different key. They keep running, but the cluster is not Ready
// until the keys of all nodes work with the controller's (see key.Key.WorksWith). The
// exception is in adoptKey.

// adoptKey is called with the key id of a running node. If that is the linked key, the cluster keeps
// it for as long as this controller runs, unless other nodes already run with the controller's.
func (c *Controller) adoptKey(cl *v1alpha1.Cluster, keyID string) {
	linked := datadir.LinkedKey(cl, c.o.key)
	if linked == nil || !linked.WorksWith(keyID) || c.o.key.WorksWith(keyID) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.ContainsFunc(c.nodesLocked(cl.Name), func(n *node) bool { return n.observed.Alive && !n.observed.OtherKey }) {
		return
	}
	for _, spec := range cl.Spec.Nodes {
		c.nodeLocked(key{cl.Name, spec.ID}).adoptedKey = linked
	}
}

// keyOf returns the key with which a node is started. If the data root has a link to a key, keyOf
// first asks the other nodes for theirs, because they may be running but not be adopted yet.
func (c *Controller) keyOf(ctx context.Context, n *node, cl *v1alpha1.Cluster) datadir.KeyFile {
	if datadir.LinkedKey(cl, c.o.key) != nil {
		for _, spec := range cl.Spec.Nodes {
			if answer, err := c.o.nodes.Identity(ctx, nodeapi.Address(spec, spec.HTTPPort)); err == nil && answer.Cluster == cl.Name {
				c.adoptKey(cl, answer.KeyID)
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return *cmp.Or(n.adoptedKey, &datadir.KeyFile{Key: c.o.key, Path: c.o.KeyFile})
}

// keepKey is called before a node is started, and writes the key file again if it is missing. It
// returns an error if a quorum of the nodes runs with a key other than the controller's, because
// the new process could not connect to those nodes.
func (c *Controller) keepKey(k key, cl *v1alpha1.Cluster, file datadir.KeyFile) error {
	c.mu.Lock()
	state := c.stateLocked(cl)
	c.mu.Unlock()
	if others, quorum := plan.OtherKey(&cl.Spec, state); quorum {
		return errors.New(cutOff(others))
	}
	restored, err := file.Restore(file.Path)
	if restored {
		c.log.Warn("the key file was missing and has been restored", "file", file.Path)
		c.events.Warning(k.cluster, k.node, v1alpha1.EventKeyRestored, "the key file %s was missing and has been restored", file.Path)
	}
	return err
}

// cutOff returns the message for a start that is refused because a quorum uses a different key.
func cutOff(others []string) string {
	return fmt.Sprintf("%s run with a key that differs from this controller's, and a node that is started now cannot reach them: run \"wiberctl down\", then \"wiberctl up\"", strings.Join(others, ", "))
}

// keysDiffer returns a problem if nodes are running with a key other than the controller's.
func keysDiffer(spec *v1alpha1.ClusterSpec, state plan.State) []nodestatus.Problem {
	others, quorum := plan.OtherKey(spec, state)
	if len(others) == 0 {
		return nil
	}
	p := nodestatus.Problem{Reason: v1alpha1.EventKeysDiffer, Message: cutOff(others)}
	if !quorum {
		p.Message = fmt.Sprintf("%s runs with a key that differs from this controller's: run \"wiberctl restart %s\"", others[0], others[0])
	}
	return []nodestatus.Problem{p}
}

// keyChangeLocked returns a note for the Ready condition if nodes on this machine have not been
// restarted since a key was added to the key file, moved in it or removed from it, or if they use
// an adopted key. Otherwise it returns "".
func (c *Controller) keyChangeLocked(cluster string) string {
	var left []string
	for _, n := range c.nodesLocked(cluster) {
		if n.adoptedKey != nil {
			return fmt.Sprintf("the nodes use the key file %s, not the controller's; to print their passwords, give it as --key-file", n.adoptedKey.Path)
		}
		if n.keysChanged {
			left = append(left, n.key.node)
		}
	}
	if len(left) == 0 {
		return ""
	}
	return "to complete the change of the key file, restart " + strings.Join(left, ", ")
}
