//go:build !linux

package access

import (
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// owner always returns false: this system cannot look up the user of a socket.
func owner(_, _ netip.AddrPort) (uid int, ok bool) { return 0, false }

func listener(netip.AddrPort) (uid int, ok bool) { return 0, false }

func delayEnds(_, _ string, _ syscall.RawConn) error { return nil }

func acceptEnd(*net.TCPConn) {}

const pollEnd = unix.POLLHUP

func endIsDelayed(*net.TCPConn) bool { return false }
