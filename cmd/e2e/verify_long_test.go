//go:build long

package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/wiber/wiber/member/sim/planted"
)

// The correct build passes with each seed. The flag -parallel says how many run at a time.
func TestVerifySeeds(t *testing.T) {
	first, seconds := setting("WIBER_VERIFY_FIRST", 1), setting("WIBER_VERIFY_SECONDS", 60)
	for i := range setting("WIBER_VERIFY_SEEDS", 4) {
		seed := strconv.Itoa(first + i)
		t.Run("seed="+seed, func(t *testing.T) {
			t.Parallel()
			v := startVerify(t, verifyCommand(wiberctl, t.TempDir(), "--seed", seed, "--duration", fmt.Sprint(seconds, "s")))()
			v.mustPass(t)
			fmt.Printf("seed=%s acknowledged=%d unknown=%d suppressed=%d faults=%d unchecked=%q\n", seed, v.Counts.Acknowledged, v.Counts.Unknown, v.Counts.Suppressed, v.Counts.Faults, v.Unchecked)
		})
	}
}

// Each planted bug is found within three seeds, under its property, by the play that is meant for it.
func TestVerifyFindsPlantedBugs(t *testing.T) {
	program := filepath.Join(t.TempDir(), "wiberctl")
	if out, err := exec.Command("go", "build", "-ldflags=-w", "-tags", "planted", "-o", program, "github.com/wiber/wiber/cmd/wiberctl").CombinedOutput(); err != nil {
		t.Fatalf("build with planted bugs: %v\n%s", err, out)
	}
	for _, c := range []struct{ bug, property, play string }{
		{planted.NoRedial, "stuck", "kill"}, // first, because it takes the longest
		{planted.BatchersInMemory, "lost", "restart-all"},
		{planted.OnlyLastBatch, "duplicate", "lost-responses"},
		{planted.DedupInMemory, "duplicate", "restart-all"},
		{planted.TimeoutAsRefusal, "phantom", "slow-disks"},
		{planted.FollowsIgnored, "order", "refused-batches"},
		{planted.FollowerSkipsBatch, "diverged", "quiet"},
		{planted.ReadWithoutQuorum, "stale", "stale-leader"},
		{planted.ResumeSkipsOne, "delivery", "restart-all"},
		{planted.CommitBeforeSaved, "commit", "leader-returns-last"},
		{planted.AckBeforeFsync, "crash", "leader-returns-last"},
		{planted.TombstoneDroppedAtOnce, "compaction", "quiet"},
		{planted.CursorNotSaved, "stuck", "restart-all"},
	} {
		t.Run(c.bug, func(t *testing.T) {
			t.Parallel()
			var v *verdict
			// One performance is usually enough. The later runs have several, for a slow machine.
			for i, duration := range []string{"1s", "20s", "60s"} {
				seed := i + 1
				cmd := verifyCommand(program, t.TempDir(), "--seed", strconv.Itoa(seed), "--plays", c.play, "--duration", duration)
				cmd.Env = append(cmd.Env, "WIBER_PLANTED_BUG="+c.bug)
				v = startVerify(t, cmd)()
				for _, p := range v.Properties {
					if p.Name == c.property && p.Violations > 0 && v.status == 1 {
						fmt.Printf("%s: seed %d, %s\n", c.bug, seed, v.Reason)
						return
					}
				}
			}
			t.Errorf("three seeds found no violation of %s; the last one: %s", c.property, v)
		})
	}
}
