package proctest

import (
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"syscall"
)

// FreePorts reserves ports for a cluster on host. Node i gets the client port base+i, and derives
// its other ports by adding 100, 200 and 300. A controller can use port base+9 on 127.0.0.1. All
// these ports are free, and no other test gets them until held is closed.
func FreePorts(host string, nodes int) (base int, held io.Closer, err error) {
	// A new process has copies of all sockets until it calls exec, and would keep a probed port in use.
	if runtime.GOOS == "linux" { // on macOS, opening a socket takes this lock again
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	for range 1000 {
		base, held, err := reserve()
		if err != nil {
			continue
		}
		free := IsFree("127.0.0.1", base+9)
		for i := range nodes {
			for _, derived := range []int{0, 100, 200, 300} {
				free = free && IsFree(host, base+i+derived)
			}
		}
		if free {
			return base, held, nil
		}
		held.Close()
	}
	return 0, nil, errors.New("no free ports were found")
}

// reserve reserves a block of 400 ports until held is closed, so that concurrent test processes,
// even of different users, get different blocks. The reservation is a listener on the last port of
// the block; no node uses that port. All blocks are below the ephemeral port range.
func reserve() (base int, held io.Closer, err error) {
	base = 11000 + 400*rand.IntN(47)
	held, err = net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(base+399)))
	return base, held, err
}

// IsFree reports whether a port is free for TCP and UDP.
func IsFree(host string, port int) bool {
	addr := net.JoinHostPort(host, strconv.Itoa(port))
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	l.Close()
	packets, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	packets.Close()
	return true
}
