package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// "make measure-storage" runs the benchmarks in this file. They work like the benchmarks of "make
// measure", but use messages of 1 KiB.

var (
	historyMB = setting("WIBER_MEASURE_MB", 10_000)
	rebuilds  = setting("WIBER_MEASURE_REBUILDS", 6) // each rebuild may take minutes
)

func newStorageBench(b *testing.B) *bench {
	m := newBench(b, nil)
	m.size = 1 << 10
	m.makeTopics()
	return m
}

// BenchmarkStorageFirstSeconds measures the latency of publishes in the first seconds after a
// cluster has started, while the nodes prepare their next segments. The client sends one publish at
// a time.
//
// The benchmark runs both without and with a pause between the publishes. Without the pause, the
// client and the nodes keep two processors busy. A virtual machine with a processor quota is then
// suspended several times a second, and these suspensions hide the delays that the nodes themselves
// cause.
func BenchmarkStorageFirstSeconds(b *testing.B) {
	describeMachine(b, b.TempDir())
	for _, pause := range []time.Duration{0, time.Millisecond} {
		b.Run(fmt.Sprint("pause=", pause), func(b *testing.B) {
			s := sample{}
			for b.Loop() {
				m := newStorageBench(b)
				m.pause = pause
				w := m.run(pubLoad{1, 1, m.spread}, 0, 2*time.Second)
				s.add("acks/s", float64(w.acks)/w.seconds)
				s.add("p50-ms", w.percentile(50))
				s.add("p99-ms", w.percentile(99))
				s.add("max-ms", w.percentile(100))
				s.add("foreign-%", w.foreign)
				m.stop(syscall.SIGKILL, m.names...)
			}
			s.report(b, "acks/s", "p50-ms", "p99-ms", "max-ms", "foreign-%")
		})
	}
}

// BenchmarkStorageTurnover measures publishing at full load in three modes. In "growing", no
// message expires. In "freeing", whole segments expire and are freed. In "compacting", each segment
// also holds a few messages that do not expire, so it must be compacted before it can be freed.
func BenchmarkStorageTurnover(b *testing.B) {
	describeMachine(b, b.TempDir())
	for _, mode := range []string{"growing", "freeing", "compacting"} {
		b.Run(mode, func(b *testing.B) {
			m := newStorageBench(b)
			if mode != "growing" {
				m.limitTopics(16 << 20)
			}
			if mode == "compacting" {
				defer m.trickle("kept").stop()
			}
			m.fillMB(min(historyMB, 800)) // warm up until segments have their full size and are reused
			s := sample{}
			for b.Loop() {
				m.fullLoad(s)
			}
			s.report(b, fullLoadUnits...)
		})
	}
}

// BenchmarkStorageHistory first stores 10 GB of messages. With this data, it measures how long
// nodes take to restart, and how long it takes to rebuild a node whose folder was erased. Then it
// measures publishing, both while no rebuild is running and during a rebuild.
func BenchmarkStorageHistory(b *testing.B) {
	m := newStorageBench(b)
	describeMachine(b, m.dir)
	took := m.fillMB(historyMB)
	m.caughtUp(m.names...)
	fmt.Printf("\n%s: %d MB were acknowledged in %s\n", b.Name(), historyMB, took.Round(100*time.Millisecond))
	m.benchRestarts(b)
	m.benchRebuild(b)
	m.benchRebuilding(b)
	m.stop(syscall.SIGKILL, m.names...)
}

// BenchmarkStorageFreed measures the rebuild of an erased node without other load. Retention keeps
// historyMB, and older segments have been freed, so the node fetches the messages by a transfer.
func BenchmarkStorageFreed(b *testing.B) {
	m := newStorageBench(b)
	describeMachine(b, m.dir)
	m.limitTopics(historyMB * 1e6 / measureTopics)
	m.fillMB(historyMB + 600)
	m.caughtUp(m.names...)
	m.benchRebuild(b)
	fmt.Printf("the last rebuild fetched %d MB by a transfer\n", m.storage("n3").FetchedBytes/1e6)
	m.stop(syscall.SIGKILL, m.names...)
}

func (m *bench) benchRebuild(b *testing.B) {
	b.Run("rebuild", func(b *testing.B) {
		s := sample{}
		for i := 0; b.Loop(); i++ {
			if i < rebuilds {
				took := m.rebuild("n3").Seconds()
				s.add("rebuilt-s", took)
				s.add("history-MB/s", float64(historyMB)/took)
			}
		}
		s.report(b, "rebuilt-s", "history-MB/s")
	})
}

// BenchmarkStorageTransfer measures publishing, both while no rebuild is running and during the
// rebuild of an erased node. Retention keeps about 1 GB, and older segments have been freed. So the
// erased node cannot catch up from the raft log, and has to fetch the messages by a transfer.
func BenchmarkStorageTransfer(b *testing.B) {
	m := newStorageBench(b)
	describeMachine(b, m.dir)
	m.limitTopics(128 << 20)
	m.fillMB(1300)
	m.benchRebuilding(b)
	m.stop(syscall.SIGKILL, m.names...)
}

func (m *bench) benchRebuilding(b *testing.B) {
	for _, rebuilding := range []bool{false, true} {
		b.Run(fmt.Sprintf("publish/rebuilding=%t", rebuilding), func(b *testing.B) {
			s := sample{}
			for b.Loop() {
				if rebuilding && m.isRebuilt("n3") {
					m.startErased("n3")
					wait(measureWarmUp)
				}
				m.fullLoad(s)
			}
			s.report(b, fullLoadUnits...)
		})
	}
}

// BenchmarkStorageBatches measures how many bytes are written to disk for each byte of payload.
// During the measurement, a Kafka producer sends batches and retention frees segments.
func BenchmarkStorageBatches(b *testing.B) {
	m := newStorageBench(b)
	describeMachine(b, m.dir)
	m.limitTopics(128 << 20)
	publish := func(d time.Duration) (result published) {
		out := m.cluster.run("bench", "pub", "--nodes", strings.Join(m.addresses(m.names...), ","), "--topic", measureTopic(0),
			"--size", strconv.Itoa(m.size), "--duration", d.String(), "-o", "json")
		if err := json.Unmarshal([]byte(out), &result); err != nil {
			b.Fatalf("%v: %s", err, out)
		}
		return result
	}
	publish(3 * measureWindow) // warm up until segments have their full size and are reused
	s := sample{}
	for b.Loop() {
		written := m.written()
		r := publish(measureWindow)
		s.add("written/payload", float64(m.written()-written)/(r.Messages*float64(m.size)))
		s.add("acks/s", r.Messages/r.Seconds)
		s.add("all-rss-MB", m.totalMemory())
	}
	s.report(b, "written/payload", "acks/s", "all-rss-MB")
	m.stop(syscall.SIGKILL, m.names...)
}

var fullLoadUnits = []string{"acks/s", "p99-ms", "written/payload", "all-rss-MB", "freed-MB", "compacted-MB", "fetched-MB", "foreign-%"}

// fullLoad publishes to all topics through n1 and n2 for the duration measureWindow, and adds the
// results to s. It also records how many bytes n3 has freed, compacted and fetched. These numbers
// show whether the work that a benchmark is meant to measure really happened during that time.
func (m *bench) fullLoad(s sample) {
	written, before := m.written(), m.storage("n3")
	w := m.run(pubLoad{measureTopics, 128, func(i int) (string, string) { return m.names[i%2], measureTopic(i) }}, 0, measureWindow)
	if w.acks == 0 {
		m.b.Fatalf("no message was acknowledged in %s", measureWindow)
	}
	s.add("written/payload", float64(m.written()-written)/float64(w.acks*m.size))
	s.add("acks/s", float64(w.acks)/w.seconds)
	s.add("p99-ms", w.percentile(99))
	s.add("all-rss-MB", m.totalMemory())
	s.add("foreign-%", w.foreign)
	after := m.storage("n3")
	s.add("freed-MB", float64(after.FreedBytes-before.FreedBytes)/1e6)
	s.add("compacted-MB", float64(after.CompactedBytes-before.CompactedBytes)/1e6)
	s.add("fetched-MB", float64(after.FetchedBytes-before.FetchedBytes)/1e6)
}

// written returns the number of bytes that all programs together have written to the nodes' disk,
// or 0 if that is unknown. It uses the disk's counter, because the kernel's counters per process
// are too high: for each small write they count a whole unit of the page cache (a folio).
func (m *bench) written() int64 {
	var dir unix.Stat_t
	if err := unix.Stat(m.dir, &dir); err != nil {
		m.b.Fatal(err)
	}
	stat, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(uint64(dir.Dev)), unix.Minor(uint64(dir.Dev))))
	var sectors int64
	if fields := strings.Fields(string(stat)); len(fields) > 6 {
		sectors, _ = strconv.ParseInt(fields[6], 10, 64)
	}
	return sectors * 512
}

func (m *bench) fillMB(n int) time.Duration {
	return m.fillFrom(n*1e6/m.size, 128, m.names...)
}

// limitTopics sets the retention, in bytes, of the topics that makeTopics has created.
func (m *bench) limitTopics(bytes int) {
	for i := range measureTopics {
		m.putTopic(measureTopic(i), fmt.Sprintf(`{"retention": {"bytes": %d}}`, bytes))
	}
}

// putTopic gives a topic a spec, which is in JSON.
func (m *bench) putTopic(name, spec string) {
	req, err := http.NewRequest(http.MethodPut, m.nodeURL("n1", "/v1/topics/"+name), strings.NewReader(spec))
	if err != nil {
		m.b.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := httpClient.Do(req)
	if err != nil {
		m.b.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		m.b.Fatalf("set the spec of %s: %s", name, resp.Status)
	}
}

// load is a publisher that runs in the background.
type load struct {
	cancel func()
	wg     sync.WaitGroup
}

// stop ends the publisher, and waits for it.
func (l *load) stop() {
	l.cancel()
	l.wg.Wait()
}

// trickle starts a background load that publishes 16 messages to topic, waits for their
// acknowledgements, and repeats. That is about a hundredth of the full load.
func (m *bench) trickle(topic string) *load {
	c, err := m.dial("n1", topic)
	if err != nil {
		m.b.Fatal(err)
	}
	l := &load{cancel: func() { c.conn.Close() }}
	l.wg.Go(func() {
		for c.send(16) == nil {
			for range 16 {
				if c.acked() != nil {
					return
				}
			}
		}
	})
	return l
}

// rebuild erases a node, and returns the time from its start until it is a ready voter.
func (m *bench) rebuild(node string) time.Duration {
	m.startErased(node)
	began := clock.Mono()
	eventually(m.b, 5*time.Minute, node+" is rebuilt", func() error {
		if !m.isRebuilt(node) {
			return errors.New("it is not ready")
		}
		return nil
	})
	return clock.Mono() - began
}

func (m *bench) startErased(node string) {
	m.stop(syscall.SIGTERM, node)
	m.erase(node)
	m.start(node)
}

func (m *bench) isRebuilt(node string) bool {
	if !answersOK(m.nodeURL(node, "/readyz")) {
		return false
	}
	status, err := m.nodeStatus(node)
	return err == nil && status.Replacement == nil
}
