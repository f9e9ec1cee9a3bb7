package supervise_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/manifests/v1alpha1"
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
	n1Stopped  = "Ready, n1 Stopped, n2 Running, n3 Running"
	n1Held     = "NotReady, n1 Stopped held, n2 Running, n3 Running"
	purged     = "no cluster, n1 without data, n2 without data, n3 without data"
)

func nothing(user) {}

func running(u user) { u.create(); u.settle() }

// duringStart gives a command as soon as n1 has a new process. Faults hit only that start.
func duringStart(command func(user)) func(user) {
	return func(u user) {
		u.crashNode("n1")
		u.awaitProcess("n1")
		u.inject = nil
		command(u)
	}
}

func (u user) setToken(token string) {
	u.edit(func(cl *v1alpha1.Cluster) { cl.SetAnnotation(v1alpha1.AnnotationRestartedAt, token) })
}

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
	{"node hangs", running, func(u user) { u.awaitExit(u.hang("n1")) }, allRunning},
	{"stop of a node that hangs", running, func(u user) { u.hang("n1"); u.stop("n1") }, n1Stopped},
	{"stop", running, func(u user) { u.stop("n1") }, n1Stopped},
	{"stop all", running, func(u user) { u.stop(nodeIDs...) }, allStopped},
	{"adopt", user.startByHand, user.create, allRunning},
	{"restart after adoption", func(u user) { u.startByHand(); running(u) }, func(u user) { u.restart("n1") }, allRunning},
	{"new settings", running, func(u user) { u.setDedupIDs(1000) }, allRunning + ", revision 2"},
	{"rollout restart", running, user.restartAll, allRunning + ", revision 2"},
	{"undo", running, func(u user) {
		good := u.at.disk.cluster.Spec.DedupIDs
		u.setDedupIDs(fatalDedupIDs)
		u.await("a crash loop", func() bool {
			return slices.ContainsFunc(nodeIDs, func(id string) bool { return u.at.disk.records[id].Failures > 1 })
		})
		u.undo(good)
	}, allRunning + ", revision 3"},
	{"undo after one node", func(u user) {
		running(u)
		p := u.processOf("n1")
		u.restartAll()
		u.awaitExit(p)
		u.awaitProcess("n1")
	}, func(u user) { u.setToken("") }, allRunning + ", revision 3"},
	{"add a node", running, func(u user) { u.scale(allIDs...) }, allRunning + ", n4 Running"},
	{"remove two nodes", running, func(u user) { u.scale("n1") }, "Ready, n1 Running, n2, n3"},
	{"replace a dead node", func(u user) { running(u); u.hold("n1", 0); u.settle() }, func(u user) { u.scale("n2", "n3", "n4") },
		"Ready, n1, n2 Running, n3 Running, n4 Running"},
	{"a leaving node crashes", running, func(u user) { u.crashNode("n2"); u.crashNode("n3"); u.scale("n1") }, "Ready, n1 Running, n2, n3"},
	{"scale a stopped cluster", func(u user) { running(u); u.stop(nodeIDs...); u.settle() }, func(u user) { u.forced = false; u.scale("n4") },
		"Ready, n1, n2, n3, n4 Running"},
	{"nodes changed by hand", func(u user) { running(u); u.scale("n1", "n2"); u.awaitOutcome("Ready, n1 Running, n2 Running, n3") },
		func(u user) { u.scaleByHand(nodeIDs...); u.spawn("n3", u.at.disk.cluster, 0) }, "LayoutDiffers, n1 Running, n2 Running, n3 Running unlisted"},
	{"shutdown", running, user.shutDown, shutDown},
	{"delete", running, func(u user) { u.delete(false) }, "no cluster, n1, n2, n3"},
	{"purge", running, func(u user) { u.delete(true) }, purged},
	{"hold during the start", running, duringStart(func(u user) { u.hold("n1", 0) }), n1Held},
	{"stop during the start", running, duringStart(func(u user) { u.stop(nodeIDs...) }), allStopped},
	{"shutdown during the start", running, duringStart(user.shutDown), shutDown},
	{"purge during the start", running, duringStart(func(u user) { u.delete(true) }), purged},
	{"new settings during the start", running, duringStart(func(u user) { u.setDedupIDs(1000) }), allRunning + ", revision 2"},
}

// run plays the scenario in a copy of the world in which before has run, and checks its outcome.
func (s scenario) run(before *world, inject func(*world, supervise.Effect) fault) *world {
	w := before.fork()
	w.inject = inject
	u := user{w, w.machines[0]}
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
	u.runFor(300 * time.Millisecond)
	if got := u.outcome(); got != want || !u.settled() {
		u.violate(sameEnd, "the state has changed from %s to %s", want, got)
	}
}

// explore runs the scenario without faults to list its effects, and then with every fault at every
// effect. It returns the first world in which an invariant was violated, or nil.
func (s scenario) explore(bug *plantedBug) (w *world, runs int) {
	before := newWorld(1, 1)
	before.bug = bug
	s.before(user{before, before.machines[0]})
	before.await("the end of all tasks", func() bool { return before.machines[0].tasks == 0 })

	list := faultList{seen: map[string]bool{}}
	w = s.run(before, list.add)
	for i, faults := range list.faults {
		for _, f := range faults {
			if w.broken != nil {
				return w, runs
			}
			runs++
			seen := 0
			w = s.run(before, func(*world, supervise.Effect) fault {
				if seen++; seen == i+1 {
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

// faultsOf returns the faults that an effect can have.
func faultsOf(e supervise.Effect) []fault {
	if isEffect[supervise.Reply](e) {
		return []fault{crashBefore, crashAfter}
	}
	return []fault{crashBefore, crashAfter, failure}
}

// faultList lists the faults of a run's effects. It leaves out a crash that leaves the same store
// and processes as an earlier one, and the failure of a question that has already been asked in the
// same situation.
type faultList struct {
	faults  [][]fault // for each effect
	changes int       // the effects so far that were no questions
	seen    map[string]bool
}

func (l *faultList) add(w *world, e supervise.Effect) fault {
	var faults []fault
	try := func(f fault, what string) {
		if key := fmt.Sprint(what, l.changes, w.situation()); !l.seen[key] && slices.Contains(faultsOf(e), f) {
			l.seen[key], faults = true, append(faults, f)
		}
	}
	try(crashBefore, "crash")
	node := questionAbout(e)
	if node == "" {
		l.changes++
	}
	try(failure, fmt.Sprintf("%T %s", e, node))
	try(crashAfter, "crash")
	l.faults = append(l.faults, faults)
	return noFault
}

// questionAbout returns the node of an effect that changes nothing, or "" for other effects.
func questionAbout(e supervise.Effect) string {
	switch e := e.(type) {
	case supervise.Locate:
		return e.Node
	case supervise.Search:
		return e.Spec.ID
	case supervise.Probe:
		return e.Spec.ID
	}
	return ""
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
	running(u)
	u.crashNode("n1")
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
