package controller

import (
	"context"
	"fmt"
	"os"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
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
	c.log.Info("shutdown", "purge", withData)
	defer c.end()
	if err := c.refuseClusters(false); err != nil {
		return out, err
	}
	clusters, err := c.pickClusters("")
	if err != nil {
		return out, err
	}
	for _, cl := range clusters {
		for _, spec := range cl.AllNodes() {
			if v := c.owners.view(cl.Name, spec); v.lives && v.elsewhere {
				out.Elsewhere = append(out.Elsewhere, spec)
			} else if v.lives {
				out.Stopped = append(out.Stopped, cl.Name+"/"+spec.ID)
			}
		}
	}
	err = c.owners.requestAll(context.WithoutCancel(ctx), clusters, func(*v1alpha1.Cluster) supervise.Request { return new(supervise.Shutdown) })
	if err != nil {
		return out, err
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

// refuseClusters begins a shutdown: when it returns, no cluster is being applied, and none will be.
// If onlyIfEmpty is set and there is a cluster, it returns an error instead.
func (c *Controller) refuseClusters(onlyIfEmpty bool) error {
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	clusters, err := c.pickClusters("")
	if err != nil {
		return err
	}
	if onlyIfEmpty && len(clusters) > 0 {
		return v1alpha1.NewStatus(v1alpha1.ReasonConflict, "the controller has the cluster %s", clusters[0].Name)
	}
	c.down.Store(true)
	return nil
}
