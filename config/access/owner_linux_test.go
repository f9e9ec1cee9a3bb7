package access

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// accepted returns both ends of an accepted connection.
func accepted(t *testing.T, network, listen, dial string) (client *net.TCPConn, server net.Conn) {
	t.Helper()
	ln, err := net.Listen(network, listen)
	if err != nil {
		t.Skipf("no %s here: %v", listen, err)
	}
	defer ln.Close()
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	c, err := net.DialTimeout("tcp", net.JoinHostPort(dial, port), 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if server, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return c.(*net.TCPConn), server
}

func TestOwnConnectionsAreLocal(t *testing.T) {
	for _, test := range []struct{ listen, dial string }{
		{"127.0.0.1:0", "127.0.0.1"},
		{"127.0.0.1:0", "::ffff:127.0.0.1"},
		{":0", "127.0.0.1"},
		{":0", "::1"},
		{"[::1]:0", "::1"},
	} {
		t.Run(test.listen+" "+test.dial, func(t *testing.T) {
			client, server := accepted(t, "tcp", test.listen, test.dial)
			if uid, ok := userOf(server); !ok || uid != os.Geteuid() || !Local(server) {
				t.Fatal(uid, ok)
			}
			if err := client.CloseWrite(); err != nil { // as "nc -N" does after its last line
				t.Fatal(err)
			}
			if _, err := io.ReadAll(server); err != nil {
				t.Fatal(err)
			}
			if !Local(server) {
				t.Fatal("the user of a client that only reads is unknown")
			}
		})
	}
}

// A client may send a command and close its socket at once, like this shell command: "echo PUB
// orders hello >/dev/tcp/127.0.0.1/9101". The server must still receive the command. The client
// must also count as local, under two conditions. First, the kernel reports the user of a closed
// socket until the socket's FIN is acknowledged. Second, the kernel allows the packet filter with
// which delayEnds postpones that acknowledgement.
func TestClientsThatCloseAtOnce(t *testing.T) {
	known := keepsUsers && delaysEnds(t)
	ln := listen(t)
	begin, n := time.Now(), 0
	// Accept nothing for 100 ms. Without the filter, the kernel would acknowledge a FIN after 40 ms,
	// and the users of the first clients would be unknown.
	for ; time.Since(begin) < 100*time.Millisecond; n++ {
		sendAndClose(t, ln.Addr().String())
	}
	for range n {
		conn, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if Local(conn) != known {
			t.Fatalf("local: %v, want %v; this kernel keeps the users of closed sockets: %v", Local(conn), known, keepsUsers)
		}
		got := make([]byte, len("hello"))
		if _, err := io.ReadFull(conn, got); err != nil || string(got) != "hello" {
			t.Fatalf("read %q: %v", got, err)
		}
		conn.Close()
	}
}

func TestOtherUsersThatCloseAtOnceAreNotLocal(t *testing.T) {
	if address := os.Getenv(asOther); address != "" {
		sendAndClose(t, address)
		fmt.Println("closed")
		return
	}
	ln := listen(t)
	if _, err := runAsOther(t, ln.Addr().String()).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if uid, ok := userOf(conn); ok != keepsUsers || ok && uid != otherUser || Local(conn) {
		t.Error(uid, ok)
	}
}

// A connection that was reset must have no known user. Otherwise another user could send a command
// and reset the connection. If one of our processes then connected from the same client port, the
// server would take the command for one of ours.
func TestOwnerOfAResetConnection(t *testing.T) {
	ln, dialer := listen(t), dialerWithOnePort(t)
	first, err := dialer.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if err := first.(*net.TCPConn).SetLinger(0); err != nil {
		t.Fatal(err)
	}
	first.Close()
	second, err := dialer.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	for _, known := range []bool{false, true} {
		conn, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if uid, ok := userOf(conn); ok != known {
			t.Error(uid, ok)
		}
	}
}

// dialerWithOnePort returns a dialer whose connections all come from the same port. An extra socket
// reserves the port until the test ends. Otherwise the kernel could give the port to another
// program between two dials, and the second dial would fail.
func dialerWithOnePort(t *testing.T) *net.Dialer {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	share := func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }
	holder, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(err)
	t.Cleanup(func() { unix.Close(holder) })
	check(unix.Bind(holder, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	check(share(holder))
	bound, err := unix.Getsockname(holder)
	check(err)
	return &net.Dialer{
		LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: bound.(*unix.SockaddrInet4).Port},
		Control: func(_, _ string, socket syscall.RawConn) error {
			return socket.Control(func(fd uintptr) { check(share(int(fd))) })
		},
	}
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := Listen(t.Context(), "127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

// delaysEnds reports whether this process may attach the filter of delayEnds.
func delaysEnds(t *testing.T) bool {
	t.Helper()
	socket, err := listen(t).(clientListener).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var detached error
	if err := socket.Control(func(fd uintptr) {
		detached = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
	}); err != nil {
		t.Fatal(err)
	}
	return detached == nil
}

func sendAndClose(t *testing.T, address string) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

// acceptOther runs the current test in a second process as another user, and returns the connection
// that it accepts from that process.
func acceptOther(t *testing.T) net.Conn {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	runAsOther(t, ln.Addr().String())
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// The kernel returns uid 0 for a closed socket once the socket's FIN is acknowledged. userOf must
// then report the user as unknown, not as root.
func TestOwnerOfAClosedSocket(t *testing.T) {
	if address := os.Getenv(asOther); address != "" {
		sendAndClose(t, address)
		return
	}
	server := acceptOther(t)
	if _, err := io.ReadAll(server); err != nil {
		t.Fatal(err)
	}
	for {
		uid, ok := userOf(server)
		if !ok {
			return
		}
		if uid != otherUser {
			t.Fatal("owner of a closed socket:", uid)
		}
	}
}

// If no connected socket matches a lookup, the kernel returns a socket that listens on the same
// port. owner must ignore it. Otherwise a remote client could pass as root by using the port number
// of one of root's listeners.
func TestOwnerIgnoresListeners(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	at := ln.Addr().(*net.TCPAddr).AddrPort()
	if uid, ok := owner(at, at); ok {
		t.Fatal("owner of a listener:", uid)
	}
}

// TestOtherUsersAreNotLocal starts a second copy of this test program under another user. That copy
// connects as the client, and must not count as local.
func TestOtherUsersAreNotLocal(t *testing.T) {
	if address := os.Getenv(asOther); address != "" {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.ReadAll(c)
		return
	}
	conn := acceptOther(t)
	if uid, ok := userOf(conn); !ok || uid != otherUser || Local(conn) {
		t.Error(uid, ok)
	}
}

// Another user may listen on our port while our process is not running. Dial must refuse that
// server before any request is sent.
func TestDialRejectsServersOfOtherUsers(t *testing.T) {
	if os.Getenv(asOther) != "" {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		fmt.Println(ln.Addr())
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			if r, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
				fmt.Println("got", r.Header)
				fmt.Fprint(conn, "HTTP/1.1 401 Unauthorized\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
			}
			conn.Close()
		}
	}
	out := runAsOther(t, "listen")
	address, err := out.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	c := &http.Client{Transport: &Transport{
		Base:  &http.Transport{DialContext: Dial(net.Dialer{}, nil)},
		Login: LoginAs("wiberctl", func(string) string { return "secret" }),
	}}
	for range 20 { // repeat, because the lookup races with the server's Accept
		var other *OwnerError
		if _, err := c.Get("http://" + strings.TrimSpace(address)); !errors.As(err, &other) || other.UID != otherUser {
			t.Fatal(err)
		}
	}
}

// Dial allows a server that runs as our own user. The server's user can be looked up even before
// the server has accepted the connection.
func TestOwnServers(t *testing.T) {
	for _, listen := range []string{"127.0.0.1:0", ":0", "[::1]:0"} {
		ln, err := net.Listen("tcp", listen)
		if err != nil {
			t.Skipf("no %s here: %v", listen, err)
		}
		defer ln.Close()
		conn, err := Dial(net.Dialer{}, nil)(t.Context(), "tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if uid, ok := serverOf(conn); !ok || uid != os.Geteuid() {
			t.Errorf("%s: %d %v", listen, uid, ok)
		}
	}
}

const (
	otherUser = 65534
	asOther   = "ACCESS_TEST_AS_OTHER"
)

// runAsOther runs the current test in a second process as another user, and returns the output of
// that process. In that process, the environment variable asOther is set to the given value. The
// process is killed when the test ends.
func runAsOther(t *testing.T, value string) *bufio.Reader {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can run a program as another user")
	}
	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Env, cmd.Dir, cmd.Stderr = append(os.Environ(), asOther+"="+value), "/", os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: otherUser, Gid: otherUser}}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return bufio.NewReader(out)
}

func BenchmarkLocal(b *testing.B) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()
	server, err := ln.Accept()
	if err != nil {
		b.Fatal(err)
	}
	defer server.Close()
	for b.Loop() {
		if !Local(server) {
			b.Fatal("not local")
		}
	}
}
