package transport

import (
	"net"
	"time"
)

// Silence is how long a connection between nodes may remain without TCP acknowledgements before it
// is closed. Without this limit, TCP would retransmit at increasing intervals, and a connection
// that was interrupted for a minute could need another minute to recover.
const Silence = 2 * time.Second

// LimitSilence makes a TCP connection between nodes fail 2 to 3 s after the network is interrupted.
// On Linux this works whether or not data is being sent; on other systems, only idle connections
// fail that early. Both nodes must call LimitSilence with the TCP connection itself, not with the
// TLS connection on top of it.
func LimitSilence(c net.Conn) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: Silence / 2, Interval: Silence / 2, Count: 2})
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { setUserTimeout(int(fd), Silence) })
	}
}
