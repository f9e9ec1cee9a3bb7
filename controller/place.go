package controller

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// lookupTimeout limits the lookup of a host name.
const lookupTimeout = 2 * time.Second

// place says on which machine a node belongs.
type place struct {
	host string // the node's host in the spec
	// address is the address of this machine that host stands for, or "" if there is none.
	address string
	// known is set once host has been resolved. A later lookup that fails changes nothing.
	known bool
	// elsewhere is set if the controller only observes the node. A node that has moved away is not
	// elsewhere until its process on this machine has exited.
	elsewhere bool
}

// ownAddress returns the address of this machine that a host stands for, or "" if there is none.
// It compares with the addresses of the interfaces. Trying to listen would not work, because that
// always succeeds with net.ipv4.ip_nonlocal_bind.
func ownAddress(ctx context.Context, host string) (string, error) {
	addrs, err := resolve(ctx, host)
	if err != nil {
		return "", err
	}
	if i := slices.IndexFunc(addrs, netip.Addr.IsLoopback); i >= 0 {
		return addrs[i].String(), nil
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return "", fmt.Errorf("list the addresses of this machine: %w", err)
	}
	for _, addr := range addrs {
		if slices.ContainsFunc(own, func(a net.Addr) bool {
			n, ok := a.(*net.IPNet)
			return ok && n.IP.Equal(addr.AsSlice())
		}) {
			return addr.String(), nil
		}
	}
	return "", nil
}

// resolve returns the addresses of a host, sorted, with IPv4 first.
func resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr.Unmap()}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs, err
}

// locate updates the place of a node. It is called in every pass, because a name may resolve to
// another address, and the machine may gain or lose one.
func (c *Controller) locate(ctx context.Context, n *node, cl *v1alpha1.Cluster) error {
	m := &n.machine
	spec, ok := cl.Spec.Node(n.key.node)
	if !ok {
		return nil
	}
	was := m.place
	if spec.Host != was.host {
		m.place = place{host: spec.Host, elsewhere: was.elsewhere}
	}
	if address, err := c.o.ownAddress(ctx, spec.Host); err == nil {
		m.place.address, m.place.known = address, true
	}
	if m.process != nil && !was.elsewhere {
		if m.run.Address == "" && m.place.address != "" { // the record is from an older version
			m.run.Address, m.unsaved = m.place.address, true
		}
		return nil
	}
	m.place.elsewhere = m.place.address == ""
	if m.place.elsewhere == was.elsewhere && (!was.elsewhere || spec.Host == was.host) {
		return nil
	}
	return c.changeMachine(n)
}

// changeMachine forgets the processes that a node had on its previous machine.
func (c *Controller) changeMachine(n *node) error {
	m := &n.machine
	m.processState = processState{}
	m.watched = watched{lostAt: c.clock.Mono()}
	m.status.Groups, m.status.Problems = nil, nil
	m.failure = ""
	m.run.Again = false
	m.run.LastTermination = nil
	c.forget(n)
	c.mu.Lock()
	n.observed.Request = plan.None
	c.mu.Unlock()
	return c.release(n)
}

// moved reports whether the node has a process on this machine that listens on the wrong address.
func (m *machine) moved() bool {
	p := m.place
	return m.process != nil && !p.elsewhere && p.known && (p.address == "" || p.address != m.run.Address)
}

// isHere reports whether a node's host is an address of this machine. It may look up a name, so mu
// must not be held.
func (c *Controller) isHere(spec v1alpha1.NodeSpec) bool {
	address, err := c.o.ownAddress(c.ctx, spec.Host)
	return err == nil && address != ""
}

// ownsAny reports whether a cluster has a node on this machine. mu must not be held.
func (c *Controller) ownsAny(cl *v1alpha1.Cluster) bool {
	return slices.ContainsFunc(cl.Spec.Nodes, c.isHere)
}

// isElsewhere reports whether the controller only observes a node. mu must not be held.
func (c *Controller) isElsewhere(cl *v1alpha1.Cluster, spec v1alpha1.NodeSpec) bool {
	c.mu.Lock()
	n := c.nodes[key{cl.Name, spec.ID}]
	located := n != nil && n.reported.generation != 0
	elsewhere := located && n.observed.Elsewhere
	c.mu.Unlock()
	return elsewhere || !located && !c.isHere(spec)
}

// nodesElsewhere returns the nodes of a cluster that the controller only observes.
func (c *Controller) nodesElsewhere(cl *v1alpha1.Cluster) []v1alpha1.NodeSpec {
	return slices.DeleteFunc(slices.Clone(cl.Spec.Nodes), func(n v1alpha1.NodeSpec) bool { return !c.isElsewhere(cl, n) })
}
