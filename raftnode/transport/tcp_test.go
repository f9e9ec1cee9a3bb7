package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/raftnode"
)

// peerNode is a node with a listener and a TCP transport.
type peerNode struct {
	*TCP
	ln      net.Listener
	serving sync.WaitGroup
	gotc    chan Message
	statec  chan string // the calls of OnUp and OnDown, such as "up 2" and "down 2"
}

// listen opens a port for a node that will be started later.
func listen(t *testing.T, host string) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

// start starts a node, which runs until the test ends or its stop method is called.
func start(t *testing.T, ln net.Listener, o TCPOptions) *peerNode {
	t.Helper()
	n := &peerNode{ln: ln, gotc: make(chan Message, 1000), statec: make(chan string, 1000)}
	o.Receiver.OnMessage = func(_ uint64, m Message) { n.gotc <- m }
	o.Receiver.OnUp = func(p uint64) { n.statec <- fmt.Sprint("up ", p) }
	o.Receiver.OnDown = func(p uint64) { n.statec <- fmt.Sprint("down ", p) }
	o.minBackoff, o.maxBackoff = 5*time.Millisecond, 20*time.Millisecond
	if o.Cluster == "" {
		o.Cluster = "c"
	}
	if o.Incarnation == 0 {
		o.Incarnation = 1
	}
	var err error
	if n.TCP, err = NewTCP(o); err != nil {
		t.Fatal(err)
	}
	n.serving.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			n.serving.Go(func() { n.Serve(c) })
		}
	})
	t.Cleanup(n.stop)
	return n
}

// stop simulates the exit of the node's process: all connections are closed.
func (n *peerNode) stop() {
	_ = n.ln.Close()
	n.Close()
	n.serving.Wait() // Close ends the calls of Serve
}

func (n *peerNode) expect(t *testing.T, want string) {
	t.Helper()
	if got := await(t, n.statec, want); got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func await[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	select {
	case x := <-c:
		return x
	case <-ctx.Done():
		t.Fatalf("%s: timed out", what)
		panic("unreachable")
	}
}

// pair starts two nodes, and waits until they are connected in both directions. If a test stopped a
// node earlier, a greeting that was still under way could make the other node report it as up again.
func pair(t *testing.T) (a, b *peerNode) {
	la, lb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	peers := map[uint64]string{1: la.Addr().String(), 2: lb.Addr().String()}
	a = start(t, la, TCPOptions{ID: 1, Peers: peers})
	b = start(t, lb, TCPOptions{ID: 2, Incarnation: 9, Peers: peers})
	a.expect(t, "up 2")
	b.expect(t, "up 1")
	flow(t, a, b, 2)
	flow(t, b, a, 1)
	return a, b
}

// flow waits until messages get through from one node to the other. It sends numbered test messages
// repeatedly, because messages are lost while the link is being established. It returns when the
// most recently sent message has arrived, so that no test message can arrive later.
func flow(t *testing.T, from, to *peerNode, id uint64) {
	t.Helper()
	for n, wait := 0, 5*time.Millisecond; wait < 10*time.Second; n, wait = n+1, wait*3/2 {
		hello := fmt.Sprint("hello ", n)
		from.Send(id, Message{Kind: KindNack, Body: []byte(hello)})
		timeout := time.After(wait)
		for waiting := true; waiting; {
			select {
			case m := <-to.gotc:
				if string(m.Body) == hello {
					return
				}
			case <-timeout:
				waiting = false
			}
		}
	}
	t.Fatal("no message arrived")
}

func TestMessagesArriveInOrderBothWays(t *testing.T) {
	a, b := pair(t)
	for _, x := range []struct {
		from, to *peerNode
		f, id    uint64
	}{{a, b, 1, 2}, {b, a, 2, 1}} {
		for i := range 500 {
			x.from.Send(x.id, raftMessage(x.f, x.id, fmt.Sprint(i)))
		}
		for i := range 500 {
			if m := await(t, x.to.gotc, "message"); !same(m, raftMessage(x.f, x.id, fmt.Sprint(i))) {
				t.Fatalf("message %d is %v", i, m)
			}
		}
	}
}

func TestANodeSendsToItselfWithoutANetwork(t *testing.T) {
	a := start(t, listen(t, "127.0.0.1"), TCPOptions{ID: 1})
	a.Send(1, Message{Kind: KindRequests, Body: []byte("mine")})
	if m := await(t, a.gotc, "message"); string(m.Body) != "mine" {
		t.Error(m)
	}
	a.Send(9, Message{Kind: KindRequests}) // a message to an unknown node is dropped without a panic
}

// When a node's process ends, its peer notices the closed connections and reports the node as down.
// After the node restarts, messages get through in both directions again.
func TestPeerRestarts(t *testing.T) {
	a, b := pair(t)
	b.stop()
	a.expect(t, "down 2")
	ln, err := net.Listen("tcp", b.ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	b = start(t, ln, TCPOptions{ID: 2, Incarnation: 10, Peers: map[uint64]string{1: a.ln.Addr().String()}})
	a.expect(t, "up 2")
	b.expect(t, "up 1")
	flow(t, a, b, 2)
	flow(t, b, a, 1)
}

// again is the raft id of node 2 after its folder was replaced.
var again = raftnode.Replacement(2)

func TestNodeOfARaftID(t *testing.T) {
	for _, id := range []uint64{1, 2, again, raftnode.Replacement(again)} {
		if nodeOf(id) != raftnode.NodeOf(id) {
			t.Errorf("raft id %d is of node %d, not %d", id, raftnode.NodeOf(id), nodeOf(id))
		}
	}
}

// The folder of node 2 is replaced while node 1 runs. The incarnation of node 2 then starts again
// at 1, but node 1 must accept the new process. Node 1 must also drop messages addressed to the old
// raft id.
func TestPeerWithANewFolder(t *testing.T) {
	a, b := pair(t)
	b.stop()
	a.expect(t, "down 2")
	ln, err := net.Listen("tcp", b.ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	b = start(t, ln, TCPOptions{ID: again, Peers: map[uint64]string{1: a.ln.Addr().String()}})
	a.expect(t, fmt.Sprint("up ", again))
	flow(t, a, b, again)
	flow(t, b, a, 1)
	a.Send(2, Message{Kind: KindNack, Body: []byte("for the earlier folder")})
	a.Send(again, Message{Kind: KindNack, Body: []byte("for the new folder")})
	for got := ""; got != "for the new folder"; {
		if got = string(await(t, b.gotc, "a message").Body); got == "for the earlier folder" {
			t.Fatal("the new folder received a message for the earlier one")
		}
	}
}

// Node 2 runs on a folder that has since been replaced. Whichever node dials, the connection is
// refused, and node 2 learns the raft id of the newer folder.
func TestReplacedFolderIsRefused(t *testing.T) {
	for _, dials := range []uint64{1, 2} {
		la, lb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
		known := make(chan uint64, 100)
		peers := map[uint64]string{1: la.Addr().String(), 2: lb.Addr().String()}
		// List the dialling node under a wrong address, so that the other node cannot connect to it.
		peers[dials] = "127.0.0.1:1"
		a := start(t, la, TCPOptions{ID: 1, Peers: peers, Receiver: Receiver{
			Hello:  func(uint64) Hello { return Hello{Known: Known{ID: again}} },
			Accept: func(uint64, Hello) error { return errors.New("its folder was replaced") },
		}})
		b := start(t, lb, TCPOptions{ID: 2, Peers: peers, Receiver: Receiver{Accept: func(_ uint64, h Hello) error {
			known <- h.ID
			return errors.New("this folder was replaced")
		}}})
		if id := await(t, known, "the newer id"); id != again {
			t.Errorf("node %d dials: node 2 learns that its newest id is %d", dials, id)
		}
		a.stop()
		b.stop()
		if len(a.statec)+len(b.statec) > 0 {
			t.Errorf("node %d dials: the nodes were connected", dials)
		}
	}
}

// lineWriter sends each logged line to a test.
type lineWriter chan string

func (w lineWriter) Write(b []byte) (int, error) {
	w <- string(b)
	return len(b), nil
}

// reservePort binds a socket to a free port, so that no other program can take it. Connections to
// the port are refused until the returned function listen is called.
func reservePort(t *testing.T) (addr string, listen func() net.Listener) {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	socket := os.NewFile(uintptr(fd), "reserved port")
	t.Cleanup(func() { socket.Close() })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	name, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	addr = fmt.Sprintf("127.0.0.1:%d", name.(*syscall.SockaddrInet4).Port)
	return addr, func() net.Listener {
		t.Helper()
		if err := syscall.Listen(fd, syscall.SOMAXCONN); err != nil {
			t.Fatal(err)
		}
		l, err := net.FileListener(socket)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
}

func TestOutageLogsOneWarning(t *testing.T) {
	la := listen(t, "127.0.0.1")
	addr, listenNow := reservePort(t)
	lines := make(lineWriter, 1000)
	peers := map[uint64]string{1: la.Addr().String(), 2: addr}
	a := start(t, la, TCPOptions{ID: 1, Peers: peers, Names: map[uint64]string{2: "n2"}, Logger: slog.New(slog.NewTextHandler(lines, nil))})
	if line := await(t, lines, "a warning"); !strings.Contains(line, `level=WARN msg="peer not connected" peer=n2 addr=`+addr+` err="connection refused"`) {
		t.Fatal(line)
	}
	start(t, listenNow(), TCPOptions{ID: 2, Peers: peers}) // the next log line must report the connection, and not another failed dial
	a.expect(t, "up 2")
	if line := await(t, lines, "the connection"); !strings.Contains(line, `level=INFO msg="peer connected" peer=n2`) {
		t.Fatal(line)
	}
}

func TestNoWarningAboutAPeerThatIsAddedOrRemoved(t *testing.T) {
	addr, _ := reservePort(t)
	lines := make(lineWriter, 1000)
	start(t, listen(t, "127.0.0.1"), TCPOptions{ID: 1, Peers: map[uint64]string{2: addr},
		Changing: func(node uint64) bool { return node == 2 }, Logger: slog.New(slog.NewTextHandler(lines, nil))})
	if line := await(t, lines, "the failed dial"); !strings.Contains(line, `level=INFO msg="peer not connected"`) {
		t.Fatal(line)
	}
}

func TestRefusalAfterAnOutageIsLogged(t *testing.T) {
	la := listen(t, "127.0.0.1")
	addr, listenNow := reservePort(t)
	lines := make(lineWriter, 1000)
	start(t, la, TCPOptions{ID: 1, Peers: map[uint64]string{2: addr}, Logger: slog.New(slog.NewTextHandler(lines, nil))})
	await(t, lines, "the warning about the outage")
	start(t, listenNow(), TCPOptions{ID: 3, Peers: map[uint64]string{1: "127.0.0.1:1"}})
	if line := await(t, lines, "the refusal"); !strings.Contains(line, `level=WARN msg="peer refused the connection"`) {
		t.Fatal(line)
	}
}

func TestLaterIncarnationClosesEarlierConnections(t *testing.T) {
	a := start(t, listen(t, "127.0.0.1"), TCPOptions{ID: 1, Peers: map[uint64]string{2: "127.0.0.1:1"}})
	call := func(incarnation uint64) (net.Conn, verdict) {
		c, err := net.Dial("tcp", a.ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		g := greeting{Hello: Hello{Incarnation: incarnation, Known: Known{ID: 1}}, version: version, from: 2, cluster: "c"}
		if _, err := c.Write(g.append(nil)); err != nil {
			t.Fatal(err)
		}
		answer, err := readAnswer(c)
		if err != nil {
			t.Fatal(err)
		}
		return c, answer.verdict
	}
	old, v := call(4)
	if v != welcome {
		t.Fatal(v)
	}
	a.expect(t, "up 2")
	if _, v := call(5); v != welcome {
		t.Fatal(v)
	}
	a.expect(t, "down 2")
	a.expect(t, "up 2")
	if _, err := old.Read(make([]byte, 1)); err == nil {
		t.Error("the old incarnation's connection is still open")
	}
	if _, v := call(4); v != oldIncarnation {
		t.Errorf("the old incarnation got the answer: %v", v)
	}
}

func TestInvalidGreetingsAreRefused(t *testing.T) {
	a := start(t, listen(t, "127.0.0.1"), TCPOptions{ID: 1, Peers: map[uint64]string{2: "127.0.0.1:1"}})
	good := greeting{Hello: Hello{Incarnation: 1, Known: Known{ID: 1}}, version: version, from: 2, cluster: "c"}
	for want, change := range map[verdict]func(*greeting){
		otherVersion: func(g *greeting) { g.version = version + 1 },
		otherCluster: func(g *greeting) { g.cluster = "d" },
		otherNode:    func(g *greeting) { g.ID = 3 },
		unknownPeer:  func(g *greeting) { g.from = 3 },
		welcome:      func(*greeting) {},
	} {
		g := good
		change(&g)
		near, far := net.Pipe()
		served := make(chan struct{})
		go func() { a.Serve(far); close(served) }()
		if _, err := near.Write(g.append(nil)); err != nil {
			t.Fatal(err)
		}
		answer, err := readAnswer(near)
		if answer.verdict != want || err != nil {
			t.Errorf("got %v, %v; want %v", answer.verdict, err, want)
		}
		_ = near.Close()
		await(t, served, "the end of Serve")
	}
}

// Two nodes exchange what they know about each other before anything else. If one of them refuses
// the other, no message is sent in either direction.
func TestHelloIsExchanged(t *testing.T) {
	lna, lnb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	peers := map[uint64]string{1: lna.Addr().String(), 2: lnb.Addr().String()}
	hello := Hello{Committed: []uint64{2, 4}, Known: Known{Start: 5, Synced: []uint64{3, 5}}}
	a := start(t, lna, TCPOptions{ID: 1, Incarnation: 7, Peers: peers, Receiver: Receiver{Hello: func(peer uint64) Hello {
		if peer != 2 {
			t.Errorf("a Hello was requested for node %d", peer)
		}
		return hello
	}}})
	want := hello
	want.Incarnation, want.ID = 7, 2
	hellos := make(chan Hello, 100)
	b := start(t, lnb, TCPOptions{ID: 2, Peers: peers, Receiver: Receiver{Accept: func(_ uint64, h Hello) error {
		hellos <- h
		return errors.New("it has lost entry 5")
	}}})
	for range 4 { // both nodes keep dialling, so node 2 receives the Hello several times
		if got := await(t, hellos, "what node 1 knows"); !reflect.DeepEqual(got, want) {
			t.Errorf("node 2 received %+v", got)
		}
	}
	a.stop()
	b.stop()
	if len(b.statec) > 0 {
		t.Error("node 2 was connected")
	}
}

// Node 2 can connect to node 1, but node 1 cannot connect to node 2. OnUp reports a connection in
// either direction, so it is still called on node 1. OnLink reports that a node can send to its
// peer, so it is called only on node 2.
func TestLinkInOneDirection(t *testing.T) {
	lna, lnb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	links := make(chan string, 10)
	onLink := func(node string) func(uint64, bool) {
		return func(peer uint64, up bool) { links <- fmt.Sprint(node, " ", peer, " ", up) }
	}
	a := start(t, lna, TCPOptions{ID: 1, Peers: map[uint64]string{2: "127.0.0.1:1"}, Receiver: Receiver{OnLink: onLink("n1")}})
	b := start(t, lnb, TCPOptions{ID: 2, Peers: map[uint64]string{1: lna.Addr().String()}, Receiver: Receiver{OnLink: onLink("n2")}})
	a.expect(t, "up 2")
	if got := await(t, links, "the link"); got != "n2 1 true" {
		t.Errorf("got %s", got)
	}
	b.stop()
	if got := await(t, links, "its end"); got != "n2 1 false" {
		t.Errorf("got %s", got)
	}
}

// A peer may reconnect before the end of its old connection is detected. When the old connection
// finally ends, OnDown is called, followed by OnUp for the new connection.
func TestPeerReconnectsBeforeItsOldConnectionEnds(t *testing.T) {
	gone := listen(t, "127.0.0.1")
	_ = gone.Close()
	a := start(t, listen(t, "127.0.0.1"), TCPOptions{ID: 1, Peers: map[uint64]string{2: gone.Addr().String()}})
	accept := func() *peerConn {
		conn, _ := net.Pipe()
		c := &peerConn{link: a.links.all()[2], Conn: conn, process: process{2, 1}}
		if !a.connected(c) {
			t.Fatal("the peer was refused")
		}
		return c
	}
	before := accept()
	a.expect(t, "up 2")
	after := accept()
	a.ended(before)
	a.expect(t, "down 2")
	a.expect(t, "up 2")
	a.ended(after)
	a.expect(t, "down 2")
}

// If a raft message names a sender other than the connected peer, the receiver drops the message
// and closes the connection.
func TestMessageWithWrongSenderClosesTheConnection(t *testing.T) {
	a, b := pair(t)
	a.Send(2, raftMessage(3, 2, "not mine"))
	b.expect(t, "down 1")
	b.expect(t, "up 1")
	if len(b.gotc) != 0 {
		t.Error("the message was delivered")
	}
}

// If a peer stops reading, Send does not block, and the queue for that peer stays within its limit.
// When a write times out, the link reconnects.
func TestBlockedPeer(t *testing.T) {
	ln := listen(t, "127.0.0.1")
	greeted := make(chan net.Conn, 10)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			if _, err := readGreeting(c); err == nil {
				_, _ = c.Write((&answer{Hello: Hello{Incarnation: 1}, from: 2}).append(nil))
				greeted <- c // the peer never reads from c again
			}
		}
	}()
	a := start(t, listen(t, "127.0.0.1"), TCPOptions{
		ID: 1, Peers: map[uint64]string{2: ln.Addr().String()}, QueueBytes: 1 << 20, writeTimeout: 200 * time.Millisecond,
	})
	a.expect(t, "up 2")
	await(t, greeted, "a connection")
	body := make([]byte, 100<<10)
	for a.Dropped() == 0 {
		a.Send(2, Message{Kind: KindRequests, Body: body})
	}
	a.links.all()[2].queue.mu.Lock()
	if n := a.links.all()[2].queue.bytes; n > 1<<20 {
		t.Errorf("%d bytes are queued", n)
	}
	a.links.all()[2].queue.mu.Unlock()
	for len(a.statec) == 0 { // fill the kernel's buffers (several megabytes) until a write blocks
		a.Send(2, Message{Kind: KindRequests, Body: body})
	}
	a.expect(t, "down 2") // after the write timeout
	a.expect(t, "up 2")   // after reconnecting
}

func TestLinksAreDialledFromTheNodesAddress(t *testing.T) {
	ln := listen(t, "127.0.0.1")
	start(t, listen(t, "127.0.0.77"), TCPOptions{ID: 1, LocalHost: "127.0.0.77", Peers: map[uint64]string{2: ln.Addr().String()}})
	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if host, _, _ := net.SplitHostPort(c.RemoteAddr().String()); host != "127.0.0.77" {
		t.Errorf("dialled from %s", host)
	}
}

func TestTCPOptionErrors(t *testing.T) {
	good := TCPOptions{ID: 1, Incarnation: 1, Receiver: Receiver{OnMessage: func(uint64, Message) {}}}
	for _, change := range []func(*TCPOptions){
		func(o *TCPOptions) { o.ID = 0 },
		func(o *TCPOptions) { o.Incarnation = 0 },
		func(o *TCPOptions) { o.Receiver.OnMessage = nil },
		func(o *TCPOptions) { o.Cluster = string(make([]byte, 65)) },
		func(o *TCPOptions) { o.LocalHost = "no such host.invalid" },
	} {
		o := good
		change(&o)
		if _, err := NewTCP(o); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}

func TestQueueKeepsOrderAndLimits(t *testing.T) {
	q := newQueue(1000, 3)
	for i := range 5 {
		q.put(2, Message{Kind: KindNack, Group: uint64(i)})
	}
	var got []uint64
	for _, m := range q.take() {
		got = append(got, m.Group)
	}
	if !slices.Equal(got, []uint64{0, 1, 2}) || q.drops() != 2 {
		t.Errorf("%v, %d dropped", got, q.drops())
	}
	q.put(2, Message{Kind: KindNack, Body: make([]byte, 5000)}) // a single message may exceed the limit
	q.put(2, Message{Kind: KindNack})
	if len(q.take()) != 1 {
		t.Error("a full queue accepted a message")
	}
	q.open(false)
	q.put(2, Message{Kind: KindNack})
	q.open(true)
	if len(q.take()) != 0 {
		t.Error("a closed queue accepted a message")
	}
}

func BenchmarkTCP(b *testing.B) {
	for _, size := range []int{128, 4096, 128 << 10} {
		b.Run(fmt.Sprintf("bytes=%d", size), func(b *testing.B) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			gotc := make(chan struct{}, 1<<20)
			to, err := NewTCP(TCPOptions{ID: 2, Incarnation: 1, Peers: map[uint64]string{1: "127.0.0.1:1"}, Receiver: Receiver{OnMessage: func(uint64, Message) { gotc <- struct{}{} }}})
			if err != nil {
				b.Fatal(err)
			}
			defer to.Close()
			go func() {
				for {
					c, err := ln.Accept()
					if err != nil {
						return
					}
					go to.Serve(c)
				}
			}()
			defer ln.Close()
			upc := make(chan struct{}, 1)
			from, err := NewTCP(TCPOptions{ID: 1, Incarnation: 1, Peers: map[uint64]string{2: ln.Addr().String()}, Receiver: Receiver{
				OnMessage: func(uint64, Message) {}, OnUp: func(uint64) { upc <- struct{}{} },
			}})
			if err != nil {
				b.Fatal(err)
			}
			defer from.Close()
			<-upc
			m := raftMessage(1, 2, string(make([]byte, size)))
			b.SetBytes(int64(size))
			b.ReportAllocs()
			under := 0
			for b.Loop() {
				from.Send(2, m)
				if under++; under >= 64 {
					<-gotc
					under--
				}
			}
		})
	}
}

// remoteConn is a connection that appears to have arrived over a network. It keeps its real remote
// address, because the transport dials that host.
type remoteConn struct{ net.Conn }

func (remoteConn) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

// Connections between machines are encrypted; those within one machine are only authenticated.
func TestLinksWithAKey(t *testing.T) {
	k, err := key.New([key.Bytes]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	for _, local := range []bool{true, false} {
		la, lb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
		accept := func(c net.Conn) (net.Conn, error) {
			if !local {
				c = remoteConn{c}
			}
			return k.Server(t.Context(), c)
		}
		peers := map[uint64]string{1: la.Addr().String(), 2: lb.Addr().String()}
		a := start(t, secured{la, accept}, TCPOptions{ID: 1, Peers: peers, Key: k})
		b := start(t, secured{lb, accept}, TCPOptions{ID: 2, Peers: peers, Key: k})
		a.expect(t, "up 2")
		b.expect(t, "up 1")
		flow(t, a, b, 2)
		for i := range 100 {
			a.Send(2, raftMessage(1, 2, strings.Repeat("x", 1000*i)))
		}
		for i := range 100 {
			if m := await(t, b.gotc, "message"); !same(m, raftMessage(1, 2, strings.Repeat("x", 1000*i))) {
				t.Fatalf("message %d is different", i)
			}
		}
		b.links.all()[1].peer.mu.Lock()
		for c := range b.links.all()[1].peer.conns {
			if _, plain := c.Conn.(*net.TCPConn); plain != local {
				t.Errorf("inside one machine: %v, plain text: %v", local, plain)
			}
		}
		b.links.all()[1].peer.mu.Unlock()
		a.stop()
		b.stop()
	}
}

// secured is a listener that authenticates its connections. Like a node's peer port, it continues
// to accept connections after a handshake has failed.
type secured struct {
	net.Listener
	accept func(net.Conn) (net.Conn, error)
}

func (s secured) Accept() (net.Conn, error) {
	for {
		c, err := s.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if authenticated, err := s.accept(c); err == nil {
			return authenticated, nil
		}
		_ = c.Close()
	}
}
