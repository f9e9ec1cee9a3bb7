package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/timesvc/loglimit"
)

// TCPOptions configure a TCP transport.
type TCPOptions struct {
	// ID is this node's raft id. Cluster is the id of the node's cluster, and may be at most 64
	// bytes long. Connections between different clusters are refused.
	ID      uint64
	Cluster string
	// Incarnation increases with each start of the node. When a peer connects with a later
	// incarnation, its earlier connections are closed.
	Incarnation uint64
	// Peers maps the number of each other node (raftnode.NodeOf) to the address of its peer port
	// (host:port). Raft ids are not used as keys, because a node's raft id changes when its folder
	// is replaced. An entry for this node itself is ignored. See also TCP.SetPeers.
	Peers map[uint64]string
	// PlannedPort returns the peer port that a node will have after its next start, or 0 if that is
	// unknown. A link tries that port if it cannot connect at the address in Peers. The function is
	// called concurrently, and must not block. Optional.
	PlannedPort func(node uint64) int
	// Changing reports whether a peer, or this node, is being added to the cluster or removed from
	// it. A failed connection is then no reason for a warning. The function is called concurrently,
	// and must not block. Optional.
	Changing func(node uint64) bool
	// Names maps the number of each peer to the name that is used in logs and errors. A peer
	// without a name is shown as a number.
	Names map[uint64]string
	// LocalHost is the source address of outgoing connections, so that tests can block the
	// traffic between two nodes by address. Default: chosen by the system.
	LocalHost string
	// Key authenticates the nodes. Connections between different machines are encrypted. Between two
	// nodes on the same machine, only the greeting and its answer are encrypted. Connections passed to
	// Serve must have been accepted with the same key. If Key is nil, connections use plain text,
	// which is for tests only.
	Key *key.Key
	// Receiver is called from the goroutines of the connections: sequentially for one connection,
	// concurrently for different ones. Calls of OnUp and OnDown for a peer alternate. A callback
	// that blocks delays only the peer for which it was called. Callbacks must not call Close,
	// SetPeers or SetQueueBytes.
	Receiver Receiver
	// Logger logs connection events. Default: none.
	Logger *slog.Logger
	// QueueBytes limits the size of each peer's send queue, and of the queue of messages that this
	// node sends to itself. Messages that do not fit are dropped. Default: 32 MiB.
	QueueBytes int
	// Faults can delay and cut the outgoing connections. Optional.
	Faults Faults

	// Only tests set the following fields.

	dialTimeout            time.Duration // time limit for connecting, and again for the greeting; default: 1 s
	writeTimeout           time.Duration // time limit for one write (about 1 MiB, or one larger message); default: 5 s
	minBackoff, maxBackoff time.Duration // range of the delay after a failed dial; default: 50 ms to 500 ms
	guestTimeout           time.Duration // how long a guest is kept without a connection, at least; default: 1 minute
}

// Faults are injected failures of the network. Peers are given by their names. The methods are called
// concurrently, and must return when ctx ends.
type Faults interface {
	// BeforeSend is called before each dial and each write, which fail if it does. It may block.
	BeforeSend(ctx context.Context, peer string) error
	// AwaitCut returns true when the peer has been unreachable for the time silence.
	AwaitCut(ctx context.Context, peer string, silence time.Duration) bool
}

const queueMessages = 4096 // maximum number of messages in each queue

func (o TCPOptions) withDefaults() (TCPOptions, error) {
	if o.ID == 0 || o.Incarnation == 0 {
		return o, errors.New("transport: the raft id and the incarnation must not be 0")
	}
	if len(o.Cluster) > maxClusterBytes {
		return o, fmt.Errorf("transport: a cluster id of %d bytes, at most %d", len(o.Cluster), maxClusterBytes)
	}
	if o.Receiver.OnMessage == nil {
		return o, errors.New("transport: Receiver.OnMessage is missing")
	}
	o.Receiver = o.Receiver.WithDefaults()
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.QueueBytes = cmp.Or(o.QueueBytes, 32<<20)
	o.dialTimeout = cmp.Or(o.dialTimeout, time.Second)
	o.writeTimeout = cmp.Or(o.writeTimeout, 5*time.Second)
	o.minBackoff = cmp.Or(o.minBackoff, 50*time.Millisecond)
	o.maxBackoff = cmp.Or(o.maxBackoff, 500*time.Millisecond)
	o.guestTimeout = cmp.Or(o.guestTimeout, time.Minute)
	return o, nil
}

// TCP is a Transport over TCP connections. This node dials each peer and sends on that
// connection. It receives on the connections that its peers have dialled, through Serve.
//
// For each peer, a goroutine owns the dialled connection (see link). Serve runs in the caller's
// goroutine. Close ends these goroutines and all calls of Serve.
type TCP struct {
	opts  TCPOptions
	local net.Addr // the source address for dialling, or nil to let the system choose
	links linkSet
	self  queue
	// refused logs refused connections. It is rate-limited, because a refused peer keeps trying.
	refused *slog.Logger
	cancel  context.CancelFunc
	ctx     context.Context // canceled by Close
	wg      sync.WaitGroup

	mu     sync.Mutex // guards closed
	closed bool
}

// peer holds the state of the connections with one other node, in both directions.
type peer struct {
	mu    sync.Mutex // held during OnUp and OnDown, so that they alternate
	up    bool       // true if OnUp was called more recently than OnDown
	last  process    // the process that conns belong to; zero if there are none
	conns map[*peerConn]bool
	// recent is set if there has been a connection since the last call of wasIdle.
	recent  bool
	dropped bool // no further connections are accepted
}

// process identifies one incarnation of a peer.
type process struct{ peer, incarnation uint64 }

// compare returns a positive number if p started after other.
func (p process) compare(other process) int {
	return cmp.Or(cmp.Compare(p.peer, other.peer), cmp.Compare(p.incarnation, other.incarnation))
}

type peerConn struct {
	net.Conn
	process
	link    *link
	dialled bool
}

// NewTCP starts one link per peer. Call Close to stop them.
func NewTCP(o TCPOptions) (*TCP, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	t := &TCP{opts: o, self: newQueue(o.QueueBytes, queueMessages)}
	t.refused = loglimit.New(o.Logger)
	if o.LocalHost != "" {
		ip, err := net.ResolveIPAddr("ip", o.LocalHost)
		if err != nil {
			return nil, fmt.Errorf("transport: address to dial from: %w", err)
		}
		t.local = &net.TCPAddr{IP: ip.IP, Zone: ip.Zone}
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.links.queueBytes = o.QueueBytes
	peers := make(map[uint64]Peer)
	for node, addr := range o.Peers {
		peers[node] = Peer{Name: o.Names[node], Addr: addr}
	}
	t.SetPeers(peers)
	t.wg.Go(t.runSelf)
	return t, nil
}

// Send implements Transport.
func (t *TCP) Send(to uint64, m Message) {
	if to == t.opts.ID {
		t.self.put(to, m)
	} else if l := t.links.all()[nodeOf(to)]; l != nil {
		l.queue.put(to, m)
	}
}

// Dropped returns the number of messages that were dropped because a queue was full or a peer
// was not connected.
func (t *TCP) Dropped() uint64 {
	return t.self.drops() + t.links.drops()
}

// runSelf delivers the messages that this node sends to itself.
func (t *TCP) runSelf() {
	for {
		select {
		case <-t.ctx.Done():
			t.self.open(false)
			return
		case <-t.self.wakec:
			for _, m := range t.self.take() {
				if t.ctx.Err() != nil {
					break
				}
				t.opts.Receiver.OnMessage(t.opts.ID, m.Message)
			}
		}
	}
}

// Serve receives messages on a connection that a peer has dialled. When the connection ends, Serve
// closes it and returns. The caller must not have read anything from the connection.
func (t *TCP) Serve(conn net.Conn) {
	if !t.enter() {
		_ = conn.Close()
		return
	}
	defer t.wg.Done()
	defer conn.Close()
	stop := context.AfterFunc(t.ctx, func() { _ = conn.Close() })
	defer stop()
	pc, err := t.greeted(conn)
	if err != nil {
		if t.ctx.Err() == nil {
			t.refused.Log(t.ctx, levelOf(err), "refused a peer's connection", "addr", conn.RemoteAddr().String(), "err", err)
		}
		return
	}
	err = t.receive(pc)
	t.ended(pc)
	if t.ctx.Err() == nil && !errors.Is(err, io.EOF) && t.links.all()[nodeOf(pc.peer)] == pc.link {
		t.log(slog.LevelInfo, "a peer's connection was lost", "peer", t.name(pc.peer), "err", err)
	}
}

// enter reports whether the transport is still open. If so, Close waits for a call of t.wg.Done.
func (t *TCP) enter() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.wg.Add(1)
	}
	return !t.closed
}

// greeted reads the greeting and answers it.
func (t *TCP) greeted(conn net.Conn) (*peerConn, error) {
	ctx, cancel := context.WithTimeout(t.ctx, t.opts.dialTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	g, err := readGreeting(conn)
	if err != nil {
		return nil, err
	}
	pc := &peerConn{Conn: key.Greeted(conn), process: process{g.from, g.Incarnation}}
	a, reason := t.judge(g)
	if a.verdict == welcome {
		if pc.link = t.linkTo(g); pc.link == nil {
			a.verdict = unknownPeer
		}
	}
	if a.verdict == welcome && !t.connected(pc) {
		a.verdict = oldIncarnation
		if t.ctx.Err() != nil {
			a.verdict = shutDown
		}
	}
	_, err = conn.Write(a.append(nil))
	if a.verdict != welcome {
		return nil, a.verdict.refuse(t.name(g.from), cmp.Or(reason, refusal(a.verdict)))
	}
	if err != nil {
		t.ended(pc)
		return nil, fmt.Errorf("transport: answer node %s: %w", t.name(g.from), err)
	}
	_ = conn.SetDeadline(time.Time{})
	pc.link.route.cameFrom(conn.RemoteAddr(), g.Ports.Peer)
	pc.link.kick()
	return pc, nil
}

func (t *TCP) hello(peer uint64) Hello {
	h := t.opts.Receiver.Hello(peer)
	h.ID, h.Incarnation = cmp.Or(h.ID, peer), t.opts.Incarnation
	return h
}

// judge returns the answer to a greeting. If Receiver.Accept has declined the connection, reason is
// the text of its error.
func (t *TCP) judge(g greeting) (a answer, reason string) {
	a.from, a.Incarnation = t.opts.ID, t.opts.Incarnation
	a.version = min(max(g.version, oldestVersion), version)
	switch {
	case g.version != a.version:
		a.verdict = otherVersion
	case g.cluster != t.opts.Cluster:
		a.verdict = otherCluster
	case nodeOf(g.ID) != nodeOf(t.opts.ID):
		a.verdict = otherNode
	case nodeOf(g.from) == 0 || nodeOf(g.from) == nodeOf(t.opts.ID):
		a.verdict = unknownPeer
	default:
		a.Hello = t.hello(g.from)
		if a.Recovery != g.Recovery {
			t.opts.Receiver.OnRecovery(g.from, g.Recovery)
			a.Hello, a.verdict = Hello{Incarnation: t.opts.Incarnation, Recovery: a.Recovery}, otherRecovery
			break
		}
		if t.links.all()[nodeOf(g.from)] == nil && a.ID <= g.from && g.addr() == "" {
			a.Hello, a.verdict = Hello{Incarnation: t.opts.Incarnation}, unknownPeer
			break
		}
		if err := t.opts.Receiver.Accept(g.from, g.Hello); err != nil {
			a.verdict, reason = declined, err.Error()
		}
		if a.ID > g.from {
			a.verdict = replaced
		}
	}
	return a, reason
}

// refusal describes a verdict for the log of the node that refuses the connection. In these texts,
// "it" is the node that dialled.
func refusal(v verdict) string {
	switch v {
	case otherVersion:
		return "it uses another version of the peer protocol"
	case otherCluster:
		return "it belongs to another cluster"
	case otherNode:
		return "it expected another node"
	case unknownPeer:
		return "it is not a peer of this node"
	case oldIncarnation:
		return "the same node has connected from a later start"
	case replaced:
		return "its folder was replaced by a newer one"
	case otherRecovery:
		return recoveryRefusal
	}
	return "this node is shutting down"
}

// receive passes a peer's messages to the Receiver.
func (t *TCP) receive(conn *peerConn) error {
	f := newFrameReader(conn)
	for first := true; ; first = false {
		m, err := f.next()
		if err != nil {
			return err
		}
		if t.ctx.Err() != nil {
			return net.ErrClosed
		}
		if m.Kind == KindRaft && (m.Raft.GetFrom() != conn.peer || m.Raft.GetTo() != t.opts.ID) {
			return &FrameError{fmt.Sprintf("a raft message from %d to %d", m.Raft.GetFrom(), m.Raft.GetTo())}
		}
		if first {
			t.opts.Receiver.OnFirst(conn.peer, conn.incarnation)
		}
		t.opts.Receiver.OnMessage(conn.peer, m)
	}
}

// Greet waits until this node has tried once to connect to each peer, or until ctx ends. During
// such an attempt, a reachable peer reports what it knows about this node (see Known). So unless
// ctx ended first, Receiver.Accept has seen all these reports when Greet returns.
func (t *TCP) Greet(ctx context.Context) {
	for _, l := range t.links.all() {
		select {
		case <-l.tried:
		case <-ctx.Done():
			return
		}
	}
}

// connected registers a connection after the greeting, and reports whether the connection may be
// used. If the peer now has a newer folder or a later incarnation, its earlier connections are
// closed, because the process that they belonged to has ended.
func (t *TCP) connected(c *peerConn) bool {
	p := &c.link.peer
	p.mu.Lock()
	defer p.mu.Unlock()
	order := c.compare(p.last)
	if t.ctx.Err() != nil || p.dropped || order < 0 {
		return false
	}
	if order > 0 {
		t.disconnectLocked(p)
		p.last = c.process
	}
	p.conns[c], p.recent = true, true
	t.notify(c.peer, p, true)
	return true
}

// disconnectLocked closes all connections with a peer.
func (t *TCP) disconnectLocked(p *peer) {
	for c := range p.conns {
		_ = c.Close()
	}
	clear(p.conns)
	t.notify(p.last.peer, p, false)
}

// ended closes and removes a connection. If this node did not cause the end of the connection, the
// peer has probably failed.
//
// There are normally two connections with a peer: one that this node dialled, on which it sends,
// and one that it accepted, on which it receives. When the peer's process ends, both close at the
// same time. OnDown is called when the accepted connection ends, because by then the peer's last
// messages have been delivered. The end of the dialled connection triggers OnDown only if there is
// no accepted connection.
func (t *TCP) ended(c *peerConn) {
	_ = c.Close()
	p := &c.link.peer
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.conns[c] {
		return
	}
	delete(p.conns, c)
	if len(p.conns) == 0 {
		p.last = process{} // the next connection may have any incarnation
	}
	accepted := false
	for other := range p.conns {
		accepted = accepted || !other.dialled
	}
	if c.dialled && accepted {
		return
	}
	t.notify(c.peer, p, false)
	if accepted { // the peer had already reconnected
		t.notify(c.peer, p, true)
	}
}

func (t *TCP) notify(id uint64, p *peer, up bool) {
	if p.up == up || t.ctx.Err() != nil {
		return
	}
	p.up = up
	if up {
		t.opts.Receiver.OnUp(id)
	} else {
		t.opts.Receiver.OnDown(id)
	}
}

// name returns a node's name for logs and errors.
func (t *TCP) name(id uint64) string {
	if l := t.links.all()[nodeOf(id)]; l != nil && *l.name.Load() != "" {
		return *l.name.Load()
	}
	return strconv.FormatUint(id, 10)
}

func (t *TCP) log(level slog.Level, what string, args ...any) {
	t.opts.Logger.Log(t.ctx, level, what, args...)
}

// Close implements Transport. It also closes the connections that were passed to Serve.
func (t *TCP) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.cancel()
	t.wg.Wait()
}
