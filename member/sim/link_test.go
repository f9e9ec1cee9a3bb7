package sim

import (
	"fmt"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/wiber/wiber/raftnode"
)

// Two of three nodes cannot reach each other for half a minute. A few seconds after the link
// breaks, all three must know the leader of every group and answer their clients, and leadership
// must no longer change. When the link works again, every group returns to its preferred leader.
func TestClusterWorksWithABrokenLink(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates minutes")
	}
	const (
		settled = 5 * time.Second // the time that the cluster may take to recover after the link is cut
		lasts   = 30 * time.Second
	)
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seed)
			w := newWorld(Options{Seed: seed, Shards: 4})
			w.calm = true
			a, b := 1+seed%3, 1+(seed+1)%3
			cut := 10 * time.Second
			w.until(cut, func() bool { return false })
			w.net.Cut(a, b)
			w.net.Cut(b, a)
			var longest time.Duration // the longest time that a node had no leader or a publish had no answer
			since := map[any]time.Duration{}
			waits := func(what any, waiting bool) {
				if !waiting {
					delete(since, what)
				} else if from, ok := since[what]; ok {
					longest = max(longest, w.now-from)
				} else {
					since[what] = w.now
				}
			}
			elections := 0
			for w.now < cut+lasts {
				w.until(w.now+50*time.Millisecond, func() bool { return false })
				for _, n := range w.nodes {
					for _, g := range n.engine.Status() {
						waits([2]uint64{n.id, uint64(g.Group)}, g.Leader == 0)
					}
				}
				for _, p := range w.work.publishers {
					for _, m := range p.messages[p.first:] {
						waits(m, !m.acked && !m.abandoned)
					}
				}
				if w.now < cut+settled {
					elections = w.report.Counts["elections"]
				}
			}
			t.Logf("n%d-n%d is cut: the longest wait took %v", a, b, longest)
			if longest > settled {
				t.Errorf("a node was without a leader, or a publish without an answer, for %v", longest)
			}
			if w.report.Counts["elections"] != elections {
				t.Errorf("%d leaders were elected after the first %v", w.report.Counts["elections"]-elections, settled)
			}
			w.net.HealAll()
			w.until(w.now+10*time.Second, func() bool { return false })
			for _, g := range w.nodes[0].engine.Status() {
				if want := 1 + uint64(g.Group)%3; g.Leader != want {
					t.Errorf("%s is led by n%d after the link is back, want n%d", raftnode.GroupID(g.Group).Name(), g.Leader, want)
				}
			}
			if w.checks.violation != nil {
				t.Error(w.checks.violation)
			}
		})
	}
}
