package member

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/timesvc"
)

const (
	resolveEvery       = 10 * time.Second
	resolveSilentEvery = 2 * time.Second // replaces resolveEvery while the peer does not answer probes
)

// resolver keeps the addresses of the peers, to which this node sends clock probes and gossip.
// It looks host names up in the background, so that a slow or failing DNS server delays no packet.
// A peer's ports are those of its last greeting, or else those in the settings.
// Its methods may be called concurrently.
type resolver struct {
	clock    timesvc.Clock
	lookup   func(ctx context.Context, network, host string) ([]netip.Addr, error)
	peers    atomic.Pointer[map[string]*resolved] // by node name; a change replaces the map
	changedc chan struct{}                        // tells run that peers has changed
}

// resolved holds the host and ports of one node, and the address that the host resolves to.
type resolved struct {
	host    string
	ports   atomic.Pointer[transport.Ports] // of the settings
	greeted atomic.Pointer[transport.Ports] // of the last greeting; nil if there was none
	ip      atomic.Pointer[netip.Addr]      // the last known address; nil until the host is resolved
	againc  chan struct{}                   // requests a lookup
}

func newResolver(clock timesvc.Clock) *resolver {
	r := &resolver{clock: clock, lookup: net.DefaultResolver.LookupNetIP, changedc: make(chan struct{}, 1)}
	r.peers.Store(&map[string]*resolved{})
	return r
}

// set replaces the peers. What is known about a peer stays, unless its host changes. Only one
// goroutine at a time may call it.
func (r *resolver) set(peers map[uint64]v1alpha1.NodeSpec) {
	next := make(map[string]*resolved)
	for _, s := range peers {
		p := r.peer(s.ID)
		if p == nil || p.host != s.Host {
			p = &resolved{host: s.Host, againc: make(chan struct{}, 1)}
			if ip, err := netip.ParseAddr(s.Host); err == nil {
				p.set(ip)
			}
		}
		p.ports.Store(new(greetingPorts(s)))
		next[s.ID] = p
	}
	r.peers.Store(&next)
	select {
	case r.changedc <- struct{}{}:
	default:
	}
}

func (r *resolver) peer(node string) *resolved { return (*r.peers.Load())[node] }

func (p *resolved) currentPorts() *transport.Ports { return cmp.Or(p.greeted.Load(), p.ports.Load()) }

func (p *resolved) set(ip netip.Addr) { p.ip.Store(new(ip.Unmap())) }

// greetingPorts returns the ports that a node names in its greetings.
func greetingPorts(s v1alpha1.NodeSpec) transport.Ports {
	return transport.Ports{Peer: uint16(s.PeerPort), Kafka: uint16(s.KafkaPort)}
}

// greeted records the ports in a peer's greeting.
func (r *resolver) greeted(node string, ports transport.Ports) {
	if p := r.peer(node); p != nil && ports != (transport.Ports{}) {
		p.greeted.Store(&ports)
	}
}

// current returns a node's settings with the peer port and Kafka port that it uses now.
func (r *resolver) current(s v1alpha1.NodeSpec) v1alpha1.NodeSpec {
	if p := r.peer(s.ID); p != nil {
		ports := p.currentPorts()
		s.PeerPort, s.KafkaPort = int(ports.Peer), int(ports.Kafka)
	}
	return s
}

// addr returns the last known address of a peer. It does not block.
func (r *resolver) addr(node string) (netip.AddrPort, bool) {
	if p := r.peer(node); p != nil {
		if ip := p.ip.Load(); ip != nil {
			return netip.AddrPortFrom(*ip, p.currentPorts().Peer), true
		}
	}
	return netip.AddrPort{}, false
}

// refresh requests an immediate lookup of a peer's host name. It does not block.
func (r *resolver) refresh(node string) {
	if p := r.peer(node); p != nil {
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
	defer wg.Wait()
	running := make(map[*resolved]context.CancelFunc)
	for {
		next := make(map[*resolved]context.CancelFunc)
		for node, p := range *r.peers.Load() {
			if stop, ok := running[p]; ok {
				next[p] = stop
			} else if _, err := netip.ParseAddr(p.host); err != nil {
				ctx, stop := context.WithCancel(ctx)
				next[p] = stop
				wg.Go(func() { r.resolveLoop(ctx, p, func() bool { return silent(node) }) })
			}
		}
		for p, stop := range running {
			if next[p] == nil {
				stop()
			}
		}
		running = next
		select {
		case <-ctx.Done():
			return
		case <-r.changedc:
		}
	}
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
