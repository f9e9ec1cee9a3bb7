package apiclient

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestReopenedWatchReportsOnlyChanges(t *testing.T) {
	var reported []string
	w := &Watcher{Kind: v1alpha1.KindNode, listing: true, Report: func(changes []Change) error {
		var names []string
		for _, c := range changes {
			meta, err := MetaOf(c.Object)
			if err != nil {
				return err
			}
			names = append(names, fmt.Sprintf("%s@%s", meta.Name, meta.ResourceVersion))
			if c.Deleted {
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

	missing := &Watcher{Kind: v1alpha1.KindNode, Names: []string{"n1", "n9"}, listing: true, Report: w.Report}
	if err := missing.take(event("ADDED", "n1", "1")); err != nil {
		t.Fatal(err)
	}
	if err := missing.take(bookmark); !errors.As(err, &stop) || stop.err.Error() != `Error from server (NotFound): nodes "n9" not found` {
		t.Errorf("a name that does not exist: %v", err)
	}
}

func TestWatchReportsAnObjectThatIsNoLongerWanted(t *testing.T) {
	var got []string
	w := &Watcher{Kind: v1alpha1.KindNode}
	w.Wants = func(item json.RawMessage) bool { return strings.Contains(string(item), "yes") }
	w.Report = func(changes []Change) error {
		for _, c := range changes {
			meta, _ := MetaOf(c.Object)
			got = append(got, fmt.Sprint(meta.Name, " ", c.Deleted, " ", c.Unwanted))
		}
		return nil
	}
	node := func(name, label string) json.RawMessage {
		return fmt.Appendf(nil, `{"metadata":{"name":%q,"labels":{"a":%q}}}`, name, label)
	}
	err := errors.Join(
		w.replace([]json.RawMessage{node("n1", "yes"), node("n2", "yes"), node("n3", "no")}),
		w.update(node("n1", "no"), false),
		w.update(node("n1", "never"), false),
		w.replace([]json.RawMessage{node("n1", "never"), node("n2", "no"), node("n3", "yes")}),
	)
	const want = "n1 false false, n2 false false, n1 false true, n2 false true, n3 false false"
	if err != nil || strings.Join(got, ", ") != want {
		t.Errorf("got %q, %v; want %s", got, err, want)
	}
}
