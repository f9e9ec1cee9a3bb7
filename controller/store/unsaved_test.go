package store

import (
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// breakDisk makes every write to the store's file fail, as on a full disk.
func breakDisk(t *testing.T, s *Store) {
	t.Helper()
	if err := s.db.Close(); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(s.path, 0o600, &bbolt.Options{OpenFile: func(path string, _ int, _ os.FileMode) (*os.File, error) { return os.Open(path) }})
	if err != nil {
		t.Fatal(err)
	}
	s.db = db
}

func TestContinuesWithoutDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "controller.db")
	reopen := func() *Store {
		s, err := Open(path, Options{Clock: stopped{}})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := reopen()
	one := demo("one")
	put(t, s, one, Created)
	breakDisk(t, s)

	// Although the disk accepts no writes, everything can still be read and changed.
	two := demo("two")
	put(t, s, two, Created)
	one.Spec.Nodes[0].Stopped = true
	put(t, s, one, Configured)
	one.Status.ReadyNodes = 2
	if err := s.UpdateStatus(one); err != nil {
		t.Fatal(err)
	}
	event := &v1alpha1.Event{Reason: "Exited", InvolvedObject: v1alpha1.ObjectReference{Kind: v1alpha1.KindCluster, Name: "one"}}
	event.Namespace = "one"
	if err := s.PutEvents([]*v1alpha1.Event{event}); err != nil {
		t.Fatal(err)
	}
	if err := s.PutRun(Run{Cluster: "one", Node: "n1", Starts: 7}); err != nil {
		t.Fatal(err)
	}
	check := func(s *Store) {
		t.Helper()
		if c := get(t, s, "one"); !c.Spec.Nodes[0].Stopped || c.Status.ReadyNodes != 2 || c.Generation != 2 {
			t.Errorf("%+v", c)
		}
		events, _, err := s.Events("one")
		if err != nil || len(events) != 1 {
			t.Errorf("events: %v, %v", events, err)
		}
		if r, err := s.Run("one", "n1"); err != nil || r.Starts != 7 {
			t.Errorf("run: %+v, %v", r, err)
		}
	}
	check(s)
	if s.Unsaved() == nil {
		t.Error("nothing says that the disk takes no writes")
	}

	// The file stays locked while the store works in memory, so no other controller can open it.
	if second, err := Open(path, Options{Clock: stopped{}}); err == nil {
		t.Error("a second process can open it", second.Close())
	}

	// If the process were killed now, the changes would be lost. The next process must not reuse
	// the versions that were assigned in memory.
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	older := filepath.Join(t.TempDir(), "controller.db")
	if err := os.WriteFile(older, b, 0o600); err != nil {
		t.Fatal(err)
	}
	lost := open(t, older)
	put(t, lost, demo("three"), Created)
	if then, now := versionOf(t, get(t, lost, "three")), versionOf(t, get(t, s, "two")); then >= now {
		t.Errorf("version %d was given in memory, and %d after it", now, then)
	}

	// When the disk accepts writes again, everything is saved.
	if err := s.Save(); err != nil || s.Unsaved() != nil {
		t.Fatal(err, s.Unsaved())
	}
	put(t, s, demo("four"), Created)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = reopen()
	defer s.Close()
	check(s)
	get(t, s, "four")
}

func versionOf(t *testing.T, o v1alpha1.Object) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(o.Meta().ResourceVersion, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Close returns an error if it cannot save the changes that are only in memory.
func TestCloseReportsLostChanges(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s := open(t, filepath.Join(dir, "controller.db"))
	breakDisk(t, s)
	put(t, s, demo("one"), Created)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err == nil || !strings.Contains(err.Error(), "cannot save the latest changes: ") {
		t.Error(err)
	}
}

// Opening an intact file writes nothing.
func TestOpenWritesNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "controller.db")
	s := open(t, path)
	put(t, s, demo("one"), Created)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s = open(t, path)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if after, err := os.ReadFile(path); err != nil || !reflect.DeepEqual(after, before) {
		t.Errorf("the file was changed: %v", err)
	}
}
