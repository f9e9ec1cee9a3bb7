package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/timesvc/loglimit"
)

// Gossip timing. A node that stops without telling its peers becomes suspect after 3 to 4 s.
// memberlist's probe of that node fails 1 to 5 s after the stop, and the node is declared dead 6 s
// after the failed probe. Shorter times cause false alarms on busy machines, where a process may
// wait 200 ms for the CPU.
const (
	heartbeatInterval = time.Second
	suspectAfter      = 3 * time.Second
	checkInterval     = time.Second
	joinInterval      = time.Second
	streamTimeout     = time.Second
)

// Options configure a Gossip.
type Options struct {
	Node    string            // this node's name
	Cluster string            // the cluster's id
	Key     [32]byte          // the cluster's gossip key, derived from the installation's key
	Peers   map[string]string // peer ports of the other nodes: name -> host:port; see also SetPeers
	// SecondKey is optional. Messages that are encrypted with it are accepted too, but this node
	// always encrypts with Key.
	SecondKey []byte
	// Meta returns the content of the next heartbeat. It is called from one goroutine.
	Meta func() Meta
	// Send sends a packet to a node without blocking. Dial connects to a value of Peers. All packets and
	// connections start with FirstByte.
	Send   func(payload []byte, node string) error
	Dial   func(addr string, timeout time.Duration) (net.Conn, error)
	Clock  timesvc.Clock
	Logger *slog.Logger
}

// Gossip is this node's part of the gossip protocol. Its methods may be called concurrently.
//
// When memberlist shuts down, it does not wait for its goroutines and timers. They may run for some
// seconds after Run has returned, but their log output is then discarded.
type Gossip struct {
	o    Options
	view *view
	net  *transport
	list *memberlist.Memberlist
	// foreign is a rate-limited logger for messages from outside the cluster.
	foreign *slog.Logger

	mu    sync.Mutex // guards the fields below
	meta  Meta
	ended bool // Run has returned
}

// New creates a Gossip. Call Run afterwards.
func New(o Options) (*Gossip, error) {
	g := &Gossip{o: o, foreign: loglimit.New(o.Logger)}
	g.view = newView(nil, suspectAfter, g.wall(), o.Clock.Mono())
	g.net = newTransport(&g.o)
	g.SetPeers(o.Peers)
	g.nextMeta(false)
	c := memberlist.DefaultLANConfig()
	c.Name = o.Node
	c.Label = o.Cluster
	c.SecretKey = o.Key[:]
	if o.SecondKey != nil {
		var err error
		if c.Keyring, err = memberlist.NewKeyring([][]byte{o.SecondKey}, c.SecretKey); err != nil {
			return nil, fmt.Errorf("gossip: %w", err)
		}
	}
	c.Transport = g.net
	c.ProtocolVersion = memberlist.ProtocolVersionMax
	c.LogOutput = logWriter{g}
	callbacks := callbacks{g}
	c.Delegate = callbacks
	c.Events = callbacks
	c.Ping = callbacks
	c.Alive = callbacks
	c.EnableCompression = false // compression would increase the size of a Meta
	c.TCPTimeout = streamTimeout
	c.ProbeInterval, c.ProbeTimeout = time.Second, 500*time.Millisecond
	// memberlist probes less often when it finds that this node itself is slow. Limit the probe
	// interval to 3 s, so that even a slow node detects a dead peer within 15 s.
	c.AwarenessMaxMultiplier = 3
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = 6, 1
	c.PushPullInterval = 10 * time.Second
	// Each heartbeat is sent in four rounds of gossip, and memberlist picks the receivers at
	// random. With only two rounds, some heartbeats would not reach a node whose direct link to the
	// sender is broken.
	c.GossipInterval = heartbeatInterval / 4
	c.GossipNodes = 3
	c.RetransmitMult = 4
	c.GossipToTheDeadTime = time.Minute
	list, err := memberlist.Create(c)
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	g.list = list
	return g, nil
}

// SetPeers replaces Options.Peers. A new peer is Unknown until its first heartbeat. A node that is
// no longer listed disappears from Members, and nothing more is sent to it.
func (g *Gossip) SetPeers(peers map[string]string) {
	g.net.peers.Store(new(maps.Clone(peers)))
	g.view.track(append(g.peers(), g.o.Node), g.wall())
}

// peers returns the sorted names of the other nodes.
func (g *Gossip) peers() []string { return slices.Sorted(maps.Keys(*g.net.peers.Load())) }

// Packet processes a packet from the peer port that starts with FirstByte. It copies payload
// and does not block.
func (g *Gossip) Packet(payload []byte, from netip.AddrPort) { g.net.packet(payload, from) }

// Stream takes over a connection from the peer port that starts with FirstByte.
func (g *Gossip) Stream(c net.Conn) { g.net.stream(c) }

// Members returns all nodes of the cluster, including this one, sorted by name.
func (g *Gossip) Members() []Member { return g.view.list() }

// ErrLeave tells Run that the node is shutting down normally. Pass it as the cause when canceling
// Run's context.
var ErrLeave = errors.New("gossip: the node is leaving")

// Connected records the incarnation that a peer reported when it connected to this node. Normally,
// a gossip message is ignored as outdated if an earlier message from the same peer had a higher
// incarnation. Messages with the incarnation recorded here are accepted even then.
func (g *Gossip) Connected(node string, incarnation uint64) { g.view.connected(node, incarnation) }

// Dropped returns the number of packets that were dropped because the queue was full.
func (g *Gossip) Dropped() uint64 { return g.net.dropped.Load() }

// Run takes part in the gossip until ctx ends. If ctx was canceled with the cause ErrLeave, Run
// tells the other nodes that this one is leaving, which takes up to a second if a peer does not
// respond.
func (g *Gossip) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { g.every(ctx, checkInterval, g.checkMembers) })
	wg.Go(func() { g.joinLoop(ctx) })
	g.every(ctx, heartbeatInterval, g.sendHeartbeat)
	if errors.Is(context.Cause(ctx), ErrLeave) {
		g.farewell()
	}
	wg.Wait()
	_ = g.list.Shutdown()
	g.mu.Lock()
	g.ended = true
	g.mu.Unlock()
}

func (g *Gossip) log(level slog.Level, text string, attrs ...any) {
	g.logTo(g.o.Logger, level, text, attrs...)
}

func (g *Gossip) logTo(l *slog.Logger, level slog.Level, text string, attrs ...any) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.ended {
		l.Log(context.Background(), level, text, attrs...)
	}
}

func (g *Gossip) every(ctx context.Context, d time.Duration, f func()) {
	t := g.o.Clock.NewTicker(d)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C():
			f()
		}
	}
}

// joinLoop periodically contacts the nodes that are missing from the gossip, for example after a
// start or a network partition, and exchanges state with them.
func (g *Gossip) joinLoop(ctx context.Context) {
	g.join()
	g.every(ctx, joinInterval, g.join)
}

func (g *Gossip) join() {
	for _, name := range g.view.missing(g.peers()) {
		_, _ = g.list.Join([]string{name + "/" + placeholder.String()})
	}
}

// nextMeta updates this node's Meta for the next heartbeat.
func (g *Gossip) nextMeta(leaving bool) {
	m := g.o.Meta().clone()
	g.mu.Lock()
	m.Heartbeat, m.Leaving = g.meta.Heartbeat+1, leaving
	g.meta = m
	g.mu.Unlock()
	g.heard(g.o.Node, &m)
}

// heard records that a node is alive. m is its report, or nil.
func (g *Gossip) heard(node string, m *Meta) {
	g.logChange(g.view.heard(node, m, g.wall(), g.o.Clock.Mono()))
}

// sendHeartbeat queues a heartbeat for the next rounds of gossip. If it has not been sent when the
// next heartbeat is due, that one replaces it.
func (g *Gossip) sendHeartbeat() {
	g.nextMeta(false)
	_ = g.list.UpdateNode(time.Nanosecond) // do not wait until it is sent; 0 would wait forever
}

// farewell tells each peer, over a direct connection, that this node is stopping. memberlist's own
// Leave would take two rounds of gossip.
func (g *Gossip) farewell() {
	g.nextMeta(true)
	g.mu.Lock()
	msg := append(append([]byte{byte(len(g.o.Node))}, g.o.Node...), g.meta.encode()...)
	g.mu.Unlock()
	missing := g.view.missing(g.peers())
	var wg sync.WaitGroup
	for _, name := range g.peers() {
		if slices.Contains(missing, name) {
			continue
		}
		wg.Go(func() {
			// Create a new memberlist.Node, because memberlist may be modifying the one that it
			// keeps for this peer. The transport needs only the name.
			if err := g.list.SendReliable(&memberlist.Node{Name: name}, msg); err != nil {
				g.log(slog.LevelDebug, "cannot tell a node that this one is stopping", "peer", name, "err", err)
			}
		})
	}
	wg.Wait()
}

// heardFarewell processes a peer's farewell message.
func (g *Gossip) heardFarewell(b []byte) {
	if len(b) == 0 || len(b) <= int(b[0]) {
		return
	}
	end := 1 + int(b[0])
	name := string(b[1:end])
	m, err := decodeMeta(b[end:])
	if err != nil || !m.Leaving || name == g.o.Node {
		return
	}
	g.heard(name, &m)
}

func (g *Gossip) checkMembers() {
	for _, c := range g.view.tick(g.wall(), g.o.Clock.Mono()) {
		g.logChange(&c)
	}
}

// logChange logs a changed state.
func (g *Gossip) logChange(c *change) {
	if c == nil || c.Node == g.o.Node {
		return
	}
	level := slog.LevelInfo
	if c.State == Suspect || c.State == Dead {
		level = slog.LevelWarn
	}
	g.log(level, "a node's gossip state changed", "peer", c.Node, "state", string(c.State), "before", string(c.before))
}

func (g *Gossip) wall() time.Time { return g.o.Clock.Now().UTC().Truncate(time.Microsecond) }

// callbacks are the functions that memberlist calls, some of them under its lock.
type callbacks struct{ *Gossip }

// NodeMeta implements memberlist.Delegate.
func (c callbacks) NodeMeta(int) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.meta.encode()
}
func (c callbacks) NotifyMsg(b []byte)            { c.heardFarewell(b) }
func (callbacks) GetBroadcasts(int, int) [][]byte { return nil }
func (callbacks) LocalState(bool) []byte          { return nil }
func (callbacks) MergeRemoteState([]byte, bool)   {}

// NotifyJoin, NotifyUpdate and NotifyLeave implement memberlist.EventDelegate.
func (c callbacks) NotifyJoin(n *memberlist.Node) { c.NotifyUpdate(n) }
func (c callbacks) NotifyUpdate(n *memberlist.Node) {
	if m, err := decodeMeta(n.Meta); err == nil && n.Name != c.o.Node {
		c.heard(n.Name, &m)
	}
}
func (c callbacks) NotifyLeave(n *memberlist.Node) {
	if n.Name != c.o.Node {
		c.logChange(c.view.gone(n.Name, c.wall()))
	}
}

// AckPayload and NotifyPingComplete implement memberlist.PingDelegate.
func (callbacks) AckPayload() []byte { return nil }
func (c callbacks) NotifyPingComplete(n *memberlist.Node, _ time.Duration, _ []byte) {
	c.heard(n.Name, nil)
}

var errForeign = errors.New("it is not a node of this cluster")

// NotifyAlive implements memberlist.AliveDelegate. It rejects nodes that are not among the
// peers. That is normal for a moment after a node was added or removed.
func (c callbacks) NotifyAlive(n *memberlist.Node) error {
	if _, ok := c.net.addr(n.Name); !ok && n.Name != c.o.Node {
		return errForeign
	}
	return nil
}

// logWriter forwards memberlist's log output at debug level. Messages about senders with a
// different key or cluster label are logged as warnings.
type logWriter struct{ g *Gossip }

var foreign = []string{"Decrypt packet failed", "unacceptable label", "failed to receive", "Conflicting address"}

var _ io.Writer = logWriter{}

func (w logWriter) Write(b []byte) (int, error) {
	_, text, ok := bytes.Cut(b, []byte("memberlist: "))
	if !ok {
		text = b
	}
	line := strings.TrimSpace(string(text))
	if slices.ContainsFunc(foreign, func(s string) bool { return strings.Contains(line, s) }) {
		w.g.logTo(w.g.foreign, slog.LevelWarn, "gossip from outside this cluster", "reason", line)
	} else {
		w.g.log(slog.LevelDebug, "gossip", "reason", line)
	}
	return len(b), nil
}
