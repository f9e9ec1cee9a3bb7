package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/client"
)

// The test opens many idle connections to every port of a node and to the controller. Each of these
// ports gets more connections than its process may have open files. The node and the controller
// still serve other clients, and the node still writes its log.
func TestIdleConnectionsDoNotBlockOthers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 1, spec: mayHang})
	c.openFiles = 256
	c.start()
	pid := c.pid("n1")
	n := c.node["n1"]
	// Pause the node while the clients connect, so that all connections are waiting at once when it
	// resumes.
	c.signal("n1", syscall.SIGSTOP)
	for _, p := range []int{n.Port, n.PeerPort, n.HTTPPort, n.KafkaPort, c.gateway} {
		for range 300 {
			conn, err := net.DialTimeout("tcp", c.address("n1", p), 10*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
	}
	c.signal("n1", syscall.SIGCONT)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	messages := c.client(client.Options{}, "n1")
	for i := range 10 {
		if _, err := messages.Publish(ctx, client.Message{Topic: "orders", Value: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitReady("n1")
	if again := c.pid("n1"); again != pid {
		t.Errorf("the node was restarted: pid %d, then %d", pid, again)
	}
	log := c.run("logs", "n1")
	if !strings.Contains(log, "open_files=256") {
		t.Errorf("the log does not say how many connections are allowed:\n%s", log)
	}
	if strings.Contains(log, "too many open files") {
		t.Errorf("the node ran out of file descriptors:\n%s", log)
	}
}

// Clients send many times more data than fits into a node's memory. The node slows down its
// reading, and stores and acknowledges everything.
func TestLittleMemoryUnderLoad(t *testing.T) {
	t.Parallel()
	const clients, messages, size, limit = 16, 24, 1_000_000, 128 << 20
	c := newCluster(t, manifest{nodes: 1, spec: "  memory: 128MiB\n"})
	c.start()
	pid := c.pid("n1")
	var group sync.WaitGroup
	for i := range clients {
		group.Go(func() {
			conn, err := net.Dial("tcp", c.addresses("n1")[0])
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			group.Go(func() { // send all requests without waiting for replies
				request := fmt.Appendf(nil, "PUBN orders%d %d\n%s\n", i%4, size, bytes.Repeat([]byte{'x'}, size))
				for range messages {
					if _, err := conn.Write(request); err != nil {
						t.Error(err)
						return
					}
				}
			})
			replies := bufio.NewScanner(conn)
			replies.Scan() // the greeting
			for range messages {
				if !replies.Scan() || !strings.HasPrefix(replies.Text(), "+ACK ") {
					t.Errorf("a publish is answered with %q, %v", replies.Text(), replies.Err())
					return
				}
			}
		})
	}
	group.Wait()
	if again := c.pid("n1"); again != pid {
		t.Errorf("the node was restarted: pid %d, then %d", pid, again)
	}
	if peak := peakMemory(t, pid); peak > limit*3/2 {
		t.Errorf("%d MB were sent to a node with 134 MB of memory, and it used %d MB", clients*messages*size/1_000_000, peak/1_000_000)
	}
}

// A node with the default memory of 1 GiB can serve 10,000 idle clients, each with a subscription.
// All subscribers receive a message, and the node's memory use stays within a limit.
func TestTenThousandIdleClients(t *testing.T) {
	t.Parallel()
	// A node allows 5/32 of its memory for client connections, which is 160 MiB of 1 GiB. The
	// test's limit is twice that, to leave room for garbage that has not been collected yet.
	const clients, openFiles, limit = 10_000, 16_384, 320 << 20
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil || files.Cur < openFiles {
		t.Skipf("the limit of open files is %d, and the test needs %d", files.Cur, openFiles)
	}
	c := newCluster(t, manifest{nodes: 1})
	c.start()
	c.run("create", "topic", "orders")
	pid, address := c.pid("n1"), c.addresses("n1")[0]
	before := peakMemory(t, pid)
	deadline := time.Now().Add(3 * time.Minute)
	await := func(client int, replies *bufio.Scanner, prefix string) {
		t.Helper()
		if !replies.Scan() || !strings.HasPrefix(replies.Text(), prefix) {
			t.Fatalf("client %d gets %q, %v; want %s", client, replies.Text(), replies.Err(), prefix)
		}
	}
	// A node accepts at most 10,000 connections. Leave one for the client that publishes below.
	subscribers := make([]*bufio.Scanner, clients-1)
	for i := range subscribers {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(deadline)
		fmt.Fprintln(conn, "SUB orders")
		subscribers[i] = bufio.NewScanner(conn)
		subscribers[i].Scan() // the greeting
		await(i, subscribers[i], "+SUB ")
	}
	idle := peakMemory(t, pid)

	c.run("pub", "orders", "hello")
	for i, replies := range subscribers {
		await(i, replies, "MSG ")
	}
	peak := peakMemory(t, pid)
	t.Logf("resident memory: %d MiB without clients, %d MiB with idle clients, %d MiB after a message to all", before>>20, idle>>20, peak>>20)
	if peak-before > limit {
		t.Errorf("the clients need %d MiB, want at most %d MiB", (peak-before)>>20, limit>>20)
	}
}

// peakMemory returns the most resident memory that a process has used, in bytes.
func peakMemory(t *testing.T, pid int) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	kb, err := strconv.Atoi(strings.Fields(rest)[0])
	if err != nil {
		t.Fatal(err)
	}
	return kb << 10
}
