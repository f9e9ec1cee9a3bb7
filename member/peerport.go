package member

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/member/gossip"
	"github.com/wiber/wiber/member/internal/fault"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/timesvc"
)

// joinByte is the first byte of a connection from a node with an empty folder. docs/internals/formats/peer.md
// lists the first bytes of the other kinds of connections.
const joinByte = 'B'

const (
	maxPeerInfoBytes = 1 << 20
	askTimeout       = 2 * time.Second
	// handTimeout limits how long a new connection may take to authenticate and send its first
	// byte.
	handTimeout = 5 * time.Second
	// maxPending limits the connections that have not yet authenticated and sent their first byte.
	// At the limit, the oldest one is closed. That connection is unlikely to be from a node,
	// because a node completes both steps within milliseconds.
	maxPending  = 64
	retryAccept = 100 * time.Millisecond
)

// peerPort accepts connections from peers. A peer must prove that it has the key. The first byte of
// a connection then says what the connection is for: joining, gossip, a recovery or a raft link.
// peerPort itself answers the requests to join. It passes the other connections to their handlers.
type peerPort struct {
	ln    net.Listener
	key   *key.Key
	clock timesvc.Clock
	reply func(PeerInfo) PeerInfo
	warn  func(what string, args ...any) // rate-limited
	// faults keep new connections waiting while the node is paused. They may be nil.
	faults *fault.Hooks
	// A handler takes ownership of the connection, and can still read its first byte.
	recovery func(net.Conn)
	gossip   func(net.Conn)
	links    func(net.Conn)

	mu      sync.Mutex // guards the fields below
	conns   map[net.Conn]bool
	pending []net.Conn // connections that have not been passed to a handler yet, oldest first
	done    bool

	wg sync.WaitGroup
}

// serve accepts connections until ctx ends. It returns when all of them have ended.
func (p *peerPort) serve(ctx context.Context) error {
	p.conns = make(map[net.Conn]bool)
	stop := context.AfterFunc(ctx, p.close)
	defer stop()
	defer p.wg.Wait()
	defer p.close()
	for {
		c, err := p.ln.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return nil
			}
			// The cause may be temporary, such as too many open files. Keep running, because the
			// cluster needs this node.
			p.warn("cannot accept connections on the peer port; retrying", "err", err)
			pause(ctx, p.clock, retryAccept)
			continue
		}
		if !p.track(c) {
			_ = c.Close()
			return nil
		}
		transport.LimitSilence(c)
		p.wg.Go(func() {
			defer p.untrack(c)
			if p.faults.AwaitResume(ctx) != nil {
				_ = c.Close()
				return
			}
			p.hand(ctx, c)
		})
	}
}

// hand authenticates a peer, reads the first byte, and passes the connection to its handler. If
// that takes longer than handTimeout, it closes the connection.
func (p *peerPort) hand(ctx context.Context, raw net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, handTimeout)
	defer cancel()
	cut := context.AfterFunc(ctx, func() { _ = raw.Close() })
	c, err := p.key.Server(ctx, raw)
	if err != nil {
		_ = raw.Close()
		if errors.Is(err, net.ErrClosed) {
			err = fmt.Errorf("it sent nothing while %d others connected", maxPending)
		}
		gone := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) // a peer that exits, or a port scan
		if !gone && ctx.Err() != context.Canceled {
			p.warn("connection to the peer port refused", "addr", raw.RemoteAddr().String(), "err", err)
		}
		return
	}
	first, err := c.First()
	if err != nil {
		_ = c.Close()
		return
	}
	if first != joinByte {
		take := p.links
		if first == gossip.FirstByte && p.gossip != nil {
			take = p.gossip
		} else if first == recoveryByte && p.recovery != nil {
			take = p.recovery
		}
		if cut() {
			p.handedOver(raw)
			take(c)
		}
		return
	}
	defer c.Close()
	_, _ = c.Read(make([]byte, 1)) // skip joinByte, which c.First has left unread
	var peer PeerInfo
	if err := json.NewDecoder(io.LimitReader(c, maxPeerInfoBytes)).Decode(&peer); err != nil {
		return
	}
	_ = json.NewEncoder(c).Encode(p.reply(peer))
}

// track adds a new connection. If too many are pending, it closes the oldest one of them. It
// returns false if the port is closed.
func (p *peerPort) track(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		return false
	}
	p.conns[c] = true
	if len(p.pending) == maxPending {
		_ = p.pending[0].Close()
		p.pending = p.pending[1:]
	}
	p.pending = append(p.pending, c)
	return true
}

// handedOver removes a connection from the pending ones.
func (p *peerPort) handedOver(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending = slices.DeleteFunc(p.pending, func(x net.Conn) bool { return x == c })
}

func (p *peerPort) untrack(c net.Conn) {
	p.handedOver(c)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
}

func (p *peerPort) close() {
	_ = p.ln.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done = true
	for c := range p.conns {
		_ = c.Close()
	}
}

// dialPeer connects to the peer port of a node that has the same key.
func dialPeer(ctx context.Context, k *key.Key, d *net.Dialer, addr string) (net.Conn, error) {
	raw, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c, err := k.Client(ctx, raw, false)
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	return c, nil
}

// askPeer sends self, the description of this node, to the peer at addr, and returns the peer's
// response.
func askPeer(ctx context.Context, k *key.Key, d *net.Dialer, addr string, self PeerInfo) (peer PeerInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	c, err := dialPeer(ctx, k, d, addr)
	if err != nil {
		return PeerInfo{}, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	raw, err := json.Marshal(self)
	if err != nil {
		return PeerInfo{}, err
	}
	if _, err := c.Write(append([]byte{joinByte}, append(raw, '\n')...)); err != nil {
		return PeerInfo{}, err
	}
	if err := json.NewDecoder(io.LimitReader(c, maxPeerInfoBytes)).Decode(&peer); err != nil {
		return PeerInfo{}, fmt.Errorf("response of %s: %w", addr, err)
	}
	return peer, nil
}
