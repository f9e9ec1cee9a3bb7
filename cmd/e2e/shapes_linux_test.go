package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// mountSmall mounts an in-memory file system (tmpfs) at a new folder, and returns that folder. It
// skips the test if mounting fails.
func mountSmall(t *testing.T, options string) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "mode=0755,"+options); err != nil {
		t.Skipf("NOT TESTED: a small file system cannot be mounted here: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// If a node cannot start because its folder is read-only, the error contains the folder's path.
func TestReadOnlyFolderIsNamed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	dir := mountSmall(t, "ro,size=1m")
	out, code := c.runNode(20*time.Second, "n1", dir)
	if code == 0 || !strings.Contains(out, dir) || !strings.Contains(out, "read-only file system") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}

// A cluster with a full disk can be inspected, stopped and started. If the controller cannot write
// its state, it keeps the state in memory, and "wiberctl status" shows why the write failed.
//
// To start normally on a full disk, a node needs its reserve of disk space. A node creates that
// reserve only once its log has reached 1 MiB. The logs in this test are smaller, so the nodes have
// no reserve, and are read-only after a restart.
func TestCommandsWorkOnAFullDisk(t *testing.T) {
	t.Parallel()
	c := newClusterOn(t, "size=150m", manifest{})
	small := c.dir
	c.run("apply", "-f", "cluster.yaml", "--wait")
	c.run("pub", "orders", "hello")
	fill(t, filepath.Join(small, "fill"))
	const full = "no space left on device"

	c.awaitOutput(full, "status")
	c.awaitOutput(full, "describe", "cluster/e2e")
	c.awaitLocalRead("n1", "n2", "n3")
	eventually(t, 30*time.Second, "the topics are shown", func() error {
		for _, args := range [][]string{{"status"}, {"get", "topics"}} {
			if out, stderr, err := c.try(args...); err != nil || !regexp.MustCompile(`(?m)^orders +1 `).MatchString(out) {
				return fmt.Errorf("%v: %v\n%s%s", args, err, out, stderr)
			}
		}
		return nil
	})

	const unsaved = "Warning: the controller cannot save its state in "
	warns := func(want string, args ...string) {
		t.Helper()
		if out, stderr, err := c.try(args...); err != nil || !strings.Contains(stderr, want) {
			t.Errorf("%v: %v\n%s%s", args, err, out, stderr)
		}
	}
	warns(unsaved, "stop", "n3", "--force")
	warns(unsaved, "stop", "n2", "--force")
	warns("Warning: node n3 is running but not ready yet: read-only until ", "start", "n3")
	warns(unsaved, "start", "n2")
	warns(unsaved, "kill", "n2", "--hold")
	warns(unsaved, "restart", "n2")
	if out := c.run("describe", "node/n3"); !strings.Contains(out, full) {
		t.Errorf("describe a node that was started on a full disk:\n%s", out)
	}
	c.awaitLocalRead("n3")
	c.run("stop", "n3", "--force")
	var holder struct{ PID int }
	lock, err := os.ReadFile(filepath.Join(small, ".data", "controller", "lock"))
	if err := errors.Join(err, json.Unmarshal(lock, &holder)); err != nil || holder.PID == 0 {
		t.Fatalf("the lock file does not name the controller: %v %s", err, lock)
	}
	syscall.Kill(holder.PID, syscall.SIGKILL)
	c.run("apply", "-f", "cluster.yaml") // starts another controller
	if out := c.run("status"); !strings.Contains(out, full) {
		t.Errorf("status of another controller:\n%s", out)
	}
	c.awaitLocalRead("n1", "n2")
	if _, stderr, err := c.try("apply", "-f", "cluster.yaml", "--wait"); err == nil || !strings.Contains(stderr, "cannot become ready: ") || !strings.Contains(stderr, full) {
		t.Errorf("apply --wait on a full disk: %v\n%s", err, stderr)
	}
	if out, stderr, err := c.try("down"); err != nil || !strings.HasSuffix(out, "controller stopped\n") || !strings.Contains(stderr, unsaved) {
		t.Errorf("down: %v\n%s%s", err, out, stderr)
	}
	if left := c.processes(); len(left) > 0 {
		t.Errorf("still alive: %v", left)
	}

	if err := os.Remove(filepath.Join(small, "fill")); err != nil {
		t.Fatal(err)
	}
	c.run("apply", "-f", "cluster.yaml", "--wait")
	if out := c.run("status"); strings.Contains(out, "cannot save") {
		t.Errorf("status with space:\n%s", out)
	}
	if out := c.run("history", "orders", "--limit", "1"); !strings.Contains(out, "| hello") {
		t.Errorf("history: %s", out)
	}
	c.run("down")
}

// awaitLocalRead waits until each of the nodes returns the message "hello" from its own replica.
// Such a local read must work even if the node cannot write to its disk.
func (c *cluster) awaitLocalRead(nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		eventually(c.t, 60*time.Second, "local reads of "+node, func() error {
			out, stderr, err := c.try("history", "orders", "--limit", "1", "--read", "local", "--node", node)
			if err != nil || !strings.Contains(out, "| hello") {
				return fmt.Errorf("%v: %s%s", err, out, stderr)
			}
			return nil
		})
	}
}

// fill writes a file until the disk is full.
func fill(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 4<<10); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}
