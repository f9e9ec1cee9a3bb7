package gossip

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/wiber/wiber/timesvc"
)

// FirstByte is the first byte of all gossip packets and connections on the peer port. memberlist
// starts every packet and connection with this byte, followed by a label, which here is the
// cluster's id.
const FirstByte = 244

const (
	packetQueue = 256     // maximum number of queued packets; more are dropped
	maxStreams  = 32      // maximum number of concurrent incoming connections; more are closed
	maxStream   = 1 << 20 // maximum number of bytes per connection
)

// placeholder is a dummy address that memberlist is given for every node. Nothing is sent there,
// because the transport finds nodes by name. If memberlist knew the real addresses, it would reject
// a node that restarts with a new address, until it had declared that node dead.
var placeholder = netip.MustParseAddrPort("127.0.0.1:1")

// transport connects memberlist to the peer port. It looks up a node's address by name in
// peers, and ignores the addresses in gossip messages.
type transport struct {
	o       *Options
	clock   timesvc.Clock
	peers   atomic.Pointer[map[string]string] // see Gossip.SetPeers
	packetc chan *memberlist.Packet
	streamc chan net.Conn
	streams atomic.Int32
	dropped atomic.Uint64 // packets dropped because the queue was full

	mu   sync.Mutex // guards done
	done bool
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

func newTransport(o *Options) *transport {
	return &transport{o: o, clock: o.Clock, packetc: make(chan *memberlist.Packet, packetQueue), streamc: make(chan net.Conn, maxStreams)}
}

// addr returns the address of a peer.
func (t *transport) addr(node string) (string, bool) {
	addr, ok := (*t.peers.Load())[node]
	return addr, ok
}

// packet queues a copy of a received packet. It does not block.
func (t *transport) packet(payload []byte, from netip.AddrPort) {
	p := &memberlist.Packet{Buf: append([]byte(nil), payload...), From: net.UDPAddrFromAddrPort(from), Timestamp: t.clock.Now()}
	select {
	case t.packetc <- p:
	default:
		t.dropped.Add(1)
	}
}

// stream queues an incoming connection.
func (t *transport) stream(c net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.done || t.streams.Load() >= maxStreams {
		_ = c.Close()
		return
	}
	t.streams.Add(1)
	s := &stream{Conn: c, t: t}
	select {
	case t.streamc <- s:
	default:
		_ = s.Close()
	}
}

// stream is an incoming connection from which at most maxStream bytes can be read.
type stream struct {
	net.Conn
	t    *transport
	once sync.Once
	read int
}

func (s *stream) Read(b []byte) (int, error) {
	if s.read >= maxStream {
		return 0, fmt.Errorf("gossip: more than %d bytes in one connection", maxStream)
	}
	n, err := s.Conn.Read(b[:min(len(b), maxStream-s.read)])
	s.read += n
	return n, err
}

func (s *stream) Close() error {
	s.once.Do(func() { s.t.streams.Add(-1) })
	return s.Conn.Close()
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return placeholder.Addr().AsSlice(), int(placeholder.Port()), nil
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if _, ok := t.addr(a.Name); !ok {
		return t.clock.Now(), nil // memberlist probes a removed node until it considers it dead
	}
	return t.clock.Now(), t.o.Send(b, a.Name)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	addr, ok := t.addr(a.Name)
	if !ok {
		return nil, errForeign
	}
	return t.o.Dial(addr, timeout)
}

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return t.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packetc }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streamc }

// Shutdown implements memberlist.Transport. It closes queued connections. Connections that are in
// use end within streamTimeout.
func (t *transport) Shutdown() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done = true
	for {
		select {
		case c := <-t.streamc:
			_ = c.Close()
		default:
			return nil
		}
	}
}
