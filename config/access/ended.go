package access

import (
	"net"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// accepts counts the connections that the listeners of this process have accepted.
var accepts atomic.Uint64

// Number returns a number that is higher for a connection that was accepted later. It returns 0 if
// the connection has no method Number; those of Listen have it.
func Number(conn net.Conn) uint64 {
	if c, ok := conn.(interface{ Number() uint64 }); ok {
		return c.Number()
	}
	return 0
}

// Ended reports whether a connection is closed, or its client has closed the sending side, even if
// requests are still unread. It does not block. It returns false if the connection has no method
// Ended; those of Listen have it.
func Ended(conn net.Conn) bool {
	c, ok := conn.(interface{ Ended() bool })
	return ok && c.Ended()
}

// Number is described at the function Number.
func (c *client) Number() uint64 { return c.number }

// Ended is described at the function Ended.
func (c *client) Ended() bool {
	c.lookedForEnd.Do(func() { c.endDelayed = c.loopback && endIsDelayed(c.tcp) })
	socket, err := c.tcp.SyscallConn()
	if err != nil || c.endDelayed {
		return true
	}
	poll := []unix.PollFd{{Events: pollEnd}}
	err = socket.Control(func(fd uintptr) {
		poll[0].Fd = int32(fd)
		for _, err := unix.Poll(poll, 0); err == unix.EINTR; _, err = unix.Poll(poll, 0) {
		}
	})
	return err != nil || poll[0].Revents != 0
}
