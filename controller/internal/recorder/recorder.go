// Package recorder keeps the history of clusters in the controller's store: events, and the number
// of messages per second. It does not decide which events occur, and sends no requests to nodes.
//
// Invariants:
//   - Recording never waits for the disk (TestBurstOfEventsIsWrittenTogether).
//   - A repeated event increases the count of the earlier one, also after a restart of the
//     controller (TestEqualEventsAreCountedFor10Minutes).
//   - A message is counted once, although several nodes report it (TestThroughput).
//
// Start reading at Recorder.Record and Throughput.Take.
package recorder

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

const (
	// An event that repeats within eventWindow of its last occurrence increments the count of the
	// existing event instead of creating a new one.
	eventWindow = 10 * time.Minute
	// eventDelay is how long events are collected before they are written, so that a burst needs
	// only one fsync.
	eventDelay = 50 * time.Millisecond
	// maxPending limits how many events wait in memory to be written. The limit matters while the
	// disk accepts no writes.
	maxPending = store.EventsPerCluster
)

// Recorder writes events to the store. It is safe for concurrent use. Record only queues an event,
// so it never waits for the disk. Run writes the queued events in batches. Code that reads events
// from the store must call Flush first. If a controller is killed, it loses the events that it
// recorded during the last eventDelay.
type Recorder struct {
	store *store.Store
	clock timesvc.Clock
	log   *slog.Logger
	wakec chan struct{} // tells Run that there is an event to write

	flushMu sync.Mutex // held during a flush; taken before mu

	mu      sync.Mutex // never held across I/O
	recent  map[eventKey]*recentEvent
	pending []eventKey // keys of the events that wait to be written, in order, each at most once
	lost    int        // number of events dropped because of maxPending
	counts  map[eventKind]uint64
}

// recentEvent is an event whose count may still increase.
type recentEvent struct {
	v1alpha1.Event
	pending bool
}

// eventKind is the key of the event counters.
type eventKind struct {
	eventType v1alpha1.EventType
	reason    string
}

// eventKey holds the fields that decide whether an event is a repeat of an earlier one.
type eventKey struct {
	cluster, kind, name, reason, message, source string
}

func eventKeyOf(e *v1alpha1.Event) eventKey {
	return eventKey{e.Namespace, e.InvolvedObject.Kind, e.InvolvedObject.Name, e.Reason, e.Message, e.Source.Component}
}

// New returns a Recorder that writes to st.
func New(st *store.Store, clock timesvc.Clock, log *slog.Logger) *Recorder {
	return &Recorder{store: st, clock: clock, log: log, wakec: make(chan struct{}, 1), recent: map[eventKey]*recentEvent{}, counts: map[eventKind]uint64{}}
}

// Load reads the recent events that an earlier controller stored. If one of them occurs again, its
// count is then increased, and no new event is created.
func (r *Recorder) Load() error {
	events, _, err := r.store.Events("")
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range events {
		if e := events[i]; r.clock.Now().Sub(e.LastTimestamp.Time) < eventWindow {
			r.recent[eventKeyOf(&e)] = &recentEvent{Event: e}
		}
	}
	return nil
}

// Record queues e to be written, and sets its timestamps and its count. If e repeats a recent
// event, that event is updated and queued instead.
func (r *Recorder) Record(e v1alpha1.Event) {
	now := v1alpha1.MicroTime{Time: r.clock.Now()}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[eventKind{e.EventType, e.Reason}]++
	h := eventKeyOf(&e)
	known := r.recent[h]
	if known == nil || !known.pending {
		if len(r.pending) >= maxPending {
			r.lost++
			return
		}
		r.pending = append(r.pending, h)
	}
	if known != nil && now.Sub(known.LastTimestamp.Time) < eventWindow {
		known.Count++
		known.LastTimestamp, known.pending = now, true
	} else {
		e.Count = 1
		e.FirstTimestamp = now
		e.LastTimestamp = now
		r.recent[h] = &recentEvent{e, true}
	}
	select {
	case r.wakec <- struct{}{}:
	default:
	}
}

// Run writes events until ctx ends. Events recorded after that are written only by Flush.
func (r *Recorder) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wakec:
		}
		timer := r.clock.NewTimer(eventDelay)
		select {
		case <-ctx.Done():
		case <-timer.C():
		}
		timer.Stop()
		r.Flush()
	}
}

// Flush writes pending events. If that fails, they remain pending, and the write is retried when the
// next event is recorded.
func (r *Recorder) Flush() {
	r.flushMu.Lock()
	defer r.flushMu.Unlock()
	events := r.take()
	if len(events) == 0 {
		return
	}
	err := r.store.PutEvents(events)
	if err != nil {
		r.log.Error("cannot write events", "err", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var again []eventKey
	for _, e := range events {
		known := r.recent[eventKeyOf(e)]
		switch {
		case err == nil && known.FirstTimestamp == e.FirstTimestamp:
			known.ObjectMeta, known.InvolvedObject = e.ObjectMeta, e.InvolvedObject
		case err != nil && !known.pending:
			known.pending = true
			again = append(again, eventKeyOf(e))
		}
	}
	r.pending = append(again, r.pending...)
	for h, e := range r.recent {
		if !e.pending && r.clock.Now().Sub(e.LastTimestamp.Time) >= eventWindow {
			delete(r.recent, h)
		}
	}
}

// take returns copies of the pending events, and marks the originals as no longer pending.
func (r *Recorder) take() []*v1alpha1.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lost > 0 {
		r.log.Error("events were lost", "reason", "cannot write to the state folder", "count", r.lost)
		r.lost = 0
	}
	var events []*v1alpha1.Event
	for _, h := range r.pending {
		e := r.recent[h]
		e.pending = false
		events = append(events, e.Clone())
	}
	r.pending = nil
	return events
}

// Metrics returns the event counts since the controller started, sorted by reason and type.
func (r *Recorder) Metrics() []apiserver.EventMetrics {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []apiserver.EventMetrics
	for kind, n := range r.counts {
		all = append(all, apiserver.EventMetrics{Type: kind.eventType, Reason: kind.reason, Events: n})
	}
	slices.SortFunc(all, func(a, b apiserver.EventMetrics) int {
		return cmp.Or(cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.Type, b.Type))
	})
	return all
}
