package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
)

// A node whose disk is full stays up and forwards publishes, and the other nodes keep working. It
// catches up by itself when a topic is deleted, or when the disk is enlarged.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	c := newCluster(t, smallSegments)
	small := mountSmall(t, "size=24m")
	for node, root := range map[string]string{"n1": filepath.Join(c.dir, ".data"), "n2": filepath.Join(c.dir, ".data"), "n3": small} {
		c.startByHand(node, "--data-root", root)
	}
	c.awaitSettled()
	nodes := "--nodes=" + strings.Join(c.addresses(c.names...), ",")
	const messages = 480
	overfill := func(topic string) {
		producer, err := c.client(client.Options{}, "n3").Producer(client.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer producer.Close()
		for range messages {
			if err := producer.Send(t.Context(), client.Message{Topic: topic, Value: bytes.Repeat([]byte("x"), 64<<10)}, nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := producer.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.awaitReply("n3", "HISTORY "+topic+" read=linearizable limit=1", "-ERR NO_QUORUM the disk of node n3 is full")
		c.run("history", topic, "--nodes="+strings.Join(c.addresses("n3", "n1"), ","), "--read=linearizable", "--limit=1")
	}

	overfill("first")
	request, err := http.NewRequest(http.MethodDelete, c.nodeURL("n3", "/v1/topics/first?allow-data-loss=true"), nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil || response.StatusCode >= 300 {
		t.Fatalf("delete the topic: %v, %v", response, err)
	}
	response.Body.Close()
	c.awaitSettled()

	overfill("second")
	if err := syscall.Mount("tmpfs", small, "tmpfs", syscall.MS_REMOUNT, "size=512m"); err != nil {
		t.Fatalf("make the disk larger: %v", err)
	}
	c.awaitSettled()
	if n := strings.Count(c.run("history", "second", nodes, "--node=n3", "--read=local", "-o", "json"), "\n"); n != messages {
		t.Errorf("n3 has %d of %d messages", n, messages)
	}
}

// Three nodes fill one disk, and another program takes the remaining space. The nodes stay up, and
// recover when the topic's retention is lowered or the topic is deleted.
func TestNodesRecoverFromASharedFullDisk(t *testing.T) {
	t.Parallel()
	c := newClusterOn(t, "size=100m", smallSegments)
	retention := c.write("topic.yaml", "apiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata:\n  name: first\nspec:\n  retention:\n    messages: 1\n")
	c.run("apply", "-f", "cluster.yaml", "--wait")
	c.run("pub", "orders", "hello")
	pids := []int{c.pid("n1"), c.pid("n2")}
	for _, round := range []struct {
		topic  string
		remedy []string
	}{
		{"first", []string{"apply", "-f", retention}},
		{"second", []string{"delete", "topic", "second", "--allow-data-loss"}},
	} {
		stop := c.flood(round.topic)
		c.awaitOutput("stores no new messages", "status")
		fill(t, filepath.Join(c.dir, round.topic))
		for _, node := range c.names {
			c.awaitOutput("the disk of "+node+" is full", "describe", "node", node)
		}
		stop()
		c.awaitReply("n1", "PUB "+round.topic+" x", "-ERR BUSY disk full: ")
		c.run("restart", "n3")
		c.awaitOutput("| hello", "history", "orders", "--read=linearizable", "--node=n3")

		c.run(round.remedy...)
		c.run("wait", "cluster/e2e", "--for=condition=Ready", "--timeout=1m")
		c.run("pub", "orders", "after "+round.topic)
		c.awaitSettled()
	}
	if c.pid("n1") != pids[0] || c.pid("n2") != pids[1] {
		t.Error("a node was restarted")
	}
	c.awaitLocalRead(c.names...)
}

// newClusterOn is like newCluster, but puts the cluster's folder on a small file system, which it
// mounts with the given options.
func newClusterOn(t *testing.T, options string, m manifest) *cluster {
	t.Helper()
	need(t)
	small := mountSmall(t, options)
	c := newCluster(t, m)
	c.dir = small
	c.declare(c.names...)
	t.Cleanup(c.endAll) // the processes must end before the file system is unmounted
	return c
}

// flood publishes large messages through all nodes until stop is called.
func (c *cluster) flood(topic string) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var publishers sync.WaitGroup
	for _, node := range c.names {
		cl := c.client(client.Options{}, node)
		for range 8 {
			publishers.Go(func() {
				for value := make([]byte, 64<<10); ctx.Err() == nil; {
					_, _ = cl.Publish(ctx, client.Message{Topic: topic, Value: value})
				}
			})
		}
	}
	return func() {
		cancel()
		publishers.Wait()
	}
}

// awaitReply sends a text protocol request to a node repeatedly, until the reply begins with want.
func (c *cluster) awaitReply(node, request, want string) {
	c.t.Helper()
	eventually(c.t, 15*time.Second, fmt.Sprintf("%s gets %q", request, want), func() error {
		conn, err := net.Dial("tcp", c.addresses(node)[0])
		if err != nil {
			return err
		}
		defer conn.Close()
		conn.SetDeadline(timesvc.Deadline(15 * time.Second))
		fmt.Fprintln(conn, request)
		in := bufio.NewReader(conn)
		in.ReadString('\n') // the greeting
		if line, err := in.ReadString('\n'); !strings.HasPrefix(line, want) {
			return fmt.Errorf("%.200q, %v", line, err)
		}
		return nil
	})
}

// awaitOutput runs wiberctl repeatedly, until its standard output or standard error contains want.
func (c *cluster) awaitOutput(want string, args ...string) {
	c.t.Helper()
	eventually(c.t, 15*time.Second, fmt.Sprintf("%v prints %q", args, want), func() error {
		if out, stderr, err := c.try(args...); !strings.Contains(out+stderr, want) {
			return fmt.Errorf("%v: %.4000s%s", err, out, stderr)
		}
		return nil
	})
}
