package controller

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Watch implements apiserver.Backend.
func (c *Controller) Watch(ctx context.Context, o apiserver.WatchOptions) (apiserver.Watch, error) {
	if o.Kind == v1alpha1.KindTopic {
		return c.topics.Watch(ctx, o)
	}
	if o.Kind == v1alpha1.KindFault {
		return c.board.Watch(o), nil
	}
	if o.Kind == v1alpha1.KindNode && o.Cluster == "" && o.Name != "" {
		// The node need not exist yet. But if several clusters have a node with this id, the watch
		// must follow only one.
		cl, _, err := c.pickNode("", o.Name)
		if err != nil && v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound {
			return nil, err
		}
		if err == nil && cl.Name == manifests.DefaultCluster {
			o.Cluster = cl.Name
		}
	}
	w := &watch{o: o}
	version := o.Version
	if version == "" {
		objects, listed, err := c.listForWatch(o)
		if err != nil {
			return nil, err
		}
		if err := w.begin(objects, listed); err != nil {
			return nil, err
		}
		version = listed
	}
	var err error
	if w.follower, err = c.store.Follow(o.Kind, version); errors.Is(err, store.ErrExpired) {
		w.expired, err = err, nil
	}
	return w, err
}

// listForWatch returns the existing objects with which a watch begins, and the resourceVersion of
// their list.
func (c *Controller) listForWatch(o apiserver.WatchOptions) (objects []v1alpha1.Object, version string, err error) {
	switch o.Kind {
	case v1alpha1.KindCluster:
		list, err := c.Clusters("")
		return wantedOf(o, list.Items), list.Metadata.ResourceVersion, err
	case v1alpha1.KindNode:
		list, err := c.Nodes("")
		return wantedOf(o, list.Items), list.Metadata.ResourceVersion, err
	default:
		list, err := c.Events("", o.Object)
		return wantedOf(o, list.Items), list.Metadata.ResourceVersion, err
	}
}

func wantedOf[T any, P interface {
	*T
	v1alpha1.Object
}](o apiserver.WatchOptions, items []T) (objects []v1alpha1.Object) {
	for i := range items {
		if object := P(&items[i]); wanted(o, store.KeyOf(object)) {
			objects = append(objects, object)
		}
	}
	return objects
}

// wanted reports whether a watch includes an object.
func wanted(o apiserver.WatchOptions, k store.Key) bool {
	cluster := k.Namespace
	if k.Kind == v1alpha1.KindCluster {
		cluster = k.Name
	}
	return (o.Cluster == "" || o.Cluster == cluster) && (o.Name == "" || o.Name == k.Name)
}

// watch implements apiserver.Watch for the objects in the controller's store: clusters, nodes and
// events.
type watch struct {
	o        apiserver.WatchOptions
	first    []v1alpha1.WatchEvent // the events prepared by begin, until Next returns them
	follower *store.Follower
	expired  error // set if Store.Follow returned ErrExpired; Next reports it
}

// begin prepares the first events of the watch: one for each existing object, and then a bookmark
// (an event that carries only the current version).
func (w *watch) begin(objects []v1alpha1.Object, version string) error {
	for _, object := range objects {
		b, err := json.Marshal(object)
		if err != nil {
			return err
		}
		w.first = append(w.first, v1alpha1.WatchEvent{Type: v1alpha1.WatchAdded, Object: b})
	}
	w.first = append(w.first, apiserver.Bookmark(w.o.Kind, version))
	return nil
}

// Next implements apiserver.Watch.
func (w *watch) Next(ctx context.Context) ([]v1alpha1.WatchEvent, error) {
	if first := w.first; len(first) > 0 {
		w.first = nil
		return first, nil
	}
	for {
		if w.expired != nil {
			return nil, expired(w.expired)
		}
		changes, err := w.follower.Next(ctx)
		if err != nil {
			return nil, expired(err)
		}
		var events []v1alpha1.WatchEvent
		for _, change := range changes {
			if wanted(w.o, change.Key) && involves(w.o.Object, change) {
				events = append(events, v1alpha1.WatchEvent{Type: change.Type, Object: change.Object})
			}
		}
		if len(events) > 0 {
			return events, nil
		}
	}
}

// expired converts store.ErrExpired to an API error that tells the client how to continue.
func expired(err error) error {
	if errors.Is(err, store.ErrExpired) {
		return v1alpha1.NewStatus(v1alpha1.ReasonExpired, "%v; list the objects again, and watch from the new resourceVersion", err)
	}
	return err
}

// involves reports whether the changed object is an Event about the object o. If o is empty,
// involves returns true for every change.
func involves(o v1alpha1.ObjectReference, change store.Change) bool {
	if o.Kind == "" {
		return true
	}
	var e v1alpha1.Event
	return json.Unmarshal(change.Object, &e) == nil && e.InvolvedObject.Kind == o.Kind && e.InvolvedObject.Name == o.Name
}

// Version implements apiserver.Watch.
func (w *watch) Version() string { return strconv.FormatUint(w.follower.Version(), 10) }
