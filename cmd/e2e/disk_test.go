package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// slowDisk is the duration of fdatasync on a slow disk.
const slowDisk = 200 * time.Millisecond

// needStrace skips a test if strace cannot inject faults into system calls.
func needStrace(t *testing.T) {
	t.Helper()
	need(t)
	if _, err := exec.LookPath("strace"); err != nil {
		t.Skip("NOT TESTED: strace is not installed, so that fsync cannot be delayed, failed or counted here")
	}
	probe := exec.Command("strace", "-qq", "-o", os.DevNull, "true")
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("NOT TESTED: strace may not trace here: %v %s", err, out)
	}
}

// inject uses strace to inject a fault, such as "error=EIO", into the fdatasync calls of a running
// node. The fault lasts until the returned function is called or the node exits.
func (c *cluster) inject(node, fault string) (heal func()) {
	c.t.Helper()
	var problem bytes.Buffer
	cmd := exec.Command("strace", "-f", "-qq", "-o", os.DevNull, "-e", "trace=fdatasync", "-e", "inject=fdatasync:"+fault, "-p", strconv.Itoa(c.pid(node)))
	cmd.Stderr = &problem
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	pid := c.pid(node)
	eventually(c.t, 10*time.Second, "strace is attached to every thread of "+node, func() error {
		if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); err != nil {
			return nil // the injected fault has already terminated the node
		}
		return traced(pid, cmd.Process.Pid)
	})
	var once sync.Once
	heal = func() {
		once.Do(func() {
			cmd.Process.Signal(syscall.SIGINT)
			cmd.Wait()
		})
	}
	c.t.Cleanup(heal)
	return heal
}

// traced returns nil if every thread of the process pid is being traced by the process tracer.
func traced(pid, tracer int) error {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil || len(threads) == 0 {
		return fmt.Errorf("process %d is gone", pid)
	}
	want := fmt.Sprintf("TracerPid:\t%d\n", tracer)
	for _, path := range threads {
		status, err := os.ReadFile(path)
		if err == nil && !strings.Contains(string(status), want) {
			return fmt.Errorf("%s is not traced", path)
		}
	}
	return nil
}

// publishTimes publishes messages one after the other and returns their latencies.
func (c *cluster) publishTimes(topic string, n int, nodes ...string) []time.Duration {
	c.t.Helper()
	cl, err := client.New(client.Options{Nodes: c.addresses(nodes...), Clock: clock})
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	var times []time.Duration
	for i := range n {
		begin := clock.Mono()
		if _, err := cl.Publish(context.Background(), client.Message{Topic: topic, ID: fmt.Appendf(nil, "%s-%d-%d", topic, begin, i), Value: []byte("x")}); err != nil {
			c.t.Fatalf("publish to %s: %v", topic, err)
		}
		times = append(times, clock.Mono()-begin)
	}
	return times
}

// A message is acknowledged only when a majority has synced it. If two of three disks are slow, the
// acknowledgement must wait for one of them.
func TestNoAcknowledgementBeforeTheSecondDisk(t *testing.T) {
	t.Parallel()
	needStrace(t)
	c := newCluster(t, manifest{spec: "  electionTimeout: 5s\n"})
	c.start()
	c.run("pub", "slow", "first")
	leader := c.leader("slow")
	for _, node := range c.others(leader) {
		c.inject(node, "delay_enter="+strconv.FormatInt(slowDisk.Microseconds(), 10))
	}
	for i, d := range c.publishTimes("slow", 10, leader) {
		if d < slowDisk {
			t.Errorf("message %d was acknowledged after %s; the fdatasync of two disks takes %s", i, d, slowDisk)
		}
	}
}

// A slow disk delays only the shards that its node leads. This one completes no write during the test.
func TestSlowDiskDelaysOnlyItsShards(t *testing.T) {
	t.Parallel()
	c, nodes := startEmbedded(t, map[string]int{"orders": v1alpha1.DefaultShards})
	nodes.Inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultSlowDisk, Nodes: []string{"n1"}, Delay: v1alpha1.MaxFaultDuration})
	partitions, err := c.topics()
	// Every third shard prefers n1, and moves there if another node has won the first election.
	partitions = slices.DeleteFunc(partitions, func(p wire.TopicLine) bool { return p.Leader == "n1" || (p.Shard+1)%3 == 0 })
	if len(partitions) == 0 {
		t.Fatalf("n1 leads every partition: %v", err)
	}
	for _, p := range partitions {
		c.publishTimes(fmt.Sprint("orders/", p.Partition), 20, "n2", "n3")
	}
}

// Invariant D3: a node exits if one of its fdatasync calls fails, and no acknowledged message is
// lost.
func TestD3FailedSyncEndsTheNode(t *testing.T) {
	t.Parallel()
	needStrace(t)
	c := newCluster(t, manifest{})
	c.start()
	c.run("pub", "eio", "first")
	leader := c.leader("eio")
	nodes, err := c.nodes()
	if err != nil {
		t.Fatal(err)
	}
	before := nodes[leader].Status

	survivor := c.others(leader)[0]
	cl := c.client(client.Options{}, survivor)
	producer, err := cl.Producer(client.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	var acknowledged atomic.Int64
	send := func(n int) {
		for i := range n {
			m := client.Message{Topic: "eio", Value: fmt.Appendf(nil, "message %d", i)}
			if err := producer.Send(context.Background(), m, func(r client.Result) {
				if r.Err == nil {
					acknowledged.Add(1)
				}
			}); err != nil {
				t.Fatal(err)
			}
		}
	}
	send(500)
	heal := c.inject(leader, "error=EIO")
	send(500)
	eventually(t, 30*time.Second, leader+" has ended", func() error {
		nodes, err := c.nodes()
		if err != nil {
			return err
		}
		status := nodes[leader].Status
		if status.PID == before.PID || status.LastTermination == nil {
			return errors.New("it is still running")
		}
		if status.LastTermination.ExitCode == 0 {
			t.Fatalf("%s exited with code 0: %+v", leader, *status.LastTermination)
		}
		return nil
	})
	heal()
	if err := producer.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if acknowledged.Load() != 1000 {
		t.Errorf("%d of 1000 messages were acknowledged", acknowledged.Load())
	}
	c.awaitReady(c.names...)
	c.awaitSettled()
	for _, node := range c.names {
		if n := strings.Count(c.run("history", "eio", "--node", node, "--read", "local", "-o", "json"), "\n"); n != 1001 {
			t.Errorf("%s holds %d messages of 1001", node, n)
		}
	}
	log, err := os.ReadFile(filepath.Join(c.dir, ".data", leader, "logs", "console.1.log"))
	if err != nil || !regexp.MustCompile(`(?i)input/output error`).Match(log) {
		t.Errorf("the log of %s does not name the error: %v\n%s", leader, err, log)
	}
}

// One fdatasync covers the messages of several publishers. With 64 concurrent publishers, each node
// stores more than four messages per fdatasync on average.
func TestPublishersShareSyncs(t *testing.T) {
	// Not parallel: starved publishers would not publish at the same time.
	needStrace(t)
	c := newCluster(t, manifest{})
	const publishers, each = 64, 100
	for _, node := range c.names {
		cmd := c.nodeCommand(node, "--data-root", filepath.Join(c.dir, ".data"))
		wrap(cmd, "strace", "-f", "--seccomp-bpf", "-qq", "-c", "-o", node+".count", "-e", "trace=fdatasync")
		c.spawnNode(node, cmd)
	}
	cl := c.client(client.Options{}, c.names...)
	publish := func(id string) {
		if _, err := cl.Publish(context.Background(), client.Message{Topic: "shared", ID: []byte(id), Value: make([]byte, 128)}); err != nil {
			t.Errorf("%s: %v", id, err)
		}
	}
	publish("first")
	var wg sync.WaitGroup
	for i := range publishers {
		wg.Go(func() {
			mine := c.client(client.Options{}, c.names[i%3:]...)
			for n := range each {
				if _, err := mine.Publish(context.Background(), client.Message{Topic: "shared", ID: fmt.Appendf(nil, "%d.%d", i, n), Value: make([]byte, 128)}); err != nil {
					t.Errorf("publisher %d: %v", i, err)
					return
				}
			}
		})
	}
	wg.Wait()
	for _, p := range c.byHand {
		syscall.Kill(-p.Process.Pid, syscall.SIGTERM)
	}
	for node, p := range c.byHand {
		<-p.endc
		report := c.read(node + ".count")
		syncs := syncsIn(report)
		perMessage := float64(syncs) / (publishers * each)
		t.Logf("%s: %d fdatasync for %d messages, %.3f a message", node, syncs, publishers*each, perMessage)
		if syncs == 0 || perMessage >= 0.25 {
			t.Errorf("%s: %.3f syncs a message with %d publishers; want fewer than 0.25\n%s", node, perMessage, publishers, report)
		}
	}
}

// syncsIn returns the number of calls of fdatasync in strace's summary.
func syncsIn(report string) int {
	for line := range strings.Lines(report) {
		fields := strings.Fields(line)
		if len(fields) >= 5 && fields[len(fields)-1] == "fdatasync" {
			n, _ := strconv.Atoi(fields[3])
			return n
		}
	}
	return 0
}
