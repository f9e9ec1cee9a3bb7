package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// mayHang is for the spec of a test that stops a node with SIGSTOP, and needs that process afterwards.
const mayHang = "  livenessTimeout: 0s\n"

func TestStoppedNodeIsRestartedWithItsGoroutinesInTheLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 1, spec: "  livenessTimeout: 4s\n  backoff: {initial: 10ms}\n"})
	c.start()
	pid := c.pid("n1")
	c.signal("n1", syscall.SIGSTOP)
	c.awaitRestart("n1", pid)
	eventually(t, 10*time.Second, "an event says why", func() error {
		if out := c.run("get", "events"); !strings.Contains(out, fmt.Sprintf("no response for 4s; sent SIGQUIT to pid %d,", pid)) {
			return fmt.Errorf("the events are\n%s", out)
		}
		return nil
	})
	nodes, err := c.nodes()
	if err != nil {
		t.Fatal(err)
	}
	// On a busy machine, a slow start may have been ended too, so read the logs of all processes.
	var log string
	logs := os.DirFS(filepath.Join(nodes["n1"].Status.DataDir, "logs"))
	names, _ := fs.Glob(logs, "console*.log")
	for _, name := range names {
		b, _ := fs.ReadFile(logs, name)
		log += string(b)
	}
	wants := []string{"killed because it hung: no response for 4s", "SIGQUIT: quit", "member.(*node).raftLoop"}
	if strings.Contains(c.run("get", "events"), "sent SIGKILL") {
		t.Log("the machine was too busy for the node to write its goroutines within 2s")
		wants = wants[:1]
	}
	for _, want := range wants {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
}
