package supervise_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/internal/supervise"
)

// world is a model of everything around Step: machines with their controllers and stores, and the
// processes of three or four nodes. It runs in one goroutine on a virtual clock, and its seed determines the
// whole run.
type world struct {
	now    time.Duration
	random *rand.Rand
	agenda []appointment // sorted by time

	machines  []*machine
	processes []*process // those that have not exited
	lastPID   int
	// data has the nodes whose folders exist.
	data      map[string]bool
	catalogue catalogue

	// inject, if it is not nil, chooses the fault for each effect.
	inject func(*world, supervise.Effect) fault
	bug    *plantedBug
	// forced is set while the user accepts the loss of the quorum.
	forced bool

	// broken is the first violation of an invariant. It ends the run.
	broken *violation
	trace  []traceLine
}

type appointment struct {
	at time.Duration
	do func()
}

type traceLine struct {
	at   time.Duration
	who  string
	what any
}

// fault is what goes wrong with an effect.
type fault string

const (
	noFault     fault = ""
	crashBefore fault = "crash before"
	crashAfter  fault = "crash after"
	failure     fault = "failure of"
)

var nodeIDs = []string{"n1", "n2", "n3"}

// newWorld returns a world with one machine for all nodes, or with one for each. Their controllers
// are running and have no cluster.
func newWorld(seed uint64, machines int) *world {
	w := &world{random: rand.New(rand.NewPCG(seed, 0)), data: map[string]bool{}}
	for i := range machines {
		w.machines = append(w.machines, newMachine(w, fmt.Sprintf("10.0.0.%d", i+1)))
	}
	w.found()
	if machines > 1 {
		w.exchangeRegularly()
	}
	return w
}

// fork returns an independent copy of a world with one machine, in which no task, request or exit
// is in progress. All copies run alike.
func (w *world) fork() *world {
	c := &world{now: w.now, random: rand.New(rand.NewPCG(2, 0)), lastPID: w.lastPID, data: maps.Clone(w.data), catalogue: w.catalogue, bug: w.bug, broken: w.broken}
	for _, p := range w.processes {
		q := *p
		q.onExit = nil
		c.processes = append(c.processes, &q)
	}
	old := w.machines[0]
	m := newMachine(c, old.host)
	c.machines, m.disk = []*machine{m}, old.disk.clone()
	if old.cluster != nil {
		m.cluster = old.cluster.Clone()
		for _, p := range c.processes {
			m.watch(p)
		}
		m.step(supervise.Tick{})
	}
	return c
}

// machineOf returns the machine on which a node belongs.
func (w *world) machineOf(node string) *machine {
	return w.machines[slices.Index(allIDs, node)%len(w.machines)]
}

func (w *world) time() supervise.Time {
	return supervise.Time{Wall: time.Unix(1_800_000_000, 0).Add(w.now), Mono: w.now}
}

// moment returns a random duration of up to most.
func (w *world) moment(most time.Duration) time.Duration {
	return 1 + time.Duration(w.random.Int64N(int64(most)))
}

func (w *world) after(d time.Duration, do func()) {
	i := len(w.agenda)
	for i > 0 && w.agenda[i-1].at > w.now+d {
		i--
	}
	w.agenda = slices.Insert(w.agenda, i, appointment{w.now + d, do})
}

// runUntil runs the world until done returns true. It returns false if an invariant is violated, or
// if that takes longer than limit.
func (w *world) runUntil(limit time.Duration, done func() bool) bool {
	for end := w.now + limit; w.broken == nil && !done(); {
		if len(w.agenda) == 0 || w.agenda[0].at > end {
			w.now = end
			return false
		}
		next := w.agenda[0]
		w.agenda, w.now = w.agenda[1:], next.at
		next.do()
	}
	return w.broken == nil
}

func (w *world) runFor(d time.Duration) { w.runUntil(d, func() bool { return false }) }

// await is like runUntil, but a run in which the condition never holds has ended in a wrong state.
func (w *world) await(what string, done func() bool) {
	if !w.runUntil(3*time.Minute, done) {
		w.violate(sameEnd, "timed out waiting for %s; the state is %s", what, w.outcome())
	}
}

func (w *world) note(who string, what any) { w.trace = append(w.trace, traceLine{w.now, who, what}) }

// history returns the end of the trace, without repetitions.
func (w *world) history() string {
	var lines []string
	var previous string
	for _, l := range w.trace {
		text := fmt.Sprint(l.what)
		if e, ok := l.what.(supervise.Record); ok {
			text = e.Event.InvolvedObject.Name + " " + e.Event.Reason + ": " + e.Event.Message
		}
		if text != previous {
			lines = append(lines, fmt.Sprintf("%10.3fs %-8s %s", l.at.Seconds(), l.who, text))
		}
		previous = text
	}
	return strings.Join(lines[max(0, len(lines)-60):], "\n")
}
