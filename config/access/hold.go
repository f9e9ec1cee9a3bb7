package access

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// HoldPort reserves a port of 127.0.0.1 until hold is closed in every process that has it.
//
// The reservation is a TCP socket that is bound, but does not listen. So a server can listen on the
// port, also after a restart, and connections are refused while there is none. The kernel assigns
// the port to no other socket. The UDP port with the same number is free when HoldPort returns.
func HoldPort() (port int, hold *os.File, err error) {
	// A new process has copies of all sockets until it calls exec, and would keep the UDP port in use.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for range 100 {
		var tcp, udp int
		if tcp, port, err = bindLoopback(syscall.SOCK_STREAM, 0); err != nil {
			break
		}
		if udp, _, err = bindLoopback(syscall.SOCK_DGRAM, port); err == nil {
			syscall.Close(udp)
			return port, os.NewFile(uintptr(tcp), fmt.Sprint("port ", port)), nil
		}
		syscall.Close(tcp)
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	return 0, nil, fmt.Errorf("reserve a port on 127.0.0.1: %w", err)
}

// bindLoopback returns a socket that is bound to a port of 127.0.0.1, and the number of that port.
func bindLoopback(kind, port int) (fd, bound int, err error) {
	if fd, err = syscall.Socket(syscall.AF_INET, kind, 0); err != nil {
		return 0, 0, err
	}
	syscall.CloseOnExec(fd)
	if kind == syscall.SOCK_STREAM {
		err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}
	if err == nil {
		err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
	}
	var at syscall.Sockaddr
	if err == nil {
		at, err = syscall.Getsockname(fd)
	}
	if err != nil {
		syscall.Close(fd)
		return 0, 0, err
	}
	return fd, at.(*syscall.SockaddrInet4).Port, nil
}
