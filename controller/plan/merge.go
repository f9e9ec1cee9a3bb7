package plan

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// maxTombstones is the number of deletions that are remembered for each cluster name.
const maxTombstones = 64

// Merged is what a controller must do after it has seen another controller's copy of a cluster.
type Merged struct {
	// Deleted is the merged list of tombstones. The controller must store it in place of its own
	// list.
	Deleted []v1alpha1.Tombstone
	// Delete is set if the controller's cluster was deleted on another machine. Purge is set if that
	// deletion also removed the data.
	Delete, Purge bool
	// Take is set if the controller must store the other controller's copy, either because that
	// copy wins by the rules of Merge or because the controller has no copy of its own. If Delete
	// is set too, the controller must finish deleting its own cluster first.
	Take bool
	// Conflict is set if the copies differ because they were written independently. The changes in
	// one of them are lost.
	Conflict bool
}

// Merge compares two controllers' copies of a cluster and decides which copy wins. If controllers
// keep merging each other's copies, in any order, they all end up with the same copy. The rules do
// not use any clock:
//
//  1. A cluster whose uid has a tombstone is deleted, whatever its generation.
//  2. The higher generation wins.
//  3. With equal generations, the contents (spec, labels and annotations) are encoded as JSON and
//     compared byte by byte, and the greater one wins. If they are equal too, the greater uid wins.
//
// If the copies have different uids and neither has a tombstone, the cluster was applied on two
// machines that had not heard of each other, or was restored from its file. Merge still treats them
// as copies of one cluster, so the caller must first check that they are not Unrelated.
func Merge(mine, theirs v1alpha1.Shared) Merged {
	all := slices.Concat(mine.Deleted, theirs.Deleted)
	m := Merged{Deleted: newest(all)}
	a, b := mine.Cluster, theirs.Cluster
	for _, t := range all {
		if mine.Cluster != nil && mine.Cluster.UID == t.UID {
			a = nil
			m.Delete = true
			m.Purge = m.Purge || t.Purge
		}
		if theirs.Cluster != nil && theirs.Cluster.UID == t.UID {
			b = nil
		}
	}
	if a == nil || b == nil {
		m.Take = b != nil
		return m
	}
	byContent := bytes.Compare(content(b), content(a))
	m.Take = cmp.Or(cmp.Compare(b.Generation, a.Generation), byContent, cmp.Compare(b.UID, a.UID)) > 0
	m.Conflict = byContent != 0 && (a.Generation == b.Generation || a.UID != b.UID)
	return m
}

// Unrelated reports whether two controllers have different clusters with the same name. They must
// then merge nothing, not even tombstones. The order of the arguments does not matter.
//
//  1. If a cluster has a tombstone on the other side, they are unrelated only if the machines had
//     different data for it. That happens if its data was purged and the object was kept.
//  2. Otherwise they are unrelated if the machines have different data,
//  3. or if uid, contents and first cluster id all differ. Here an unknown id differs from a known
//     one, because a controller of 0ee8579d reports none.
func Unrelated(mine, theirs v1alpha1.Shared) bool {
	otherData := func(myUID, theirUID string) bool {
		a, b := mine.IDs[myUID].Current, theirs.IDs[theirUID].Current
		return a != "" && b != "" && a != b
	}
	a, b := mine.Cluster, theirs.Cluster
	switch {
	case isDeleted(a, theirs.Deleted):
		return otherData(a.UID, a.UID)
	case isDeleted(b, mine.Deleted):
		return otherData(b.UID, b.UID)
	case a == nil || b == nil:
		return false
	}
	return otherData(a.UID, b.UID) ||
		a.UID != b.UID && mine.IDs[a.UID].First != theirs.IDs[b.UID].First && !bytes.Equal(content(a), content(b))
}

func isDeleted(cl *v1alpha1.Cluster, deleted []v1alpha1.Tombstone) bool {
	return cl != nil && slices.ContainsFunc(deleted, func(t v1alpha1.Tombstone) bool { return t.UID == cl.UID })
}

// AddTombstone returns a copy of the list deleted, with a tombstone for this uid added.
func AddTombstone(deleted []v1alpha1.Tombstone, uid string, purge bool) []v1alpha1.Tombstone {
	added := v1alpha1.Tombstone{UID: uid, Number: 1, Purge: purge}
	for _, t := range deleted {
		if t.UID == uid {
			added.Number = t.Number
			break
		}
		added.Number = max(added.Number, t.Number+1)
	}
	return newest(append(slices.Clone(deleted), added))
}

// newest combines tombstones that have the same uid, and returns the newest maxTombstones of the
// result, oldest first.
func newest(all []v1alpha1.Tombstone) []v1alpha1.Tombstone {
	byUID := map[string]v1alpha1.Tombstone{}
	for _, t := range all {
		t.Number = max(t.Number, byUID[t.UID].Number)
		t.Purge = t.Purge || byUID[t.UID].Purge
		byUID[t.UID] = t
	}
	var list []v1alpha1.Tombstone
	for _, t := range byUID {
		list = append(list, t)
	}
	slices.SortFunc(list, func(a, b v1alpha1.Tombstone) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.UID, b.UID))
	})
	return list[max(0, len(list)-maxTombstones):]
}

// content encodes the parts of a cluster that users write.
func content(cl *v1alpha1.Cluster) []byte {
	b, err := json.Marshal([]any{cl.Spec, v1alpha1.ObjectMeta{Labels: cl.Labels, Annotations: cl.Annotations}})
	if err != nil {
		panic(fmt.Sprintf("plan: encode a cluster: %v", err)) // clusters contain only values that can be encoded
	}
	return b
}
