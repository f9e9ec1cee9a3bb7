package member

import (
	"cmp"
	"context"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/timesvc/latency"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/server"
)

// loadLoop samples the node's counters once a second. The node's load is computed from how much the
// counters have changed in the last ten seconds. It is reported in /v1/status, and logged every ten
// seconds.

const (
	sampleEvery   = time.Second
	windowSamples = 10
)

// sample contains the node's counters at one time.
type sample struct {
	at     time.Duration // on the monotonic clock
	cpu    time.Duration // processor time used
	work   server.Work
	syncs  latency.Snapshot
	stored uint64 // messages stored in all shards, excluding those replayed at startup
}

// loadLoop samples the counters until ctx ends.
func (n *node) loadLoop(ctx context.Context, e *Engine, srv *server.Server) {
	ticker := n.clock.NewTicker(cmp.Or(n.o.sampleEvery, sampleEvery))
	defer ticker.Stop()
	var samples []sample
	folder := folderSize{dir: n.dir}
	var disk diskUse
	for i := 0; ; i++ {
		if len(samples) > windowSamples {
			samples = append(samples[:0], samples[1:]...)
		}
		now := sample{at: n.clock.Mono(), cpu: cpuTime(), work: srv.Work(), syncs: e.log.SyncTimes(),
			stored: e.storedSinceStart()}
		samples = append(samples, now)
		if i > 0 {
			l := now.load(samples[0])
			l.MemoryBytes = residentBytes()
			free, err := n.folder.fs.Free(n.dir)
			l.DiskBytes = folder.sample(free)
			if err == nil {
				l.DiskFreeBytes = &free
				l.DiskFullSeconds = int64(disk.add(freeSpace{now.at, free}).Seconds())
			}
			n.load.Store(l)
		}
		if i > 0 && i%windowSamples == 0 {
			// Unlike other log calls, this one puts the values in the message, so that the line
			// fits a narrow terminal.
			if line := now.describe(samples[0]); line != "" {
				n.log.Info(line)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
	}
}

// withMessageBytes returns a copy of a sampled load, which may be nil, with the current size of the
// messages. A sample would miss those that were just published.
func withMessageBytes(sampled *nodestatus.Load, e *Engine) *nodestatus.Load {
	if sampled == nil {
		return nil
	}
	l := *sampled
	l.MessageBytes = e.messageBytes()
	return &l
}

// load returns the load since an earlier sample.
func (s sample) load(before sample) *nodestatus.Load {
	took := (s.at - before.at).Seconds()
	published := s.work.Published.Since(before.work.Published)
	l := &nodestatus.Load{
		Seconds: int(math.Round(took)), Clients: s.work.Clients, Subscriptions: s.work.Subscriptions,
		MessagesPerSecond: round(float64(published.Count())/took, 1),
		PublishMicros:     percentiles(published), SyncMicros: percentiles(s.syncs.Since(before.syncs)),
	}
	if s.cpu > 0 {
		cpu := round((s.cpu-before.cpu).Seconds()/took, 3)
		l.CPU = &cpu
	}
	return l
}

func round(v float64, digits int) float64 {
	scale := math.Pow10(digits)
	return math.Round(v*scale) / scale
}

func percentiles(s latency.Snapshot) *nodestatus.Percentiles {
	if s.Count() == 0 {
		return nil
	}
	return &nodestatus.Percentiles{P50: s.Quantile(0.5).Microseconds(), P99: s.Quantile(0.99).Microseconds(), P999: s.Quantile(0.999).Microseconds()}
}

// residentBytes returns the size of this process's resident memory, or 0 if it is unknown, as on
// macOS.
func residentBytes() uint64 {
	b, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	fields := strings.Fields(string(b)) // the first two fields are the total and the resident size, in pages
	if len(fields) < 2 {
		return 0
	}
	pages, _ := strconv.ParseUint(fields[1], 10, 64)
	return pages * uint64(os.Getpagesize())
}
