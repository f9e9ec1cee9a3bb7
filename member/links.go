package member

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics/nodestatus"
)

const (
	// linkPatience is how long an incoming connection waits for the engine to be created.
	linkPatience = time.Second
	// maxInboxMessages is the inbox length at which further messages from peers are dropped. That
	// is safe, because the peers send them again.
	maxInboxMessages = 8192
)

// links are the raft connections to the other nodes. They are opened once the engine exists. Until
// then, incoming connections wait and outgoing messages are dropped.
type links struct {
	tcp   atomic.Pointer[transport.TCP]
	ready chan struct{} // closed by open

	mu     sync.Mutex // guards states
	states []nodestatus.Link
}

func (l *links) open(tcp *transport.TCP) {
	l.tcp.Store(tcp)
	close(l.ready)
}

// serve takes over a connection that a peer has opened.
func (l *links) serve(ctx context.Context, c net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, linkPatience)
	defer cancel()
	select {
	case <-l.ready:
		l.tcp.Load().Serve(c)
	case <-ctx.Done():
		_ = c.Close()
	}
}

// Send implements transport.Transport.
func (l *links) Send(to uint64, m transport.Message) {
	if tcp := l.tcp.Load(); tcp != nil {
		tcp.Send(to, m)
	}
}

// Close implements transport.Transport.
func (l *links) Close() {
	if tcp := l.tcp.Load(); tcp != nil {
		tcp.Close()
	}
}

// set records whether a peer is connected.
func (l *links) set(node string, up bool, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.states, func(s nodestatus.Link) bool { return s.Node == node })
	switch {
	case i < 0:
		l.states = append(l.states, nodestatus.Link{Node: node, Up: up, Since: now})
	case l.states[i].Up != up:
		l.states[i].Up, l.states[i].Since = up, now
	}
}

func (l *links) list() []nodestatus.Link {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.states)
}

// openLinks opens the links to the other nodes.
func (n *node) openLinks(e *Engine) error {
	id, spec := n.identity(), n.o.Cluster.Spec
	peers, names := make(map[uint64]string), make(map[uint64]string)
	for _, m := range id.Member.Nodes {
		if s, ok := spec.Node(m.Name); ok {
			peers[m.number()], names[m.number()] = peerAddr(s), m.Name
		}
		if m.Name != id.Node {
			n.links.set(m.Name, false, n.wall())
		}
	}
	// Use the address of the open port, because the node's host name may not resolve any more.
	local, _, _ := net.SplitHostPort(n.ports.peer.Addr().String())
	tcp, err := transport.NewTCP(transport.TCPOptions{
		ID: e.id, Cluster: id.Member.ClusterID, Incarnation: uint64(id.Start), Peers: peers, Names: names,
		LocalHost: local, Key: n.o.Key, Receiver: n.receiver(e), Logger: n.log, QueueBytes: n.limits().link,
		PlannedPort: func(node uint64) int { return n.o.plannedPort(names[node]) },
	})
	if err != nil {
		return err
	}
	n.links.open(tcp)
	return nil
}

// plannedPort returns a node's peer port in the latest configuration, or 0 if that is unknown.
func (o Options) plannedPort(node string) int {
	if o.Latest == nil {
		return 0
	}
	s, _ := o.Latest().Spec.Node(node)
	return s.PeerPort
}

// receiver passes messages and events of the links to the engine.
func (n *node) receiver(e *Engine) transport.Receiver {
	r := e.Greetings(transport.Receiver{
		OnMessage: func(from uint64, m transport.Message) {
			switch {
			case m.Kind != transport.KindRaft && m.Kind != transport.KindLeave:
				e.Receive(from, m)
			case n.inbox.len() >= maxInboxMessages:
			case m.Kind == transport.KindLeave:
				n.inbox.do(func() { n.receiveLeave(e, from, m.Body) })
			default:
				n.inbox.put(func() error { return step(e, m) })
			}
		},
		OnUp: func(peer uint64) {
			n.links.set(e.nodeName(peer), true, n.wall())
			n.resolver.refresh(e.nodeName(peer)) // the peer may have come back with another address
			n.inbox.do(func() { e.PeerUp(peer) })
		},
		OnDown: func(peer uint64) {
			n.links.set(e.nodeName(peer), false, n.wall())
			n.inbox.do(func() { e.PeerDown(peer) })
		},
		OnLink: func(peer uint64, up bool) { n.inbox.do(func() { e.Linked(peer, up) }) },
	}, func(err error) { n.inbox.put(func() error { return err }) })
	hello, accept := r.Hello, r.Accept
	r.Hello = func(peer uint64) transport.Hello {
		h := hello(peer)
		h.Ports = greetingPorts(n.self)
		return h
	}
	r.Accept = func(peer uint64, h transport.Hello) error {
		if err := accept(peer, h); err != nil {
			return err
		}
		n.resolver.greeted(e.nodeName(peer), h.Ports)
		return nil
	}
	takesPart := r.OnFirst
	r.OnFirst = func(peer, incarnation uint64) {
		takesPart(peer, incarnation)
		n.time.ref.Connected(raftnode.NodeOf(peer), incarnation)
		if g := n.gossip.Load(); g != nil {
			g.Connected(e.nodeName(peer), incarnation)
		}
	}
	return r
}

// step passes a raft message to the engine. It returns fatal errors, and logs all others.
func step(e *Engine, m transport.Message) error {
	err := e.Step(m)
	if err == nil || errors.Is(err, raftnode.ErrLost) || errors.Is(err, raftnode.ErrElected) {
		return err
	}
	e.refuse(m.Raft.GetFrom(), raftnode.GroupID(m.Group), err)
	return nil
}
