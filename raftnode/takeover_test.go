package raftnode

import (
	"slices"
	"testing"
	"time"
)

// Node 3 takes over at each step of a move from {1, 2} to {1, 2, 3}: as a stranger, a learner, in a
// joint configuration, and as a voter. The other nodes crash for good.
func TestTakeOver(t *testing.T) {
	for step, reached := 0, false; !reached; step++ {
		m := newMover(t, options{nodes: 2, seed: 1, wal: true}, 4)
		m.untilLeader(0).propose(0, "before")
		m.untilDone("before")
		n, steps := m.node(3), 0
		m.conf = func(on *node, _ string) {
			if on == n {
				steps++
			}
		}
		m.aim(1, 2, 3)
		m.until(5*time.Second, "the step", func() bool { return steps >= step || m.done() })
		reached = m.done()
		n.checkpoint()
		for _, n := range m.nodes[:3] {
			n.crash()
		}
		m.aim()

		n.start()
		kept := n.host.Status()[0].Last
		saved := n.saved[0]
		takeover := Takeover{ID: 3, Term: 100, Conf: saved.conf, Applied: saved.applied, Data: []byte("data"), Last: 30}
		for range 2 {
			if err := TakeOver(n.disk.(*walDisk).w, 0, takeover); err != nil {
				t.Fatal(err)
			}
		}
		n.crash()
		m.chosen[0] = m.chosen[0][:min(kept, uint64(len(m.chosen[0])))]
		m.imposed = takeover.Last
		n.start()
		m.wantConf(0, []uint64{3}, nil)
		if s := n.host.Status()[0]; s.Term != 101 || s.Last != 31 || !m.cluster.done["data"] {
			t.Fatalf("step %d: %+v", step, s)
		}
		if kept > 0 && !slices.ContainsFunc(m.chosen[0], func(e chosen) bool { return e.data == "before" }) {
			t.Fatalf("step %d: an entry is lost", step)
		}
		m.reach(3, 4)
	}
}
