package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
)

// The benchmarks in this file are run by "make measure". They use three node processes with fsync.
// There is no controller, because it would use processor time. Each client has one connection and
// sends messages of 128 bytes. Unless a benchmark says otherwise, a client waits for each
// acknowledgement before it sends the next message. Each benchmark iteration gives one sample.
// docs/performance.md explains the reported medians and ranges.

const (
	measureTopics = 8 // each topic has one partition, so each of the four shards has two topics
	measureBytes  = 128
	measureWindow = 3 * time.Second
	measureWarmUp = time.Second
	restartCount  = 1_000_000
	// To fill the log with many small entries, each client keeps only smallEntries requests in
	// flight. The leader then has few requests to combine into one entry.
	smallEntries = 4
)

// sample maps each metric to its values, one per repetition.
type sample map[string][]float64

func (s sample) add(what string, v float64) { s[what] = append(s[what], v) }

// report prints the median and the range of each metric named in units, and reports the medians as
// the benchmark's results.
func (s sample) report(b *testing.B, units ...string) {
	b.ReportMetric(0, "ns/op")
	var line strings.Builder
	for _, unit := range units {
		v := slices.Sorted(slices.Values(s[unit]))
		if len(v) == 0 {
			continue
		}
		median := (v[(len(v)-1)/2] + v[len(v)/2]) / 2
		b.ReportMetric(median, unit)
		fmt.Fprintf(&line, "  %s %s (%s to %s)", unit, number(median), number(v[0]), number(v[len(v)-1]))
	}
	fmt.Printf("\n%s: n=%d%s\n", b.Name(), len(s[units[0]]), line.String())
}

func number(v float64) string {
	if v >= 100 {
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return strconv.FormatFloat(v, 'g', 3, 64)
}

var machineOnce sync.Once

// describeMachine prints a description of the machine once.
func describeMachine(b *testing.B, dir string) {
	machineOnce.Do(func() {
		model := "unknown processor"
		info, _ := os.ReadFile("/proc/cpuinfo")
		for line := range strings.Lines(string(info)) {
			if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == "model name" {
				model = strings.TrimSpace(value)
				break
			}
		}
		kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
		file, err := vfs.OS{}.Create(filepath.Join(dir, "probe"))
		if err == nil {
			err = file.Zero(1 << 20)
		}
		if err != nil {
			b.Fatal(err)
		}
		defer file.Close()
		var took []time.Duration
		for i := range 200 {
			_, err := file.WriteAt(make([]byte, 4096), int64(i)*4096)
			began := clock.Mono()
			if err := errors.Join(err, file.Sync()); err != nil {
				b.Fatal(err)
			}
			took = append(took, clock.Mono()-began)
		}
		slices.Sort(took)
		fmt.Printf("\nmachine: %d x %s, Linux %s, %s; nodes and clients share it; fsync is on, an fdatasync of 4 KiB takes %s (median)\n",
			runtime.NumCPU(), model, strings.TrimSpace(string(kernel)), runtime.Version(), took[len(took)/2].Round(time.Microsecond))
	})
}

// BenchmarkMeasurePublish measures acknowledged publishes per second, their latency, and the
// processor time of the three nodes.
func BenchmarkMeasurePublish(b *testing.B) {
	m := newBench(b, nil)
	describeMachine(b, m.dir)
	m.makeTopics()
	leader := m.leader(measureTopic(0))
	at := func(node string) func(int) (string, string) {
		return func(int) (string, string) { return node, measureTopic(0) }
	}
	for _, x := range []struct {
		name string
		load pubLoad
	}{
		{"clients=1/at=leader", pubLoad{1, 1, at(leader)}},
		{"clients=1/at=follower", pubLoad{1, 1, at(m.others(leader)[0])}},
		{"clients=64", pubLoad{64, 1, m.spread}},
		{"clients=6/pipelined=64", pubLoad{6, 64, m.spread}},
		{"clients=6/pipelined=1000", pubLoad{6, 1000, m.spread}},
	} {
		b.Run(x.name, func(b *testing.B) {
			s := sample{}
			for b.Loop() {
				w := m.quiet(x.load)
				s.add("acks/s", float64(w.acks)/w.seconds)
				s.add("p50-ms", w.percentile(50))
				s.add("p99-ms", w.percentile(99))
				s.add("cpu-us/msg", float64(w.cpu.Microseconds())/float64(w.acks))
				s.add("all-rss-MB", m.totalMemory())
				s.add("foreign-%", w.foreign)
			}
			s.report(b, "acks/s", "p50-ms", "p99-ms", "cpu-us/msg", "all-rss-MB", "foreign-%")
		})
	}
	m.stop(syscall.SIGTERM, m.names...)
}

// quiet runs a load up to five times, and stops after a run in which other processes used at most
// 15% of the machine's processor time. It returns the run in which they used the least.
func (m *bench) quiet(l pubLoad) window {
	best := m.run(l, measureWarmUp, measureWindow)
	for tries := 1; best.foreign > 15 && tries < 5; tries++ {
		if w := m.run(l, measureWarmUp, measureWindow); w.foreign < best.foreign {
			best = w
		}
	}
	return best
}

func (w window) percentile(p int) float64 {
	return w.latencies[min(len(w.latencies)*p/100, len(w.latencies)-1)].Seconds() * 1000
}

// BenchmarkMeasureSyncs measures how many fdatasync calls a node makes per message. The load is 64
// clients, each of which waits for every acknowledgement. The calls are counted with strace, which
// slows them down slightly.
func BenchmarkMeasureSyncs(b *testing.B) {
	if _, err := exec.LookPath("strace"); err != nil {
		b.Skip("NOT MEASURED: strace is not installed")
	}
	counted := func(m *bench, node string) []string {
		return []string{"strace", "-f", "--seccomp-bpf", "-qq", "-o", filepath.Join(m.dir, node+".syncs"), "-e", "trace=fdatasync"}
	}
	m := newBench(b, counted)
	m.makeTopics()
	s := sample{}
	for b.Loop() {
		before := map[string]int{}
		for _, node := range m.names {
			before[node] = m.syncs(node)
		}
		w := m.run(pubLoad{64, 1, m.spread}, 0, measureWindow)
		for _, node := range m.names {
			s.add("syncs/msg/node", float64(m.syncs(node)-before[node])/float64(w.acks))
		}
		s.add("acks/s", float64(w.acks)/w.seconds)
	}
	s.report(b, "syncs/msg/node", "acks/s")
	m.stop(syscall.SIGTERM, m.names...)
}

// syncs returns the number of fdatasync calls that strace has recorded for a node so far.
func (m *bench) syncs(node string) int {
	trace, err := os.ReadFile(filepath.Join(m.dir, node+".syncs"))
	if err != nil {
		m.b.Fatal(err)
	}
	return bytes.Count(trace, []byte("fdatasync("))
}

// BenchmarkMeasureIdle measures the processor time and memory that three nodes use when they have
// no clients.
func BenchmarkMeasureIdle(b *testing.B) {
	m := newBench(b, nil)
	m.makeTopics()
	wait(measureWindow)
	s := sample{}
	for b.Loop() {
		cpu, at := m.cpu(), clock.Mono()
		wait(measureWindow)
		s.add("idle-cpu-%", 100*(m.cpu()-cpu).Seconds()/(clock.Mono()-at).Seconds())
		for _, node := range m.names {
			rss, _ := m.memory(node)
			s.add("rss-MB", rss)
		}
	}
	s.report(b, "idle-cpu-%", "rss-MB")
	m.stop(syscall.SIGTERM, m.names...)
}

// benchRestarts measures restarts, first of one node at a time and then of all three together.
func (m *bench) benchRestarts(b *testing.B) {
	b.Run("restart=one", func(b *testing.B) {
		s := sample{}
		for i := 0; b.Loop(); i++ {
			m.restart(s, m.names[i%3])
		}
		s.report(b, "ready-s", "cpu-s", "rss-MB", "peak-MB")
	})
	b.Run("restart=all", func(b *testing.B) {
		s := sample{}
		for b.Loop() {
			m.restart(s, m.names...)
		}
		s.report(b, "ready-s", "cpu-s", "rss-MB", "peak-MB")
	})
}

// BenchmarkMeasureMillion stores 1,000,000 messages, each published in its own request. Then it
// restarts the nodes, first one at a time and then all together. Finally a node catches up on
// 200,000 messages.
func BenchmarkMeasureMillion(b *testing.B) {
	m := newBench(b, nil)
	describeMachine(b, m.dir)
	m.makeTopics()
	took := m.fill(restartCount)
	fmt.Printf("\n%s: %d messages were acknowledged in %s\n", b.Name(), restartCount, took.Round(100*time.Millisecond))
	full := sample{}
	for _, node := range m.names {
		rss, peak := m.memory(node)
		full.add("rss-MB", rss)
		full.add("peak-MB", peak)
	}
	full.report(b, "rss-MB", "peak-MB")
	m.benchRestarts(b)
	b.Run("catchup=200000", func(b *testing.B) {
		s := sample{}
		for i := 0; b.Loop(); i++ {
			node := m.names[i%3]
			m.stop(syscall.SIGKILL, node)
			others := m.others(node)
			m.fillFrom(200_000, smallEntries, others...)
			began := clock.Mono()
			m.start(node)
			m.caughtUp(others[0], node)
			s.add("caught-up-s", (clock.Mono() - began).Seconds())
		}
		s.report(b, "caught-up-s")
	})
	m.stop(syscall.SIGTERM, m.names...)
}

// restart kills nodes and starts them again. It adds three measurements to s: the time until all of
// them are ready, the average processor time that they have used by then, and each node's memory
// once it has applied all entries.
func (m *bench) restart(s sample, nodes ...string) {
	m.b.Helper()
	m.stop(syscall.SIGKILL, nodes...)
	began := clock.Mono()
	for _, node := range nodes {
		m.start(node)
	}
	m.ready(nodes...)
	s.add("ready-s", (clock.Mono() - began).Seconds())
	s.add("cpu-s", m.cpuOf(nodes...).Seconds()/float64(len(nodes)))
	m.ready(m.names...)
	m.caughtUp(m.names...)
	for _, node := range nodes {
		rss, peak := m.memory(node)
		s.add("rss-MB", rss)
		s.add("peak-MB", peak)
	}
}

// fill publishes n messages, with several requests in flight per client, and waits until all nodes
// have applied them. It returns the time that it took until all messages were acknowledged.
func (m *bench) fill(n int) time.Duration {
	m.b.Helper()
	took := m.fillFrom(n, smallEntries, m.names...)
	m.caughtUp(m.names...)
	return took
}

func (m *bench) fillFrom(n, flight int, nodes ...string) time.Duration {
	m.b.Helper()
	const clients = 64
	began := clock.Mono()
	m.each(clients, func(i int) error {
		c, err := m.dial(nodes[i%len(nodes)], measureTopic(i))
		if err != nil {
			return err
		}
		defer c.conn.Close()
		for left := n / clients; left > 0; left -= flight {
			k := min(left, flight)
			if err := c.send(k); err != nil {
				return err
			}
			for range k {
				if err := c.acked(); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return clock.Mono() - began
}

// each calls do concurrently, once for each i from 0 to clients-1, and waits for all calls. It
// fails the benchmark if a call returns an error.
func (m *bench) each(clients int, do func(i int) error) {
	m.b.Helper()
	var wg sync.WaitGroup
	errs := make([]error, clients)
	for i := range clients {
		wg.Go(func() { errs[i] = do(i) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		m.b.Fatal(err)
	}
}

// caughtUp waits until, in every group, the given nodes have applied all committed entries and have
// reached the same index.
func (m *bench) caughtUp(nodes ...string) {
	m.b.Helper()
	eventually(m.b, time.Minute, "all have applied all", func() error {
		var want []uint64
		for _, node := range nodes {
			groups, err := m.status(node)
			if err != nil {
				return err
			}
			var have []uint64
			for _, g := range groups {
				if g.Applied < g.Commit {
					return fmt.Errorf("%s: group %s has applied %d of %d", node, g.ID, g.Applied, g.Commit)
				}
				have = append(have, g.Applied)
			}
			if want == nil {
				want = have
			}
			if !slices.Equal(have, want) {
				return fmt.Errorf("%s has applied %v, another %v", node, have, want)
			}
		}
		return nil
	})
}
