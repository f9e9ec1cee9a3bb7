package faults

import (
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// Board has the Fault objects of all clusters, for lists and watches. It is safe for concurrent use.
type Board struct {
	clock timesvc.Clock

	mu sync.Mutex
	// objects has the keys "cluster/name". The map and its values are replaced, never changed.
	objects map[string]*v1alpha1.Fault
	version int64
	newsc   chan struct{} // closed and replaced at each change
}

// NewBoard returns an empty Board. Its versions begin at the current time, so that they differ from
// those of earlier controllers.
func NewBoard(clock timesvc.Clock) *Board {
	return &Board{clock: clock, objects: map[string]*v1alpha1.Fault{}, version: clock.Now().UnixMicro(), newsc: make(chan struct{})}
}

// Publish replaces the objects of a cluster, and keeps those that it is given.
func (b *Board) Publish(cluster string, objects []*v1alpha1.Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next, changed := maps.Clone(b.objects), false
	maps.DeleteFunc(next, func(_ string, f *v1alpha1.Fault) bool { return f.Namespace == cluster })
	for _, f := range objects {
		key := cluster + "/" + f.Name
		if old := b.objects[key]; old != nil {
			if f.ResourceVersion = old.ResourceVersion; reflect.DeepEqual(f, old) {
				next[key] = old
				continue
			}
		}
		f.ResourceVersion, next[key], changed = strconv.FormatInt(b.version+1, 10), f, true
	}
	if changed || len(next) != len(b.objects) {
		close(b.newsc)
		b.objects, b.version, b.newsc = next, b.version+1, make(chan struct{})
	}
}

// snapshot returns the objects of a cluster with a name. An empty cluster or name matches all.
func (b *Board) snapshot(cluster, name string) (objects map[string]*v1alpha1.Fault, version string, newsc <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	objects = maps.Clone(b.objects)
	maps.DeleteFunc(objects, func(_ string, f *v1alpha1.Fault) bool {
		return cluster != "" && f.Namespace != cluster || name != "" && f.Name != name
	})
	return objects, strconv.FormatInt(b.version, 10), b.newsc
}

// List returns copies of the objects of a cluster with a name, sorted by both. An empty cluster or name
// matches all.
func (b *Board) List(cluster, name string) v1alpha1.FaultList {
	objects, version, _ := b.snapshot(cluster, name)
	list := v1alpha1.NewList[v1alpha1.Fault](v1alpha1.KindFault, nil)
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		list.Items = append(list.Items, *At(objects[key], b.clock.Now()))
	}
	list.Metadata.ResourceVersion = version
	return list
}

// At returns a copy of f with the time that remains at now, rounded up to seconds.
func At(f *v1alpha1.Fault, now time.Time) *v1alpha1.Fault {
	f = f.Clone()
	if left := f.Status.EndsAt.Sub(now); left > 0 && f.Status.Phase != v1alpha1.FaultHealed {
		f.Status.Remaining = min(v1alpha1.Duration((left + time.Second - 1).Truncate(time.Second)), f.Spec.Duration)
	}
	return f
}

// Watch watches the objects. There is no history, so a slow client skips states, and a watch can
// continue from a version only if nothing has changed since.
func (b *Board) Watch(o apiserver.WatchOptions) apiserver.Watch {
	w := &watch{board: b, o: o}
	if o.Version != "" {
		w.known, w.version, _ = b.snapshot(o.Cluster, o.Name)
		w.expired = w.version != o.Version
	}
	return w
}

type watch struct {
	board   *Board
	o       apiserver.WatchOptions
	known   map[string]*v1alpha1.Fault // nil until the first list
	version string
	expired bool
}

func (w *watch) Version() string { return w.version }

func (w *watch) Next(ctx context.Context) (events []v1alpha1.WatchEvent, err error) {
	if w.expired {
		return nil, v1alpha1.NewStatus(v1alpha1.ReasonExpired, "the faults have changed; list them again, and watch from the new resourceVersion")
	}
	for {
		objects, version, newsc := w.board.snapshot(w.o.Cluster, w.o.Name)
		if events = w.changes(objects, version); w.known == nil {
			events = append(events, apiserver.Bookmark(v1alpha1.KindFault, version))
		}
		if w.known, w.version = objects, version; len(events) > 0 {
			return events, nil
		}
		select {
		case <-newsc:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// changes returns the events that lead from the known objects to the given ones.
func (w *watch) changes(objects map[string]*v1alpha1.Fault, version string) (events []v1alpha1.WatchEvent) {
	add := func(kind v1alpha1.WatchType, f *v1alpha1.Fault) {
		b, _ := json.Marshal(At(f, w.board.clock.Now())) // a Fault can always be encoded
		events = append(events, v1alpha1.WatchEvent{Type: kind, Object: b})
	}
	for _, key := range slices.Sorted(maps.Keys(w.known)) {
		if old, f := w.known[key], objects[key]; f == nil || f.UID != old.UID {
			last := old.Clone()
			last.ResourceVersion, last.Status.Phase = version, v1alpha1.FaultHealed
			add(v1alpha1.WatchDeleted, last)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		switch old, f := w.known[key], objects[key]; {
		case old == nil || old.UID != f.UID:
			add(v1alpha1.WatchAdded, f)
		case old != f:
			add(v1alpha1.WatchModified, f)
		}
	}
	return events
}
