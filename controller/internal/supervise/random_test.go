package supervise_test

import (
	"math/rand/v2"
	"testing"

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
		switch random.IntN(8) {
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
		}
		checkpoint(u)
	}
	u = anyone()
	u.delete(random.IntN(2) == 0)
	checkpoint(u)
}

func TestThreeControllersSurviveRandomFaults(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		var outcomes []string
		w := newWorld(seed, 3)
		playRandomly(w, seed, func(u user) { u.settle(); outcomes = append(outcomes, w.outcome()) })
		if w.broken != nil {
			t.Fatalf("seed %d without faults: %s", seed, w.report())
		}

		w = newWorld(seed, 3)
		left := 4 // faults until the next checkpoint
		w.inject = func(_ *world, e supervise.Effect) fault {
			if faults := faultsOf(e, true); left > 0 && w.random.IntN(20) == 0 {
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
