package group

import (
	"slices"
	"sync"

	"github.com/wiber/wiber/topics"
)

// Watch is a callback for notifications. Its lock ensures that the callback is not called after End
// has returned.
type Watch struct {
	mu   sync.Mutex
	wake func()
}

// NewWatch returns a Watch that calls wake.
func NewWatch(wake func()) *Watch { return &Watch{wake: wake} }

// Call calls the callback, unless the watch has ended.
func (w *Watch) Call() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.wake != nil {
		w.wake()
	}
}

// End ends the watch. It waits for a running callback.
func (w *Watch) End() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wake = nil
}

// Watch calls wake when a stream of the shard has new messages.
func (g *Replica) Watch(s topics.Stream, wake func()) (stop func()) {
	w := NewWatch(wake)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watches[s] = append(g.watches[s], w)
	return func() {
		w.End()
		g.mu.Lock()
		defer g.mu.Unlock()
		left := slices.DeleteFunc(g.watches[s], func(x *Watch) bool { return x == w })
		if len(left) == 0 {
			delete(g.watches, s)
		} else {
			g.watches[s] = left
		}
	}
}

// notifyWatchersLocked notifies the watchers of the streams in which messages were stored.
func (g *Replica) notifyWatchersLocked(outcomes []topics.Outcome) {
	if len(g.watches) == 0 {
		return
	}
	written := make(map[topics.Stream]bool)
	for i := range outcomes {
		o := &outcomes[i]
		s := topics.Stream{UID: o.UID, Partition: o.Partition}
		if o.Code != topics.OK || o.Duplicate || written[s] {
			continue
		}
		written[s] = true
		for _, w := range g.watches[s] {
			g.laterLocked(w.Call)
		}
	}
}

// notifyDeletedLocked notifies the watchers of all streams of deleted topics.
func (g *Replica) notifyDeletedLocked(uids []uint64) {
	for s, watches := range g.watches {
		if slices.Contains(uids, s.UID) {
			for _, w := range watches {
				g.laterLocked(w.Call)
			}
		}
	}
}
