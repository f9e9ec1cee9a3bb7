package controller

import (
	"context"
	"errors"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
)

// NodeLog implements apiserver.Backend.
func (c *Controller) NodeLog(cluster, id string) (string, error) {
	cl, spec, err := c.pickNode(cluster, id)
	if err != nil {
		return "", err
	}
	if c.isElsewhere(cl, spec) {
		return "", apiserver.ErrElsewhere
	}
	return datadir.LogFile(cl.Spec.DataRoot, spec.ID), nil
}

// outcomeWithin is the longest time that NodeRuns waits for the outcome of a start that is in
// progress. A start takes only a moment, unless the disk accepts no writes.
const outcomeWithin = 5 * time.Second

// NodeRuns implements apiserver.Backend.
func (c *Controller) NodeRuns(ctx context.Context, cluster, id string) (runs bool, err error) {
	cl, _, err := c.pickNode(cluster, id)
	if err != nil {
		return false, err
	}
	n := c.node(key{cl.Name, id})
	limited, cancel := context.WithTimeout(ctx, outcomeWithin)
	defer cancel()
	err = c.wait(limited, func() (bool, error) {
		runs = n.lives()
		return !n.starting && n.reported.passes > 0, nil
	})
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = nil
	}
	return runs, err
}
