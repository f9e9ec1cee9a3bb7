package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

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

// recorder writes events to the store. Its method record only queues an event, so it never waits
// for the disk. The method run writes the queued events in batches. Code that reads events from the
// store must call flush first. If a controller is killed, it loses the events that it recorded
// during the last eventDelay.
type recorder struct {
	store *store.Store
	clock timesvc.Clock
	log   *slog.Logger
	wakec chan struct{} // tells run that there is an event to write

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

func newRecorder(st *store.Store, clock timesvc.Clock, log *slog.Logger) *recorder {
	return &recorder{store: st, clock: clock, log: log, wakec: make(chan struct{}, 1), recent: map[eventKey]*recentEvent{}, counts: map[eventKind]uint64{}}
}

// load reads the recent events that an earlier controller stored. If one of them occurs again, its
// count is then increased, and no new event is created.
func (r *recorder) load() error {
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

// record queues e to be written, and sets its timestamps and its count. If e repeats a recent
// event, that event is updated and queued instead.
func (r *recorder) record(e v1alpha1.Event) {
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

// run writes events until ctx ends. Events recorded after that are written only by flush.
func (r *recorder) run(ctx context.Context) {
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
		r.flush()
	}
}

// flush writes pending events. If that fails, they remain pending, and the write is retried when the
// next event is recorded.
func (r *recorder) flush() {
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
func (r *recorder) take() []*v1alpha1.Event {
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

// normal records an event that requires no action. The event is about the node or the cluster that
// k identifies.
func (c *Controller) normal(k key, reason, format string, args ...any) {
	c.events.record(about(k, v1alpha1.EventNormal, reason, fmt.Sprintf(format, args...)))
}

// warning records an event that may require an action.
func (c *Controller) warning(k key, reason, format string, args ...any) {
	c.events.record(about(k, v1alpha1.EventWarning, reason, fmt.Sprintf(format, args...)))
}

func about(k key, kind v1alpha1.EventType, reason, message string) v1alpha1.Event {
	e := v1alpha1.Event{EventType: kind, Reason: reason, Message: message, Source: v1alpha1.EventSource{Component: v1alpha1.SourceController}}
	e.Namespace = k.cluster
	e.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindNode, Namespace: k.cluster, Name: k.node}
	if k.node == "" {
		e.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindCluster, Name: k.cluster}
	}
	return e
}

// topicEvent records an event about a topic.
func (c *Controller) topicEvent(t *v1alpha1.Topic, reason, message string) {
	e := about(key{cluster: t.Namespace}, v1alpha1.EventNormal, reason, message)
	e.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindTopic, Namespace: t.Namespace, Name: t.Name, UID: t.UID}
	c.events.record(e)
}

// refused records a warning event for a request that was rejected with err, and returns err. It
// records nothing if err is nil or the request is a dry run.
func (c *Controller) refused(k key, dryRun bool, err error) error {
	if err != nil && !dryRun {
		c.warning(k, v1alpha1.EventRefused, "%v", err)
	}
	return err
}

// applied records a Created or Configured event after the cluster cl was written to the store. old
// is the previous version of the cluster, or nil.
func (c *Controller) applied(old, cl *v1alpha1.Cluster, result store.Result, err error) {
	switch {
	case err != nil || result == store.Unchanged:
	case result == store.Created:
		c.normal(key{cluster: cl.Name}, v1alpha1.EventCreated, "%d nodes, %d shards", len(cl.Spec.Nodes), cl.Spec.Shards)
	default:
		c.normal(key{cluster: cl.Name}, v1alpha1.EventConfigured, "%s", clusterChanges(old, cl))
	}
}

// deleted records the event for the deletion of a cluster. The store normally fills in the uid of
// the object that an event is about. The cluster is no longer in the store, so deleted sets the
// uid.
func (c *Controller) deleted(cl *v1alpha1.Cluster, elsewhere bool) {
	e := about(key{cluster: cl.Name}, v1alpha1.EventNormal, v1alpha1.EventDeleted, "all of its nodes have stopped")
	if elsewhere {
		e.Message = "none of its nodes is running on this machine"
	}
	e.InvolvedObject.UID = cl.UID
	c.events.record(e)
}

// exited records the exit of a process, and what happens next. A held node gets no BackOff event,
// because its Held event already says what happens next.
func (c *Controller) exited(k key, pid int, asked bool, run store.Run, next string, held bool) {
	if asked {
		c.normal(k, v1alpha1.EventExited, "pid %d: %s", pid, run.LastTermination.Reason)
		return
	}
	c.warning(k, v1alpha1.EventExited, "pid %d: %s", pid, run.LastTermination.Reason)
	switch {
	case run.Halted != "":
		c.warning(k, v1alpha1.EventHalted, "%s", next)
	case !run.NextStart.IsZero() && !held:
		c.warning(k, v1alpha1.EventBackOff, "%s", next)
	}
}

// readiness records an event if a node has become ready or is no longer ready. notReady is the
// result of the latest probe; it is nil if the node is ready. The caller must call readiness before
// it stores that result in n.machine.ready. There is no event for a node that was already ready
// when it was adopted.
func (c *Controller) readiness(n *node, notReady error) {
	m := &n.machine
	switch {
	case notReady == nil && !m.ready && m.unready:
		c.normal(n.key, v1alpha1.EventReady, "%s is serving requests", m.describeProcess())
	case notReady != nil && m.ready && !m.stopping:
		c.warning(n.key, v1alpha1.EventNotReady, "%s", briefly(notReady))
	}
	m.unready = m.unready || notReady != nil
}

// Events implements apiserver.Backend. The events are sorted by the time of their last occurrence.
func (c *Controller) Events(cluster string, object v1alpha1.ObjectReference) (v1alpha1.EventList, error) {
	c.events.flush()
	items, version, err := c.store.Events(cluster)
	if err == nil && cluster != "" && len(items) == 0 {
		// Report an unknown cluster only if it has no events, because the events of a deleted
		// cluster are kept for a while and can still be listed.
		_, err = c.cluster(cluster)
	}
	if object.Kind != "" {
		items = slices.DeleteFunc(items, func(e v1alpha1.Event) bool {
			return e.InvolvedObject.Kind != object.Kind || e.InvolvedObject.Name != object.Name
		})
	}
	list := v1alpha1.NewList(v1alpha1.KindEvent, items)
	list.Metadata.ResourceVersion = version
	return list, err
}

// Event implements apiserver.Backend.
func (c *Controller) Event(cluster, name string) (*v1alpha1.Event, error) {
	c.events.flush()
	if cluster != "" {
		e, err := c.store.Event(cluster, name)
		if errors.Is(err, store.ErrNotFound) {
			return nil, v1alpha1.NotFound(v1alpha1.KindEvent, name)
		}
		return e, err
	}
	items, _, err := c.store.Events("")
	if err != nil {
		return nil, err
	}
	for i := range items {
		if items[i].Name == name { // names are unique across clusters
			return &items[i], nil
		}
	}
	return nil, v1alpha1.NotFound(v1alpha1.KindEvent, name)
}
