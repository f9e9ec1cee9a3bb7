package member

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// testCluster returns the configuration of a cluster that uses a temporary folder and free ports.
func testCluster(t *testing.T, nodes int) *v1alpha1.Cluster {
	t.Helper()
	c := v1alpha1.NewCluster()
	c.Name = "demo"
	c.Spec.DataRoot = filepath.Join(t.TempDir(), "w [1] 100%d") // catches code that treats a path as a glob or format string
	c.Spec.ReplicationFactor = nodes
	for i := range nodes {
		c.Spec.Nodes = append(c.Spec.Nodes, v1alpha1.NodeSpec{ID: fmt.Sprintf("n%d", i+1), Host: "127.0.0.1",
			Port: holdPort(t), PeerPort: holdPort(t), HTTPPort: holdPort(t), KafkaPort: holdPort(t)})
	}
	c.Default()
	return c
}

// holdPort reserves a port until the test ends.
func holdPort(t *testing.T) int {
	t.Helper()
	port, hold, err := access.HoldPort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { hold.Close() })
	return port
}

// raceDetector is set in builds with -race.
var raceDetector bool

// parallel is t.Parallel for tests with real nodes. Under the race detector they run one at a time,
// because several clusters in one process would miss their timeouts on a busy machine.
func parallel(t *testing.T) {
	if !raceDetector {
		t.Parallel()
	}
}

// testNode is a node that runs inside the test.
type testNode struct {
	stop context.CancelFunc
	done chan error
}

func startNode(t *testing.T, c *v1alpha1.Cluster, id string) *testNode {
	t.Helper()
	return startNodeWith(t, c, id, func(*Options) {})
}

func startNodeWith(t *testing.T, c *v1alpha1.Cluster, id string, change func(*Options)) *testNode {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	n := &testNode{stop: cancel, done: make(chan error, 1)}
	log := slog.New(slog.NewTextHandler(testWriter{t}, nil))
	o := Options{Node: id, Cluster: c, Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: log, Version: "test", Key: testKey, forceExit: true}
	change(&o)
	go func() {
		err := Run(ctx, o)
		if err != nil {
			log.Error("the node has ended", "node", id, "err", err)
		}
		n.done <- err
	}()
	return n
}

// end drains the node, and returns its error.
func (n *testNode) end(t *testing.T) error {
	t.Helper()
	n.stop()
	select {
	case err := <-n.done:
		return err
	case <-time.After(busy * 20 * time.Second):
		t.Fatal("the node does not stop")
		return nil
	}
}

type testWriter struct{ t *testing.T }

func (w testWriter) Write(b []byte) (int, error) {
	w.t.Log(strings.TrimRight(string(b), "\n"))
	return len(b), nil
}

// conversation is a connection of a client to a node.
type conversation struct {
	t  *testing.T
	c  net.Conn
	br *bufio.Reader
}

func dialNode(t *testing.T, c *v1alpha1.Cluster, id string) *conversation {
	t.Helper()
	spec, _ := c.Spec.Node(id)
	var conn net.Conn
	eventually(t, 10*time.Second, func() (ok bool) {
		var err error
		conn, err = net.Dial("tcp", net.JoinHostPort(spec.Host, strconv.Itoa(spec.Port)))
		return err == nil
	})
	t.Cleanup(func() { conn.Close() })
	v := &conversation{t, conn, bufio.NewReader(conn)}
	v.line()
	return v
}

func (v *conversation) line() string {
	v.t.Helper()
	s, err := v.br.ReadString('\n')
	if err != nil {
		v.t.Fatalf("read: %v", err)
	}
	return strings.TrimRight(s, "\r\n")
}

func (v *conversation) say(format string, args ...any) {
	v.t.Helper()
	if _, err := fmt.Fprintf(v.c, format+"\n", args...); err != nil {
		v.t.Fatal(err)
	}
}

func (v *conversation) ask(format string, args ...any) string {
	v.t.Helper()
	v.say(format, args...)
	return v.line()
}

// busy is the factor by which the tests extend their timeouts, because a sync can take seconds on a
// busy disk.
const busy = 4

func eventually(t *testing.T, within time.Duration, cond func() bool) {
	t.Helper()
	deadline := time.NewTimer(busy * within)
	defer deadline.Stop()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-deadline.C:
			t.Fatal("not within " + within.String())
		case <-tick.C:
		}
	}
}

func TestThreeNodesKeepAcknowledgedMessages(t *testing.T) {
	parallel(t)
	c := testCluster(t, 3)
	nodes := map[string]*testNode{}
	for _, s := range c.Spec.Nodes {
		nodes[s.ID] = startNode(t, c, s.ID)
	}
	v := dialNode(t, c, "n2")
	for i := range 20 {
		got := v.ask("PUB orders message %d", i)
		if !strings.HasPrefix(got, fmt.Sprintf("+ACK orders %d ", i)) {
			t.Fatalf("publish %d: %s", i, got)
		}
	}
	for id, n := range nodes {
		if err := n.end(t); err != nil {
			t.Fatalf("%s: %v", id, err)
		}
	}
	for _, s := range c.Spec.Nodes {
		nodes[s.ID] = startNode(t, c, s.ID)
	}
	v = dialNode(t, c, "n3")
	v.say("HISTORY orders read=linearizable")
	for i := range 20 {
		if head := v.line(); !strings.HasPrefix(head, fmt.Sprintf("MSG orders - %d ", i)) {
			t.Fatalf("history: %s", head)
		}
		if got := v.line(); got != fmt.Sprintf("message %d", i) {
			t.Fatalf("offset %d holds %q", i, got)
		}
	}
	if end := v.line(); !strings.HasPrefix(end, "+END orders n=20 next=20 ") {
		t.Fatal(end)
	}
	for id, n := range nodes {
		if err := n.end(t); err != nil {
			t.Fatalf("%s: %v", id, err)
		}
	}
}

// A node's ports must be free as soon as it has ended, because a node that has lost data
// immediately starts again as a new replica and listens on the same ports.
func TestPortsAreFreeWhenANodeHasEnded(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a node 3000 times")
	}
	o := Options{Node: "n1", Cluster: testCluster(t, 3), Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: slog.New(slog.DiscardHandler), Key: testKey}
	n, release, err := open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	n.requestExit("", false) // so that run returns at once
	for i := range 3000 {
		if err := n.listen(t.Context()); err != nil {
			t.Fatalf("start %d: %v", i+1, err)
		}
		err := n.run(t.Context())
		n.ports.close()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A node must not follow a symbolic link out of the data root, because the link could point to any
// file that the node's user owns.
func TestNodeFollowsNoLinkOutOfTheDataRoot(t *testing.T) {
	for _, name := range []string{"n1", "n1/logs", "n1/log", "n1/lock", "n1/node.json"} {
		c := testCluster(t, 1)
		others := t.TempDir()
		link := filepath.Join(c.Spec.DataRoot, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(link), 0o755), os.Symlink(others, link)); err != nil {
			t.Fatal(err)
		}
		if err := startNode(t, c, "n1").ends(t); err == nil || !strings.Contains(err.Error(), "path escapes from parent") {
			t.Errorf("%s: %v", name, err)
		}
		if left, err := os.ReadDir(others); len(left) > 0 || err != nil {
			t.Errorf("%s: the node wrote %v, %v", name, left, err)
		}
	}
}
