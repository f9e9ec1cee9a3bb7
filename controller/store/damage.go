package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/controller/store/boltfile"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// ErrDamaged means that the file is damaged.
var ErrDamaged = errors.New("store: the controller's state is damaged")

// check detects damage that would crash bbolt. An empty file is accepted, because an interrupted
// creation leaves one behind.
func check(path string) error {
	if st, err := os.Stat(path); errors.Is(err, os.ErrNotExist) || err == nil && st.Size() == 0 {
		return nil
	}
	err := boltfile.Check(path)
	if _, ok := errors.AsType[*boltfile.DamagedError](err); ok {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// verify looks for damaged values by decoding each one, because bbolt has no checksums for values.
// It skips the throughput bucket, because the code that reads that bucket ignores damaged entries.
func verify(tx *bbolt.Tx) error {
	for _, b := range []struct {
		name []byte
		key  func(k string, v []byte) (string, error) // decodes v and returns the key that it should have
	}{
		{objectsBucket, func(k string, v []byte) (string, error) {
			kind, _, _ := strings.Cut(k, sep)
			var o v1alpha1.Object
			switch kind {
			case v1alpha1.KindCluster:
				o = new(v1alpha1.Cluster)
			case v1alpha1.KindNode:
				o = new(v1alpha1.Node)
			default:
				return k, nil // accept an unknown kind: a later version may have written it
			}
			err := json.Unmarshal(v, o)
			return string(Key{kind, o.Meta().Namespace, o.Meta().Name}.bytes()), err
		}},
		{runsBucket, func(_ string, v []byte) (string, error) {
			var r Run
			err := json.Unmarshal(v, &r)
			return string(nodeKey(r.Cluster, r.Node)), err
		}},
		{holdsBucket, func(_ string, v []byte) (string, error) {
			var h Hold
			err := json.Unmarshal(v, &h)
			return string(nodeKey(h.Cluster, h.Node)), err
		}},
		{tombstonesBucket, func(k string, v []byte) (string, error) {
			return k, json.Unmarshal(v, new([]v1alpha1.Tombstone))
		}},
		{clusterIDsBucket, func(k string, v []byte) (string, error) {
			return k, json.Unmarshal(v, new(map[string]v1alpha1.ClusterIDs))
		}},
		{revisionsBucket, func(k string, v []byte) (string, error) {
			return k, json.Unmarshal(v, new(Revisions))
		}},
		{eventsBucket, func(k string, v []byte) (string, error) {
			return k, json.Unmarshal(v, new(v1alpha1.Event))
		}},
	} {
		bucket := tx.Bucket(b.name)
		if bucket == nil {
			return fmt.Errorf("the bucket %s is missing", b.name)
		}
		err := bucket.ForEach(func(k, v []byte) error {
			key, err := b.key(string(k), v)
			if err == nil && key != string(k) {
				err = fmt.Errorf("it belongs to %q", key)
			}
			if err != nil {
				return fmt.Errorf("%q in the bucket %s: %w", k, b.name, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
