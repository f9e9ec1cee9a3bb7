package transport

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
)

// route chooses the address at which a link dials its peer. This is normally the address in the
// settings. But a peer may have moved to another host or port since this node started, and DNS may
// still give its previous host. So the link also tries the address that it learned from the peer's
// last connection, and the port that is planned for the peer.
type route struct {
	planned func() int // returns TCPOptions.PlannedPort for the peer; may be nil

	mu      sync.Mutex // guards the fields below
	addr    string     // from the settings
	seen    string     // the host from which the peer last connected, with its peer port
	use     string     // the address of the next dial; empty for addr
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

// configured returns the address in the settings.
func (r *route) configured() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.addr
}

// configure changes the address in the settings, and reports whether it is new. It cancels a dial
// of the previous address.
func (r *route) configure(addr string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if addr == r.addr {
		return false
	}
	if r.use == r.addr || r.use != r.seen {
		r.use = ""
	}
	if r.abandon != nil && r.tried == r.addr {
		r.abandon()
	}
	r.addr = addr
	return true
}

// next returns the address for an attempt to connect, and records how to cancel that attempt.
func (r *route) next(cancel func()) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tried, r.abandon = cmp.Or(r.use, r.addr), cancel
	return r.tried
}

// dialled records the result of a dial. After a failure, the link tries the next address.
func (r *route) dialled(ok bool) {
	planned := r.plannedAddr()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.use = ""
	if ok {
		return
	}
	addrs := []string{r.addr}
	for _, addr := range []string{r.seen, planned} {
		if addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	r.use = addrs[(slices.Index(addrs, r.tried)+1)%len(addrs)]
}

// plannedAddr returns the host of the settings with the planned port, or "" if no port is planned.
func (r *route) plannedAddr() string {
	host, _, err := net.SplitHostPort(r.configured())
	if r.planned == nil || err != nil {
		return ""
	}
	if port := r.planned(); port != 0 {
		return net.JoinHostPort(host, strconv.Itoa(port))
	}
	return ""
}

// cameFrom is called when the peer has opened an authenticated connection to this node. peerPort is
// the port that its greeting names, or 0.
func (r *route) cameFrom(remote net.Addr, peerPort uint16) {
	host, _, err := net.SplitHostPort(remote.String())
	if err != nil {
		return
	}
	_, configured, err := net.SplitHostPort(r.configured())
	if err != nil {
		return
	}
	port := configured
	if peerPort != 0 {
		port = strconv.Itoa(int(peerPort))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if seen := net.JoinHostPort(host, port); seen != r.seen || port != configured {
		r.seen, r.use = seen, seen
		if r.abandon != nil && r.tried != seen {
			r.abandon()
		}
	}
}
