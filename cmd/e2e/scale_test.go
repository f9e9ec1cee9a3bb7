package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
)

// One node grows to five and shrinks to another one. The clients know only the first node.
func TestScaleUpAndDown(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 5, derivedPorts: true})
	c.declare("n1")
	c.start()
	flows := []*flow{c.textFlow("n1"), c.httpFlow(), c.kafkaFlow("n1")}
	c.startFlows(flows...)
	c.printsAll(c.run("scale", "--replicas", "3", "--plan"), "Move: n2 joins and copies 4 shards", "Move: n3 joins")

	scale := func(args ...string) func() {
		return func() {
			out, stderr, err := c.try(append([]string{"scale", "--wait", "--timeout", fmt.Sprint(busy * time.Minute)}, args...)...)
			if err != nil || out != "cluster.wiber.dev/e2e scaled\ncluster.wiber.dev/e2e ready\n" {
				t.Fatalf("scale %v: %v\n%s%s", args, err, out, stderr)
			}
			if outdated := strings.Contains(stderr, "./cluster.yaml is now out of date"); outdated != (len(c.names) == 5) {
				t.Errorf("the file has three nodes, and scale %v printed:\n%s", args, stderr)
			}
		}
	}
	for _, step := range []struct {
		nodes  []string
		change func()
	}{
		{[]string{"n1", "n2", "n3"}, c.applyDeclared},
		{[]string{"n1", "n2", "n3", "n4", "n5"}, scale("--replicas", "5")},
		{[]string{"n1", "n2", "n3"}, scale("cluster/e2e", "--replicas=3")},
		{[]string{"n2"}, c.applyDeclared},
	} {
		c.names = step.nodes
		c.keepingProcesses(step.change)
		c.awaitFlows(flows...)
	}
	c.finishFlows(flows...)
	c.checkFoldersKept("n1", "n3", "n4", "n5")
	c.checkNoEvents(v1alpha1.EventReplacing, v1alpha1.EventDataDamaged)
}

func TestDeadNodeIsReplacedInOneApply(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 4, spec: "  restartPolicy: Never\n"})
	c.declare("n1", "n2", "n3")
	c.start()
	text := c.textFlow("n2")
	c.startFlows(text)
	c.signal("n1", syscall.SIGKILL)
	// A new spec gives a halted node another try, which must fail.
	eventually(t, 30*time.Second, "the test has the port of n1", func() error {
		taken, err := net.Listen("tcp", c.addresses("n1")[0])
		if err == nil {
			t.Cleanup(func() { taken.Close() })
		}
		return err
	})

	c.declare("n1", "n2")
	eventually(t, 30*time.Second, "removing n3 is refused, because n1 is dead", func() error {
		if out, stderr, err := c.try("apply", "-f", "cluster.yaml", "--dry-run=server"); err == nil || !strings.Contains(stderr, "n1") || !strings.Contains(stderr, "majority") {
			return fmt.Errorf("%v: %s%s", err, out, stderr)
		}
		return nil
	})

	c.names = []string{"n2", "n3", "n4"}
	c.keepingProcesses(c.applyDeclared)
	c.awaitFlows(text)
	c.finishFlows(text)
	c.checkFoldersKept("n1")
}

func TestReleasedClusterIsUpgradedAndScaled(t *testing.T) {
	t.Parallel()
	released := releasedProgram(t, releaseLevel1)
	c := newCluster(t, manifest{nodes: 4, derivedPorts: true})
	c.declare("n1", "n2", "n3")
	c.controlWith(released)
	text := c.textFlow("n1")
	c.startFlows(text)
	if _, stderr, _ := c.try("scale", "--replicas", "4"); !strings.Contains(stderr, "runs an older version") {
		t.Errorf("scale with the released controller: %s", stderr)
	}
	c.controlWith(wiberctl)
	c.run("rollout", "restart")
	c.run("rollout", "status")
	if out, stderr, err := c.try("scale", "--replicas", "4"); err == nil || !strings.Contains(stderr, "wiberctl rollout finish") {
		t.Fatalf("scale before rollout finish: %v\n%s%s", err, out, stderr)
	}
	c.awaitFinish(fmt.Sprint("feature level raised from 1 to ", topics.HighestLevel()))

	for _, nodes := range [][]string{{"n1", "n2", "n3", "n4"}, {"n2", "n3", "n4"}} {
		c.names = nodes
		c.keepingProcesses(c.applyDeclared)
		c.awaitFlows(text)
	}
	c.finishFlows(text)
	c.checkNoEvents(v1alpha1.EventReplacing, v1alpha1.EventDataDamaged)
}

func TestScaleWithoutAController(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 4, derivedPorts: true})
	c.declare("n1", "n2", "n3")
	for _, name := range c.names {
		c.startByHand(name)
	}
	timeout := fmt.Sprint("--timeout=", busy*time.Minute)
	via := "--nodes=" + c.addresses("n2")[0]
	c.run("wait", "cluster/e2e", "--for=condition=Ready", timeout, via)
	topic := c.write("topic.yaml", "{apiVersion: wiber.dev/v1alpha1, kind: Topic, metadata: {name: text}}")
	c.printsAll(c.run("apply", "-f", topic, via), "topic.wiber.dev/text created")
	text := c.textFlow("n1")
	c.startFlows(text)

	c.byHand["n1"].end(syscall.SIGKILL)
	c.declare("n1", "n2")
	eventually(t, 30*time.Second, "removing n3 is refused, because n1 is dead", func() error {
		if out, _, err := c.try("apply", "-f", "cluster.yaml", "--plan", via); err == nil || !regexp.MustCompile(`Blocked: .*n1`).MatchString(out) {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
	if out, stderr, err := c.try("apply", "-f", "cluster.yaml", via); err == nil || !strings.Contains(stderr, "majority") {
		t.Fatalf("apply: %v\n%s%s", err, out, stderr)
	}

	// One apply replaces the dead node.
	c.declare("n2", "n3", "n4")
	join := c.address("n2", c.node["n2"].PeerPort)
	_, stderr, err := c.try("apply", "-f", "cluster.yaml", via)
	if err != nil {
		t.Fatalf("apply: %v\n%s", err, stderr)
	}
	c.printsAll(stderr, "wiberctl node --id n4 --config cluster.yaml --join "+join)
	c.printsAll(c.run("get", "nodes", via), "Unknown (leaving)", "Unknown (joining)")
	c.startByHand("n4", "--join", join)
	c.printsAll(c.run("apply", "-f", "cluster.yaml", "--wait", timeout, via), "unchanged\n", "ready\n")
	c.printsAll(c.run("status", via), "Cluster e2e: Ready, 3 of 3 nodes ready", "\ntext ")
	c.awaitFlows(text)

	// The node in --nodes may be the one that leaves.
	c.names = []string{"n3", "n4"}
	c.run("scale", "--remove", "n2", "--wait", timeout, via)
	eventually(t, 30*time.Second, "n2 exits", c.byHand["n2"].exitedWell)
	c.awaitFlows(text)
	c.finishFlows(text)
	c.checkFoldersKept("n1", "n2")
}

// applyDeclared applies a file with c.names, and waits until the change is complete.
func (c *cluster) applyDeclared() {
	c.t.Helper()
	c.declare(c.names...)
	c.run("apply", "-f", "cluster.yaml", "--wait", "--no-start", "--timeout", fmt.Sprint(busy*time.Minute))
}

// keepingProcesses runs a change after which the cluster has c.names. The nodes that stay must keep
// their processes, and the others must have none.
func (c *cluster) keepingProcesses(change func()) {
	c.t.Helper()
	before, err := c.nodes()
	if err != nil {
		c.t.Fatal(err)
	}
	change()
	after, err := c.nodes()
	if err != nil || len(after) != len(c.names) {
		c.t.Fatalf("the cluster should have %v: %v\n%s", c.names, err, c.run("get", "nodes"))
	}
	for _, name := range c.names {
		is := after[name].Status
		if was, stays := before[name]; is.PID == 0 || is.Restarts != 0 || stays && is.PID != was.Status.PID {
			c.t.Errorf("%s has pid %d and %d restarts; its pid was %d", name, is.PID, is.Restarts, was.Status.PID)
		}
	}
	for name := range before {
		if pids := c.running(name); !slices.Contains(c.names, name) && len(pids) > 0 {
			c.t.Errorf("%s was removed, but has the processes %v", name, pids)
		}
	}
}

func (c *cluster) checkFoldersKept(nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		if _, err := os.Stat(filepath.Join(c.dir, ".data", node, nodefile.Name)); err != nil {
			c.t.Errorf("the folder of the removed node %s: %v", node, err)
		}
	}
}

func (c *cluster) printsAll(output string, texts ...string) {
	c.t.Helper()
	for _, text := range texts {
		if !strings.Contains(output, text) {
			c.t.Errorf("%q is missing in:\n%s", text, output)
		}
	}
}
