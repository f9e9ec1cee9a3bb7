//go:build planted

package sim

import (
	"testing"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
)

// The simulation must find the planted bug within 40 seeds. This test exists only in the builds
// that TestPlantedBugsAreFound creates.
func TestPlantedBugIsFound(t *testing.T) {
	const seeds = 40
	for seed := uint64(1); seed <= seeds; seed++ {
		if _, err := run(t, Options{Seed: seed, Duration: 30 * time.Second}); err != nil {
			t.Logf("%s is caught by seed %d: %v", planted.Bug, seed, err)
			return
		}
	}
	t.Fatalf("%s is not caught within %d seeds", planted.Bug, seeds)
}
