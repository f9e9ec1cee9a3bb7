package supervise_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/internal/supervise"
)

// playRandomly gives random commands to the controllers of three machines. The commands depend only
// on the seed. checkpoint is called after each, and must let the cluster settle.
func playRandomly(w *world, seed uint64, checkpoint func(user)) {
	random := rand.New(rand.NewPCG(seed, 1))
	anyone := func() user { return user{w, w.machines[random.IntN(len(w.machines))]} }
	u := anyone()
	u.create()
	checkpoint(u)
	for i := 0; i < 5 && w.broken == nil; i++ {
		node := nodeIDs[random.IntN(len(nodeIDs))]
		u, local := anyone(), user{w, w.machineOf(node)}
		switch random.IntN(9) {
		case 0:
			local.kill(node)
		case 1:
			local.crashNode(node)
		case 2:
			local.hold(node, 0)
			checkpoint(local)
			local.start(node)
		case 3:
			u.restart(node)
		case 4:
			u.stop(node)
			checkpoint(u)
			anyone().start(node)
		case 5:
			u.stop(nodeIDs...)
			checkpoint(u)
			anyone().start(nodeIDs...)
		case 6:
			u.setDedupIDs(1000 + i)
		case 7:
			u.awaitExit(u.hang(node))
		case 8:
			u.restartAll()
		}
		checkpoint(u)
	}
	u = anyone()
	u.delete(random.IntN(2) == 0)
	checkpoint(u)
}

func TestThreeControllersSurviveRandomFaults(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		var outcomes []string
		w := newWorld(seed, 3)
		playRandomly(w, seed, func(u user) { u.settle(); outcomes = append(outcomes, w.outcome()) })
		if w.broken != nil {
			t.Fatalf("seed %d without faults: %s", seed, w.report())
		}

		w = newWorld(seed, 3)
		left := 4 // faults until the next checkpoint
		w.inject = func(_ *world, e supervise.Effect) fault {
			if faults := faultsOf(e); left > 0 && w.random.IntN(20) == 0 {
				left--
				return faults[w.random.IntN(len(faults))]
			}
			return noFault
		}
		playRandomly(w, seed, func(u user) {
			u.awaitOutcome(outcomes[0])
			outcomes, left = outcomes[1:], 4
		})
		if w.broken != nil {
			t.Fatalf("seed %d: %s", seed, w.report())
		}
	}
}

// interfere gives a random command and does not wait for it.
func (u user) interfere() {
	node := nodeIDs[u.random.IntN(len(nodeIDs))]
	force := u.random.IntN(3) == 0
	var r supervise.Request
	switch u.random.IntN(8) {
	case 0:
		r = &supervise.Kill{Node: node, Signal: syscall.SIGKILL, Hold: force}
	case 1:
		r = &supervise.Kill{Node: node, Signal: syscall.SIGTERM, Hold: true, For: u.moment(time.Second)}
	case 2:
		r = &supervise.Restart{Node: node, Force: force}
	case 3:
		r = &supervise.StopNodes{Nodes: []string{node}, Check: true, Force: force}
	case 4:
		r = &supervise.StartNodes{Nodes: []string{node}}
	case 5:
		u.setDedupIDs(1000 + u.random.IntN(3))
	case 6:
		u.crashNode(node)
	case 7:
		if u.processOf(node) != nil {
			u.hang(node)
		}
	}
	if r != nil && u.at.cluster != nil {
		u.note("user", fmt.Sprintf("%T for %s at %s", r, node, u.at.host))
		u.at.submit(r, func(error) {})
	}
}

// Commands that overlap have no single right outcome, and those on several machines may cost the
// quorum. But each must get a reply, and the cluster must recover.
func TestOverlappingCommandsEndAndTheClusterRecovers(t *testing.T) {
	t.Parallel()
	for seed := range uint64(16) {
		w := newWorld(seed, 1+2*int(seed%2))
		u := user{w, w.machines[0]}
		running(u)
		w.forced = true
		w.inject = func(_ *world, e supervise.Effect) fault {
			if faults := faultsOf(e); w.random.IntN(60) == 0 {
				return faults[w.random.IntN(len(faults))]
			}
			return noFault
		}
		for range 10 {
			user{w, w.machines[w.random.IntN(len(w.machines))]}.interfere()
			w.runFor(w.moment(100 * time.Millisecond))
		}
		w.inject = nil
		w.await("all replies", func() bool {
			return !slices.ContainsFunc(w.machines, func(m *machine) bool { return len(m.waiting) > 0 })
		})
		w.runFor(10 * time.Second) // the copies are merged, and nodes that hang are ended
		for _, id := range nodeIDs {
			user{w, w.machineOf(id)}.start(id)
			w.forced = true
			w.runFor(100 * time.Millisecond)
		}
		w.await("all nodes to run", func() bool { return w.settled() && strings.HasPrefix(w.outcome(), allRunning) })
		if w.broken != nil {
			t.Errorf("seed %d: %s", seed, w.report())
		}
	}
}

// The controller of a removed node's machine stays a peer here, as one does that still has the cluster.
func TestThreeControllersScaleDespiteRandomFaults(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		w := newWorld(seed, 3)
		running(user{w, w.machines[0]})
		left := 0
		w.inject = func(_ *world, e supervise.Effect) fault {
			if faults := faultsOf(e); left > 0 && w.random.IntN(20) == 0 {
				left--
				return faults[w.random.IntN(len(faults))]
			}
			return noFault
		}
		for _, step := range []struct{ nodes, want string }{
			{"n1 n2 n3 n4", allRunning + ", n4 Running"},
			{"n2", "Ready, n1, n2 Running, n3, n4"},
			{"n1 n3", "Ready, n1 Running, n2, n3 Running, n4"},
		} {
			u := user{w, w.machines[w.random.IntN(len(w.machines))]}
			left = 4
			u.scale(strings.Fields(step.nodes)...)
			u.awaitOutcome(step.want)
		}
		if w.broken != nil {
			t.Fatalf("seed %d: %s", seed, w.report())
		}
	}
}
