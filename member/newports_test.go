package member

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

// The first node that restarts knows none of the ports of the others, and they were started with its
// previous ones.
func TestAllPortsChangeOneNodeAtATime(t *testing.T) {
	parallel(t)
	old, changed := testCluster(t, 3), testCluster(t, 3)
	changed.Spec.DataRoot = old.Spec.DataRoot
	var file atomic.Pointer[v1alpha1.Cluster]
	start := func(id string) *testNode {
		return startNodeWith(t, file.Load(), id, func(o *Options) { o.Latest = file.Load })
	}
	actual := old.Clone()
	connected := func() bool {
		return !slices.ContainsFunc(actual.Spec.Nodes, func(s v1alpha1.NodeSpec) bool { return !seesAllPeers(s) })
	}

	file.Store(old)
	nodes := []*testNode{start("n1"), start("n2"), start("n3")}
	defer func() {
		for _, n := range nodes {
			if err := n.end(t); err != nil {
				t.Error(err)
			}
		}
	}()
	eventually(t, 20*time.Second, connected)
	file.Store(changed)
	for i, s := range changed.Spec.Nodes {
		if err := nodes[i].end(t); err != nil {
			t.Fatal(err)
		}
		nodes[i], actual.Spec.Nodes[i] = start(s.ID), s
		eventually(t, 20*time.Second, connected)
		v := dialNode(t, changed, s.ID)
		if got := v.ask("PUB orders from %s", s.ID); !strings.HasPrefix(got, fmt.Sprintf("+ACK orders %d ", i)) {
			t.Fatalf("publish on %s: %s", s.ID, got)
		}
		for _, asked := range actual.Spec.Nodes {
			if got, want := kafkaBrokers(t, asked), actual.Spec.KafkaBootstrap(); got != want {
				t.Errorf("after the restart of %s, %s lists the brokers %s, want %s", s.ID, asked.ID, got, want)
			}
		}
	}
}

// kafkaBrokers returns the addresses in a node's Kafka metadata.
func kafkaBrokers(t *testing.T, s v1alpha1.NodeSpec) string {
	t.Helper()
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", s.KafkaPort))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, &kmsg.MetadataRequest{Version: 1}, 1)); err != nil {
		t.Fatal(err)
	}
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		t.Fatal(err)
	}
	body, metadata := make([]byte, size), kmsg.MetadataResponse{Version: 1}
	if _, err := io.ReadFull(conn, body); err != nil {
		t.Fatal(err)
	}
	if err := metadata.ReadFrom(body[4:]); err != nil {
		t.Fatal(err)
	}
	var addrs []string
	for _, b := range metadata.Brokers {
		addrs = append(addrs, fmt.Sprint(b.Host, ":", b.Port))
	}
	return strings.Join(addrs, ",")
}

// seesAllPeers reports whether a node's links, clock probes and gossip reach all other nodes, and
// all of its groups have a leader.
func seesAllPeers(s v1alpha1.NodeSpec) bool {
	r, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/v1/status", s.HTTPPort))
	if err != nil {
		return false
	}
	defer r.Body.Close()
	var st nodestatus.Status
	return json.NewDecoder(r.Body).Decode(&st) == nil && len(st.Groups) > 0 &&
		!slices.ContainsFunc(st.Groups, func(g nodestatus.Group) bool { return g.Leader == "" }) &&
		!slices.ContainsFunc(st.Links, func(l nodestatus.Link) bool { return !l.Up }) &&
		!slices.ContainsFunc(st.Gossip, func(g nodestatus.Gossip) bool { return g.State != "alive" }) &&
		!slices.ContainsFunc(st.Clock.Peers, func(p nodestatus.PeerClock) bool { return p.State != timesvc.PeerOK })
}
