package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// ClusterFiles keeps one file for each cluster in the state folder, from which the cluster's nodes
// read their settings. It is safe for concurrent use.
type ClusterFiles struct {
	state  string
	store  *store.Store
	events *recorder.Recorder
	log    *slog.Logger

	mu sync.Mutex // held while a file is written, so that an older spec cannot replace a newer one
}

// NewClusterFiles returns the files of the clusters in st. state is the state folder.
func NewClusterFiles(state string, st *store.Store, events *recorder.Recorder, log *slog.Logger) *ClusterFiles {
	return &ClusterFiles{state: state, store: st, events: events, log: log}
}

// Write writes the latest spec of a cluster to the file that the cluster's nodes read. It
// returns the file's path and the cluster even if the file cannot be written.
func (f *ClusterFiles) Write(name string) (file string, cl *v1alpha1.Cluster, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if cl, err = f.cluster(name); err != nil {
		return "", nil, err
	}
	var b bytes.Buffer
	err = manifests.EncodeYAML(&b, &v1alpha1.Cluster{TypeMeta: cl.TypeMeta, ObjectMeta: Written(cl), Spec: cl.Spec})
	if err != nil {
		return "", nil, err
	}
	file = f.Path(name)
	if old, err := os.ReadFile(file); err == nil && bytes.Equal(old, b.Bytes()) {
		return file, cl, nil
	}
	if err := writeFile(file, b.Bytes()); err != nil {
		return file, cl, fmt.Errorf("cannot write %s: %s", file, nodeapi.Briefly(err))
	}
	return file, cl, nil
}

// TryWrite is like Write, but only logs a failure, because the write is
// tried again before a node starts.
func (f *ClusterFiles) TryWrite(cluster string) {
	if _, _, err := f.Write(cluster); err != nil {
		f.log.Warn("cannot write the cluster file of the nodes; retrying before a node starts", "cluster", cluster, "err", err)
	}
}

// Path returns the path of a cluster's file.
func (f *ClusterFiles) Path(name string) string {
	return filepath.Join(f.state, "clusters", name+".yaml")
}

// Remove removes the file of a deleted cluster, if it exists.
func (f *ClusterFiles) Remove(name string) error {
	file := f.Path(name)
	err := os.Remove(file)
	if err == nil {
		// Make the removal durable. Otherwise the file could reappear after a power failure, and
		// Recover could restore the deleted cluster from it.
		err = syncFolder(filepath.Dir(file))
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// Recover restores the clusters that are missing from the store. It uses the cluster files,
// which the controller writes into its state folder for the nodes to read. Such a file is removed
// when its cluster is deleted, so a file without a stored cluster means that the store was damaged.
func (f *ClusterFiles) Recover() error {
	names, err := f.names()
	if err != nil {
		return err
	}
	for _, name := range names {
		file := f.Path(name)
		if _, err := f.cluster(name); v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound {
			if err != nil {
				return err
			}
			continue
		}
		cl, err := ReadCluster(file)
		if err == nil {
			_, err = f.store.Put(cl, false)
		}
		if err != nil {
			f.log.Error("cannot restore a cluster from its file; apply it again", "cluster", name, "err", err)
			continue
		}
		f.log.Warn("a cluster was restored from its file", "cluster", name, "path", file)
		f.events.Warning(name, "", v1alpha1.EventRecovered, "missing from the controller's state; restored from %s", file)
	}
	return nil
}

// names returns the names of the clusters that have a file.
func (f *ClusterFiles) names() (names []string, err error) {
	entries, err := os.ReadDir(filepath.Dir(f.Path("")))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		// macOS leaves files such as ._demo.yaml.
		if name, ok := strings.CutSuffix(e.Name(), ".yaml"); ok && !strings.HasPrefix(name, ".") {
			names = append(names, name)
		}
	}
	return names, nil
}

// HasSettings reports whether the cluster file already has the current settings of cl. If so, a
// node can start even when the file cannot be rewritten.
func HasSettings(file string, cl *v1alpha1.Cluster) bool {
	old, err := ReadCluster(file)
	return err == nil && old.Spec.SettingsHash() == cl.Spec.SettingsHash() && old.RevisionHash() == cl.RevisionHash()
}

// Written returns the part of a cluster's metadata that users set: the name, the labels, and the
// annotations except PurgeAnnotation.
func Written(cl *v1alpha1.Cluster) v1alpha1.ObjectMeta {
	m := v1alpha1.ObjectMeta{Name: cl.Name, Labels: cl.Labels, Annotations: maps.Clone(cl.Annotations)}
	delete(m.Annotations, PurgeAnnotation)
	return m
}

// ReadCluster reads a cluster file.
func ReadCluster(file string) (*v1alpha1.Cluster, error) {
	docs, err := manifests.Decode([]string{file}, nil)
	if err != nil {
		return nil, err
	}
	cl, ok := docs[0].Object.(*v1alpha1.Cluster)
	if !ok {
		return nil, fmt.Errorf("%s does not contain a cluster", file)
	}
	return cl, nil
}

func (f *ClusterFiles) cluster(name string) (*v1alpha1.Cluster, error) {
	cl := new(v1alpha1.Cluster)
	err := f.store.Get(store.Key{Kind: v1alpha1.KindCluster, Name: name}, cl)
	if errors.Is(err, store.ErrNotFound) {
		return nil, v1alpha1.NotFound(v1alpha1.KindCluster, name)
	}
	return cl, err
}
