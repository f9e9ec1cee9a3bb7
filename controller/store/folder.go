package store

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/controller/store/boltfile"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

var folderKey = []byte("folder")

// Folder returns the path that was passed to the last SetFolder, or "".
func (s *Store) Folder() (path string, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		path = string(tx.Bucket(metaBucket).Get(folderKey))
		return nil
	})
	return path, err
}

// SetFolder stores the path of the state folder, so that a controller recognises that the folder
// was copied or moved.
func (s *Store) SetFolder(path string) error {
	return s.commit(func(tx *bbolt.Tx) error { return tx.Bucket(metaBucket).Put(folderKey, []byte(path)) })
}

// Inspect returns the clusters in a store's file and the path that was passed to the last
// SetFolder. Unlike Open, it never changes the file. It fails if a controller has the file open.
func Inspect(path string) (clusters []v1alpha1.Cluster, folder string, err error) {
	if err := boltfile.Check(path); err != nil {
		return nil, "", err
	}
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Nanosecond})
	if err != nil {
		return nil, "", fmt.Errorf("store: open %s: %w", path, err)
	}
	defer db.Close()
	err = db.View(func(tx *bbolt.Tx) error {
		meta, objects := tx.Bucket(metaBucket), tx.Bucket(objectsBucket)
		if meta == nil || objects == nil {
			return fmt.Errorf("store: %s is not the file of a controller", path)
		}
		folder = string(meta.Get(folderKey))
		return objects.ForEach(func(k, v []byte) error {
			if !bytes.HasPrefix(k, []byte(v1alpha1.KindCluster+sep)) {
				return nil
			}
			cl := v1alpha1.NewCluster()
			if err := json.Unmarshal(v, cl); err != nil {
				return fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
			}
			clusters = append(clusters, *cl)
			return nil
		})
	})
	return clusters, folder, err
}
