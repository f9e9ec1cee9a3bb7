package supervise_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/internal/supervise"
)

// scenario is what a user does on one machine. Faults are injected only after before.
type scenario struct {
	name         string
	before, play func(user)
	want         string // see world.outcome
}

const (
	allRunning = "Ready, n1 Running, n2 Running, n3 Running"
	allStopped = "Stopped, n1 Stopped, n2 Stopped, n3 Stopped"
	shutDown   = "shut down, n1 Pending, n2 Pending, n3 Pending"
	n1Held     = "NotReady, n1 Stopped held, n2 Running, n3 Running"
	purged     = "no cluster, n1 without data, n2 without data, n3 without data"
)

func nothing(user) {}

func running(u user) { u.create(); u.settle() }

func n1Crashed(u user) { running(u); u.crashNode("n1") }

var scenarios = []scenario{
	{"start", nothing, user.create, allRunning},
	{"kill", running, func(u user) { u.kill("n1") }, allRunning},
	{"node crashes", running, func(u user) { u.crashNode("n1") }, allRunning},
	{"hold", running, func(u user) { u.hold("n1", 0) }, n1Held},
	{"hold expires", running, func(u user) {
		u.hold("n1", 300*time.Millisecond)
		u.await("the end of the hold", func() bool { return u.at.disk.holds["n1"] == nil })
	}, allRunning},
	{"start after hold", func(u user) { running(u); u.hold("n1", 0) }, func(u user) { u.start("n1") }, allRunning},
	{"restart", running, func(u user) { u.restart("n1") }, allRunning},
	{"restart while another node hangs", running, func(u user) {
		p := u.hang("n2")
		u.tryRestart("n1")
		p.hung = false
	}, allRunning},
	{"stop", running, func(u user) { u.stop("n1") }, "Ready, n1 Stopped, n2 Running, n3 Running"},
	{"stop all", running, func(u user) { u.stop(nodeIDs...) }, allStopped},
	{"adopt", user.startByHand, user.create, allRunning},
	{"restart after adoption", func(u user) { u.startByHand(); running(u) }, func(u user) { u.restart("n1") }, allRunning},
	{"new settings", running, func(u user) { u.setDedupIDs(1000) }, allRunning},
	{"shutdown", running, user.shutDown, shutDown},
	{"delete", running, func(u user) { u.delete(false) }, "no cluster, n1, n2, n3"},
	{"purge", running, func(u user) { u.delete(true) }, purged},
	{"hold during the start", n1Crashed, func(u user) { u.awaitProcess("n1"); u.hold("n1", 0) }, n1Held},
	{"stop during the start", n1Crashed, func(u user) { u.awaitProcess("n1"); u.stop(nodeIDs...) }, allStopped},
	{"shutdown during the start", n1Crashed, func(u user) { u.awaitProcess("n1"); u.shutDown() }, shutDown},
	{"purge during the start", n1Crashed, func(u user) { u.awaitProcess("n1"); u.delete(true) }, purged},
	{"new settings during the start", n1Crashed, func(u user) { u.awaitProcess("n1"); u.setDedupIDs(1000) }, allRunning},
}

// run plays the scenario in a new world, and checks its outcome.
func (s scenario) run(bug *plantedBug, inject func(int, supervise.Effect) fault) *world {
	w := newWorld(1, 1)
	w.bug = bug
	u := user{w, w.machines[0]}
	s.before(u)
	w.inject = inject
	s.play(u)
	u.finish(s.want)
	return w
}

func (u user) awaitOutcome(want string) {
	u.await(want, func() bool { return u.settled() && u.outcome() == want })
}

// finish waits for the outcome, and checks that it lasts without further faults.
func (u user) finish(want string) {
	u.awaitOutcome(want)
	u.inject = nil
	u.runFor(1100 * time.Millisecond)
	if got := u.outcome(); got != want || !u.settled() {
		u.violate(sameEnd, "the state has changed from %s to %s", want, got)
	}
}

// explore runs the scenario without faults to list its effects, and then with every fault at every
// effect. It returns the first world in which an invariant was violated, or nil.
func (s scenario) explore(bug *plantedBug) (w *world, runs int) {
	var effects []supervise.Effect
	w = s.run(bug, func(_ int, e supervise.Effect) fault { effects = append(effects, e); return noFault })
	for i, e := range effects {
		for _, f := range faultsOf(e) {
			if w.broken != nil {
				return w, runs
			}
			runs++
			w = s.run(bug, func(number int, _ supervise.Effect) fault {
				if number == i+1 {
					return f
				}
				return noFault
			})
		}
	}
	if w.broken != nil {
		return w, runs
	}
	return nil, runs
}

// faultsOf returns the faults that make a difference for an effect.
func faultsOf(e supervise.Effect) []fault {
	switch e.(type) {
	case supervise.Locate, supervise.Search, supervise.Probe, supervise.Observe, supervise.Prepare:
		return []fault{crashAfter, failure} // it changes nothing, so a crash before it is the same
	case supervise.Reply:
		return []fault{crashBefore, crashAfter}
	}
	return []fault{crashBefore, crashAfter, failure}
}

func (w *world) report() string {
	return fmt.Sprintf("violated: %s\n%s\n%s", w.broken.invariant, w.broken.detail, w.history())
}

func TestScenariosSurviveAFaultAtEveryEffect(t *testing.T) {
	t.Parallel()
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			w, runs := s.explore(nil)
			if w != nil {
				t.Fatal(w.report())
			}
			if runs == 0 {
				t.Fatal("the scenario has no effects")
			}
			t.Logf("%d runs", runs)
		})
	}
}

func TestDeletionWaitsAMinuteForAProcessThatNeverResponds(t *testing.T) {
	t.Parallel()
	w := newWorld(1, 1)
	u := user{w, w.machines[0]}
	n1Crashed(u)
	u.awaitProcess("n1")
	u.hang("n1")
	u.at.crash()
	u.delete(false)
	if w.runFor(59 * time.Second); w.broken != nil || u.at.disk.cluster == nil {
		t.Fatalf("the deletion has not waited:\n%s", w.history())
	}
	w.runFor(5 * time.Second)
	if u.at.disk.cluster != nil || !strings.Contains(w.history(), "cannot adopt the process that writes to its log") {
		t.Fatalf("the deletion has not ended with a warning:\n%s", w.history())
	}
}
