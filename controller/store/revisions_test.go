package store

import (
	"path/filepath"
	"reflect"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestRevisionsLastAsLongAsTheirCluster(t *testing.T) {
	t.Parallel()
	s, cl := open(t, filepath.Join(t.TempDir(), "controller.db")), demo("a")
	put(t, s, cl, Created)
	want := Revisions{Items: []Revision{{Revision: v1alpha1.Revision{Number: 7, Spec: cl.Spec}, MaxLevel: 3}}, Pinned: "old"}
	if err := s.PutRevisions("a", want); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Revisions("a"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	if err := s.Delete(KeyOf(cl), ""); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Revisions("a"); err != nil || got.Items != nil {
		t.Errorf("after the deletion: %+v, %v", got, err)
	}
}
