package member

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/gossip"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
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
	parallel(t)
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

// The UDP side of the peer port ignores clock probes and gossip that were not made with the
// installation's key, even if the sender knows the cluster's id.
func TestPacketsRequireTheKey(t *testing.T) {
	parallel(t)
	c := testCluster(t, 2)
	c.Spec.Shards = 1
	var said lines
	n1 := startNodeWith(t, c, "n1", func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&said, nil)) })
	defer endAll(t, map[string]*testNode{"n1": n1, "n2": startNode(t, c, "n2")})
	eventually(t, 30*time.Second, func() bool {
		return sees(t, c, "n1", "n2").State == "alive" && statusOf(t, c, "n1").Clock.State == string(timesvc.Synchronised)
	})
	clusterID := clusterIDOf(t, c)
	conn, err := net.Dial("udp", peerAddr(c.Spec.Nodes[0]))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	// The node answers probes in order. So if the first response is for the probe with the right
	// key, the node has not answered the one before it.
	other, err := key.New([key.Bytes]byte{2})
	if err != nil {
		t.Fatal(err)
	}
	forged, genuine := probeOfN2(t, other, clusterID), probeOfN2(t, testKey, clusterID)
	_, _ = conn.Write(forged)
	_, _ = conn.Write(genuine)
	_ = conn.SetReadDeadline(time.Now().Add(busy * 10 * time.Second))
	response := make([]byte, len(genuine))
	nonce := func(probe []byte) string { return string(probe[32:40]) }
	if _, err := conn.Read(response); err != nil || nonce(response) != nonce(genuine) {
		t.Errorf("the first response is %x, %v; the forged probe was %x", response, err, forged)
	}

	const plainPing = "\x00\x82\xa5SeqNo\x01\xa4Node\xa2n1" // in memberlist's format
	_, _ = conn.Write(append([]byte{gossip.FirstByte, byte(len(clusterID))}, clusterID+plainPing...))
	eventually(t, 10*time.Second, func() bool { return strings.Contains(said.String(), "gossip from outside this cluster") })
}

// clusterIDOf reads the cluster's id from the folder of n1.
func clusterIDOf(t *testing.T, c *v1alpha1.Cluster) string {
	t.Helper()
	var id Identity
	meta, err := store.OpenMeta(vfs.OS{}, filepath.Join(c.Spec.DataRoot, "n1", nodefile.Name))
	if err == nil {
		_, err = meta.Get(identityKey, &id)
	}
	if err != nil {
		t.Fatal(err)
	}
	return id.Member.ClusterID
}

// probeOfN2 returns a clock probe to n1 that claims to come from a restarted n2.
func probeOfN2(t *testing.T, k *key.Key, clusterID string) []byte {
	t.Helper()
	ref, err := timesvc.NewReference(timesvc.ReferenceOptions{Clock: timesvc.NewSystem(timesvc.Skew{}), Self: 2, Voters: []uint64{1, 2}, Incarnation: 9 << 32})
	if err != nil {
		t.Fatal(err)
	}
	probeKey := k.Derive(clusterID, probePurpose)
	ref.SetKey(probeKey[:])
	_, probe, _ := ref.Request(nil)
	return probe
}

// Garbage sent to all ports of a node causes only a few log lines.
func TestGarbageDoesNotFillTheLog(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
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
