package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// "make measure-storage BENCH=Cleaning" runs the benchmarks of compacted topics.

var (
	overwriteSeconds = setting("WIBER_MEASURE_SECONDS", 600)
	cleanedKeys      = setting("WIBER_MEASURE_KEYS", 1_000_000)
)

const compactSpec = `{"compaction": {"policy": "Compact"}}`

// BenchmarkStorageCleaningOverwrite overwrites a million random keys of 1 KiB at full speed, once for
// ten minutes. It compares the rate with that of a topic whose retention keeps as much.
func BenchmarkStorageCleaningOverwrite(b *testing.B) {
	describeMachine(b, b.TempDir())
	s, d := sample{}, time.Duration(overwriteSeconds)*time.Second
	for i := 0; b.Loop(); i++ {
		if i > 0 {
			continue
		}
		plain := newStorageBench(b)
		plain.limitTopics(cleanedKeys * plain.size)
		plain.publishKeys(min(d, 3*measureWindow), 0) // warm up until segments have their full size and are reused
		base := plain.publishKeys(min(d, time.Minute), 0)
		plain.discard()

		m := newStorageBench(b)
		m.putTopic(measureTopic(0), compactSpec)
		written := m.written()
		disk := m.watchPeak(func(node string) float64 { size, _ := m.diskUse(node); return float64(size) / 1e6 })
		r := m.publishKeys(d, 0)
		s.add("peak-disk-MB", disk())
		payload := r.Messages * float64(m.size)
		s.add("acks/s", r.rate())
		s.add("uncompacted-acks/s", base.rate())
		s.add("of-uncompacted-%", 100*r.rate()/base.rate())
		s.add("written/payload", float64(m.written()-written)/payload)
		s.add("copied/payload", m.sumMetric("wiber_cleaner_copied_bytes_total")/payload)
		s.add("all-rss-MB", m.totalMemory())
		m.discard()
	}
	s.report(b, "acks/s", "uncompacted-acks/s", "of-uncompacted-%", "peak-disk-MB", "written/payload", "copied/payload", "all-rss-MB")
}

// BenchmarkStorageCleaningIdle measures the first pass over two million records of 128 bytes with a
// million random keys, from the change of the policy. The nodes restart before that, so that memory
// left over from publishing does not hide what the pass needs.
func BenchmarkStorageCleaningIdle(b *testing.B) {
	describeMachine(b, b.TempDir())
	s := sample{}
	for b.Loop() {
		m := newBench(b, nil)
		m.size = 128
		m.makeTopics()
		for left := 2 * cleanedKeys; left > 0; {
			left -= int(m.publishKeys(time.Second, left).Messages)
		}
		m.stop(syscall.SIGTERM, m.names...)
		for _, node := range m.names {
			m.start(node)
		}
		m.ready(m.names...)
		wait(10 * time.Second) // the leadership of the shards moves back to the preferred nodes
		before := map[string]float64{}
		for _, node := range m.names {
			before[node], _ = m.memory(node)
		}
		more := m.watchPeak(func(node string) float64 { rss, _ := m.memory(node); return rss - before[node] })
		began := clock.Mono()
		m.putTopic(measureTopic(0), compactSpec)
		for m.sumMetric("wiber_cleaner_copied_bytes_total") == 0 || m.sumMetric("wiber_cleaner_overdue_seconds") > 0 {
			if wait(100 * time.Millisecond); clock.Mono()-began > 20*time.Minute {
				b.Fatal("the pass has not ended")
			}
		}
		s.add("cleaned-s", (clock.Mono() - began).Seconds())
		s.add("more-rss-MB", more())
		s.add("read-MB", m.sumMetric("wiber_cleaner_read_bytes_total")/1e6)
		s.add("copied-MB", m.sumMetric("wiber_cleaner_copied_bytes_total")/1e6)
		m.discard()
	}
	s.report(b, "cleaned-s", "more-rss-MB", "read-MB", "copied-MB")
}

// published is the result of "wiberctl bench pub".
type published struct{ Messages, Seconds float64 }

func (p published) rate() float64 { return p.Messages / p.Seconds }

// publishKeys publishes messages with random keys to the first topic. A rate of 0 means no limit.
func (m *bench) publishKeys(d time.Duration, rate int) (result published) {
	out := m.cluster.run("bench", "pub", "--nodes", strings.Join(m.addresses(m.names...), ","), "--topic", measureTopic(0), "--size", strconv.Itoa(m.size),
		"--keys", strconv.Itoa(cleanedKeys), "--rate", strconv.Itoa(rate), "--duration", d.String(), "-o", "json")
	if err := json.Unmarshal([]byte(out), &result); err != nil {
		m.b.Fatalf("%v: %s", err, out)
	}
	return result
}

// discard kills the nodes and removes their data.
func (m *bench) discard() {
	m.stop(syscall.SIGKILL, m.names...)
	for _, node := range m.names {
		m.erase(node)
	}
}

// watchPeak measures each node ten times a second, until the returned function is called. That
// function returns the highest value.
func (m *bench) watchPeak(measure func(node string) float64) (stop func() float64) {
	ctx, cancel := context.WithCancel(m.b.Context())
	var watcher sync.WaitGroup
	peak := 0.0
	watcher.Go(func() {
		for ; ctx.Err() == nil; wait(100 * time.Millisecond) {
			for _, node := range m.names {
				peak = max(peak, measure(node))
			}
		}
	})
	return func() float64 {
		cancel()
		watcher.Wait()
		return peak
	}
}

// sumMetric returns the sum of a metric without labels over all nodes.
func (m *bench) sumMetric(name string) (sum float64) {
	line := regexp.MustCompile(fmt.Sprintf(`(?m)^%s (\S+)$`, name))
	for _, node := range m.names {
		resp, err := httpClient.Get(m.nodeURL(node, "/metrics"))
		if err != nil {
			m.b.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		found := line.FindSubmatch(text)
		if found == nil {
			m.b.Fatalf("%s reports no %s: %v", node, name, err)
		}
		value, _ := strconv.ParseFloat(string(found[1]), 64)
		sum += value
	}
	return sum
}
