package controller

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	// lookupTimeout limits the lookup of a host name.
	lookupTimeout = 2 * time.Second
	// awaitAddress is how long the controller keeps a node on this machine after the node's IP
	// address has disappeared from the machine. The address may come back in that time.
	awaitAddress = 10 * time.Second
)

// place says on which machine a node belongs.
type place struct {
	host string // the node's host in the spec
	// address is the address of this machine that host stands for, or "" if there is none.
	address string
	// known is set once host has been resolved. If a later lookup fails, known and address keep
	// their values.
	known bool
	// unresolved is set if the last lookup has failed.
	unresolved bool
	// keepUntil is 0 unless the node's IP address has disappeared from this machine. It is then the
	// time, on the monotonic clock, at which the controller stops waiting for the address to
	// return.
	keepUntil time.Duration
	// elsewhere is set if the node belongs on another machine, so that the controller only observes
	// it. When a node moves away, elsewhere is set only after its process on this machine has
	// exited.
	elsewhere bool
}

// ownAddress returns the address of this machine that a host stands for, or "" if there is none. It
// compares the addresses of the host with those of the machine's network interfaces. Trying to
// listen on an address would not be a reliable test, because with the Linux setting
// net.ipv4.ip_nonlocal_bind that succeeds for any address.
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

// locate updates the place of a node. It is called in every pass, because a host name may resolve
// to a new address at any time, and the machine may gain or lose an address.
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
	address, err := c.o.ownAddress(ctx, spec.Host)
	m.place.unresolved = err != nil
	if err == nil && !c.awaitsAddress(ctx, &m.place, address) {
		m.place.address, m.place.known = address, true
		m.place.keepUntil = 0
	}
	if m.process != nil && !was.elsewhere {
		if m.run.Address == "" && m.place.address != "" { // older controllers did not store the address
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

// awaitsAddress reports whether the controller should wait for the node's IP address to return to
// this machine. The address may be missing only because a network link is briefly down, so the
// controller waits for up to awaitAddress. current is what ownAddress has just returned for the
// node's host.
func (c *Controller) awaitsAddress(ctx context.Context, p *place, current string) bool {
	if current != "" || p.address == "" {
		return false
	}
	if still, _ := c.o.ownAddress(ctx, p.address); still != "" {
		return false // the name resolves to another machine, which now starts the node
	}
	p.keepUntil = cmp.Or(p.keepUntil, c.clock.Mono()+awaitAddress)
	return c.clock.Mono() < p.keepUntil
}

// changeMachine is called when a node moves to another machine. It forgets everything about the
// node's processes on the previous machine, and ends any back-off, halt or hold.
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

// moved reports whether the node's process runs on this machine, but listens on an address that the
// node's host no longer stands for.
func (m *machine) moved() bool {
	p := m.place
	return m.process != nil && !p.elsewhere && p.known && (p.address == "" || p.address != m.run.Address)
}

// unsafeMove returns an error if moving nodes to their new hosts in cl would make a running cluster
// lose its quorum. That can happen because a node that moves is stopped at once, and its data
// folder stays on the old machine. c.mu must not be held.
func (c *Controller) unsafeMove(cl, old *v1alpha1.Cluster) v1alpha1.FieldErrors {
	var moving []string
	staying := 0
	for _, n := range cl.Spec.Nodes {
		was, _ := old.Spec.Node(n.ID)
		switch {
		case !c.isReadyNode(key{cl.Name, n.ID}):
		case was.Host == n.Host || c.isHere(was) && c.isHere(n):
			staying++
		default:
			moving = append(moving, n.ID)
		}
	}
	quorum := plan.Quorum(len(cl.Spec.Nodes))
	if staying >= quorum || staying+len(moving) < quorum {
		return nil
	}
	return v1alpha1.FieldErrors{{Field: "spec.nodes", Message: fmt.Sprintf(
		"moves %s, so the quorum would be lost; move one node at a time while the others are ready, or stop the nodes first and move their folders too", strings.Join(moving, ", "))}}
}

func (c *Controller) isReadyNode(k key) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[k]
	return n != nil && n.observed.Ready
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

// isElsewhere reports whether a node belongs on another machine, so that the controller only
// observes it. c.mu must not be held.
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
