package controller

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// lookupTimeout limits the lookup of a host name.
const lookupTimeout = 2 * time.Second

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

// locate looks up a node's host with a function like ownAddress.
func locate(ctx context.Context, own func(context.Context, string) (string, error), e supervise.Locate) supervise.Located {
	address, err := own(ctx, e.Host)
	if e.Folder != "" && !datadir.Exists(e.Folder) {
		address = ""
	}
	in := supervise.Located{Node: e.Node, Host: e.Host, Address: address, Unresolved: err != nil}
	if err == nil && address == "" && e.Previous != "" {
		still, _ := own(ctx, e.Previous)
		in.HasPrevious = still != ""
	}
	return in
}

// unsafeMove returns an error if moving nodes to their new hosts in cl would make a running cluster
// lose its quorum. That can happen because a node that moves is stopped at once, and its data
// folder stays on the old machine.
func (c *Controller) unsafeMove(cl, old *v1alpha1.Cluster) v1alpha1.FieldErrors {
	var moving []string
	staying := 0
	for _, was := range old.AllNodes() {
		switch n, listed := cl.Spec.Node(was.ID); {
		case !c.owners.view(cl.Name, was).ready:
		case !listed || was.Host == n.Host || c.isHere(was) && c.isHere(n):
			staying++
		default:
			moving = append(moving, n.ID)
		}
	}
	quorum := plan.Quorum(old.Voters())
	if staying >= quorum || staying+len(moving) < quorum {
		return nil
	}
	return v1alpha1.FieldErrors{{Field: "spec.nodes", Message: fmt.Sprintf(
		"moves %s, so the quorum would be lost; move one node at a time while the others are ready, or stop the nodes first and move their folders too", strings.Join(moving, ", "))}}
}

// isHere reports whether a node's host is an address of this machine. It may look up a name.
func (c *Controller) isHere(spec v1alpha1.NodeSpec) bool {
	address, err := c.o.ownAddress(c.ctx, spec.Host)
	return err == nil && address != ""
}

// ownsAny reports whether a cluster has a node on this machine.
func (c *Controller) ownsAny(cl *v1alpha1.Cluster) bool {
	return slices.ContainsFunc(cl.AllNodes(), c.isHere)
}

// isElsewhere reports whether a node belongs on another machine, so that the controller only
// observes it.
func (c *Controller) isElsewhere(cl *v1alpha1.Cluster, spec v1alpha1.NodeSpec) bool {
	if v := c.owners.view(cl.Name, spec); v.located {
		return v.elsewhere
	}
	return !c.isHere(spec)
}

// nodesElsewhere returns the nodes of a cluster that the controller only observes.
func (c *Controller) nodesElsewhere(cl *v1alpha1.Cluster) []v1alpha1.NodeSpec {
	return slices.DeleteFunc(cl.AllNodes(), func(n v1alpha1.NodeSpec) bool { return !c.isElsewhere(cl, n) })
}
