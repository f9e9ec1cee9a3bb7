package member

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"
)

// If a node cannot start normally because its disk is full, it runs read-only and serves only local
// reads. It cannot take part in the cluster, because votes and acknowledgements have to be written
// to disk first. As soon as the disk has free space again, the node exits, and its next start is a
// normal one.
//
// A user can also run a node read-only, to rescue its messages. A node learns only later that an entry
// is committed, so its newest acknowledged messages may be in entries that it does not know to be. A
// rescue therefore applies them all.

const (
	startBytes    = 16 << 20 // free space that is enough for a start
	spaceInterval = time.Second
)

// errSpace stops a read-only node when its disk has space again.
var errSpace = errors.New("the disk has free space again; restart this node to leave read-only mode")

// noSpace reports whether a start has failed because the disk is full.
func (n *node) noSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) && !n.hasSpace()
}

func (n *node) hasSpace() bool {
	free, err := n.folder.fs.Free(n.dir)
	return err == nil && free >= startBytes
}

// startOnFullDisk starts a read-only node. cause is the error with which the normal start failed.
func (n *node) startOnFullDisk(cause error) error {
	n.readOnly = fmt.Sprintf("read-only until %d MiB of disk space are free: cannot write to %s: %v", startBytes>>20, n.dir, n.folder.fs.Shortage())
	if err := n.startReadOnly(); err != nil {
		return errors.Join(cause, err)
	}
	n.log.Error("the disk is full: only reads with read=local are served", "err", cause)
	return nil
}

// startRescue starts a node for Options.Rescue.
func (n *node) startRescue() error {
	if id := n.identity(); id.Member == nil || id.Retired() {
		return &RefusedError{fmt.Sprintf("folder %s has no data of a cluster to rescue; check --id and --data-root", n.dir)}
	}
	n.readOnly = "read-only for a rescue"
	n.log.Warn("rescue: only reads with read=local are served; they may include messages that were never acknowledged")
	return n.startReadOnly()
}

// startReadOnly starts the engine of a read-only node, and applies the committed entries of its log.
func (n *node) startReadOnly() (err error) {
	if n.time == nil {
		if n.time, err = n.newClock(); err != nil {
			return err
		}
	}
	if err := n.startEngine(); err != nil {
		return err
	}
	e, steps := n.engine.Load(), n.watchdog.Start()
	defer steps.End()
	for w := e.Pump(); len(w.Apply) > 0; w = e.Pump() {
		for _, a := range w.Apply {
			steps.Begin()
			if err := e.Apply(a); err != nil {
				return errors.Join(refusal(fmt.Errorf("apply: %w", err)), e.log.Close())
			}
			e.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
		}
	}
	return nil
}

// awaitSpace returns errSpace when there is free space, or nil when ctx ends.
func (n *node) awaitSpace(ctx context.Context) error {
	ticker := n.clock.NewTicker(spaceInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C():
			if n.hasSpace() {
				return errSpace
			}
		}
	}
}
