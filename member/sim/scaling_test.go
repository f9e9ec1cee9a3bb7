package sim

import (
	"testing"
	"testing/cryptotest"
	"time"
)

// Without faults, each change of the nodes ends quickly, and the last one ends for good.
func TestMovesEndWithoutFaults(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	s := &rebuildStory{world: newWorld(Options{Seed: 1, Nodes: 1}), t: t}
	s.calm = true
	s.await("messages are stored", func() bool { return s.report.Counts["acknowledgements"] > 20 })
	for _, size := range []int{3, 5, 3, 1} {
		for len(s.nodes) < size {
			s.addNode().start()
		}
		began := s.now
		s.scaling.want(s.nodes[len(s.nodes)-size:]) // the oldest nodes leave
		s.await("the move is complete", func() bool { return s.scaling.wish == nil && s.moves.done() })
		if took := s.now - began; took > 2*time.Second {
			t.Errorf("the change to %d nodes took %v", size, took)
		}
		s.await("all nodes have the same state", s.checks.atRest)
		for _, n := range s.wanted() {
			s.checks.knowsSynced(n)
		}
	}
	s.work.stopped = true
	s.await("the clients have finished, and the removed nodes have exited", s.atRest)
	s.checks.final()
	if s.moves.remain(2 * time.Second); s.checks.violation != nil {
		t.Fatal(s.checks.violation)
	}
}
