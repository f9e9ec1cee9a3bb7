package store

import (
	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

var (
	tombstonesBucket = []byte("tombstones")
	clusterIDsBucket = []byte("clusterIds")
)

// Tombstones returns the tombstones of the deleted clusters with this name.
func (s *Store) Tombstones(cluster string) (deleted []v1alpha1.Tombstone, err error) {
	_, err = s.record(tombstonesBucket, cluster, "", &deleted)
	return deleted, err
}

// PutTombstones replaces the tombstones of the clusters with this name.
func (s *Store) PutTombstones(cluster string, deleted []v1alpha1.Tombstone) error {
	return s.putRecord(tombstonesBucket, cluster, "", deleted)
}

// ClusterIDs returns the cluster ids of the current and the deleted clusters with this name, by uid.
func (s *Store) ClusterIDs(cluster string) (ids map[string]v1alpha1.ClusterIDs, err error) {
	_, err = s.record(clusterIDsBucket, cluster, "", &ids)
	return ids, err
}

// PutClusterIDs replaces the cluster ids of the clusters with this name.
func (s *Store) PutClusterIDs(cluster string, ids map[string]v1alpha1.ClusterIDs) error {
	return s.putRecord(clusterIDsBucket, cluster, "", ids)
}

// Replace stores an object that another controller has written. Unlike Put, it takes the uid,
// generation and creation time from o, and does not check for conflicts.
func (s *Store) Replace(o v1alpha1.Object) error {
	k := KeyOf(o)
	next, err := split(o)
	if err != nil {
		return err
	}
	return s.update(k, false, func(tx *bbolt.Tx) (*Change, error) {
		old, err := read(tx, k)
		if err != nil {
			return nil, err
		}
		return s.write(tx, k, o, old, stored{next.Metadata, next.Spec, old.Status}, true)
	})
}
