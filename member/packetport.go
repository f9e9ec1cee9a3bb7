package member

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/timesvc"
)

const (
	maxPacketBytes = 64 << 10 // the largest possible UDP packet
	retryRead      = 100 * time.Millisecond
)

// packet is a received UDP packet.
type packet struct {
	// payload is the whole packet, including the first byte, which identifies the packet's kind. It
	// is valid only until the handler returns.
	payload []byte
	from    netip.AddrPort
	// came is the arrival time, on the same scale as timesvc.Clock.Raw. It is based on the kernel's
	// timestamp of the packet if there is one.
	came time.Duration
}

// packetPort is the UDP side of the peer port. It passes each packet to the handler for its first
// byte, and drops packets without a handler.
//
// The handlers for gossip and for probes are set only between the time when the node joins the
// cluster and the time when it drains. Peers may send such packets at other times too, and the port
// then drops them silently. Only packets of an unknown kind are logged.
//
// One goroutine calls all handlers and reuses one buffer, so a handler must not block or keep the
// payload. Handlers can be set at any time. Any goroutine may call send.
type packetPort struct {
	conn  *net.UDPConn
	clock timesvc.Clock
	warn  func(what string, args ...any) // rate-limited
	kinds [256]bool                      // the known kinds of packets, indexed by first byte

	handlers  [256]atomic.Pointer[func(packet)]
	sent      atomic.Uint64
	received  atomic.Uint64 // packets passed to a handler
	untaken   atomic.Uint64 // packets of a known kind that were dropped for lack of a handler
	strangers atomic.Uint64 // packets of an unknown kind, which are dropped
}

// listenPackets opens the UDP side of a port.
func listenPackets(host string, port int) (*net.UDPConn, error) {
	addr, err := net.ResolveUDPAddr("udp", net.JoinHostPort(host, strconv.Itoa(port)))
	if err != nil {
		return nil, err
	}
	return net.ListenUDP("udp", addr)
}

// newPacketPort returns a port for packets whose first byte is one of kinds.
func newPacketPort(conn *net.UDPConn, clock timesvc.Clock, warn func(what string, args ...any), kinds ...byte) *packetPort {
	p := &packetPort{conn: conn, clock: clock, warn: warn}
	for _, first := range kinds {
		p.kinds[first] = true
	}
	return p
}

// handle sets the handler of packets that start with first (docs/internals/formats/peer.md). If h is nil, the
// handler is removed.
func (p *packetPort) handle(first byte, h func(packet)) {
	if h == nil {
		p.handlers[first].Store(nil)
		return
	}
	p.handlers[first].Store(&h)
}

// send sends a packet. It does not block.
func (p *packetPort) send(payload []byte, to netip.AddrPort) error {
	_, err := p.conn.WriteToUDPAddrPort(payload, to)
	if err == nil {
		p.sent.Add(1)
	}
	return err
}

// arrivals enables the kernel's timestamps of packets, if they are supported. The result gives the
// arrival time of each packet.
func (p *packetPort) arrivals() *timesvc.Arrivals {
	socket, err := p.conn.SyscallConn()
	if err != nil {
		socket = nil // the connection is closed; the first read returns the error
	}
	return timesvc.NewArrivals(p.clock, socket)
}

// serve reads packets until ctx ends. A failed read is retried and does not stop the node, because
// a node can run without packets. The caller closes the connection.
func (p *packetPort) serve(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { _ = p.conn.SetReadDeadline(time.Unix(1, 0)) })() // interrupts a read
	buf, oob := make([]byte, maxPacketBytes), make([]byte, timesvc.ArrivalBytes)
	arrivals := p.arrivals()
	for {
		n, controls, _, from, err := p.conn.ReadMsgUDPAddrPort(buf, oob)
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			p.warn("cannot read packets of the peer port; retrying", "err", err)
			pause(ctx, p.clock, retryRead)
			continue
		}
		if n > 0 {
			if h := p.handlers[buf[0]].Load(); h != nil {
				p.received.Add(1)
				from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
				(*h)(packet{payload: buf[:n], from: from, came: arrivals.At(oob[:controls])})
				continue
			}
			if p.kinds[buf[0]] {
				p.untaken.Add(1)
				continue
			}
		}
		p.strangers.Add(1)
		p.warn("dropped unknown packets on the peer port", "addr", from)
	}
}
