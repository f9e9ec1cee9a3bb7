package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

func TestReopenedWatchReportsOnlyChanges(t *testing.T) {
	const res = resource(v1alpha1.KindNode)
	var reported []string
	w := &watcher{resource: res, listing: true, report: func(changes []change) error {
		var names []string
		for _, c := range changes {
			d, err := newDescription(res, c.object)
			if err != nil {
				return err
			}
			names = append(names, fmt.Sprintf("%s@%s", d.meta.Name, d.meta.ResourceVersion))
			if c.deleted {
				names[len(names)-1] += " deleted"
			}
		}
		reported = append(reported, strings.Join(names, ","))
		return nil
	}}
	event := func(kind v1alpha1.WatchType, name, version string) v1alpha1.WatchEvent {
		return v1alpha1.WatchEvent{Type: kind, Object: json.RawMessage(fmt.Sprintf(`{"metadata":{"name":%q,"resourceVersion":%q}}`, name, version))}
	}
	take := func(events ...v1alpha1.WatchEvent) {
		t.Helper()
		for _, e := range events {
			if err := w.take(e); err != nil {
				t.Fatal(err)
			}
		}
	}
	expect := func(want ...string) {
		t.Helper()
		if got := strings.Join(reported, "; "); got != strings.Join(want, "; ") {
			t.Errorf("reported %q, want %q", got, strings.Join(want, "; "))
		}
		reported = nil
	}
	bookmark := event(v1alpha1.WatchBookmark, "", "9")
	take(event("ADDED", "n1", "1"), event("ADDED", "n2", "2"), event("ADDED", "n3", "3"))
	expect()
	take(bookmark)
	expect("n1@1,n2@2,n3@3") // reported together, so that they form one table
	take(event("MODIFIED", "n1", "4"), event("DELETED", "n3", "5"), bookmark, event("ODD", "n1", "6"))
	expect("n1@4", "n3@5 deleted")

	w.listing, w.listed = true, nil
	take(event("ADDED", "n1", "4"), event("ADDED", "n4", "7"), bookmark)
	expect("n4@7,n2@2 deleted")

	failed := func(code int) error {
		status, err := json.Marshal(v1alpha1.Status{Code: int32(code), Message: "it"})
		if err != nil {
			t.Fatal(err)
		}
		return w.take(v1alpha1.WatchEvent{Type: v1alpha1.WatchError, Object: status})
	}
	var stop *stopError
	if err := failed(http.StatusGone); err == nil || errors.As(err, &stop) {
		t.Errorf("a version that is too old: %v", err)
	}
	if err := failed(http.StatusInternalServerError); !errors.As(err, &stop) {
		t.Errorf("another error: %v", err)
	}

	missing := &watcher{resource: res, names: []string{"n1", "n9"}, listing: true, report: w.report}
	if err := missing.take(event("ADDED", "n1", "1")); err != nil {
		t.Fatal(err)
	}
	if err := missing.take(bookmark); !errors.As(err, &stop) || stop.err.Error() != `Error from server (NotFound): nodes "n9" not found` {
		t.Errorf("a name that does not exist: %v", err)
	}
}

func TestRowsOfAWatchAreAligned(t *testing.T) {
	const res = resource(v1alpha1.KindNode)
	var out strings.Builder
	clock := timesvc.NewSystem(timesvc.Skew{})
	a := &app{stdout: newOutput(&out, clock), clock: clock, settings: config.New(nil)}
	p := &changePrinter{app: a, start: a.clock.Now()}
	rows := &liveRows{last: map[string]string{}}
	for _, node := range []string{
		`{"metadata":{"name":"n1"},"status":{"phase":"Stopped"}}`,
		`{"metadata":{"name":"n1"},"status":{"phase":"Running","role":"Follower"}}`,
	} {
		if err := p.print(res, rows, []change{{object: json.RawMessage(node)}}); err != nil {
			t.Fatal(err)
		}
	}
	lines := strings.Split(out.String(), "\n")
	if len(lines) != 4 || strings.LastIndex(lines[1], "   ") != strings.LastIndex(lines[2], "   ") {
		t.Errorf("columns differ:\n%s", out.String())
	}
}

func TestAWatchOfSeveralClustersHasAClusterColumn(t *testing.T) {
	for _, test := range []struct {
		name    string
		reports [][]string // the clusters of the objects in each report
		want    string     // the first cell of each line
	}{
		{"one cluster", [][]string{{"a"}, {"a"}}, "NAME n0 n1"},
		{"two from the start", [][]string{{"a", "b"}, {"a"}}, "CLUSTER a b a"},
		{"a second one later", [][]string{{"a"}, {"b"}, {"a"}}, "NAME n0 CLUSTER b a"},
	} {
		var out strings.Builder
		clock := timesvc.NewSystem(timesvc.Skew{})
		a := &app{stdout: newOutput(&out, clock), clock: clock, settings: config.New(nil)}
		p := &changePrinter{app: a, start: a.clock.Now()}
		rows := &liveRows{last: map[string]string{}}
		for i, clusters := range test.reports {
			var changes []change
			for _, cluster := range clusters {
				changes = append(changes, change{object: fmt.Appendf(nil, `{"metadata":{"name":"n%d","namespace":%q}}`, i, cluster)})
			}
			if err := p.print(resource(v1alpha1.KindNode), rows, changes); err != nil {
				t.Fatal(err)
			}
		}
		var cells []string
		for line := range strings.Lines(out.String()) {
			if fields := strings.Fields(line); len(fields) > 0 {
				cells = append(cells, fields[0])
			}
		}
		if got := strings.Join(cells, " "); got != test.want {
			t.Errorf("%s: the lines begin with %q, want %q:\n%s", test.name, got, test.want, out.String())
		}
	}
}
