package member

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"regexp"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

func TestNodeLogsWhichPortAClientShouldUse(t *testing.T) {
	parallel(t)
	self := testCluster(t, 1).Spec.Nodes[0]
	requests := map[int]string{
		self.KafkaPort: "\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x01\xff\xff",
		self.HTTPPort:  "GET /topics HTTP/1.1\r\n\r\n",
		self.Port:      "ping\n",
	}
	for port := range requests {
		for right, request := range requests {
			for _, secure := range []bool{false, true} {
				got := logOfTwoClients(t, self, port, request, secure)
				want := fmt.Sprintf(`^[^\n]* connected to the wrong port" addr=\S+ port=%d use_port=%d\n$`, port, right)
				if port == right {
					want = "^$"
				}
				if !regexp.MustCompile(want).MatchString(got) {
					t.Errorf("%q on port %d, TLS %v: logged %q, want %s", request, port, secure, got, want)
				}
			}
		}
	}
}

// logOfTwoClients opens the ports of a node, reads request from two clients of one port, and returns
// the node's log.
func logOfTwoClients(t *testing.T, self v1alpha1.NodeSpec, port int, request string, secure bool) string {
	t.Helper()
	var log strings.Builder
	n := &node{o: Options{Cluster: v1alpha1.NewCluster(), Key: testKey}, self: self, clock: timesvc.NewSystem(timesvc.Skew{}), log: slog.New(slog.NewTextHandler(&log, nil))}
	if err := n.listen(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer n.ports.close()
	ln := map[int]net.Listener{self.Port: n.ports.client, self.HTTPPort: n.ports.http, self.KafkaPort: n.ports.kafka}[port]
	for range 2 {
		client, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if secure {
			client = tls.Client(client, &tls.Config{InsecureSkipVerify: true})
		}
		go client.Write([]byte(request))
		conn, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		got := make([]byte, len(request))
		if _, err := io.ReadFull(conn, got); err != nil || string(got) != request {
			t.Fatalf("read %q, %v", got, err)
		}
	}
	return log.String()
}
