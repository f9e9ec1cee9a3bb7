package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/proc/proctest"
)

// A cluster of one node and a cluster of five nodes both work. The cluster of five also works while
// two of its nodes are down.
func TestOneAndFiveNodes(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			c := newCluster(t, manifest{nodes: nodes})
			c.start()
			receipt := c.run("pub", "shape", "one")
			want := fmt.Sprintf(" eps=[1-9]\\d* .*synced=[%d-%d]/%d", nodes/2+1, nodes, nodes)
			if nodes == 1 {
				want = " eps=0 .*synced=1/1" // eps is 0, because the only node's clock is the reference time
			}
			if !regexp.MustCompile(want).MatchString(receipt) {
				t.Errorf("the receipt is %q, not like %q", receipt, want)
			}
			for range nodes / 2 {
				c.run("stop", c.leader("shape"))
			}
			c.run("pub", "shape", "two")
			if got := c.run("history", "shape", "-o", "value"); got != "one\ntwo\n" {
				t.Errorf("the history is %q", got)
			}
			c.run("down")
			c.up.Wait()
			c.up = nil
			c.start() // this applies cluster.yaml, which also starts the nodes that were stopped
			if got := c.run("history", "shape", "-o", "value"); got != "one\ntwo\n" {
				t.Errorf("after down and up the history is %q", got)
			}
		})
	}
}

// A replication factor below the number of nodes is refused, because placing a group's replicas on
// only some of the nodes is not implemented.
func TestFewerReplicasThanNodesAreRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 5, spec: "  replicationFactor: 3\n"})
	_, problem, err := c.try("up", "-f", "cluster.yaml")
	if err == nil || !strings.Contains(problem, "replicationFactor") || !strings.Contains(problem, "not supported yet") {
		t.Errorf("got %v\n%s", err, problem)
	}
}

// Nodes can listen on an address other than 127.0.0.1.
func TestOtherHostAndPorts(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{host: "127.0.0.7", derivedPorts: true})
	c.start()
	c.run("pub", "shape", "there")
	if got := c.run("history", "shape", "--node", "n2", "-o", "value"); got != "there\n" {
		t.Errorf("the history is %q", got)
	}
	if proctest.IsFree("127.0.0.7", c.node["n1"].Port) {
		t.Error("no node listens on 127.0.0.7")
	}
	if !proctest.IsFree("127.0.0.1", c.node["n1"].Port) {
		t.Error("a node listens on 127.0.0.1 as well")
	}
}

// The nodes of a crashed controller keep running. The next controller adopts them, reports their
// pids, and restarts them if they exit.
func TestUpOverACrashedRun(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	c.start()
	c.run("pub", "shape", "before")
	pids := map[string]int{}
	for _, node := range c.names {
		pids[node] = c.pid(node)
	}
	c.killController()
	// Publishing works while there is no controller.
	address := strings.Join(c.addresses(c.names...), ",")
	c.run("pub", "shape", "between", "--nodes", address)

	c.start()
	for _, node := range c.names {
		if pid := c.pid(node); pid != pids[node] {
			t.Errorf("%s has pid %d, had %d: it was restarted", node, pid, pids[node])
		}
	}
	eventually(t, 30*time.Second, "up names the nodes that it found", func() error {
		log, err := os.ReadFile(filepath.Join(c.dir, "up.log"))
		if err != nil {
			return err
		}
		for node, pid := range pids {
			if !regexp.MustCompile(fmt.Sprintf(`node/%s +Adopted +pid %d, started by an earlier controller`, node, pid)).Match(log) {
				return fmt.Errorf("up does not name %s with its pid %d:\n%s", node, pid, log)
			}
		}
		return nil
	})
	if err := syscall.Kill(pids["n2"], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.awaitRestart("n2", pids["n2"])
	c.awaitReady(c.names...)
	if got := c.run("history", "shape", "-o", "value"); got != "before\nbetween\n" {
		t.Errorf("the history is %q", got)
	}
}

// runNode runs one node without a controller, and returns its output and exit code. The test fails
// if the node does not exit within the time limit.
func (c *cluster) runNode(limit time.Duration, node, dataRoot string) (output string, code int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), busy*limit)
	defer cancel()
	cmd := c.commandContext(ctx, "node", "--id", node, "--config", "cluster.yaml", "--data-root", dataRoot)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	if ctx.Err() != nil {
		c.t.Fatalf("%s still runs after %s:\n%s", node, limit, out.String())
	}
	if err == nil {
		return out.String(), 0
	}
	return out.String(), cmd.ProcessState.ExitCode()
}

// A node refuses to start if another process is using its folder. The error names the folder, and
// the other process is not affected.
func TestLockedFolderIsNamed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 1})
	c.start()
	out, code := c.runNode(20*time.Second, "n1", ".data")
	if code == 0 || !strings.Contains(out, filepath.Join(c.dir, ".data", "n1")) {
		t.Errorf("exit code %d:\n%s", code, out)
	}
	c.run("pub", "shape", "undisturbed")
	if _, err := os.Stat(filepath.Join(c.dir, ".data", "n1", "logs", "console.1.log")); err == nil {
		t.Error("the log of the running node was moved away")
	}
}

// A node whose folder was erased gets a new copy of the messages, and can then form a majority with
// one other node.
func TestErasedFolderIsReplaced(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	c.start()
	c.run("pub", "shape", "before")
	c.run("stop", "n2")
	if err := os.RemoveAll(filepath.Join(c.dir, ".data", "n2")); err != nil {
		t.Fatal(err)
	}
	c.run("start", "n2")
	c.awaitReady("n2")
	c.run("stop", "n3")
	c.run("pub", "shape", "after")
	if got := c.run("history", "shape", "-o", "value", "--node", "n2"); got != "before\nafter\n" {
		t.Errorf("the history of n2 is %q", got)
	}
}
