package apiclient

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// pollEvery is the interval at which Keeper.poll lists topics or consumer groups to detect changes.
const pollEvery = time.Second

// Change is an object that was created, changed or deleted.
type Change struct {
	Object  json.RawMessage
	Deleted bool
	// Unwanted is set if the object was reported before, but Watcher.Wants no longer accepts it.
	Unwanted bool
}

// Watcher reports changes of the objects of one kind. When a watch is opened again, it reports
// only what has changed since the previous one ended.
type Watcher struct {
	Kind  string                          // such as "Node"
	Names []string                        // the objects to watch; empty means all
	Query url.Values                      // query parameters of the request
	Wants func(item json.RawMessage) bool // filters the objects; nil accepts all
	// Report is called first with all existing objects, and after that whenever objects change.
	Report func(changes []Change) error

	// known holds the last reported version of each object. It is nil until the first complete list
	// of objects has arrived.
	known map[string]json.RawMessage
	// listing is true while a newly opened watch is still receiving the list of existing objects. A
	// bookmark event marks the end of that list.
	listing bool
	listed  []json.RawMessage // the part of that list received so far
}

// Watch reports the changes that w selects until ctx ends.
func (k *Keeper) Watch(ctx context.Context, w *Watcher) error {
	if w.Kind == v1alpha1.KindTopic || w.Kind == v1alpha1.KindGroup {
		return k.poll(ctx, w)
	}
	open := func() (io.ReadCloser, error) {
		query := url.Values{"watch": {"1"}}
		maps.Copy(query, w.Query)
		w.listing, w.listed = true, nil
		return k.Client.Open(ctx, Path+v1alpha1.Resource(w.Kind), query)
	}
	return k.Keep(ctx, open, func(body io.Reader) error {
		decoder := json.NewDecoder(bufio.NewReader(body))
		for {
			var e v1alpha1.WatchEvent
			if err := decoder.Decode(&e); err != nil {
				return err
			}
			if err := w.take(e); err != nil {
				return err
			}
		}
	})
}

// poll reports changes of topics or consumer groups until ctx ends. These objects are stored on the
// nodes, so the controller refuses to watch them while no node responds. Therefore poll lists them
// repeatedly instead, and ignores a list request that fails because no node responds.
func (k *Keeper) poll(ctx context.Context, w *Watcher) error {
	look := func() error {
		items, err := List[json.RawMessage](ctx, k.Client, v1alpha1.Resource(w.Kind), w.Query)
		if RefusalCode(err) == http.StatusServiceUnavailable {
			return nil
		}
		if err != nil {
			return err
		}
		return stopped(w.replace(items))
	}
	open := func() (io.ReadCloser, error) { return http.NoBody, look() }
	err := k.Keep(ctx, open, func(io.Reader) error {
		for {
			if !k.Client.pause(ctx, pollEvery) {
				return context.Cause(ctx)
			}
			if err := look(); err != nil {
				return err
			}
		}
	})
	var stop *stopError
	// Keep unwraps a *stopError from its read function, but not one from its open function. Here,
	// open also lists the objects and can return a *stopError, so unwrap that error now.
	if errors.As(err, &stop) {
		return stop.err
	}
	return err
}

// take handles an event of a watch.
func (w *Watcher) take(e v1alpha1.WatchEvent) error {
	switch e.Type {
	case v1alpha1.WatchError:
		var status v1alpha1.Status
		if err := json.Unmarshal(e.Object, &status); err != nil {
			return err
		}
		if status.Code == http.StatusGone || status.Code == http.StatusServiceUnavailable {
			// This error is not a *stopError, so Keeper.Keep opens the watch again.
			return &status
		}
		return &stopError{&RefusedError{int(status.Code), string(status.Reason), status.Message}}
	case v1alpha1.WatchBookmark:
		if w.listing {
			w.listing = false
			return stopped(w.replace(w.listed))
		}
	case v1alpha1.WatchAdded, v1alpha1.WatchModified, v1alpha1.WatchDeleted:
		if w.listing {
			w.listed = append(w.listed, e.Object)
			return nil
		}
		return stopped(w.update(e.Object, e.Type == v1alpha1.WatchDeleted))
	}
	return nil // ignore unknown types from a newer controller
}

// key returns an object's key in the map w.known, and whether the object is watched.
func (w *Watcher) key(item json.RawMessage) (key string, wanted bool, err error) {
	meta, err := MetaOf(item)
	if err != nil {
		return "", false, fmt.Errorf("the controller's %s cannot be read: %w", strings.ToLower(w.Kind), err)
	}
	wanted = (len(w.Names) == 0 || slices.Contains(w.Names, meta.Name)) && (w.Wants == nil || w.Wants(item))
	return meta.Namespace + "/" + meta.Name, wanted, nil
}

// update reports a change of one object.
func (w *Watcher) update(item json.RawMessage, deleted bool) error {
	key, wanted, err := w.key(item)
	if err != nil || !wanted && w.known[key] == nil || !deleted && bytes.Equal(w.known[key], item) {
		return err
	}
	w.known[key] = item
	if deleted || !wanted {
		delete(w.known, key)
	}
	return w.Report([]Change{{item, deleted, !wanted}})
}

// replace takes a complete list of the current objects. It reports how they differ from w.known,
// and then stores them in w.known.
func (w *Watcher) replace(items []json.RawMessage) error {
	var changes []Change
	current := map[string]json.RawMessage{}
	for _, item := range items {
		key, wanted, err := w.key(item)
		if err != nil {
			return err
		}
		if !wanted {
			if w.known[key] != nil {
				changes = append(changes, Change{Object: item, Unwanted: true})
				delete(w.known, key)
			}
			continue
		}
		if current[key] = item; !bytes.Equal(w.known[key], item) {
			changes = append(changes, Change{Object: item})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(w.known)) {
		if current[key] == nil && w.Kind != v1alpha1.KindEvent { // do not report that an old Event object was removed
			changes = append(changes, Change{Object: w.known[key], Deleted: true})
		}
	}
	for _, name := range w.Names {
		exists := func(key string) bool { return strings.HasSuffix(key, "/"+name) }
		if w.known == nil && !slices.ContainsFunc(slices.Collect(maps.Keys(current)), exists) {
			return NotFound(w.Kind, name)
		}
	}
	w.known = current
	return w.Report(changes)
}
