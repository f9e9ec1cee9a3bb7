package proc

import (
	"context"
	"net"
	"strconv"
)

// PortFree reports whether a process could listen on a port of 127.0.0.1, with TCP and with UDP.
func PortFree(port int) bool {
	for _, network := range []string{"tcp", "udp"} {
		l, err := listen(context.Background(), network, net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		if err != nil {
			return false
		}
		l.Close()
	}
	return true
}
