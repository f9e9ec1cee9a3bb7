package access

import (
	"context"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
)

// IsLoopback reports whether a host has only loopback addresses. Names are resolved, because a
// machine's own name often has a loopback address.
func IsLoopback(ctx context.Context, host string) bool {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return err == nil && !slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !ip.Unmap().IsLoopback() })
}

// Local reports whether an accepted connection comes over loopback from a process that runs as our
// own user or as root. A net.Pipe also counts as local. On systems that cannot look up the user of
// a socket, such as macOS, no TCP connection is local, except after TrustLoopback. The connection
// should come from a listener made by Listen. With other listeners, the user may be unknown once the
// client has closed its socket.
func Local(conn net.Conn) bool {
	if conn.RemoteAddr().Network() == "pipe" {
		return true
	}
	uid, ok := userOf(conn)
	return OnLoopback(conn) && (ok && (uid == 0 || uid == os.Geteuid()) || loopbackTrusted.Load())
}

var loopbackTrusted atomic.Bool

// TrustLoopback makes all loopback connections of this process local, if the system cannot look up
// the user of a socket. On Linux it does nothing. It is only for the processes of test clusters.
func TrustLoopback() { loopbackTrusted.Store(runtime.GOOS != "linux") }

// IsOwnUser reports whether a connection from a listener made by Listen comes from this user or
// from root on this machine. Unlike Local, it does not require a loopback address, so it must not
// be used to admit a client without a password.
func IsOwnUser(conn net.Conn) bool {
	c, ok := conn.(*client)
	return ok && c.known && (c.uid == 0 || c.uid == os.Geteuid())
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
