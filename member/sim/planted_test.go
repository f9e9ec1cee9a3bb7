//go:build planted

package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
)

// firstSeed maps a bug to the seed that last caught it. To save time, the search for the bug begins
// at that seed, or at seed 1 if the bug is not listed. If the code has changed and the seed no
// longer catches the bug, the search continues with the other seeds.
var firstSeed = map[string]uint64{
	planted.AgeByTimestamps:       9,
	planted.ChainWithoutMessages:  27,
	planted.ClosedUnsynchronised:  20,
	planted.CopyAtOldCursor:       2,
	planted.EpochsIgnored:         2,
	planted.ErasedAccepted:        4,
	planted.ForgedStart:           9,
	planted.ForgedTerm:            9,
	planted.ForgottenKnown:        7,
	planted.FreedBeforeCheckpoint: 2,
	planted.GroupTermIgnored:      3,
	planted.LevelIgnored:          5,
	planted.MovedBeforeSettled:    6,
	planted.OlderCatalogue:        22,
	planted.PartitionsIgnored:     8,
	planted.PreviousPassFreed:     2,
	planted.ReadWithoutQuorum:     7,
	planted.ReadyWhenVoting:       4,
	planted.ShrinkOntoDead:        7,
	planted.StaleAccepted:         2,
	planted.StaleCut:              2,
	planted.StaleTarget:           3,
	planted.TimeByStamps:          2,
	planted.TruncateOnCRC:         4,
	planted.UncheckedStamps:       4,
	planted.WrongFounders:         15,
}

// symptom maps a bug to a text in the failure of the check that is meant for it. Other failures do
// not count. For a bug that is not listed, any failure counts.
var symptom = map[string]string{
	planted.LevelIgnored:       "support only level",
	planted.MovedBeforeSettled: "after a power failure",
	planted.ShrinkOntoDead:     "do not respond",
	planted.StaleTarget:        "the group was at target",
	planted.TailNotRewritten:   "a group without a leader",
	planted.WrongFounders:      "the chain hash",
}

// compactionSymptom is like symptom, for the bugs that need the clients of the compacted topics.
var compactionSymptom = map[string]string{
	planted.CopyAtOldCursor:        "already copied or removed",
	planted.CursorNotSaved:         "the state of the passes",
	planted.LastBatchCleaned:       "reach the end",
	planted.PreviousPassFreed:      "live messages cannot be read",
	planted.StaleCut:               "the size of the live batches",
	planted.TombstoneDroppedAtOnce: "within keepTombstones",
	planted.WindowNotChecked:       "the latest value",
}

// The simulation must find the planted bug within 40 seeds. This test exists only in the builds
// that TestPlantedBugsAreFound creates.
func TestPlantedBugIsFound(t *testing.T) {
	const seeds = 40
	want, clients := symptom[planted.Bug], plainClients
	if text, ok := compactionSymptom[planted.Bug]; ok {
		want, clients = text, keyedClients
	}
	runOne := func(t *testing.T, seed uint64) (Report, error) {
		return run(t, Options{Seed: seed, Duration: 30 * time.Second, clients: clients})
	}
	if planted.Bug == planted.LostNodeAccepted {
		runOne = runDisaster
	}
	first := max(firstSeed[planted.Bug], 1)
	for i := range uint64(seeds) {
		seed := 1 + (first-1+i)%seeds
		if _, err := runOne(t, seed); err != nil && strings.Contains(err.Error(), want) {
			t.Logf("%s is caught by seed %d: %v", planted.Bug, seed, err)
			return
		}
	}
	t.Fatalf("%s is not caught within %d seeds", planted.Bug, seeds)
}
