package controller

import (
	"context"
	"errors"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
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
	cl, spec, err := c.pickNode(cluster, id)
	if err != nil {
		return false, err
	}
	limited, cancel := context.WithTimeout(ctx, outcomeWithin)
	defer cancel()
	err = c.owners.submit(cl.Name, &supervise.Settle{Node: id})(limited)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		err = nil
	}
	return c.owners.view(cl.Name, spec).lives, err
}
