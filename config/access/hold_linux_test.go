package access

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
)

func TestHeldPortOutlivesItsServers(t *testing.T) {
	port, hold, err := HoldPort()
	if err != nil {
		t.Fatal(err)
	}
	defer hold.Close()
	addr := fmt.Sprint("127.0.0.1:", port)
	for range 2 {
		if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("dial without a server: %v", err)
		}
		ln, err := Listen(t.Context(), addr, nil)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		ln.Close()
		conn.Close()
	}
}

// Without the reservation, 500 random choices among Linux's 7,000 preferred ports would collide.
func TestHeldPortsDiffer(t *testing.T) {
	held := map[int]bool{}
	for range 500 {
		port, hold, err := HoldPort()
		if err != nil {
			t.Fatal(err)
		}
		defer hold.Close()
		if held[port] {
			t.Fatalf("port %d was reserved twice", port)
		}
		held[port] = true
	}
}
