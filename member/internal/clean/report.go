package clean

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/topics"
)

// Counters has the metrics of a Cleaner.
type Counters struct {
	ReadBytes, CopiedBytes uint64
	// Overdue is for how long the oldest unfinished pass has been due, or 0.
	Overdue time.Duration
}

// report is the part of a Cleaner that other goroutines read.
type report struct {
	read, copied atomic.Uint64

	mu  sync.Mutex // guards due
	due map[topics.Stream]duePass
}

// duePass is a pass that is due or running.
type duePass struct {
	since   time.Duration
	problem string
}

// Counters returns what this process has cleaned, and how far it is behind.
func (c *Cleaner) Counters() Counters {
	n, now := Counters{ReadBytes: c.read.Load(), CopiedBytes: c.copied.Load()}, c.o.Mono()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, pass := range c.due {
		n.Overdue = max(n.Overdue, now-pass.since)
	}
	return n
}

// Problem returns what has stopped a partition's current pass, or "". Only the leader knows it.
func (r *report) Problem(s topics.Stream) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.due[s].problem
}

// setDue records that a pass is due, and that nothing stops it.
func (r *report) setDue(s topics.Stream, now time.Duration) { r.setProblem(s, "", now) }

// setProblem records what stops a pass, and reports whether that has changed.
func (r *report) setProblem(s topics.Stream, problem string, now time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	pass, ok := r.due[s]
	if !ok {
		pass.since = now
	}
	if r.due == nil {
		r.due = map[topics.Stream]duePass{}
	}
	r.due[s] = duePass{pass.since, problem}
	return problem != pass.problem
}

// clear records that no pass is due.
func (r *report) clear(s topics.Stream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.due, s)
}
