package e2e

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"
)

// BenchmarkMeasureTopics creates 100,000 topics with one message in each. The environment variable
// WIBER_MEASURE_TOPICS can set a different number. The benchmark then measures the latency of
// publishes, both with and without other clients that create and list topics. Finally, it measures
// how long elections and restarts of nodes take.
func BenchmarkMeasureTopics(b *testing.B) {
	n := 100_000
	if s := os.Getenv("WIBER_MEASURE_TOPICS"); s != "" {
		n, _ = strconv.Atoi(s)
	}
	m := newBench(b, nil)
	describeMachine(b, m.dir)
	m.makeTopics()
	began, cpu := clock.Mono(), m.cpu()
	m.createTopics("many", n)
	m.caughtUp(m.names...)
	fmt.Printf("\n%s: %d topics were created in %s, with %s of processor time\n", b.Name(), n,
		(clock.Mono() - began).Round(100*time.Millisecond), (m.cpu() - cpu).Round(100*time.Millisecond))
	full := sample{}
	for _, node := range m.names {
		rss, peak := m.memory(node)
		full.add("rss-MB", rss)
		full.add("peak-MB", peak)
	}
	full.report(b, "rss-MB", "peak-MB")
	leader := m.leader(measureTopic(0))
	load := pubLoad{1, 1, func(int) (string, string) { return leader, measureTopic(0) }}
	for _, busy := range []bool{false, true} {
		b.Run(fmt.Sprintf("publish/listing=%t", busy), func(b *testing.B) {
			s := sample{}
			for i := 0; b.Loop(); i++ {
				stop := func() {}
				if busy {
					stop = m.createAndList(leader, fmt.Sprintf("more%d", i))
				}
				w := m.run(load, measureWarmUp, measureWindow)
				stop()
				s.add("p50-ms", w.percentile(50))
				s.add("p99-ms", w.percentile(99))
				s.add("max-ms", w.percentile(100))
				s.add("foreign-%", w.foreign)
			}
			s.report(b, "p50-ms", "p99-ms", "max-ms", "foreign-%")
		})
	}
	b.Run("election", func(b *testing.B) {
		s := sample{}
		for b.Loop() {
			s.add("gap-ms", m.electionGap(measureTopic(0)).Seconds()*1000)
		}
		s.report(b, "gap-ms")
	})
	m.benchRestarts(b)
	m.stop(syscall.SIGTERM, m.names...)
}

// electionGap kills the leader of a topic, and returns the time until another node acknowledges a
// message.
func (m *bench) electionGap(topic string) time.Duration {
	leader := m.leader(topic)
	began := clock.Mono()
	m.stop(syscall.SIGKILL, leader)
	m.publishTimes(topic, 1, m.others(leader)...)
	gap := clock.Mono() - began
	m.start(leader)
	m.ready(m.names...)
	m.caughtUp(m.names...)
	return gap
}

// createTopics creates topics by publishing a message to each.
func (m *bench) createTopics(name string, n int) {
	m.b.Helper()
	const clients, flight = 6, 64
	m.each(clients, func(i int) error {
		c, err := m.dial(m.names[i%len(m.names)], "")
		if err != nil {
			return err
		}
		defer c.conn.Close()
		for k := i; k < n; {
			var requests []byte
			sent := 0
			for ; sent < flight && k < n; k += clients {
				requests = fmt.Appendf(requests, "PUBN %s-%07d 1\nx\n", name, k)
				sent++
			}
			if _, err := c.conn.Write(requests); err != nil {
				return err
			}
			for range sent {
				if err := c.acked(); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// createAndList creates 100 topics a second, and lists all topics once a second, until stop is
// called.
func (m *bench) createAndList(node, name string) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	every := func(d time.Duration, topic string, do func(c *lean, i int) error) {
		c, err := m.dial(node, topic)
		if err != nil {
			m.b.Fatal(err)
		}
		wg.Go(func() {
			defer c.conn.Close()
			ticker := clock.NewTicker(d)
			defer ticker.Stop()
			for i := 0; ; i++ {
				if err := do(c, i); err != nil {
					m.b.Error(err)
					return
				}
				select {
				case <-ticker.C():
				case <-done:
					return
				}
			}
		})
	}
	every(10*time.Millisecond, "", func(c *lean, i int) error {
		if _, err := fmt.Fprintf(c.conn, "PUBN %s-%d 1\nx\n", name, i); err != nil {
			return err
		}
		return c.acked()
	})
	every(time.Second, "", func(c *lean, _ int) error {
		if _, err := c.conn.Write([]byte("TOPICS\n")); err != nil {
			return err
		}
		for {
			line, err := c.in.ReadSlice('\n')
			if err != nil || bytes.HasPrefix(line, []byte("+END")) {
				return err
			}
		}
	})
	return func() { close(done); wg.Wait() }
}
