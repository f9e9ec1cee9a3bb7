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
			s := newSupervisor(b, m)
			s.apply()
			if name == "beside-hung" {
				s.run("kill", "n5", "--signal", "STOP")
				s.names = s.names[:4]
			}
			describeMachine(b, s.dir)
			numbers := sample{}
			for i := 0; b.Loop(); i++ {
				if name == "adopted" {
					s.kill()
					s.begin()
					s.awaitReady(s.names...)
				}
				s.replacement(s.names[i%len(s.names)], numbers)
			}
			numbers.report(b, "beyond-back-off-ms", "seen-after-ms", "exec-to-ready-ms")
		})
	}
}

// BenchmarkIdleClusters is run by "make idle-clusters". It measures what 20 clusters of three nodes
// without clients cost their controller.
func BenchmarkIdleClusters(b *testing.B) {
	const clusters, window = 20, 5 * time.Second
	s := newSupervisor(b, manifest{})
	s.apply()
	describeMachine(b, s.dir)
	for i := 1; i < clusters; i++ {
		base, held, err := freePorts(s.host, 3)
		if err != nil {
			b.Fatal(err)
		}
		defer held.Close()
		text := fmt.Sprintf("apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: c%d}\nspec:\n  dataRoot: c%[1]d\n  nodes:\n", i)
		for n := range 3 {
			text += fmt.Sprintf("    - {id: n%d, host: %s, port: %d}\n", n+1, s.host, base+n)
		}
		s.run("apply", "-f", s.write("more.yaml", text))
	}
	s.run("wait", "clusters", "--all", "--for=condition=Ready")
	wait(window)
	numbers, pid := sample{}, s.cmd.Process.Pid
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
func (s *supervisor) replacement(node string, numbers sample) {
	s.t.Helper()
	log := filepath.Join(s.dir, ".data", node, "logs", "console.log")
	old, err := os.Stat(log)
	if err != nil {
		s.t.Fatal(err)
	}
	pid := s.pid(node)
	killed, killedAt := clock.Mono(), clock.Now()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		s.t.Fatal(err)
	}
	var st v1alpha1.NodeStatus
	eventually(s.t, 10*time.Second, "the death is seen", func() error {
		nodes, err := s.nodes()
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
			s.t.Fatalf("%s was not started again", node)
		}
		<-ticker.C()
	}
	started := clock.Mono()
	backOff := st.NextStart.Sub(st.LastTermination.At.Time)
	millis := func(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
	numbers.add("beyond-back-off-ms", millis(started-killed-backOff))
	numbers.add("seen-after-ms", millis(st.LastTermination.At.Sub(killedAt)))
	s.awaitReady(node)
	numbers.add("exec-to-ready-ms", millis(clock.Mono()-started))
	s.awaitReady(s.names...)
}
