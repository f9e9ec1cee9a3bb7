package transport

import (
	"context"
	"net"
	"sync"
)

// route chooses the address at which a link dials its peer. This is normally the address in the
// settings. But a peer may have moved, and the settings or DNS may still give its previous host. So
// the link also tries the host from which the peer last connected.
type route struct {
	addr string // from the settings; never changes

	mu      sync.Mutex // guards the fields below
	seen    string     // the host from which the peer last connected, with the port of addr
	useSeen bool       // the next dial goes to seen
	tried   string     // the address of the latest attempt to connect
	abandon func()     // cancels the latest attempt to connect
}

// connect opens a TCP connection to the peer, and returns it with the address that was dialled. If
// the peer turns out to have moved during a dial, connect cancels that dial and starts over with
// the new address. Waiting for the dial to fail could cost a whole timeout, because the old address
// may not answer at all, for example after a Pod was deleted.
func (r *route) connect(ctx context.Context, d *net.Dialer) (net.Conn, string, error) {
	for {
		attempt, cancel := context.WithCancel(ctx)
		addr := r.next(cancel)
		conn, err := d.DialContext(attempt, "tcp", addr)
		abandoned := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !abandoned {
			return conn, addr, err
		}
	}
}

// next returns the address for an attempt to connect, and records how to cancel that attempt.
func (r *route) next(cancel func()) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tried, r.abandon = r.addr, cancel
	if r.useSeen {
		r.tried = r.seen
	}
	return r.tried
}

// dialled records the result of a dial. After a failure, the link tries the other address.
func (r *route) dialled(ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.useSeen = !ok && r.seen != "" && r.tried != r.seen
}

// cameFrom is called when the peer has opened an authenticated connection to this node.
func (r *route) cameFrom(remote net.Addr) {
	host, _, err := net.SplitHostPort(remote.String())
	if err != nil {
		return
	}
	_, port, err := net.SplitHostPort(r.addr)
	if err != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if seen := net.JoinHostPort(host, port); seen != r.seen {
		r.seen, r.useSeen = seen, true
		if r.abandon != nil && r.tried != seen {
			r.abandon()
		}
	}
}
