package member

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/timesvc"
)

// A node that has lost its data gets a new copy from the other nodes while a client keeps
// publishing. Afterwards it counts towards the majority again.
func TestNodeRejoinsAsANewReplica(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	for name, lose := range map[string]func(folder string) error{
		"erased folder": os.RemoveAll,
		"damaged log": func(folder string) error {
			flip(t, filepath.Join(folder, "log", "000000000001.wal"), 4096+20)
			return nil
		},
		"erased log":        func(folder string) error { return os.RemoveAll(filepath.Join(folder, "log")) },
		"damaged node.json": func(folder string) error { return os.Truncate(filepath.Join(folder, "node.json"), 100) },
	} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			c := testCluster(t, 3)
			nodes := startAll(t, c)
			v := dialNode(t, c, "n1")
			offset := 0
			publish := func(node string) {
				t.Helper()
				for range 5 {
					if got := v.ask("PUB orders message"); !strings.HasPrefix(got, fmt.Sprintf("+ACK orders %d ", offset)) {
						t.Fatalf("with %s: %s", node, got)
					}
					offset++
				}
			}
			publish("all nodes")
			readAt(t, c, "n2", "orders") // the other two may have acknowledged without it
			if err := nodes["n2"].end(t); err != nil {
				t.Fatal(err)
			}
			folder := filepath.Join(c.Spec.DataRoot, "n2")
			if err := lose(folder); err != nil {
				t.Fatal(err)
			}
			publish("two nodes")
			nodes["n2"] = startNode(t, c, "n2")
			publish("an incomplete replica")
			becomesReady(t, c, "n2")
			if left, err := filepath.Glob(filepath.Join(folder, "*.replaced")); len(left) > 0 || err != nil {
				t.Errorf("the old data was not removed: %v, %v", left, err)
			}
			// Stop n3, so that a majority needs the new n2.
			if err := nodes["n3"].end(t); err != nil {
				t.Fatal(err)
			}
			publish("the new replica")
			readAt(t, c, "n2", "orders")
			nodes["n3"] = startNode(t, c, "n3")
			endAll(t, nodes)
			f, err := OpenFolder(vfs.OS{}, folder, "n2", nil)
			if err != nil || f.Identity().raftID() != raftnode.Replacement(2) {
				t.Errorf("identity %+v, %v", f.Identity(), err)
			}
		})
	}
}

// A node accepts a request to restart, and then finds that it has lost its log. It must still exit,
// and rejoin only at its next start.
func TestRestartRequestIsNotLostWhenTheNodeMustRejoin(t *testing.T) {
	parallel(t)
	c := testCluster(t, 3)
	nodes := startAll(t, c)
	becomesReady(t, c, "n2")
	endAll(t, nodes)
	folder := filepath.Join(c.Spec.DataRoot, "n2")
	if err := os.RemoveAll(filepath.Join(folder, "log")); err != nil {
		t.Fatal(err)
	}
	// A node with a shifted clock logs the attribute "clock" when its HTTP port already works, but
	// before it opens its log. The test sends the request at that moment.
	restart := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == "clock" {
			url := fmt.Sprintf("http://127.0.0.1:%d/v1/restart?start=%s", c.Spec.Nodes[1].HTTPPort, statusOf(t, c, "n2").Process.Start)
			if r, err := http.Post(url, "", nil); err != nil {
				t.Error(err)
			} else {
				r.Body.Close()
			}
		}
		return a
	}
	n2 := startNodeWith(t, c, "n2", func(o *Options) {
		o.Clock = timesvc.NewSystem(timesvc.Skew{Shift: time.Millisecond})
		o.Logger = slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{ReplaceAttr: restart}))
	})
	defer n2.stop()
	if err := n2.ends(t); !errors.Is(err, ErrRestart) {
		t.Errorf("err = %v", err)
	}
	if f, err := OpenFolder(vfs.OS{}, folder, "n2", nil); err != nil || !f.Identity().Retired() {
		t.Errorf("the folder is not retired: %v", err)
	}
}

// The peers agree to replace a node only under two conditions: no process of that node is connected
// to them, and a majority of the nodes is running with complete data.
func TestPeersRefuseAReplacement(t *testing.T) {
	c := newEngines(t, 1)
	c.form()
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	ask := func(node string, uid int, connected bool) string {
		q := PeerInfo{Cluster: "demo", Node: node, UID: testUID(uid + 10), Replaces: testUID(uid)}
		return n1.Reply(PeerInfo{Cluster: "demo"}, q, connected).Refused
	}
	uidOf := func(node string) UID {
		m, _ := n1.Membership().byName(node)
		return m.UID
	}
	if got := ask("n3", 3, true); got != "another process of n3 is connected to n1; stop one of them" {
		t.Errorf("n3 is connected: %q", got)
	}
	c.stop(n3)
	if got := ask("n3", 3, false); got != "" {
		t.Fatalf("n3 is stopped: %q", got)
	}
	c.until("n3 is not replaced", func() {}, func() bool { return uidOf("n3") == testUID(13) })
	if got := ask("n2", 2, false); got != "n3 is being replaced, and a majority of the nodes must have all data" {
		t.Errorf("n3 has no complete replica yet: %q", got)
	}
	c.stop(n2)
	c.until("n1 still knows a leader", func() {}, func() bool { return n1.Status()[raftnode.Catalogue].Leader == 0 })
	if n := (PeerInfo{Cluster: "demo", Node: "n3", UID: testUID(23), Replaces: testUID(13)}); n1.Reply(PeerInfo{Cluster: "demo"}, n, false).Refused != "a majority of the other nodes must be running with their data" {
		t.Error("without a majority, n3 is replaced again")
	}
	if uidOf("n2") != testUID(2) {
		t.Error("n2 was replaced")
	}
}

// n5 is being replaced, but never comes back. n4 can still be replaced, because three of the five
// nodes have all the data.
func TestNodeIsReplacedWhileAnotherIsDown(t *testing.T) {
	c := newEngines(t, 1)
	c.formFrom("n1", "n2", "n3", "n4", "n5")
	n1 := c.nodes[0]
	ask := func(node int) (refused string) {
		q := PeerInfo{Cluster: "demo", Node: fmt.Sprintf("n%d", node), UID: testUID(node + 10), Replaces: testUID(node)}
		return n1.Reply(PeerInfo{Cluster: "demo"}, q, false).Refused
	}
	for _, node := range []int{5, 4} {
		c.stop(c.nodes[node-1])
		if refused := ask(node); refused != "" {
			t.Fatalf("n%d is not replaced: %s", node, refused)
		}
		c.until("a node is not replaced", func() {}, func() bool { return n1.Membership().Nodes[node-1].UID == testUID(node+10) })
	}
	if got := ask(3); got != "n4 and n5 are being replaced, and a majority of the nodes must have all data" {
		t.Errorf("only two other nodes have all data: %q", got)
	}
	n4 := c.start("n4", n1.Membership(), c.emptyDisk())
	c.until("n4 is not confirmed", func() {}, n4.ConfirmReplacement)
}

// n3 is gone before the new n1 has asked for its confirmation.
func TestReplacementWaitsForAllPeers(t *testing.T) {
	c := newEngines(t, 1)
	c.form()
	n2, n3 := c.nodes[1], c.nodes[2]
	c.stop(c.nodes[0])
	c.until("n1 is not replaced", func() { n2.replace("n1", testUID(1), testUID(11)) }, func() bool { return n2.newestID(1) != 1 })
	n1 := c.start("n1", n2.Membership(), c.emptyDisk())
	c.until("n1 does not vote", func() {}, func() bool { return n1.durablyReplaced(n1.id) })
	disk := c.stop(n3)
	end := c.now + 2*assumeConfirmed
	c.until("time stands still", func() {}, func() bool { return n1.ConfirmReplacement() || c.now > end })
	if got := n1.unconfirmed(); len(got) != 1 || got[0].Name != "n3" || n1.ConfirmReplacement() {
		t.Fatalf("n1 waits for %v, want n3", got)
	}

	// Until then, no other node may rely on n1 in order to leave.
	process := &node{clock: timesvc.NewSystem(timesvc.Skew{}), links: new(links), folder: n1.c.Folder}
	c.until("n1 has not caught up", func() {}, func() bool { return process.leaveView(n1.Engine).Joined })
	if err := process.folder.noteErased(time.Time{}); err != nil || process.leaveView(n1.Engine).Joined {
		t.Errorf("n1 counts as available while it is being replaced: %v", err)
	}

	// n3 returns with a program that cannot confirm.
	c.start("n3", nil, disk)
	c.until("n3 is not connected", func() {}, func() bool { return n1.levels.ofPeer(3) != 0 })
	if n1.levels.greeted(3, confirmLevel-1); !n1.ConfirmReplacement() {
		t.Error("n1 waits for an older program")
	}
}

// In a joint configuration the group still needs n2 and n3, so neither may be replaced.
func TestReplacementIsIncompleteInAJointConfiguration(t *testing.T) {
	next := raftnode.Replacement(1)
	joint := raftnode.GroupStatus{Voters: []uint64{2, 3, next}, Outgoing: []uint64{1, 2, 3}}
	status := []raftnode.GroupStatus{{Voters: joint.Voters}, joint}
	if replacedIn(status, next) || !replacedIn(status, 2) || !replacedIn(status[:1], next) {
		t.Errorf("wrong result for %+v", status)
	}
}
