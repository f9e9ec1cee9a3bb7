package topics

import (
	"fmt"
	"runtime"
	"testing"
)

// fill creates n topics, and publishes a message to each.
func (g *group) fill(n int) {
	g.t.Helper()
	const per = 1000
	from := ForwardingSession{1, 1}
	message := makeBatch(g.t, 1, "x")
	for i := 0; i < n; i += per {
		var creates, publishes []Request
		for k := i; k < i+per; k++ {
			name := fmt.Sprintf("sensors.%07d.temperature", k*7919%10_000_000)
			creates = append(creates, NewPut(TopicChange{Name: name, Spec: DefaultSpec, SetAnnotations: true, Annotations: publishAnnotations}))
		}
		for _, r := range g.catalogue(creates...) {
			publishes = append(publishes, NewPublish(Publish{UID: r.UID, Batch: message}, 0, 0))
		}
		next, _ := g.broker.NextSequence(from)
		if _, nack := g.send(from, next, publishes...); nack != nil {
			g.t.Fatal(*nack)
		}
		g.step()
		g.log.segments[1], g.log.entries = nil, nil // drop the log, so that its memory is not measured
	}
}

// BenchmarkManyTopics measures the memory used by topics with one message each. It also times two
// operations that delay publishes, because they hold a lock that publishes need. One is listing a
// page of topics after topics were created. The other is taking a checkpoint that contains the new
// topics.
func BenchmarkManyTopics(b *testing.B) {
	for _, n := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprintf("topics=%d", n), func(b *testing.B) {
			var list, catalogue, shard measured
			heap := func() uint64 {
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				return m.HeapAlloc
			}
			perTopic := 0.0
			for b.Loop() {
				g := newGroup(b)
				before := heap()
				g.fill(n)
				g.broker.Unload(1)
				list.run(b, func() { g.cat.Topics("sensors.5", 256) })
				catalogue.run(b, func() { g.cat.Checkpoint() })
				shard.run(b, func() { g.broker.Checkpoint() })
				perTopic += float64(heap()-before) / float64(n)
				runtime.KeepAlive(g)
			}
			b.ReportMetric(perTopic/float64(b.N), "B/topic")
			b.ReportMetric(float64(list.took.Microseconds())/float64(b.N), "page-us")
			b.ReportMetric(float64(catalogue.took.Microseconds())/float64(b.N), "catalogue-checkpoint-us")
			b.ReportMetric(float64(shard.took.Microseconds())/float64(b.N), "shard-checkpoint-us")
		})
	}
}
