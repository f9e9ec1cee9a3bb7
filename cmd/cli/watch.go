package cli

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
	"sync"
	"time"
	"unicode/utf8"

	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// pollEvery is the interval at which app.poll lists topics or consumer groups to detect changes.
const pollEvery = time.Second

// change is an object that was created, changed or deleted.
type change struct {
	object  json.RawMessage
	deleted bool
}

// watcher reports changes of the objects of one kind. When a watch is opened again, it reports
// only what has changed since the previous one ended.
type watcher struct {
	resource resource
	names    []string                        // the objects to watch; empty means all
	query    url.Values                      // query parameters of the request
	wants    func(item json.RawMessage) bool // filters the objects; nil accepts all
	// report is called first with all existing objects, and after that whenever objects change.
	report func(changes []change) error
	// known holds the last reported version of each object. It is nil until the first complete list
	// of objects has arrived.
	known map[string]json.RawMessage
	// listing is true while a newly opened watch is still receiving the list of existing objects. A
	// bookmark event marks the end of that list.
	listing bool
	listed  []json.RawMessage // the part of that list received so far
}

// watch reports changes until ctx ends.
func (a *app) watch(ctx context.Context, k *keeper, w *watcher) error {
	open := func() (io.ReadCloser, error) {
		query := url.Values{"watch": {"1"}}
		maps.Copy(query, w.query)
		w.listing, w.listed = true, nil
		return k.server.open(ctx, apiPath+w.resource.plural(), query)
	}
	return k.keep(ctx, open, func(body io.Reader) error {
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
func (a *app) poll(ctx context.Context, k *keeper, w *watcher) error {
	look := func() error {
		items, err := list[json.RawMessage](ctx, k.server, w.resource.plural(), w.query)
		if refusalCode(err) == http.StatusServiceUnavailable {
			return nil
		}
		if err != nil {
			return err
		}
		return stopped(w.replace(items))
	}
	open := func() (io.ReadCloser, error) { return http.NoBody, look() }
	err := k.keep(ctx, open, func(io.Reader) error {
		for {
			if err := pause(ctx, k.server.clock, pollEvery); err != nil {
				return err
			}
			if err := look(); err != nil {
				return err
			}
		}
	})
	var stop *stopError
	// keep unwraps a *stopError from its read function, but not one from its open function. Here,
	// open also lists the objects and can return a *stopError, so unwrap that error now.
	if errors.As(err, &stop) {
		return stop.err
	}
	return err
}

// take handles an event of a watch.
func (w *watcher) take(e v1alpha1.WatchEvent) error {
	switch e.Type {
	case v1alpha1.WatchError:
		var status v1alpha1.Status
		if err := json.Unmarshal(e.Object, &status); err != nil {
			return err
		}
		if status.Code == http.StatusGone || status.Code == http.StatusServiceUnavailable {
			// This error is not a *stopError, so keeper.keep opens the watch again.
			return &status
		}
		return &stopError{&serverError{int(status.Code), string(status.Reason), status.Message}}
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

// stopped wraps err in a *stopError, so that keeper.keep does not reopen the stream. It returns nil
// if err is nil.
func stopped(err error) error {
	if err == nil {
		return nil
	}
	return &stopError{err}
}

// key returns an object's key in the map w.known, or an empty string if the object is not watched.
func (w *watcher) key(item json.RawMessage) (string, error) {
	meta, err := metaOf(item)
	if err != nil {
		return "", fmt.Errorf("the controller's %s cannot be read: %w", w.resource.singular(), err)
	}
	if len(w.names) > 0 && !slices.Contains(w.names, meta.Name) || w.wants != nil && !w.wants(item) {
		return "", nil
	}
	return meta.Namespace + "/" + meta.Name, nil
}

// update reports a change of one object.
func (w *watcher) update(item json.RawMessage, deleted bool) error {
	key, err := w.key(item)
	if key == "" || err != nil || !deleted && bytes.Equal(w.known[key], item) {
		return err
	}
	w.known[key] = item
	if deleted {
		delete(w.known, key)
	}
	return w.report([]change{{item, deleted}})
}

// replace takes a complete list of the current objects. It reports how they differ from w.known,
// and then stores them in w.known.
func (w *watcher) replace(items []json.RawMessage) error {
	var changes []change
	current := map[string]json.RawMessage{}
	for _, item := range items {
		key, err := w.key(item)
		if err != nil {
			return err
		}
		if key == "" {
			continue
		}
		if current[key] = item; !bytes.Equal(w.known[key], item) {
			changes = append(changes, change{object: item})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(w.known)) {
		if current[key] == nil && w.resource != v1alpha1.KindEvent { // do not report that an old Event object was removed
			changes = append(changes, change{w.known[key], true})
		}
	}
	for _, name := range w.names {
		exists := func(key string) bool { return strings.HasSuffix(key, "/"+name) }
		if w.known == nil && !slices.ContainsFunc(slices.Collect(maps.Keys(current)), exists) {
			return &serverError{http.StatusNotFound, string(v1alpha1.ReasonNotFound), fmt.Sprintf("%s %q not found", w.resource.plural(), name)}
		}
	}
	w.known = current
	return w.report(changes)
}

// watchTargets prints the objects that the targets select, and then prints each change to them.
func (a *app) watchTargets(ctx context.Context, targets []target, adjust func(*watcher)) error {
	k := &keeper{server: a.controller(), stderr: a.stderr}
	p := &changePrinter{app: a, withKind: len(targets) > 1, start: a.clock.Now()}
	own, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	errs := make([]error, len(targets))
	for i, t := range targets {
		rows := &liveRows{last: map[string]string{}}
		w := &watcher{resource: t.resource, names: t.names}
		w.report = func(changes []change) error { return p.print(t.resource, rows, changes) }
		if adjust != nil {
			adjust(w)
		}
		wg.Go(func() {
			follow := a.watch
			if t.resource == v1alpha1.KindTopic || t.resource == v1alpha1.KindGroup {
				follow = a.poll
			}
			if errs[i] = follow(own, k, w); errs[i] != nil {
				cancel()
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// widestLive limits how wide a column can grow during a watch. A longer cell is printed in full,
// but later rows are padded only to this width.
const widestLive = 36

// changePrinter prints changes in the format selected with -o. It may be used concurrently.
type changePrinter struct {
	app      *app
	withKind bool
	start    time.Time

	mu      sync.Mutex // guards the fields below
	kind    resource   // the kind whose header was printed last
	printed bool       // whether an object was printed, so that YAML needs "---" before the next
}

// liveRows is what a watch remembers about the rows that it has printed for one kind of object.
type liveRows struct {
	widths   []int
	clusters []string // the clusters of all objects so far
	// last holds the latest row of each object, and is used to detect changes. The ages in these
	// rows, such as the AGE column, are all computed for the fixed time changePrinter.start.
	// Otherwise a row would differ merely because time has passed.
	last map[string]string
}

func (p *changePrinter) print(r resource, rows *liveRows, changes []change) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.app
	format, template, _ := strings.Cut(a.output, "=")
	if format == "" || format == "wide" {
		return p.printRows(r, rows, changes, format == "wide")
	}
	for _, c := range changes {
		var err error
		switch format {
		case "name":
			var meta v1alpha1.ObjectMeta
			if meta, err = metaOf(c.object); err == nil {
				fmt.Fprintf(a.stdout, "%s/%s\n", r.singular(), meta.Name)
			}
		case "yaml":
			if p.printed {
				fmt.Fprintln(a.stdout, "---")
			}
			err = manifests.EncodeYAML(a.stdout, c.object)
		case "jsonpath":
			var b bytes.Buffer
			if err = printJSONPath(&b, template, c.object); err == nil {
				fmt.Fprintf(a.stdout, "%s\n", bytes.TrimSuffix(b.Bytes(), []byte("\n")))
			}
		default:
			err = printJSON(a.stdout, c.object)
		}
		if err != nil {
			return err
		}
		p.printed = true
	}
	return nil
}

// printRows prints a row for each change. It skips a row if it equals the previous row of the same
// object, apart from ages that have grown with time. Once objects of several clusters have
// appeared, all further rows have a CLUSTER column.
func (p *changePrinter) printRows(r resource, rows *liveRows, changes []change, wide bool) error {
	if err := rows.addClusters(changes); err != nil {
		return err
	}
	var t *table
	for _, c := range changes {
		one := found{resource: r, items: []json.RawMessage{c.object}}
		then, err := rowsOf(one, p.start)
		if err != nil {
			return err
		}
		now, err := rowsOf(one, p.app.clock.Now())
		if err != nil {
			return err
		}
		key := now.namespaces[0] + "/" + now.names[0]
		says := strings.Join(then.table(r, false, wide).rows[0], "\x00")
		if !c.deleted && rows.last[key] == says {
			continue
		}
		rows.last[key] = says
		if c.deleted {
			delete(rows.last, key)
			now.names[0] += " (deleted)"
		}
		now.withCluster = len(rows.clusters) > 1
		if row := now.table(r, p.withKind, wide); t == nil {
			t = row
		} else {
			t.rows = append(t.rows, row.rows...)
		}
	}
	if t == nil {
		return nil
	}
	newColumns := len(rows.widths) != len(t.header)
	if newColumns {
		rows.widths = make([]int, len(t.header))
	}
	for _, row := range append(t.rows, t.header) {
		for i, cell := range row {
			rows.widths[i] = max(rows.widths[i], min(utf8.RuneCountInString(orNone(cell)), widestLive))
		}
	}
	t.widths = rows.widths
	if p.kind == r && !newColumns {
		t.print(p.app.stdout, true)
		return nil
	}
	if p.kind != "" {
		fmt.Fprintln(p.app.stdout)
	}
	p.kind = r
	return p.app.printTable(t)
}

// addClusters records the clusters of the changed objects.
func (l *liveRows) addClusters(changes []change) error {
	for _, c := range changes {
		meta, err := metaOf(c.object)
		if err != nil {
			return err
		}
		if !slices.Contains(l.clusters, meta.Namespace) {
			l.clusters = append(l.clusters, meta.Namespace)
		}
	}
	return nil
}
