package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"
)

const (
	addressWithin = 2 * time.Minute // how long a node waits for its host name to resolve to this machine
	retryAddress  = 250 * time.Millisecond
)

// awaitAddress calls listen, and retries while the node's host name is unknown or resolves to
// another machine. Both are normal in a new Kubernetes Pod, because DNS servers still have their
// previous answer in their cache. awaitAddress returns errDrained if ctx ends while it waits.
func (n *node) awaitAddress(ctx context.Context, listen func(context.Context) error) error {
	if _, err := netip.ParseAddr(n.self.Host); err == nil {
		return listen(ctx)
	}
	retry := n.clock.NewTicker(retryAddress)
	defer retry.Stop()
	deadline := n.clock.Mono() + addressWithin
	for first := true; ; first = false {
		err := listen(ctx)
		if !errors.As(err, new(*net.DNSError)) && !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return err
		}
		if cause, ok := errors.AsType[*net.OpError](err); ok {
			err = cause // drop the advice about ports that listen has added to the error
		}
		if n.clock.Mono() >= deadline {
			return fmt.Errorf("host %s of node %s does not resolve to an address of this machine: %w; correct the host in the file, or its DNS record", n.self.Host, n.self.ID, err)
		}
		if first {
			n.log.Info("waiting until the host name resolves to an address of this machine", "host", n.self.Host, "err", err)
		}
		select {
		case <-ctx.Done():
			return errDrained
		case <-retry.C():
		}
	}
}
