package controller

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// The controller keeps working when its disk is full. The store then keeps its changes in memory,
// and the cluster files, from which nodes read their settings, are written later.

// saveEvery is the interval between attempts to write changes that are only in memory.
const saveEvery = 5 * time.Second

// runSave periodically tries to write the store's unsaved changes to disk, until ctx ends. It
// reports when saving starts to fail and when it works again.
func (c *Controller) runSave(ctx context.Context) {
	ticker := c.clock.NewTicker(saveEvery)
	defer ticker.Stop()
	for was := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
		c.rewriteFiles()
		err := c.store.Save()
		if is := err != nil; is != was {
			was = is
			c.reportUnsaved()
		}
	}
}

// rewriteFiles writes the cluster files that are outdated because a write has failed. Running nodes
// read spec.access from them. The first failure has been logged, so errors are ignored.
func (c *Controller) rewriteFiles() {
	c.applyMu.Lock() // a file that is written after a deletion would bring its cluster back
	defer c.applyMu.Unlock()
	clusters, _ := c.pickClusters("")
	for _, cl := range clusters {
		if cl.DeletionTimestamp == nil {
			_, _, _ = c.files.Write(cl.Name)
		}
	}
}

// reportUnsaved is called when saving the state has started to fail, and when it works again. It
// logs which of the two happened, and has the status of each cluster updated. A failure is also
// recorded as an event of each cluster.
func (c *Controller) reportUnsaved() {
	unsaved := c.Unsaved()
	if unsaved == "" {
		c.log.Info("the controller can save its state again")
	} else {
		c.log.Error("cannot save the controller's state", "reason", unsaved)
	}
	clusters, err := c.pickClusters("")
	if err != nil {
		c.log.Error("cannot list the clusters", "err", err)
	}
	for _, cl := range clusters {
		if unsaved != "" {
			c.events.Warning(cl.Name, "", v1alpha1.EventNotSaved, "%s", unsaved)
		}
		c.owners.changed(cl.Name)
	}
}

// Unsaved implements apiserver.Backend.
func (c *Controller) Unsaved() string {
	err := c.store.Unsaved()
	if err == nil {
		return ""
	}
	remedy := "make it writable"
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		remedy = "free some space"
	}
	return fmt.Sprintf("the controller cannot save its state in %s: %v; %s, or the latest changes are lost when the controller exits", c.o.State, err, remedy)
}
