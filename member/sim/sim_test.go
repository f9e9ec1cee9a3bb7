package sim

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
)

// The simulation has a small heap and allocates quickly, so with the default GC setting it would
// spend much of its time on garbage collection. The padding, which takes no memory, keeps the heap
// from shrinking between seeds and being returned to the system.
func TestMain(m *testing.M) {
	padding := make([]byte, 64<<20)
	debug.SetGCPercent(300)
	m.Run()
	runtime.KeepAlive(padding)
}

// setting returns a number from the environment. WIBER_SIM_SEEDS is the number of seeds to run,
// WIBER_SIM_FIRST is the first seed, and WIBER_SIM_SECONDS is the duration of the faults. If
// WIBER_SIM_SEED is set, only that seed is run. With WIBER_SIM_SCALING=1, the nodes change in all
// seeds. With WIBER_SIM_COMPACTION=1, only the clients of the compacted topics send messages.
func setting(t *testing.T, name string, byDefault uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return byDefault
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%s: %v", name, text, err)
	}
	return n
}

// run runs the simulation with one seed. It also seeds crypto/rand, so that raft's election
// timeouts are repeatable.
func run(t *testing.T, o Options) (report Report, err error) {
	t.Helper()
	t.Run("", func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, o.Seed)
		report, err = Run(o)
	})
	return report, err
}

// TestSimSeeds runs the simulation with many seeds. All runs must pass, and each kind of fault and
// event must have occurred in at least one of them.
func TestSimSeeds(t *testing.T) {
	seeds := uint64(40)
	if testing.Short() {
		seeds = 1
	}
	first, seeds := setting(t, "WIBER_SIM_FIRST", 1), setting(t, "WIBER_SIM_SEEDS", seeds)
	if one := setting(t, "WIBER_SIM_SEED", 0); one != 0 {
		first, seeds = one, 1
	}
	seconds, scaling := setting(t, "WIBER_SIM_SECONDS", 30), setting(t, "WIBER_SIM_SCALING", 0) != 0
	again, compaction := "sim", setting(t, "WIBER_SIM_COMPACTION", 0) != 0
	if scaling {
		again = "sim-scaling"
	}
	if compaction {
		again = "sim-compaction"
	}
	var sum Report
	for seed := first; seed < first+seeds; seed++ {
		clients := plainClients
		if compaction {
			clients = keyedClients
		} else if seed%3 == 1 {
			clients = allClients
		}
		r, err := run(t, Options{Seed: seed, Nodes: nodesOf(seed), Duration: time.Duration(seconds) * time.Second, Scaling: scaling, clients: clients})
		sum.Add(r)
		if err != nil {
			t.Errorf("%v\n%s\nrun it again: make %s SEED=%d SECONDS=%d", err, r, again, seed, seconds)
		} else if testing.Verbose() {
			t.Logf("seed %d: %s trace=%s", seed, r, r.Trace)
		}
	}
	t.Logf("%d seeds: %s", seeds, sum)
	if seeds < 10 {
		return // too few seeds to expect every kind of event
	}
	expected := []string{
		"passes during faults", "cuts during a pass", "replays of compacted partitions", "replays without a dropped tombstone",
		"slow replays within keepTombstones", "reads of thinned compressed batches", "duplicates of removed messages",
		"crashes", "disk errors", "full disks", "erased folders", "damaged files found", "repaired segments", "rebuilt index files",
		"snapshots", "steps that free segments", "chunks copied by compaction", "completed moves", "raised feature levels",
	}
	others := []string{
		"acknowledgements", "catalogues behind their shards", "closed timestamps of leaders",
		"damaged replicas that stopped", "deleted topics", "dropped messages", "duplicates",
		"elections", "expired messages", "expired messages during a replacement",
		"flipped bits in files of running nodes", "flipped bits in files of running nodes during a replacement", "flipped bits in logs",
		"appends that waited for space", "recoveries from a shared full disk", "full disks during a replacement", "impossible numbers",
		"index files and checkpoints", "jumps of the cluster's time", "linearizable reads", "local reads",
		"logs without their last segments", "messages that fill the tables of ids", "new replicas of erased folders", "paused processes",
		"read-only nodes", "reads of subscribers", "refused backups", "refused messages with a known id or number",
		"refused reads of flipped bits", "replaced state files", "requests sent again", "restarts of publishers", "restored messages",
		"restored messages during a replacement", "session reads",
		"starts with many missing entries", "topics with more partitions", "torn tails of logs", "unknown outcomes",
		"wrong clocks at a start",
		"chunks fetched from others", "snapshots during a replacement",
		"repaired checkpoints",
		"acknowledged batches", "duplicate batches", "new epochs of batch producers", "wrapped sequence numbers", "cuts inside a batch",
		"rebalances", "commits of offsets", "consumers that left", "consumers that died", "heartbeats after a failover without a rebalance",
		"refusals to raise the feature level",
		"silenced shards", "segments held up by a group without a leader",
		"superseded moves", "growths of the cluster", "shrinks to one node", "replacements of a name",
		"removed nodes", "retired folders", "nodes started before their layout",
	}
	if !compaction {
		expected = append(expected, others...)
	}
	for _, what := range expected {
		if sum.Counts[what] == 0 {
			t.Errorf("no %s in %d seeds: the run proves nothing about them", what, seeds)
		}
	}
}

// Each planted bug is switched on in turn, and the simulation must find it.
func TestPlantedBugsAreFound(t *testing.T) {
	if testing.Short() {
		t.Skip("builds a second test program and simulates for a minute")
	}
	program := filepath.Join(t.TempDir(), "planted.test")
	if out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-tags", "planted", "-o", program, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	processors := make(chan struct{}, runtime.GOMAXPROCS(0)) // -parallel may be much higher
	for _, bug := range []string{
		planted.TruncateOnCRC,
		planted.AckBeforeFsync, planted.VoteNotPersisted, planted.ReadWithoutQuorum, planted.ForgedTerm, planted.QuiescedEarly,
		planted.DedupInMemory, planted.ClosedUnbound, planted.ClosedUnsynchronised, planted.TimeByStamps, planted.ChainWithoutMessages,
		planted.UncheckedStamps, planted.ForgottenKnown, planted.OlderCatalogue, planted.EpochsIgnored, planted.PartitionsIgnored,
		planted.AgeByTimestamps, planted.PartialCheckpoint, planted.RestoredForgotten,
		planted.StretchAcrossGap, planted.BatchersInMemory, planted.OnlyLastBatch, planted.GroupTermIgnored, planted.LevelIgnored,
		planted.AssignedBeforeSaved, planted.MembersNotLoaded,
		planted.ReusedAccepted, planted.StaleAccepted, planted.ErasedAccepted, planted.ForgedStart, planted.MovedIDs,
		planted.NoReserve, planted.ReadyWhenVoting,
		planted.FreedWhileLive, planted.FreedBeforeCheckpoint, planted.MergedWithoutCopy, planted.TransferFromApplied, planted.SnapshotNotSaved,
		planted.ShrinkOntoDead, planted.MovedBeforeSettled, planted.StaleTarget, planted.WrongFounders, planted.TailNotRewritten,
		planted.LostNodeAccepted,
		planted.CopyAtOldCursor, planted.PreviousPassFreed, planted.CursorNotSaved, planted.StaleCut,
		planted.WindowNotChecked, planted.TombstoneDroppedAtOnce, planted.LastBatchCleaned,
	} {
		t.Run(bug, func(t *testing.T) {
			t.Parallel()
			processors <- struct{}{}
			defer func() { <-processors }()
			cmd := exec.Command(program, "-test.v", "-test.run", "^TestPlantedBugIsFound$")
			cmd.Env = append(os.Environ(), "WIBER_PLANTED_BUG="+bug, "GOMAXPROCS=1")
			out, err := cmd.CombinedOutput()
			caught := regexp.MustCompile(bug + " is caught by seed [0-9]+: .*").Find(out)
			if err != nil || caught == nil {
				t.Fatalf("%v\n%s", err, out)
			}
			t.Logf("%s", caught)
		})
	}
}

// nodesOf returns the number of nodes for a seed. A tenth of the seeds get five nodes, another
// tenth get one node, and the rest get three.
func nodesOf(seed uint64) int {
	switch seed % 10 {
	case 3:
		return 5
	case 7:
		return 1
	}
	return 3
}

// TestSimRepeatsExactly checks that two runs with the same seed produce identical reports.
func TestSimRepeatsExactly(t *testing.T) {
	o := Options{Seed: 42, Duration: 10 * time.Second, clients: allClients}
	a, errA := run(t, o)
	b, errB := run(t, o)
	if !reflect.DeepEqual(a, b) || (errA == nil) != (errB == nil) {
		t.Fatalf("the same seed gave\n%+v, %v\nand\n%+v, %v", a, errA, b, errB)
	}
}
