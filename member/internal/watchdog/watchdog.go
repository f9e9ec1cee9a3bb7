// Package watchdog finds the loops of a node that have work but make no progress. It only reports
// them: the controller or Kubernetes restarts the node.
//
// A loop marks the beginning and the end of each step. Between steps it waits for work, a peer or
// disk space, which may take any time. The package keeps these invariants, each with a test of the
// same name:
//
//	IdleLoopNeverHangs   only a loop that is inside a step can hang
//	SlowDiskIsNoHang     waiting for the disk does not count, unless one call takes the whole timeout
//	PauseIsNoHang        time is counted in checks, so a process that was suspended has lost none
//
// The package shares no lock with the code that it watches. Start reading at Watchdog.Check.
package watchdog

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Interval is the time between two calls of Check.
const Interval = 500 * time.Millisecond

// Watchdog watches the loops of one node. The zero value is ready to use, and all methods may be
// called concurrently.
type Watchdog struct {
	disk disk
	hang atomic.Pointer[string] // the result of the last Check

	mu    sync.Mutex // guards loops, and their fields that Check owns
	loops []*Loop
}

// Loop counts the steps of one goroutine, which alone may call its methods.
type Loop struct {
	name  string
	waits Calls
	// replays is set if every completed call of the disk counts as a step.
	replays bool
	// state is odd during a step, and differs for each step.
	state atomic.Uint64

	// Owned by Check.
	seen    uint64        // the state at the last check
	stuck   time.Duration // how long the state has been the same
	excused time.Duration // the part of stuck in which the loop may have waited for the disk
}

// Loop adds a loop. The name appears in reports, as in "the raft loop". waits are the calls of the
// disk that a step may have to wait for.
func (w *Watchdog) Loop(name string, waits Calls) *Loop {
	return w.add(&Loop{name: name, waits: waits})
}

// Start adds a loop for the start of a node. It makes progress whenever it reads or writes a file.
func (w *Watchdog) Start() *Loop {
	return w.add(&Loop{name: "the start", waits: Reads | Writes, replays: true})
}

func (w *Watchdog) add(l *Loop) *Loop {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.loops = append(w.loops, l)
	return l
}

// Begin marks the beginning of a step, and the end of the previous one if End was not called.
func (l *Loop) Begin() { l.state.Store((l.state.Load() + 1) | 1) }

// End marks the end of a step, if one has begun.
func (l *Loop) End() { l.state.Store((l.state.Load() + 1) &^ 1) }

// Do runs step between Begin and End.
func (l *Loop) Do(step func() error) error {
	l.Begin()
	defer l.End()
	return step()
}

// Check must be called once per Interval; missed calls must not be made up for. It returns which
// loops have made no progress for timeout, or "" if there are none or timeout is 0.
func (w *Watchdog) Check(timeout time.Duration) string {
	disk := w.disk.check()
	var hung []string
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.loops {
		if l.check(disk, timeout) && timeout > 0 {
			hung = append(hung, l.name)
		}
	}
	hang := describe(hung, timeout)
	if call := disk.oldest(Reads | Writes); hang != "" && call != nil && call.age >= timeout {
		hang += fmt.Sprintf("; the disk has not completed a %s of %s", call.op, call.path)
	}
	w.hang.Store(&hang)
	return hang
}

// check reports whether the loop hangs.
func (l *Loop) check(disk diskState, timeout time.Duration) bool {
	state := l.state.Load()
	if l.replays {
		state += 2 * disk.completed
	}
	if state != l.seen || state%2 == 0 {
		l.seen, l.stuck, l.excused = state, 0, 0
		return false
	}
	l.stuck += Interval
	call := disk.oldest(l.waits)
	if call != nil {
		l.excused += Interval
	}
	return l.stuck-l.excused >= timeout || l.stuck >= timeout && call != nil && call.age >= timeout
}

// Hang returns the result of the last Check. It never waits.
func (w *Watchdog) Hang() string {
	if hang := w.hang.Load(); hang != nil {
		return *hang
	}
	return ""
}

// describe names the first few loops. All apply loops may hang at once, and there can be a thousand.
func describe(loops []string, timeout time.Duration) string {
	const most = 3
	if len(loops) == 0 {
		return ""
	}
	if len(loops) > most {
		loops = append(loops[:most], fmt.Sprintf("%d more", len(loops)-most))
	}
	return fmt.Sprintf("no progress for %v in %s", timeout, strings.Join(loops, ", "))
}
