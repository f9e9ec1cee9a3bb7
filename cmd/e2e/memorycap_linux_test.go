//go:build long

package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// "make memory-cap" runs the tests of this file. The kernel kills a node that exceeds spec.memory.

func TestMemoryCapLongLines(t *testing.T) {
	c := newCappedCluster(t, 1, 128, "")
	line := "PUB orders " + strings.Repeat("x", 1_000_000) + "\n"
	c.inParallel(64, func(int) error {
		conn, in, err := c.connect()
		if err != nil {
			return err
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, line[:len(line)/2])
		wait(300 * time.Millisecond)
		_, _ = io.WriteString(conn, line[len(line)/2:])
		return readUntil(in, "+ACK ", 1)
	})
}

func TestMemoryCapMillionPartitions(t *testing.T) {
	const topics, partitions = 100, 10_000
	c := newCappedCluster(t, 1, 128, "")
	k := c.forKafka(t, nil)
	var names []string
	for i := range topics {
		names = append(names, fmt.Sprint("wide", i))
	}
	created, err := k.admin.CreateTopics(k.ctx, partitions, -1, nil, names...)
	k.check(err, created.Error())
	c.inParallel(6, func(int) error {
		conn, err := net.Dial("tcp", k.brokers)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, _ = conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.MetadataRequest{Version: 12}, 1))
		var size int32
		if err := binary.Read(conn, binary.BigEndian, &size); err != nil || size < 20*topics*partitions {
			return fmt.Errorf("a Metadata response has %d bytes: %v", size, err)
		}
		_, err = io.CopyN(io.Discard, conn, int64(size))
		return err
	})
	c.logPeaks("after Metadata")
	c.inParallel(3, func(int) error { return c.ask("TOPICS", "TOPIC ", topics*partitions) })
	c.inParallel(3, func(int) error { return c.download("/v1/topics", 50*topics*partitions) })
	c.inParallel(3, func(int) error { return c.ask("SUB *", "-ERR BUSY ", 1) })
}

func TestMemoryCapCompressedBatches(t *testing.T) {
	const size = 60_000_000
	for name, x := range map[string]struct {
		codec   kgo.CompressionCodec
		records int
		http    bool // HTTP needs several copies of a record
	}{
		"gzip": {kgo.GzipCompression(), 60, true}, "zstd": {kgo.ZstdCompression(), 60, true}, "one record": {kgo.GzipCompression(), 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCappedCluster(t, 1, 128, "")
			k := c.forKafka(t, nil)
			k.createTopic("orders", 1)
			producer := k.newFranz(kgo.ProducerBatchCompression(x.codec), kgo.ProducerBatchMaxBytes(2*size), kgo.BrokerMaxWriteBytes(4*size), kgo.ManualFlushing())
			for range x.records {
				record := &kgo.Record{Topic: "orders", Value: bytes.Repeat([]byte{'x'}, size/x.records)}
				producer.Produce(k.ctx, record, func(_ *kgo.Record, err error) {
					if err != nil {
						t.Error(err)
					}
				})
			}
			k.check(producer.Flush(k.ctx))
			c.inParallel(8, func(i int) error {
				return c.ask([]string{"HISTORY orders", "HISTORY orders reverse", "SUB orders from=earliest"}[i%3], "xxx", x.records)
			})
			if x.http {
				c.inParallel(8, func(int) error { return c.download("/topics/orders/messages?maxbytes=64000000", size) })
			}
			c.inParallel(4, func(int) error {
				_, err := k.admin.ListOffsetsAfterMilli(k.ctx, 1, "orders")
				return err
			})
		})
	}
}

// An erased node gets a snapshot of a shard that remembers a million message ids.
func TestMemoryCapSnapshot(t *testing.T) {
	const ids = 1_000_000
	c := newCappedCluster(t, 3, 256, "  shards: 1\n  segmentSize: 4MiB\n  retention: {messages: 1000}\n")
	conn, in, err := c.connect()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go func() {
		out := bufio.NewWriter(conn)
		for i := range ids {
			fmt.Fprintf(out, "PUBN orders 1 id=%d\nx\n", i)
		}
		out.Flush()
	}()
	if err := readUntil(in, "+ACK ", ids); err != nil {
		t.Fatal(err)
	}
	c.logPeaks("before the snapshot")
	c.run("stop", "n3")
	c.erase("n3")
	c.run("start", "n3")
	c.cap("n3")
	c.awaitReady(c.names...)
	if c.storage("n3").Snapshots == 0 {
		t.Error("n3 has installed no snapshot")
	}
}

// cappedCluster is a cluster whose nodes are each in a cgroup that is limited to spec.memory.
type cappedCluster struct {
	*cluster
	test   *testing.T
	memory int
	pids   map[string]int
}

// newCappedCluster starts a cluster. When the test ends, the same processes must still run, and
// must never have had more resident memory than spec.memory.
func newCappedCluster(t *testing.T, nodes, mebibytes int, spec string) *cappedCluster {
	c := &cappedCluster{test: t, memory: mebibytes << 20, pids: map[string]int{}}
	c.cluster = newCluster(t, manifest{nodes: nodes, spec: fmt.Sprintf("  memory: %dMiB\n%s", mebibytes, spec)})
	c.start()
	for _, node := range c.names {
		c.cap(node)
	}
	return c
}

// cap moves a node's process into a new cgroup. With WIBER_E2E_NO_CAP=1 it only measures.
func (c *cappedCluster) cap(node string) {
	t, pid := c.test, c.pid(node)
	c.pids[node] = pid
	if os.Getenv("WIBER_E2E_NO_CAP") == "" {
		limitMemory(t, pid, c.memory)
	}
	t.Cleanup(func() {
		if c.pids[node] != pid {
			return // the test has restarted the node
		}
		if _, err := os.Stat(fmt.Sprint("/proc/", pid)); err != nil {
			t.Errorf("%s was killed", node)
		} else if peak := peakMemory(t, pid); peak > c.memory {
			t.Errorf("%s has used %d MiB of %d", node, peak>>20, c.memory>>20)
		} else {
			t.Logf("%s has used %d MiB of %d", node, peak>>20, c.memory>>20)
		}
	})
}

func (c *cappedCluster) logPeaks(when string) {
	c.test.Helper()
	for _, node := range c.names {
		c.test.Logf("%s %s: %d MiB", node, when, peakMemory(c.test, c.pids[node])>>20)
	}
}

// limitMemory moves a process into a cgroup without swap, until the test ends.
func limitMemory(t *testing.T, pid, bytes int) {
	t.Helper()
	own, parent, memory, noSwap := ownCgroup(t)
	dir, err := os.MkdirTemp(parent, "wiber-e2e-")
	if err != nil {
		t.Fatalf("this test needs root and the cgroup controller for memory: %v", err)
	}
	set := func(dir, file string, value int) error {
		return os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(value)), 0)
	}
	t.Cleanup(func() {
		_ = set(own, "cgroup.procs", pid) // fails if the process has exited
		eventually(t, 10*time.Second, "the cgroup is removed", func() error { return os.Remove(dir) })
	})
	_ = set(dir, noSwap, 0) // the file is missing if the kernel has no swap
	if err := cmp.Or(set(dir, memory, bytes), set(dir, "cgroup.procs", pid)); err != nil {
		t.Fatal(err)
	}
}

// ownCgroup returns the folder of this process's cgroup, the folder for new cgroups, and the files
// that limit memory and swap. In version 2, a cgroup with processes cannot limit its children.
func ownCgroup(t *testing.T) (own, parent, memory, noSwap string) {
	const root = "/sys/fs/cgroup"
	text, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	if _, path, ok := strings.Cut(string(text), ":memory:"); ok {
		own = filepath.Join(root, "memory", strings.SplitN(path, "\n", 2)[0])
		return own, own, "memory.limit_in_bytes", "memory.swappiness"
	}
	_, path, _ := strings.Cut(strings.TrimSpace(string(text)), "0::")
	return filepath.Join(root, path), filepath.Join(root, filepath.Dir(path)), "memory.max", "memory.swap.max"
}

// inParallel runs n clients, and ends the test if one of them fails.
func (c *cappedCluster) inParallel(n int, client func(i int) error) {
	c.test.Helper()
	errs := make([]error, n)
	var clients sync.WaitGroup
	for i := range n {
		clients.Go(func() { errs[i] = client(i) })
	}
	if clients.Wait(); cmp.Or(errs...) != nil {
		c.test.Fatal(cmp.Or(errs...))
	}
}

func (c *cappedCluster) connect() (net.Conn, *bufio.Reader, error) {
	conn, err := net.Dial("tcp", c.addresses("n1")[0])
	if err != nil {
		return nil, nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(5 * time.Minute))
	return conn, bufio.NewReaderSize(conn, 64<<10), nil
}

// ask sends a request of the text protocol, and reads n lines with a prefix.
func (c *cappedCluster) ask(request, prefix string, n int) error {
	conn, in, err := c.connect()
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprintln(conn, request)
	if err := readUntil(in, prefix, n); err != nil {
		return fmt.Errorf("%s: %w", request, err)
	}
	return nil
}

// readUntil reads until the end of the nth line with a prefix.
func readUntil(in *bufio.Reader, prefix string, n int) error {
	for found := 0; found < n; {
		line, err := in.ReadSlice('\n')
		if bytes.HasPrefix(line, []byte(prefix)) {
			found++
		} else if bytes.HasPrefix(line, []byte("-ERR ")) {
			return fmt.Errorf("%s", line)
		}
		for err == bufio.ErrBufferFull {
			_, err = in.ReadSlice('\n')
		}
		if err != nil {
			return fmt.Errorf("after %d lines with %q: %w", found, prefix, err)
		}
	}
	return nil
}

// download reads a response of n1, which must have at least the given size.
func (c *cappedCluster) download(path string, least int64) error {
	resp, err := http.Get(c.nodeURL("n1", path))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if n, err := io.Copy(io.Discard, resp.Body); err != nil || n < least {
		return fmt.Errorf("%s: %s, %d bytes: %v", path, resp.Status, n, err)
	}
	return nil
}
