package transport

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
)

// Peer is another node of the cluster.
type Peer struct {
	Name string // for logs and errors; a peer without a name is shown as a number
	Addr string // of its peer port (host:port)
}

// maxGuests limits the number of guests. Further unknown nodes are refused.
const maxGuests = 32

// linkSet has the link to each peer and to each guest. A guest is a node of the cluster that has
// dialled this one, but is not among its peers. It may have been added while this node was down, and
// may now be the leader from which this node learns of that.
type linkSet struct {
	current atomic.Pointer[map[uint64]*link] // by node number; a change replaces the whole map

	mu         sync.Mutex // held during a change, and guards the fields below; taken before peer.mu
	queueBytes int

	counting sync.Mutex // makes the removal of a link atomic for drops, and guards dropped
	dropped  uint64     // messages dropped by links that no longer exist
}

// all returns the links by node number. The map must not be modified.
func (s *linkSet) all() map[uint64]*link {
	if links := s.current.Load(); links != nil {
		return *links
	}
	return nil
}

func (s *linkSet) addLocked(l *link) {
	next := map[uint64]*link{l.node: l}
	maps.Copy(next, s.all())
	s.current.Store(&next)
}

func (s *linkSet) removeLocked(l *link) {
	next := maps.Clone(s.all())
	delete(next, l.node)
	s.counting.Lock()
	defer s.counting.Unlock()
	s.dropped += l.queue.drops()
	s.current.Store(&next)
}

// drops returns the number of messages that all links have ever dropped.
func (s *linkSet) drops() uint64 {
	s.counting.Lock()
	defer s.counting.Unlock()
	n := s.dropped
	for _, l := range s.all() {
		n += l.queue.drops()
	}
	return n
}

// SetPeers replaces the peers, which are keyed by node number. An entry for this node is ignored.
//
// A new peer is dialled at once. A new address is used for the next dial, and does not end a working
// connection. The connections with a node that is no longer listed are closed, and its OnLink and
// OnDown have been called when SetPeers returns.
//
// A node that is not listed can still connect if its Hello has its name and address, and
// Receiver.Accept agrees. This node then dials it too, until it has been unreachable for a minute or
// two. To keep a removed node out, let Receiver.Hello return a higher raft id for it.
func (t *TCP) SetPeers(peers map[uint64]Peer) {
	t.links.mu.Lock()
	defer t.links.mu.Unlock()
	for node, l := range t.links.all() {
		if _, listed := peers[node]; !listed && !l.guest {
			t.dropLocked(l)
		}
	}
	for node, p := range peers {
		switch l := t.links.all()[node]; {
		case node == nodeOf(t.opts.ID):
		case l == nil:
			t.addLocked(node, p, false)
		default:
			l.guest = false
			l.name.Store(&p.Name)
			if l.route.configure(p.Addr) {
				l.kick()
			}
		}
	}
}

// SetQueueBytes changes TCPOptions.QueueBytes for all queues.
func (t *TCP) SetQueueBytes(bytes int) {
	t.links.mu.Lock()
	defer t.links.mu.Unlock()
	t.links.queueBytes = bytes
	t.self.limit(bytes)
	for _, l := range t.links.all() {
		l.queue.limit(bytes)
	}
}

// linkTo returns the link to the sender of an accepted greeting, and makes an unknown sender a
// guest. It returns nil if that is not possible.
func (t *TCP) linkTo(g greeting) *link {
	node := nodeOf(g.from)
	if l := t.links.all()[node]; l != nil {
		return l
	}
	t.links.mu.Lock()
	defer t.links.mu.Unlock()
	guests := 0
	for _, l := range t.links.all() {
		if l.node == node {
			return l
		}
		if l.guest {
			guests++
		}
	}
	if guests >= maxGuests || g.addr() == "" {
		return nil
	}
	t.log(slog.LevelInfo, "accepted a node that this one does not know yet", "peer", g.Name, "addr", g.addr())
	return t.addLocked(node, Peer{Name: g.Name, Addr: g.addr()}, true)
}

// addLocked starts a link. It returns nil after Close.
func (t *TCP) addLocked(node uint64, p Peer, guest bool) *link {
	if !t.enter() {
		return nil
	}
	defer t.wg.Done()
	ctx, cancel := context.WithCancel(t.ctx)
	done := make(chan struct{})
	l := &link{
		t: t, node: node, guest: guest, peer: peer{conns: make(map[*peerConn]bool)}, route: route{addr: p.Addr},
		queue: newQueue(t.links.queueBytes, queueMessages), kickc: make(chan struct{}, 1), tried: make(chan struct{}),
		stop: func() { cancel(); <-done },
	}
	l.name.Store(&p.Name)
	if t.opts.PlannedPort != nil {
		l.route.planned = func() int { return t.opts.PlannedPort(node) }
	}
	t.links.addLocked(l)
	t.wg.Go(func() {
		defer close(done)
		l.run(ctx)
	})
	if guest {
		t.wg.Go(func() { t.watchGuest(ctx, l) })
	}
	return l
}

// dropLocked ends a link, and closes the connections with its peer.
func (t *TCP) dropLocked(l *link) {
	l.stop()
	t.links.removeLocked(l)
	l.peer.mu.Lock()
	defer l.peer.mu.Unlock()
	l.peer.dropped = true
	t.disconnectLocked(&l.peer)
}

// watchGuest drops a guest that has had no connection for a whole guestTimeout. It returns when
// the link has ended or belongs to a peer.
func (t *TCP) watchGuest(ctx context.Context, l *link) {
	for guest := true; guest && ctx.Err() == nil; {
		pause, cancel := context.WithTimeout(ctx, t.opts.guestTimeout)
		<-pause.Done()
		cancel()
		t.links.mu.Lock()
		if guest = l.guest; guest && ctx.Err() == nil && l.peer.wasIdle() {
			t.dropLocked(l)
		}
		t.links.mu.Unlock()
	}
}

// wasIdle reports whether the peer has had no connection since the previous call.
func (p *peer) wasIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	idle := !p.recent
	p.recent = len(p.conns) > 0
	return idle
}
