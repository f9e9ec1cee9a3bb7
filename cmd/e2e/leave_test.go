package e2e

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/client"
)

// A node that is asked to exit keeps running for as long as the cluster needs it for a majority.
// The test sets a termination grace period that is longer than all timeouts in the test. Otherwise
// the test could pass just because a node exits when that period ends.
func TestNodesAskBeforeTheyLeave(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{spec: mayHang + "  terminationGracePeriod: 10m\n"})
	c.start()
	cl := c.client(client.Options{}, c.names...)
	publishes := func() {
		t.Helper()
		for i := range 8 { // eight topics are enough to cover all shards
			eventually(t, 30*time.Second, "publishing continues", func() error {
				_, err := cl.Publish(context.Background(), client.Message{Topic: fmt.Sprint("orders.", i), Value: []byte("x")})
				return err
			})
		}
	}
	publishes()

	// Two nodes get SIGTERM at the same moment. The controller is paused, so it cannot restart
	// them. One of the two must keep running to preserve the majority.
	pids := map[string]int{"n1": c.pid("n1"), "n2": c.pid("n2"), "n3": c.pid("n3")}
	syscall.Kill(-c.up.Process.Pid, syscall.SIGSTOP)
	syscall.Kill(pids["n1"], syscall.SIGTERM)
	syscall.Kill(pids["n2"], syscall.SIGTERM)
	var stays string
	eventually(t, 30*time.Second, "one node has left, and the other waits for it", func() (err error) {
		for node, other := range map[string]string{"n1": "n2", "n2": "n1"} {
			if err = c.waitsFor(node, other+" (not connected)"); err == nil {
				stays = node
				break
			}
		}
		return err
	})
	publishes()
	if err := getJSON(c.nodeURL(stays, "/readyz"), new(any)); err != nil {
		t.Errorf("the waiting node is not ready: %v", err)
	}
	syscall.Kill(-c.up.Process.Pid, syscall.SIGCONT)
	c.awaitRestart("n1", pids["n1"])
	c.awaitRestart("n2", pids["n2"])

	// n1 gets SIGTERM right after n3 has begun to hang. n1 must keep running until n3 responds
	// again.
	pid := c.pid("n1")
	syscall.Kill(pids["n3"], syscall.SIGSTOP)
	eventually(t, 10*time.Second, "n3 hangs", func() error {
		if getJSONBy(&http.Client{Timeout: 50 * time.Millisecond}, c.nodeURL("n3", "/healthz"), new(any)) == nil {
			return errors.New("it responds")
		}
		return nil
	})
	kill := c.commandContext(limited(t), "kill", "n1", "--signal", "TERM")
	stderr, err := kill.StderrPipe()
	if err := cmp.Or(err, kill.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = kill.Process.Kill(); _ = kill.Wait() }()
	if line, _ := bufio.NewReader(stderr).ReadString('\n'); !strings.HasPrefix(line, "node/n1 keeps running to preserve the majority: waiting for ") {
		t.Fatalf("kill prints %q", line)
	}
	eventually(t, 30*time.Second, "get nodes names the hung node", func() error {
		if out := c.run("get", "nodes"); !strings.Contains(out, "Draining, waiting for n3") {
			return fmt.Errorf("it prints\n%s", out)
		}
		return nil
	})
	publishes()
	if now := c.pid("n1"); now != pid {
		t.Errorf("n1 has left beside the hung node: its pid was %d and is %d", pid, now)
	}
	syscall.Kill(pids["n3"], syscall.SIGCONT)
	c.awaitRestart("n1", pid)

	// "wiberctl stop" does not wait, even if stopping the node leaves the cluster without a
	// majority.
	c.run("stop", "n1")
	ctx, cancel := context.WithTimeout(t.Context(), busy*30*time.Second)
	defer cancel()
	if out, err := c.commandContext(ctx, "stop", "n2").CombinedOutput(); err != nil {
		t.Errorf("stop n2: %v\n%s", err, out)
	}
}

// waitsFor returns nil if node reports that it is delaying its exit because it is waiting for
// other.
func (c *cluster) waitsFor(node, other string) error {
	status, err := c.nodeStatus(node)
	if err == nil && status.Process.Waiting != "waiting for "+other {
		err = fmt.Errorf("%s reports %+v", node, status.Process)
	}
	return err
}
