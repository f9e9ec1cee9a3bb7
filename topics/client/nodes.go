package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

const (
	// maxLearned limits the addresses that the client takes from a node.
	maxLearned = 256
	// refusedPause is how long the client waits before it asks for the nodes again after a refusal.
	// A node with too many connections closes the idle ones first, and they must not return at once.
	refusedPause = 30 * time.Second
)

// directory holds the addresses that a Client connects to: those of Options.Nodes, and those that it
// has learned from the cluster. Only the goroutine of Client.watchNodes changes it.
type directory struct {
	list     atomic.Pointer[addressList]
	watching atomic.Bool
	given    []string
	// listed has the given addresses that the cluster has ever named. Only these can be known to be
	// removed; any other may be a forwarded port or a load balancer.
	listed map[string]bool
}

// addressList is one state of a directory. It is never modified.
type addressList struct {
	addresses []string
	// preferred is the number of addresses, from the first, that are used while they are reachable.
	// Invariant: it is at least 1.
	preferred int
	clusterID string // of the cluster that has named the learned addresses
}

func (d *directory) init(given []string) {
	d.given, d.listed = given, make(map[string]bool)
	d.list.Store(&addressList{addresses: given, preferred: len(given)})
}

func (d *directory) current() *addressList { return d.list.Load() }

// learn replaces the learned addresses. The given ones come first, unless their nodes were removed.
// Those come last, because a node may return there, or a new cluster.
func (d *directory) learn(clusterID string, learned []string) {
	var kept, removed []string
	for _, addr := range d.given {
		switch {
		case slices.Contains(learned, addr):
			d.listed[addr] = true
		case d.listed[addr] && len(learned) > 0:
			removed = append(removed, addr)
			continue
		}
		kept = append(kept, addr)
	}
	learned = slices.DeleteFunc(learned, func(addr string) bool { return slices.Contains(kept, addr) })
	list := &addressList{addresses: slices.Concat(kept, learned, removed), preferred: len(kept), clusterID: clusterID}
	if len(kept) == 0 {
		list.preferred = len(learned)
	}
	d.list.Store(list)
}

// Addresses returns the addresses that the client may connect to: Options.Nodes, and those that it
// has learned from the cluster.
func (c *Client) Addresses() []string { return slices.Clone(c.nodes.current().addresses) }

// watchNodes starts to follow the cluster's nodes when the first connection shows that the cluster
// supports it. This needs a connection of its own: a caller may stop reading a Subscription, or have
// no connection at all, for longer than it takes to replace all nodes.
func (c *Client) watchNodes(first *conn) {
	if first.clusterID == "" || c.opt.OnlyNodes || c.opt.Direct || c.nodes.watching.Swap(true) {
		return
	}
	r := route{c: c, at: new(atomic.Int64)}
	r.at.Store(int64(max(slices.Index(c.opt.Nodes, first.addr), 0)))
	_ = c.start(func() { // it fails only after Close
		_ = r.retry(c.ctx, func() error { return c.readNodes(c.ctx, &r) }, func(err error) error {
			if errors.As(err, new(*wire.Error)) || isMisconfigured(err) {
				c.sleep(c.ctx, refusedPause)
			}
			return c.ctx.Err()
		})
	})
}

// readNodes updates the directory from one node, until the connection breaks.
func (c *Client) readNodes(ctx context.Context, r *route) error {
	cn, err := r.connect(ctx)
	if err != nil {
		return err
	}
	defer cn.close(ErrClosed)
	if _, err := cn.Write(wire.AppendRequest(nil, &wire.Request{Verb: wire.Nodes})); err != nil {
		return err
	}
	for {
		var reply wire.Reply
		if err := cn.expect(&reply, wire.KindNodes); err != nil {
			return err
		}
		c.nodes.learn(cn.clusterID, usable(&reply.Nodes, cn.RemoteAddr()))
	}
}

// usable returns the addresses in a list that came from remote. Those on loopback are left out if
// the port is forwarded, because they would lead to whatever listens on the client's own machine.
func usable(list *wire.NodeList, remote net.Addr) (addresses []string) {
	direct := remote != nil && remote.String() == list.Reached
	for _, n := range list.Nodes[:min(len(list.Nodes), maxLearned)] {
		host, _, err := net.SplitHostPort(n.Value)
		if err == nil && (direct || host != "localhost" && !net.ParseIP(host).IsLoopback()) {
			addresses = append(addresses, n.Value)
		}
	}
	return addresses
}
