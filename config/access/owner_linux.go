package access

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// delayEnds delays the closing of a listener's connections. A client may send a command and close
// its socket before we accept the connection, as "echo" in a shell does, and we still need to look
// up the user of that client. Linux 6.17 and later report the user of a closed socket, but only
// until the socket's FIN is acknowledged. Earlier versions always report uid 0 for a closed socket.
//
// delayEnds therefore attaches a filter to the listener that drops FIN packets. The client resends
// the FIN about 200 ms later. An accepted connection inherits the filter, and acceptEnd removes it
// once the user has been looked up.
//
// Newer kernels allow the filter only for processes with CAP_NET_ADMIN. Without the filter, the
// kernel acknowledges the FIN after about 40 ms. If we accept the connection later than that, the
// client's user is unknown.
func delayEnds(_, _ string, socket syscall.RawConn) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 13}, // the flags in the TCP header
		{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: 1, Jf: 1},
		{Code: unix.BPF_RET, K: 0},
		{Code: unix.BPF_RET, K: ^uint32(0)},
	}
	return socket.Control(func(fd uintptr) {
		_ = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
			&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	})
}

func acceptEnd(conn *net.TCPConn) {
	if socket, err := conn.SyscallConn(); err == nil {
		_ = socket.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
		})
	}
}

// pollEnd is the event of poll(2) for a peer that has closed its sending side.
const pollEnd = unix.POLLRDHUP

// endIsDelayed reports whether a client on this machine has sent a FIN that has not arrived. If
// delayEnds has dropped it for seconds, the client also resends it only after seconds.
func endIsDelayed(conn *net.TCPConn) bool {
	local, remote := conn.LocalAddr().(*net.TCPAddr).AddrPort(), conn.RemoteAddr().(*net.TCPAddr).AddrPort()
	s, _ := lookUp(remote, local)
	return s.of == bare(remote) && s.to == bare(local) && s.state == tcpFinWait1
}

var keepsUsers = func() bool {
	var name unix.Utsname
	var major, minor int
	if unix.Uname(&name) != nil {
		return false
	}
	_, err := fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &major, &minor)
	return err == nil && (major > 6 || major == 6 && minor >= 17)
}()

// Constants for sock_diag(7) that package syscall lacks. The request is a struct nlmsghdr followed
// by a struct inet_diag_req_v2. The response is a struct nlmsghdr followed by a struct
// inet_diag_msg.
const (
	netlinkSockDiag  = 4
	sockDiagByFamily = 20
	requestBytes     = syscall.NLMSG_HDRLEN + 56
	answerBytes      = syscall.NLMSG_HDRLEN + 72
	tcpFinWait1      = 4
	tcpListen        = 10
	noCookie         = ^uint32(0)
)

// owner returns the user who owns a connected socket. The parameter "of" is the socket's local
// address, and "to" is its remote address.
func owner(of, to netip.AddrPort) (uid int, ok bool) {
	s, ok := lookUp(of, to)
	return s.uid, ok && s.of == bare(of) && s.to == bare(to) && s.state != tcpListen
}

// bare removes the zone and the IPv4 mapping from an address, so that addresses can be compared.
func bare(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}

// listener returns the user of the socket that listens on an address.
func listener(at netip.AddrPort) (uid int, ok bool) {
	anyone := netip.IPv4Unspecified()
	if !at.Addr().Unmap().Is4() {
		anyone = netip.IPv6Unspecified()
	}
	s, ok := lookUp(at, netip.AddrPortFrom(anyone, 0)) // no connection has remote port 0, so this finds the listener
	return s.uid, ok && s.of.Port() == at.Port() && s.state == tcpListen
}

// socket is the kernel's description of a socket.
type socket struct {
	of, to netip.AddrPort
	state  byte
	uid    int
}

// lookUp asks the kernel for the socket with the local address "of" and the remote address "to". If
// there is none, the kernel may instead return a socket that listens on the local port.
func lookUp(of, to netip.AddrPort) (s socket, ok bool) {
	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, netlinkSockDiag)
	if err != nil {
		return s, false
	}
	defer syscall.Close(fd)
	if err := syscall.Sendto(fd, question(of, to), 0, &syscall.SockaddrNetlink{Family: syscall.AF_NETLINK}); err != nil {
		return s, false
	}
	var answer [512]byte
	n, _, err := syscall.Recvfrom(fd, answer[:], 0) // does not block: the kernel responds during Sendto
	if err != nil {
		return s, false
	}
	return read(answer[:n])
}

func question(of, to netip.AddrPort) []byte {
	native, network := binary.NativeEndian, binary.BigEndian
	q := make([]byte, requestBytes)
	native.PutUint32(q, requestBytes)
	native.PutUint16(q[4:], sockDiagByFamily)
	native.PutUint16(q[6:], syscall.NLM_F_REQUEST)
	body := q[syscall.NLMSG_HDRLEN:]
	body[1] = syscall.IPPROTO_TCP
	native.PutUint32(body[4:], ^uint32(0)) // match sockets in any TCP state
	id := body[8:]
	network.PutUint16(id, of.Port())
	network.PutUint16(id[2:], to.Port())
	if ours, theirs := of.Addr().Unmap(), to.Addr().Unmap(); ours.Is4() && theirs.Is4() {
		body[0] = syscall.AF_INET
		copy(id[4:], ours.AsSlice())
		copy(id[20:], theirs.AsSlice())
	} else {
		body[0] = syscall.AF_INET6
		copy(id[4:], ours.AsSlice())
		copy(id[20:], theirs.AsSlice())
		native.PutUint32(id[36:], scope(of.Addr()))
	}
	native.PutUint32(id[40:], noCookie)
	native.PutUint32(id[44:], noCookie)
	return q
}

// scope returns the interface index of a link-local address.
func scope(a netip.Addr) uint32 {
	if a.Zone() == "" {
		return 0
	}
	in, err := net.InterfaceByName(a.Zone())
	if err != nil {
		return 0
	}
	return uint32(in.Index)
}

// read decodes the kernel's answer to a lookup. ok is false if the socket's user is unknown. An
// inode of 0 in the answer means that no process holds the socket, because the socket is closed or
// not accepted yet. The user is then unknown, with one exception: Linux 6.17 and later still report
// the user of a closed socket whose FIN has not been acknowledged (see delayEnds).
func read(answer []byte) (s socket, ok bool) {
	native, network := binary.NativeEndian, binary.BigEndian
	if len(answer) < answerBytes || native.Uint16(answer[4:]) != sockDiagByFamily {
		return s, false
	}
	body := answer[syscall.NLMSG_HDRLEN:]
	id := body[4:]
	address := func(ip, port []byte) netip.AddrPort {
		if body[0] == syscall.AF_INET {
			ip = ip[:4]
		}
		a, _ := netip.AddrFromSlice(ip)
		return bare(netip.AddrPortFrom(a, network.Uint16(port)))
	}
	state, user, inode := body[1], native.Uint32(body[64:]), native.Uint32(body[68:])
	s = socket{address(id[4:20], id), address(id[20:36], id[2:]), state, int(user)}
	return s, inode != 0 || keepsUsers && state == tcpFinWait1
}
