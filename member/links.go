package member

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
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

	mu     sync.Mutex                 // guards states
	states map[uint64]nodestatus.Link // by number and without names, which a guest does not have yet
}

func newLinks() *links {
	return &links{ready: make(chan struct{}), states: make(map[uint64]nodestatus.Link)}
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

// setPeers changes the peers, and the bytes that may wait to be sent to each.
func (l *links) setPeers(peers map[uint64]v1alpha1.NodeSpec, queueBytes int) {
	tcp := l.tcp.Load()
	tcp.SetQueueBytes(queueBytes)
	tcp.SetPeers(linkPeers(peers))
}

// set records whether a peer is connected.
func (l *links) set(peer uint64, up bool, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s, known := l.states[raftnode.NodeOf(peer)]; !known || s.Up != up {
		l.states[raftnode.NodeOf(peer)] = nodestatus.Link{Up: up, Since: now}
	}
}

func (l *links) state(number uint64) nodestatus.Link {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.states[number]
}

func (l *links) isUp(number uint64) bool { return l.state(number).Up }

// linkStates returns the state of the link to each other node. It is empty if the node is read-only.
func (n *node) linkStates(e *Engine) (all []nodestatus.Link) {
	for _, m := range e.layout().Nodes() {
		if s := n.links.state(m.Number()); m.Name != n.o.Node && !e.c.ReadOnly {
			s.Node, s.Since = m.Name, cmp.Or(s.Since, n.start)
			all = append(all, s)
		}
	}
	return all
}

// openLinks opens the links to the other nodes.
func (n *node) openLinks(e *Engine) error {
	id := n.identity()
	peers, names := make(map[uint64]string), map[uint64]string{raftnode.NodeOf(e.id): id.Node}
	for number, s := range n.peers(e.layout()) {
		peers[number], names[number] = peerAddr(s), s.ID
	}
	// Use the address of the open port, because the node's host name may not resolve any more.
	local, _, _ := net.SplitHostPort(n.ports.peer.Addr().String())
	o := transport.TCPOptions{
		ID: e.id, Cluster: id.Member.ClusterID, Incarnation: uint64(id.Start), Peers: peers, Names: names,
		LocalHost: local, Key: n.o.Key, Receiver: n.receiver(e), Logger: n.log, QueueBytes: e.limits().link,
		PlannedPort: func(node uint64) int { return n.o.plannedPort(e.nodeName(node)) },
		Changing: func(node uint64) bool {
			peer, known := e.layout().Node(node)
			return !known || peer.State != topics.NodeMember || !e.self().State.Wanted()
		},
	}
	if n.faults.Hooks != nil {
		o.Faults = n.faults.Hooks
	}
	tcp, err := transport.NewTCP(o)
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
			n.links.set(peer, true, n.wall())
			n.resolver.refresh(e.nodeName(peer)) // the peer may have come back with another address
			n.inbox.do(func() { e.PeerUp(peer) })
		},
		OnDown: func(peer uint64) {
			n.links.set(peer, false, n.wall())
			n.inbox.do(func() { e.PeerDown(peer) })
		},
		OnLink: func(peer uint64, up bool) { n.inbox.do(func() { e.Linked(peer, up) }) },
	}, func(err error) { n.stopFor(e, err) })
	hello, accept := r.Hello, r.Accept
	r.Hello = func(peer uint64) transport.Hello {
		h := hello(peer)
		h.Name, h.Host, h.Ports = n.self.ID, n.self.Host, greetingPorts(n.self)
		return h
	}
	r.Accept = func(peer uint64, h transport.Hello) error {
		if err := accept(peer, h); err != nil {
			return err
		}
		n.resolver.greeted(e.nodeName(peer), h.Ports)
		// A joining node sends no message until its clock has been read, and its start number may be
		// lower than that of an earlier folder.
		if m, _ := e.layout().Node(peer); m.State == topics.NodeJoining {
			n.peerTakesPart(m, h.Incarnation)
		}
		return nil
	}
	takesPart := r.OnFirst
	r.OnFirst = func(peer, incarnation uint64) {
		takesPart(peer, incarnation)
		if m, known := e.layout().Node(peer); known {
			n.peerTakesPart(m, incarnation)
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
