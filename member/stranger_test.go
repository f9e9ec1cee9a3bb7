package member

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/timesvc"
)

// lines collects the log of a node.
type lines struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// The peer port does not answer connections that do not have the installation's key. The node logs
// only one line for all of them.
func TestPeerPortRequiresTheKey(t *testing.T) {
	c := testCluster(t, 1)
	var said lines
	n := startNodeWith(t, c, "n1", func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&said, nil)) })
	dialNode(t, c, "n1").ask("PUB orders hello")
	for _, say := range []string{`B{"cluster":"demo","node":"n1"}` + "\n", "Rwib\x04\x00", "\xf4 gossip", "GET / HTTP/1.1\r\n\r\n"} {
		conn, err := net.Dial("tcp", peerAddr(c.Spec.Nodes[0]))
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(conn, say)
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		got, _ := io.ReadAll(conn)
		if text := string(got); strings.Contains(text, "demo") || len(got) > 7 { // a TLS alert has 7 bytes
			t.Errorf("%q is answered with %q", say, text)
		}
		_ = conn.Close()
	}
	conn, err := tls.Dial("tcp", peerAddr(c.Spec.Nodes[0]), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"wiber/1"}})
	if err == nil {
		_, _ = io.WriteString(conn, `B{"cluster":"demo","node":"n1"}`+"\n")
		if got, _ := io.ReadAll(conn); len(got) > 0 {
			t.Errorf("a stranger without a certificate is answered with %q", got)
		}
		_ = conn.Close()
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
	if text := said.String(); strings.Count(text, "connection to the peer port refused") != 1 || !strings.Contains(text, "it does not use TLS") {
		t.Fatal(text)
	}
}

// Garbage sent to all ports of a node causes only a few log lines.
func TestGarbageDoesNotFillTheLog(t *testing.T) {
	c := testCluster(t, 1)
	var said lines
	n := startNodeWith(t, c, "n1", func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&said, nil)) })
	dialNode(t, c, "n1").ask("PUB orders hello")
	self := c.Spec.Nodes[0]
	packets, err := net.Dial("udp", peerAddr(self))
	if err != nil {
		t.Fatal(err)
	}
	defer packets.Close()
	before := strings.Count(said.String(), "\n")
	for i := range 256 {
		garbage := append([]byte{byte(i)}, " garbage\r\n\r\n"...)
		_, _ = packets.Write(garbage)
		if i%8 > 0 {
			continue
		}
		for _, port := range []int{self.Port, self.PeerPort, self.HTTPPort, self.KafkaPort} {
			conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
			if err != nil {
				t.Fatal(err)
			}
			_, _ = conn.Write(garbage)
			_ = conn.(*net.TCPConn).CloseWrite()
			_ = conn.SetReadDeadline(time.Now().Add(busy * 10 * time.Second))
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}
	for _, message := range []string{"connection to the peer port refused", "dropped unknown packets on the peer port", "closed the connection of a Kafka client"} {
		eventually(t, 10*time.Second, func() bool { return strings.Contains(said.String(), message) })
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(said.String(), "\n") - before; n > 10 { // the shutdown logs a few lines
		t.Errorf("%d lines:\n%s", n, said.String())
	}
}

// The peer port limits the number of connections that have not finished their handshake. At the
// limit, it closes the oldest one, so that connections that send nothing cannot keep a real peer
// out.
func TestIdleConnectionsDoNotBlockPeers(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &peerPort{ln: ln, key: testKey, clock: timesvc.NewSystem(timesvc.Skew{}), warn: func(string, ...any) {}, reply: func(PeerInfo) PeerInfo { return PeerInfo{Node: "n1"} }}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- p.serve(ctx) }()
	for range 3 * maxPending {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	if a, err := askPeer(ctx, testKey, &net.Dialer{}, ln.Addr().String(), PeerInfo{}); err != nil || a.Node != "n1" {
		t.Errorf("answer %v, %v", a, err)
	}
	p.mu.Lock()
	if len(p.pending) > maxPending {
		t.Errorf("%d connections are pending", len(p.pending))
	}
	p.mu.Unlock()
	cancel()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

// Nodes with different keys do not form a cluster, and both log the reason.
func TestNodesWithDifferentKeys(t *testing.T) {
	c := testCluster(t, 2)
	other, err := key.New([key.Bytes]byte{2})
	if err != nil {
		t.Fatal(err)
	}
	keys := []*key.Key{testKey, other}
	said := make([]lines, 2)
	nodes := make([]*testNode, 2)
	for i := range nodes {
		nodes[i] = startNodeWith(t, c, fmt.Sprintf("n%d", i+1), func(o *Options) {
			o.Key, o.Logger = keys[i], slog.New(slog.NewTextHandler(&said[i], nil))
		})
	}
	for i := range nodes {
		eventually(t, 10*time.Second, func() bool {
			text := said[i].String()
			return strings.Contains(text, `msg="connection to the peer port refused"`) &&
				strings.Contains(text, fmt.Sprintf("waiting for n%d (it has a different key: start all nodes with the same key file) to form", 2-i))
		})
	}
	for _, n := range nodes {
		_ = n.end(t)
	}
}
