package bench

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Result is the outcome of a run.
type Result struct {
	Messages          int64   `json:"messages"`
	Seconds           float64 `json:"seconds"`
	MessagesPerSecond float64 `json:"messagesPerSecond"`
	MBPerSecond       float64 `json:"mbPerSecond"` // counts only payload; 1 MB is a million bytes
	LatencyMs         Latency `json:"latencyMs"`
	// ServerCPUMicrosPerMessage is the processor time that all nodes together used per message, in
	// microseconds. It is nil if that time is unknown.
	ServerCPUMicrosPerMessage *float64 `json:"serverCpuMicrosPerMessage"`
	Topic                     string   `json:"topic"` // the topic, or a pattern for several topics
}

// Latency contains percentiles in milliseconds.
type Latency struct {
	P50  float64 `json:"p50"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p999"`
	Max  float64 `json:"max"`
}

const maxLatency = 24 * time.Hour

// meter counts messages and their latencies. It may be used concurrently, and locks once per batch.
type meter struct {
	mu       sync.Mutex
	micros   *hdrhistogram.Histogram
	messages int64
	bytes    int64
}

func newMeter() *meter { return &meter{micros: hdrhistogram.New(1, maxLatency.Microseconds(), 3)} }

// add counts messages that were completed at the time now. bytes is the total size of their
// payloads, and spans has the times from which their latencies are measured.
func (m *meter) add(now time.Duration, bytes int, spans ...span) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bytes += int64(bytes)
	for _, s := range spans {
		m.messages += int64(s.count)
		if s.step == 0 {
			m.recordLocked(now-s.first, s.count)
			continue
		}
		for i := range s.count {
			m.recordLocked(now-s.at(i), 1)
		}
	}
}

func (m *meter) recordLocked(d time.Duration, count int) {
	if count > 0 {
		_ = m.micros.RecordValues(min(max(d, 0), maxLatency).Microseconds(), int64(count)) // cannot fail: d is clamped to the histogram's range
	}
}

func (m *meter) count() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.messages
}

func (m *meter) result(elapsed time.Duration) Result {
	m.mu.Lock()
	defer m.mu.Unlock()
	ms := func(percent float64) float64 { return float64(m.micros.ValueAtQuantile(percent)) / 1000 }
	return Result{
		Messages:          m.messages,
		Seconds:           elapsed.Seconds(),
		MessagesPerSecond: float64(m.messages) / elapsed.Seconds(),
		MBPerSecond:       float64(m.bytes) / 1e6 / elapsed.Seconds(),
		LatencyMs:         Latency{P50: ms(50), P99: ms(99), P999: ms(99.9), Max: ms(100)},
	}
}
