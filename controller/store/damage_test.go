package store

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// busy returns the content of a store file that a controller has used.
func busy(t *testing.T) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	s := open(t, path)
	for _, name := range []string{"demo", "prod"} {
		cl := demo(name)
		put(t, s, cl, Created)
		for _, spec := range cl.Spec.Nodes {
			n := &v1alpha1.Node{TypeMeta: v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNode}, Spec: v1alpha1.NodeObjectSpec{NodeSpec: spec}}
			n.Name, n.Namespace = spec.ID, name
			put(t, s, n, Created)
			if err := errors.Join(s.PutRun(Run{Cluster: name, Node: spec.ID, Starts: 1}), s.PutHold(Hold{Cluster: name, Node: spec.ID})); err != nil {
				t.Fatal(err)
			}
		}
		putThroughput(t, s, 0, Throughput{Cluster: name, Minutes: []Minute{minute(60, 1), minute(120, 2)}, Nodes: map[string]Reported{"n1": {At: start}}})
		for range 30 {
			for _, kind := range []string{v1alpha1.KindCluster, v1alpha1.KindTopic} {
				e := &v1alpha1.Event{InvolvedObject: v1alpha1.ObjectReference{Kind: kind, Name: name}, Reason: "Created"}
				e.Namespace = name
				if err := s.PutEvents([]*v1alpha1.Event{e}); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return whole
}

// Data that a later version of this program may write, such as an unknown bucket or kind, is not
// reported as damage.
func TestUnknownDataIsAccepted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	if err := os.WriteFile(path, busy(t), 0o600); err != nil {
		t.Fatal(err)
	}
	s := open(t, path)
	err := s.db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket([]byte("later"))
		return errors.Join(err,
			tx.Bucket(objectsBucket).Put([]byte("Fault"+sep+"demo"+sep+"f1"), []byte(`{"spec":{"nodes":"n1"}}`)),
			tx.Bucket(eventsBucket).Put([]byte("another ring"), []byte(`{"reason":"Created"}`)))
	})
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	open(t, path)
}

// If any part of the file is overwritten or cut off, there are two acceptable outcomes. Either the
// store opens and works, or Open fails and leaves the file unchanged.
func TestDamageIsReported(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many damaged files")
	}
	whole := busy(t)
	path := filepath.Join(t.TempDir(), "db")
	size := os.Getpagesize()
	named := 0
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		data := bytes.Clone(whole)
		page := data[r.IntN(len(data)/size)*size:][:size]
		switch seed % 4 {
		case 0:
			page[r.IntN(size)] ^= 1 << r.IntN(8)
		case 1:
			page[r.IntN(200)] ^= 1 << r.IntN(8)
		case 2:
			clear(page[r.IntN(size):])
		case 3:
			data = data[:1+r.IntN(len(data)-1)]
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := Open(path, Options{})
		if err != nil {
			now, rerr := os.ReadFile(path)
			if rerr != nil || !bytes.Equal(now, data) {
				t.Fatalf("seed %d: the file was changed (%v)", seed, rerr)
			}
			if errors.Is(err, ErrDamaged) {
				named++
			}
			continue
		}
		_, _, cerr := List[v1alpha1.Cluster](s, v1alpha1.KindCluster, "")
		_, _, nerr := List[v1alpha1.Node](s, v1alpha1.KindNode, "")
		_, _, eerr := s.Events("")
		_, perr := s.Put(demo("new"), false)
		_, terr := s.Throughput("demo")
		if err := errors.Join(cerr, nerr, eerr, perr, terr, s.PutThroughput([]Throughput{{Cluster: "demo", Minutes: []Minute{minute(180, 1)}}}, 120), s.PutRun(Run{Cluster: "demo", Node: "n1"}), s.DeleteRun("prod", "n1"), s.Close()); err != nil {
			t.Errorf("seed %d opens but does not work: %v", seed, err)
		}
	}
	if named < 30 {
		t.Errorf("only %d of 200 were reported as damaged", named)
	}
}
