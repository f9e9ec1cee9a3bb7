package plan

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// copyOf returns a controller's copy of a cluster. The tests pass different values of dedupIDs to
// get copies whose specs differ.
func copyOf(uid string, generation int64, dedupIDs int, deleted ...v1alpha1.Tombstone) v1alpha1.Shared {
	cl := v1alpha1.NewCluster()
	cl.UID, cl.Generation = uid, generation
	cl.Spec.DedupIDs = dedupIDs
	return v1alpha1.Shared{Cluster: cl, Deleted: deleted}
}

func TestMerge(t *testing.T) {
	type shared = v1alpha1.Shared
	kept := []v1alpha1.Tombstone{{UID: "a", Number: 1}}
	purged := []v1alpha1.Tombstone{{UID: "a", Number: 1, Purge: true}}
	labelled, later := copyOf("a", 2, 1), copyOf("a", 1, 1)
	labelled.Cluster.Labels = map[string]string{"team": "x"}
	later.Cluster.CreationTimestamp.Time = time.Date(2036, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name         string
		mine, theirs shared
		want         Merged
	}{
		{"neither has it", shared{}, shared{}, Merged{}},
		{"the same", copyOf("a", 2, 1), copyOf("a", 2, 1), Merged{}},
		{"new or erased machine", shared{}, copyOf("a", 2, 1), Merged{Take: true}},
		{"the other machine was erased", copyOf("a", 2, 1), shared{}, Merged{}},
		{"missed an apply", copyOf("a", 2, 9), copyOf("a", 3, 1), Merged{Take: true}},
		{"the other missed an apply", copyOf("a", 3, 1), copyOf("a", 2, 9), Merged{}},
		{"times do not count", copyOf("a", 2, 1), later, Merged{}},
		{"same generation, loses", copyOf("a", 2, 1), copyOf("a", 2, 2), Merged{Take: true, Conflict: true}},
		{"same generation, wins", copyOf("a", 2, 2), copyOf("a", 2, 1), Merged{Conflict: true}},
		{"same generation, other labels", labelled, copyOf("a", 2, 1), Merged{Take: true, Conflict: true}},
		{"same file applied twice", copyOf("a", 1, 1), copyOf("b", 1, 1), Merged{Take: true}},
		{"applied on an erased machine", copyOf("b", 1, 2), copyOf("a", 7, 1), Merged{Take: true, Conflict: true}},
		{"missed a deletion", copyOf("a", 9, 1), shared{Deleted: kept}, Merged{Deleted: kept, Delete: true}},
		{"missed a purge", copyOf("a", 9, 1), shared{Deleted: purged}, Merged{Deleted: purged, Delete: true, Purge: true}},
		{"the other missed a deletion", shared{Deleted: kept}, copyOf("a", 9, 1), Merged{Deleted: kept}},
		{"missed a deletion and a new cluster", copyOf("a", 9, 1), copyOf("b", 1, 1, kept...), Merged{Deleted: kept, Delete: true, Take: true}},
		{"the other missed both", copyOf("b", 1, 1, kept...), copyOf("a", 9, 2), Merged{Deleted: kept}},
		{"an old purge spares a new cluster", copyOf("b", 1, 1), shared{Deleted: purged}, Merged{Deleted: purged}},
		{"deleted twice, once with data", shared{Deleted: kept}, shared{Deleted: purged}, Merged{Deleted: purged}},
	} {
		if got := Merge(c.mine, c.theirs); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestOnlyTheNewestTombstonesAreKept(t *testing.T) {
	var deleted []v1alpha1.Tombstone
	for i := range maxTombstones + 10 {
		deleted = AddTombstone(deleted, fmt.Sprint(i), false)
	}
	if len(deleted) != maxTombstones || deleted[0].UID != "10" {
		t.Fatalf("%d tombstones, beginning with %+v", len(deleted), deleted[0])
	}
	if again := AddTombstone(deleted, "20", false); !slices.Equal(again, deleted) {
		t.Errorf("a second deletion changes the list to %+v", again)
	}
}

// Three machines each have a copy of a cluster. At random, they apply a new spec, delete the
// cluster, lose their copy, or merge the copy of another machine into their own. In the end every
// machine merges the copies of all others, twice. The three copies must then be equal.
func TestCopiesConverge(t *testing.T) {
	merge := func(mine *v1alpha1.Shared, theirs v1alpha1.Shared) {
		m := Merge(*mine, theirs)
		mine.Deleted = m.Deleted
		if m.Take {
			mine.Cluster = theirs.Cluster
		} else if m.Delete {
			mine.Cluster = nil
		}
	}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var copies [3]v1alpha1.Shared
		for step := range 20 {
			s := &copies[random.IntN(len(copies))]
			switch action := random.IntN(8); {
			case action < 3:
				merge(s, copies[random.IntN(len(copies))])
			case action == 3:
				*s = v1alpha1.Shared{}
			case s.Cluster == nil:
				s.Cluster = copyOf(fmt.Sprint(step), 1, random.IntN(3)).Cluster
			case action == 4:
				*s = v1alpha1.Shared{Deleted: AddTombstone(s.Deleted, s.Cluster.UID, random.IntN(2) == 0)}
			default:
				s.Cluster = copyOf(s.Cluster.UID, s.Cluster.Generation+1, random.IntN(3)).Cluster
			}
		}
		for range 2 {
			for _, pair := range random.Perm(9) {
				merge(&copies[pair/3], copies[pair%3])
			}
		}
		if !reflect.DeepEqual(copies[0], copies[1]) || !reflect.DeepEqual(copies[0], copies[2]) {
			t.Errorf("seed %d: %+v", seed, copies)
		}
	}
}

func TestUnrelated(t *testing.T) {
	type shared = v1alpha1.Shared
	with := func(s shared, uid, first, current string) shared {
		s.IDs = map[string]v1alpha1.ClusterIDs{uid: {First: first, Current: current}}
		return s
	}
	running := with(copyOf("a", 1, 1), "a", "x", "x")
	deleted := shared{Deleted: AddTombstone(nil, "a", true)}
	for _, c := range []struct {
		name  string
		other shared
		want  bool
	}{
		{"an erased machine", shared{}, false},
		{"a change", with(copyOf("a", 2, 2), "a", "x", "x"), false},
		{"a change without ids", copyOf("a", 2, 2), false},
		{"a change on a machine that has lost its data", with(copyOf("a", 2, 2), "a", "x", ""), false},
		{"restored from an older file", with(copyOf("b", 1, 2), "b", "x", "x"), false},
		{"the same file without ids", copyOf("b", 5, 1), false},
		{"a deletion", with(deleted, "a", "x", "x"), false},
		{"a deletion without ids", deleted, false},
		{"a deletion and a new cluster", with(copyOf("b", 1, 2, deleted.Deleted...), "b", "y", "y"), false},
		{"another cluster", with(copyOf("b", 5, 2), "b", "y", "y"), true},
		{"another cluster from the same file", with(copyOf("b", 5, 1), "b", "y", "y"), true},
		{"another file without ids", copyOf("b", 5, 2), true},
		{"another cluster whose node has joined this one", with(copyOf("b", 5, 2), "b", "y", "x"), true},
		{"formed again after a purge", with(copyOf("a", 2, 2), "a", "x", "y"), true},
		{"formed again after a purge, and deleted", with(deleted, "a", "x", "y"), true},
	} {
		if Unrelated(running, c.other) != c.want || Unrelated(c.other, running) != c.want {
			t.Errorf("%s: want %v in both directions", c.name, c.want)
		}
	}
}
