package access

import "syscall"

// Broken reports whether the connection was closed on this side, or reset by the client. A client
// that has closed only its sending side may still wait for replies, and does not count. Broken
// neither reads nor blocks, and may be called concurrently with other methods.
func (c *client) Broken() bool {
	socket, err := c.tcp.SyscallConn()
	if err != nil {
		return true
	}
	var noPeer error
	err = socket.Control(func(fd uintptr) { _, noPeer = syscall.Getpeername(int(fd)) })
	return err != nil || noPeer != nil
}
