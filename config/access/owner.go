package access

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
)

// Unencrypted is the warning for a port that is not on loopback.
const Unencrypted = "the traffic of clients is not encrypted: others on the network can read messages and passwords"

// IsLoopback reports whether a host has only loopback addresses. Names are resolved, because a
// machine's own name often has a loopback address.
func IsLoopback(ctx context.Context, host string) bool {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return err == nil && !slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !ip.Unmap().IsLoopback() })
}

// Listen listens on a TCP address. The listener looks up each client's user as it accepts the
// connection, and Local uses the result.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	config := net.ListenConfig{Control: delayEnds}
	config.SetMultipathTCP(false) // Multipath TCP does not support the filter of delayEnds
	ln, err := config.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return clientListener{ln.(*net.TCPListener)}, nil
}

type clientListener struct{ *net.TCPListener }

// client is an accepted connection with the user at the other end.
type client struct {
	*net.TCPConn
	uid   int
	known bool
}

// Accept implements net.Listener.
func (l clientListener) Accept() (net.Conn, error) {
	conn, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	uid, known := userOf(conn)
	acceptEnd(conn)
	return &client{conn, uid, known}, nil
}

// Local reports whether an accepted connection comes from a process on this machine that runs as
// this user or as root, or from a net.Pipe. It returns false on systems that do not provide the
// user, such as macOS. The connection should come from a listener made by Listen. Otherwise the
// user may be unknown once the client has closed its socket.
func Local(conn net.Conn) bool {
	if conn.RemoteAddr().Network() == "pipe" {
		return true
	}
	uid, ok := userOf(conn)
	return ok && (uid == 0 || uid == os.Geteuid())
}

// userOf returns the user at the other end of a TCP connection, if that end is on this machine and
// in the same network namespace.
func userOf(conn net.Conn) (uid int, ok bool) {
	if c, is := conn.(*client); is {
		return c.uid, c.known
	}
	local, ok1 := conn.LocalAddr().(*net.TCPAddr)
	remote, ok2 := conn.RemoteAddr().(*net.TCPAddr)
	if !ok1 || !ok2 {
		return 0, false
	}
	if uid, ok = owner(remote.AddrPort(), local.AddrPort()); !ok {
		return 0, false
	}
	// Check that our end is still open. If the connection was reset, another socket may have reused
	// the client's address, and the lookup above would have returned the user of that socket.
	_, open := owner(local.AddrPort(), remote.AddrPort())
	return uid, open
}
