package member

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// ends waits for a node that must exit by itself, and returns its error.
func (n *testNode) ends(t *testing.T) error {
	t.Helper()
	select {
	case err := <-n.done:
		return err
	case <-time.After(busy * 20 * time.Second):
		t.Fatal("the node is still running")
		return nil
	}
}

// exitCode returns the exit code of the process for an error.
func exitCode(err error) int {
	var e interface{ ExitCode() int }
	if errors.As(err, &e) {
		return e.ExitCode()
	}
	return 1
}

func TestNodeReportsWhyItMustNotRun(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	var nodes []*testNode
	for _, s := range c.Spec.Nodes {
		nodes = append(nodes, startNode(t, c, s.ID))
	}
	v := dialNode(t, c, "n1")
	if got := v.ask("PUB orders one"); !strings.HasPrefix(got, "+ACK orders 0 ") {
		t.Fatal(got)
	}

	t.Run("a second process in the same folder", func(t *testing.T) {
		err := startNode(t, c, "n1").ends(t)
		if err == nil || !strings.Contains(err.Error(), "node n1 is already running there") {
			t.Fatalf("err = %v", err)
		}
	})

	v = dialNode(t, c, "n3")
	v.say("HISTORY orders read=linearizable") // ensures that n3's log has the message
	if got := v.line(); !strings.HasPrefix(got, "MSG orders - 0 ") {
		t.Fatal(got)
	}
	if err := nodes[2].end(t); err != nil {
		t.Fatal(err)
	}

	t.Run("another number of shards", func(t *testing.T) {
		other := c.Clone()
		other.Spec.Shards = 7
		err := startNode(t, other, "n3").ends(t)
		if exitCode(err) != v1alpha1.ExitNoRestart || !strings.Contains(err.Error(), "shards: 4") || !strings.Contains(err.Error(), "shards: 7") {
			t.Fatalf("err = %v", err)
		}
	})

	t.Run("another cluster's folder", func(t *testing.T) {
		other := c.Clone()
		other.Name = "prod"
		err := startNode(t, other, "n3").ends(t)
		if exitCode(err) != v1alpha1.ExitNoRestart || !strings.Contains(err.Error(), `"demo"`) {
			t.Fatalf("err = %v", err)
		}
	})

	n3 := startNode(t, c, "n3")
	v = dialNode(t, c, "n3")
	v.say("HISTORY orders read=linearizable")
	if got := v.line(); !strings.HasPrefix(got, "MSG orders - 0 ") {
		t.Fatal(got)
	}
	for _, n := range []*testNode{nodes[0], nodes[1], n3} {
		n.stop()
	}
	for _, n := range []*testNode{nodes[0], nodes[1], n3} {
		if err := n.end(t); err != nil {
			t.Fatal(err)
		}
	}
}

// flip changes a bit of a file.
func flip(t *testing.T, name string, off int64) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], off); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 0x10
	if _, err := f.WriteAt(b[:], off); err != nil {
		t.Fatal(err)
	}
}

func TestPublishWithoutAMajorityFails(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	nodes := map[string]*testNode{}
	for _, s := range c.Spec.Nodes {
		nodes[s.ID] = startNode(t, c, s.ID)
	}
	v := dialNode(t, c, "n1")
	if got := v.ask("PUB orders one"); !strings.HasPrefix(got, "+ACK orders 0 ") {
		t.Fatal(got)
	}
	// The local read at the end of the test needs n1 to have applied the message. The next read
	// waits for that, because it has session consistency by default.
	v.say("HISTORY orders")
	for _, want := range []string{"MSG orders - 0 ", "one", "+END orders n=1 "} {
		if got := v.line(); !strings.HasPrefix(got, want) {
			t.Fatalf("%q, wanted %q", got, want)
		}
	}
	nodes["n2"].stop()
	nodes["n3"].stop()
	for _, id := range []string{"n2", "n3"} {
		if err := nodes[id].end(t); err != nil {
			t.Fatal(err)
		}
	}
	// Once n1, the only running node, has given up its leadership, it has no leader to send
	// requests to. A request that was never sent fails with NO_QUORUM instead of TIMEOUT.
	eventually(t, 15*time.Second, func() bool {
		v.say("PUBN orders 3 timeout=300ms\ntwo")
		return strings.HasPrefix(v.line(), "-ERR NO_QUORUM ")
	})
	v.say("HISTORY orders read=local")
	if got := v.line(); !strings.HasPrefix(got, "MSG orders - 0 ") {
		t.Fatal(got)
	}
	if err := nodes["n1"].end(t); err != nil {
		t.Fatal(err)
	}
}
