package member

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// copyFolder copies the folder of a node that is not running.
func copyFolder(t *testing.T, c *v1alpha1.Cluster, node, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(filepath.Join(c.Spec.DataRoot, node))); err != nil {
		t.Fatal(err)
	}
}

// replaceFolder replaces a node's folder with a copy.
func replaceFolder(t *testing.T, c *v1alpha1.Cluster, node, with string) {
	t.Helper()
	if err := os.RemoveAll(filepath.Join(c.Spec.DataRoot, node)); err != nil {
		t.Fatal(err)
	}
	copyFolder(t, &v1alpha1.Cluster{Spec: v1alpha1.ClusterSpec{DataRoot: filepath.Dir(with)}}, filepath.Base(with), filepath.Join(c.Spec.DataRoot, node))
}

// readAt reads a whole topic from a node. The read is linearizable, so when readAt returns, the
// node has all acknowledged messages of the topic.
func readAt(t *testing.T, c *v1alpha1.Cluster, node, topic string) {
	t.Helper()
	v := dialNode(t, c, node)
	v.say("HISTORY " + topic + " read=linearizable")
	for line := ""; !strings.HasPrefix(line, "+END "); {
		if line = v.line(); strings.HasPrefix(line, "-ERR") {
			t.Fatal(line)
		}
	}
}

// becomesReady waits until a node is ready.
func becomesReady(t *testing.T, c *v1alpha1.Cluster, node string) {
	t.Helper()
	spec, _ := c.Spec.Node(node)
	eventually(t, 20*time.Second, func() bool {
		r, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/readyz", spec.HTTPPort))
		if err != nil {
			return false
		}
		defer r.Body.Close()
		return r.StatusCode == http.StatusOK
	})
}

// n1 is started on an older copy of its folder while n3 is down. If n1 voted, it would form a
// majority with n2, although n1 has lost messages. Instead, n1 must learn from n2 that its folder
// is outdated, and wait without voting. When n1 gets its current folder back, it rejoins and
// nothing is lost.
func TestNodeOnAnOlderFolderDoesNotVote(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	for _, starts := range []int{1, 2} {
		t.Run(fmt.Sprintf("starts since the copy=%d", starts), func(t *testing.T) {
			parallel(t)
			c := testCluster(t, 3)
			nodes := startAll(t, c)
			stop := func(id string) {
				t.Helper()
				if err := nodes[id].end(t); err != nil {
					t.Fatal(err)
				}
			}
			publish := func(from, to int) {
				t.Helper()
				v := dialNode(t, c, "n2")
				for i := from; i < to; i++ {
					if got := v.ask("PUB orders message"); !strings.HasPrefix(got, fmt.Sprintf("+ACK orders %d ", i)) {
						t.Fatal(got)
					}
				}
				readAt(t, c, "n1", "orders") // ensures that n1 has the messages
			}
			publish(0, 5)
			older, newest := filepath.Join(t.TempDir(), "older"), filepath.Join(t.TempDir(), "newest")
			stop("n1")
			copyFolder(t, c, "n1", older)
			restart := func() {
				t.Helper()
				nodes["n1"] = startNode(t, c, "n1")
				// Wait until n1 is connected to n2, so that n2 learns of this start.
				eventually(t, 20*time.Second, func() bool {
					return slices.ContainsFunc(statusOf(t, c, "n1").Links, func(l nodestatus.Link) bool { return l.Node == "n2" && l.Up })
				})
			}
			restart()
			publish(5, 10)
			if starts == 2 {
				stop("n1")
				restart()
				publish(10, 12)
			}
			stop("n1")
			copyFolder(t, c, "n1", newest)
			stop("n3")

			replaceFolder(t, c, "n1", older)
			for range 2 { // the second start must be refused too
				n1 := startNode(t, c, "n1")
				eventually(t, 20*time.Second, func() bool {
					r := statusOf(t, c, "n1").Replacement
					return r != nil && strings.Contains(r.Reason, "is an older copy: node n2 has seen start") && strings.Contains(r.Waiting, "a majority of the other nodes must be running")
				})
				if err := n1.end(t); err != nil {
					t.Fatal(err)
				}
			}

			replaceFolder(t, c, "n1", newest)
			nodes["n1"] = startNode(t, c, "n1")
			becomesReady(t, c, "n1")
			n := 10
			if starts == 2 {
				n = 12
			}
			publish(n, n+1)
			nodes["n3"] = startNode(t, c, "n3")
			endAll(t, nodes)
		})
	}
}

// A node is restarted on a copy of its folder that was made while it was running. The copy contains
// the node's latest start, so the start number does not reveal that the copy is old. But the peers
// know that the node acknowledged more entries after the copy was made. The node lacks those
// entries, so it must rejoin as a new replica.
func TestNodeThatLostAcknowledgedEntriesRejoins(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	nodes := startAll(t, c)
	v := dialNode(t, c, "n2")
	publish := func(offset int) {
		t.Helper()
		for i := range 12 { // enough topics that some of them are in shards led by n2 or n3
			if got := v.ask("PUB topic-%d message", i); !strings.HasPrefix(got, fmt.Sprintf("+ACK topic-%d %d ", i, offset)) {
				t.Fatal(got)
			}
		}
		readAt(t, c, "n1", "topic-1") // ensures that n1 has the messages
	}
	publish(0)
	older := filepath.Join(t.TempDir(), "older")
	copyFolder(t, c, "n1", older)
	publish(1)
	if err := nodes["n1"].end(t); err != nil {
		t.Fatal(err)
	}
	replaceFolder(t, c, "n1", older)
	var said lines
	nodes["n1"] = startNodeWith(t, c, "n1", func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&said, nil)) })
	eventually(t, 20*time.Second, func() bool { return strings.Contains(said.String(), "this node is a complete replica again") })
	if !strings.Contains(said.String(), "entries are lost") {
		t.Error(said.String())
	}
	publish(2)
	endAll(t, nodes)
}

// A node that has just started must already know the start numbers that are recorded in its log,
// even before it learns that those entries are committed. A peer that runs on an older copy of its
// folder may connect at any time. The node's greeting must then contain the latest start of that
// peer, so that the peer can see that its folder is outdated.
func TestNodeKnowsTheStartsInItsLogBeforeItGreets(t *testing.T) {
	s := newSingle(t, 1)
	before := s.NewestStart(1)
	again, err := startSingle(t, s.disk.Kill(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if got := again.NewestStart(1); before == 0 || got != before {
		t.Fatalf("start %d is in the log, and the greeting says %d", before.Count(), got.Count())
	}
}
