package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// BenchmarkReplacement is run by "make replace". It measures the time from the kill of a node to
// the start of the node's next process, excluding the back-off. Each iteration is one kill. In the
// sub-benchmark "adopted", the killed node was started by a previous controller, not by the running
// one. In "beside-hung", another of five nodes is paused.
//
// The controller replaces a node's console.log just before it starts the new process. So the
// benchmark detects the start by checking every millisecond whether console.log is a new file.
func BenchmarkReplacement(b *testing.B) {
	for _, name := range []string{"started", "adopted", "beside-hung"} {
		b.Run(name, func(b *testing.B) {
			m := manifest{}
			if name == "beside-hung" {
				m.nodes = 5
			}
			c := newCluster(b, m)
			c.startAndApply()
			if name == "beside-hung" {
				c.run("kill", "n5", "--signal", "STOP")
				c.names = c.names[:4]
			}
			describeMachine(b, c.dir)
			numbers := sample{}
			for i := 0; b.Loop(); i++ {
				if name == "adopted" {
					c.killController()
					c.launchController()
					c.awaitReady(c.names...)
				}
				c.replacement(c.names[i%len(c.names)], numbers)
			}
			numbers.report(b, "beyond-back-off-ms", "seen-after-ms", "exec-to-ready-ms")
		})
	}
}

// BenchmarkIdleClusters is run by "make idle-clusters". It measures what 20 clusters of three nodes
// without clients cost their controller.
func BenchmarkIdleClusters(b *testing.B) {
	const clusters, window = 20, 5 * time.Second
	c := newCluster(b, manifest{})
	c.startAndApply()
	describeMachine(b, c.dir)
	for i := 1; i < clusters; i++ {
		more := clusterOf(b, reserveNodes(b, manifest{}))
		more.head = fmt.Sprintf("apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: c%d}\nspec:\n  dataRoot: c%[1]d\n", i)
		more.declare(more.names...)
		c.run("apply", "-f", c.write("more.yaml", more.read("cluster.yaml")))
	}
	c.run("wait", "clusters", "--all", "--for=condition=Ready")
	wait(window)
	numbers, pid := sample{}, c.up.Process.Pid
	for b.Loop() {
		cpu, at := processCPU(b, pid), clock.Mono()
		wait(window)
		numbers.add("cpu-%", 100*(processCPU(b, pid)-cpu).Seconds()/(clock.Mono()-at).Seconds())
		rss, _ := memoryOf(b, pid)
		numbers.add("rss-MB", rss)
	}
	numbers.report(b, "cpu-%", "rss-MB")
}

// replacement kills a node, waits until the node is ready again, and adds the measured times to
// numbers.
func (c *cluster) replacement(node string, numbers sample) {
	c.t.Helper()
	log := filepath.Join(c.dir, ".data", node, "logs", "console.log")
	old, err := os.Stat(log)
	if err != nil {
		c.t.Fatal(err)
	}
	pid := c.pid(node)
	killed, killedAt := clock.Mono(), clock.Now()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		c.t.Fatal(err)
	}
	var st v1alpha1.NodeStatus
	eventually(c.t, 10*time.Second, "the death is seen", func() error {
		nodes, err := c.nodes()
		if err != nil {
			return err
		}
		if st = nodes[node].Status; st.NextStart == nil || st.LastTermination == nil {
			return errors.New("no next start is named")
		}
		return nil
	})
	ticker := clock.NewTicker(time.Millisecond)
	defer ticker.Stop()
	for now, err := os.Stat(log); err != nil || os.SameFile(old, now); now, err = os.Stat(log) {
		if clock.Mono()-killed > 30*time.Second {
			c.t.Fatalf("%s was not started again", node)
		}
		<-ticker.C()
	}
	started := clock.Mono()
	backOff := st.NextStart.Sub(st.LastTermination.At.Time)
	millis := func(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
	numbers.add("beyond-back-off-ms", millis(started-killed-backOff))
	numbers.add("seen-after-ms", millis(st.LastTermination.At.Sub(killedAt)))
	c.awaitReady(node)
	numbers.add("exec-to-ready-ms", millis(clock.Mono()-started))
	c.awaitReady(c.names...)
}
