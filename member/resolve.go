package member

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

const (
	resolveEvery       = 10 * time.Second
	resolveSilentEvery = 2 * time.Second // replaces resolveEvery while the peer does not answer probes
)

// resolver keeps the IP addresses of the peers, to which this node sends clock probes and gossip.
// It looks host names up in the background, so that a slow or failing DNS server delays no packet.
// Its methods may be called concurrently.
type resolver struct {
	clock  timesvc.Clock
	lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
	peers  map[string]*resolved // by node name; never changes
}

// resolved holds the host and peer port of one node, and the address that they resolve to.
type resolved struct {
	host   string
	port   uint16
	addr   atomic.Pointer[netip.AddrPort] // the last known address; nil until the host is resolved
	againc chan struct{}                  // requests a lookup
}

func newResolver(clock timesvc.Clock, self string, nodes []v1alpha1.NodeSpec) *resolver {
	r := &resolver{clock: clock, lookup: net.DefaultResolver.LookupNetIP, peers: make(map[string]*resolved)}
	for _, s := range nodes {
		if s.ID == self {
			continue
		}
		p := &resolved{host: s.Host, port: uint16(s.PeerPort), againc: make(chan struct{}, 1)}
		if ip, err := netip.ParseAddr(s.Host); err == nil {
			p.set(ip)
		}
		r.peers[s.ID] = p
	}
	return r
}

func (p *resolved) set(ip netip.Addr) { p.addr.Store(new(netip.AddrPortFrom(ip.Unmap(), p.port))) }

// addr returns the last known address of a peer. It does not block.
func (r *resolver) addr(node string) (netip.AddrPort, bool) {
	if p := r.peers[node]; p != nil {
		if addr := p.addr.Load(); addr != nil {
			return *addr, true
		}
	}
	return netip.AddrPort{}, false
}

// refresh requests an immediate lookup of a peer's host name. It does not block.
func (r *resolver) refresh(node string) {
	if p := r.peers[node]; p != nil {
		select {
		case p.againc <- struct{}{}:
		default:
		}
	}
}

// run looks up the host names until ctx ends. The function silent reports whether a peer has
// stopped responding; the name of such a peer is looked up more often.
func (r *resolver) run(ctx context.Context, silent func(node string) bool) {
	var wg sync.WaitGroup
	for node, p := range r.peers {
		if _, err := netip.ParseAddr(p.host); err != nil {
			wg.Go(func() { r.resolveLoop(ctx, p, func() bool { return silent(node) }) })
		}
	}
	wg.Wait()
}

func (r *resolver) resolveLoop(ctx context.Context, p *resolved, silent func() bool) {
	ticker := r.clock.NewTicker(resolveSilentEvery)
	defer ticker.Stop()
	for {
		next := r.clock.Mono() + resolveEvery
		// After an error the previous address stays in use, because the peer is probably still there.
		if ips, err := r.lookup(ctx, "ip", p.host); err == nil && len(ips) > 0 {
			// Prefer IPv4, as the peer does when it opens its port.
			p.set(ips[max(0, slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() }))])
		}
		for due := false; !due; {
			select {
			case <-ctx.Done():
				return
			case <-p.againc:
				due = true
			case <-ticker.C():
				due = r.clock.Mono() >= next || silent()
			}
		}
	}
}
