package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// newKeeper returns a Keeper that reports a lost connection to w.
func newKeeper(s *apiclient.Client, w io.Writer) *apiclient.Keeper {
	return &apiclient.Keeper{Client: s, Notify: func(text string) { fmt.Fprintln(w, text) }}
}

// watchTargets prints the objects that the targets select, and then prints each change to them.
func (a *app) watchTargets(ctx context.Context, targets []target, adjust func(*apiclient.Watcher)) error {
	k := newKeeper(a.controller(), a.stderr)
	p := &changePrinter{app: a, withKind: len(targets) > 1, start: a.clock.Now()}
	own, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	errs := make([]error, len(targets))
	for i, t := range targets {
		rows := &liveRows{last: map[string]string{}}
		w := &apiclient.Watcher{Kind: string(t.resource), Names: t.names, Wants: t.matches}
		w.Report = func(changes []apiclient.Change) error { return p.print(t.resource, rows, changes) }
		if adjust != nil {
			adjust(w)
		}
		wg.Go(func() {
			if errs[i] = k.Watch(own, w); errs[i] != nil {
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

func (p *changePrinter) print(r resource, rows *liveRows, changes []apiclient.Change) error {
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
			if meta, err = apiclient.MetaOf(c.Object); err == nil {
				fmt.Fprintf(a.stdout, "%s/%s\n", r.singular(), meta.Name)
			}
		case "yaml":
			if p.printed {
				fmt.Fprintln(a.stdout, "---")
			}
			err = manifests.EncodeYAML(a.stdout, c.Object)
		case "jsonpath":
			var b bytes.Buffer
			if err = printJSONPath(&b, template, c.Object); err == nil {
				fmt.Fprintf(a.stdout, "%s\n", bytes.TrimSuffix(b.Bytes(), []byte("\n")))
			}
		default:
			err = printJSON(a.stdout, c.Object)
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
func (p *changePrinter) printRows(r resource, live *liveRows, changes []apiclient.Change, wide bool) error {
	if err := live.addClusters(changes); err != nil {
		return err
	}
	var t *table
	for _, c := range changes {
		one := found{resource: r, items: []json.RawMessage{c.Object}}
		then, err := rowsOf(one, p.start)
		if err != nil {
			return err
		}
		now, err := rowsOf(one, p.app.clock.Now())
		if err != nil {
			return err
		}
		key := now.namespaces[0] + "/" + now.names[0]
		tableOf := func(of *rows, withKind bool) *table {
			t := of.table(r, withKind, wide)
			if p.app.showLabels {
				addLabels(t, c.Object)
			}
			return t
		}
		says := strings.Join(tableOf(then, false).rows[0], "\x00")
		gone := c.Deleted || c.Unwanted
		if !gone && live.last[key] == says {
			continue
		}
		live.last[key] = says
		if gone {
			delete(live.last, key)
		}
		if c.Deleted {
			now.names[0] += " (deleted)"
		} else if c.Unwanted {
			now.names[0] += " (no longer selected)"
		}
		now.withCluster = len(live.clusters) > 1
		if row := tableOf(now, p.withKind); t == nil {
			t = row
		} else {
			t.rows = append(t.rows, row.rows...)
		}
	}
	if t == nil {
		return nil
	}
	newColumns := len(live.widths) != len(t.header)
	if newColumns {
		live.widths = make([]int, len(t.header))
	}
	for _, row := range append(t.rows, t.header) {
		for i, cell := range row {
			live.widths[i] = max(live.widths[i], min(utf8.RuneCountInString(orNone(cell)), widestLive))
		}
	}
	t.widths = live.widths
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
func (l *liveRows) addClusters(changes []apiclient.Change) error {
	for _, c := range changes {
		meta, err := apiclient.MetaOf(c.Object)
		if err != nil {
			return err
		}
		if !slices.Contains(l.clusters, meta.Namespace) {
			l.clusters = append(l.clusters, meta.Namespace)
		}
	}
	return nil
}
