package member

import (
	"context"
	"net/netip"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/fault"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// This file connects a node to package fault.

// faults are the injected faults of one run of a node. The table and the hooks are nil unless the
// node allows faults.
type faults struct {
	*fault.Hooks
	table  *fault.Table
	shared bool   // the table belongs to package wibertest, and outlives the node
	stop   func() // ends all waits for faults
}

func newFaults(o Options) faults {
	f, running := faults{stop: func() {}}, context.Background()
	switch {
	case o.embedded != nil && o.embedded.Faults != nil:
		f.table, f.shared, running = o.embedded.Faults, true, o.embedded.Context()
	case o.Cluster.Spec.AllowFaults:
		f.table = fault.NewTable(o.Clock, o.Logger.With("node", o.Node))
	default:
		return f
	}
	running, stop := context.WithCancel(running)
	f.Hooks, f.stop = f.table.Hooks(running.Done()), stop
	return f
}

// heal ends the faults of a node that is going to exit, so that it can drain.
func (f faults) heal() {
	if f.table != nil && !f.shared {
		f.table.Close()
	}
}

// sendPacket sends a packet to a peer, unless a fault drops or delays it.
func (n *node) sendPacket(peer string, payload []byte, to netip.AddrPort) error {
	if n.faults.Hooks != nil && n.faults.TakePacket(peer, payload, func(late []byte) { _ = n.packets.send(late, to) }) {
		return nil
	}
	return n.packets.send(payload, to)
}

// beforeDial waits while a fault keeps the node from reaching a peer, but at most askTimeout.
func (n *node) beforeDial(ctx context.Context, peer string) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return n.faults.BeforeSend(ctx, peer)
}

// FaultHooks returns the hooks for the client servers, or nil if the node does not allow faults.
func (b nodeBackend) FaultHooks() any {
	if b.n.faults.Hooks == nil {
		return nil
	}
	return b.n.faults.Hooks
}

var errNoFaults = wire.Errorf(web.Conflict, "this node does not allow faults: set spec.allowFaults: true in the cluster, which restarts the nodes")

// PutFault serves PUT /v1/faults/UID.
func (b nodeBackend) PutFault(uid string, f *v1alpha1.Fault) (v1alpha1.FaultStatus, error) {
	if b.n.faults.table == nil {
		return v1alpha1.FaultStatus{}, errNoFaults
	}
	status, err := b.n.faults.table.Put(uid, f)
	if err != nil {
		return status, wire.Errorf(wire.Syntax, "%v", err)
	}
	return status, nil
}

// DeleteFault serves DELETE /v1/faults/UID.
func (b nodeBackend) DeleteFault(uid string) (v1alpha1.FaultStatus, error) {
	if b.n.faults.table == nil {
		return v1alpha1.FaultStatus{}, errNoFaults
	}
	return b.n.faults.table.Delete(uid), nil
}
