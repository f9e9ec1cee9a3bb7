//go:build planted

package sim

import (
	"testing"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
)

// firstSeed has the seed that last caught a bug, unless that was seed 1. The search begins there
// only to save time: after a change of the code, it may have to continue with other seeds.
var firstSeed = map[string]uint64{}

// The simulation must find the planted bug within 40 seeds. This test exists only in the builds
// that TestPlantedBugsAreFound creates.
func TestPlantedBugIsFound(t *testing.T) {
	const seeds = 40
	first := max(firstSeed[planted.Bug], 1)
	for i := range uint64(seeds) {
		seed := 1 + (first-1+i)%seeds
		if _, err := run(t, Options{Seed: seed, Duration: 30 * time.Second}); err != nil {
			t.Logf("%s is caught by seed %d: %v", planted.Bug, seed, err)
			return
		}
	}
	t.Fatalf("%s is not caught within %d seeds", planted.Bug, seeds)
}
