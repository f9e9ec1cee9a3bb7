package controller

import (
	"context"
	"fmt"
	"os"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/proc"
)

// Shutdown implements apiserver.Backend. It continues even if the request is canceled, because a
// partial shutdown is useless. Nodes on other machines keep running. Shutdown also clears the
// recorded failures of the nodes, so that the next controller starts every node that should run,
// even one that was halted.
func (c *Controller) Shutdown(ctx context.Context, withData bool) (apiserver.Shutdown, error) {
	out := apiserver.Shutdown{Identity: proc.Identity{PID: os.Getpid()}, Stopped: []string{}}
	if self, err := c.procs.Identify(out.PID); err == nil {
		out.Identity = self
	}
	clusters, err := c.pickClusters("")
	if err != nil {
		return out, err
	}
	c.log.Info("shutdown", "purge", withData)
	defer c.end()
	c.mu.Lock()
	c.down = "the controller and its nodes are shutting down"
	for _, cl := range clusters {
		for _, spec := range cl.Spec.Nodes {
			n := c.nodeLocked(key{cl.Name, spec.ID})
			if n.livesHere() {
				out.Stopped = append(out.Stopped, cl.Name+"/"+spec.ID)
			} else if n.lives() {
				out.Elsewhere = append(out.Elsewhere, spec)
			}
			c.queue.Add(n.key)
		}
		c.queue.Add(key{cluster: cl.Name})
	}
	c.mu.Unlock()
	err = c.wait(context.WithoutCancel(ctx), func() (bool, error) {
		for _, n := range c.nodesLocked("") {
			if n.livesHere() || n.reported.passes == 0 {
				return false, nil
			}
		}
		return true, nil
	})
	if err != nil {
		return out, err
	}
	for _, cl := range clusters {
		for _, id := range ids(&cl) {
			if err := c.store.ForgetFailures(cl.Name, id); err != nil {
				return out, err
			}
		}
	}
	if withData {
		for _, cl := range clusters {
			datadir.DropKeyLink(&cl)
			removed, kept, err := c.purgeApplied(&cl)
			out.Purged, out.Kept = append(out.Purged, removed...), append(out.Kept, kept...)
			if err != nil {
				return out, err
			}
			for _, n := range c.nodesElsewhere(&cl) {
				out.Kept = append(out.Kept, fmt.Sprintf("the data of %s was not removed, because it is on %s", n.ID, n.Host))
			}
		}
	}
	return out, nil
}
