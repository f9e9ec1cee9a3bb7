package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// openStore opens the controller's database. A damaged file is moved aside and replaced by an empty
// one. recoverClusters then restores the clusters, and findRunning adopts the running nodes.
func openStore(o Options) (*store.Store, error) {
	path := filepath.Join(o.State, "controller.db")
	st, err := store.Open(path, store.Options{Clock: o.Clock})
	if !errors.Is(err, store.ErrDamaged) {
		return st, err
	}
	aside := path + ".damaged-" + o.Clock.Now().UTC().Format("20060102T150405.000Z")
	if rerr := os.Rename(path, aside); rerr != nil {
		return nil, fmt.Errorf("controller: %w; cannot move it aside: %w", err, rerr)
	}
	o.Logger.Error("the controller's state is damaged and was moved aside; restoring clusters from their files", "err", err, "path", aside)
	return store.Open(path, store.Options{Clock: o.Clock})
}

// recoverClusters restores the clusters that are missing from the store. It uses the cluster files,
// which the controller writes into its state folder for the nodes to read. Such a file is removed
// when its cluster is deleted, so a file without a stored cluster means that the store was damaged.
func (c *Controller) recoverClusters() error {
	entries, err := os.ReadDir(filepath.Dir(c.clusterFile("")))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), ".yaml")
		if !ok || strings.HasPrefix(name, ".") { // macOS leaves files such as ._demo.yaml
			continue
		}
		file := c.clusterFile(name)
		if _, err := c.cluster(name); v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound {
			if err != nil {
				return err
			}
			continue
		}
		cl, err := readCluster(file)
		if err == nil {
			_, err = c.store.Put(cl, false)
		}
		if err != nil {
			c.log.Error("cannot restore a cluster from its file; apply it again", "cluster", name, "err", err)
			continue
		}
		c.log.Warn("a cluster was restored from its file", "cluster", name, "path", file)
		c.events.Warning(name, "", v1alpha1.EventRecovered, "missing from the controller's state; restored from %s", file)
	}
	return nil
}

// defaultClusters updates clusters that an older version has stored: it sets the fields that have
// been added since then to their defaults. A default can be invalid, such as a computed kafkaPort
// above 65535. The cluster is then left unchanged, so that its nodes keep running until the user
// sets the field.
func (c *Controller) defaultClusters() error {
	clusters, err := c.pickClusters("")
	if err != nil {
		return err
	}
	for i := range clusters {
		cl := clusters[i].Clone()
		cl.Default()
		if hash(cl.Spec) == hash(clusters[i].Spec) {
			continue
		}
		err := append(cl.Validate(), cl.ValidateAmong(clusters)...).Err()
		if err == nil {
			_, err = c.store.Put(cl, false)
		}
		if err != nil {
			c.log.Error("cannot add new defaults to a cluster; correct its file and apply it again", "cluster", cl.Name, "err", err)
			c.events.Warning(cl.Name, "", v1alpha1.EventRefused, "cannot add new defaults: %v; correct the file and apply it again", err)
		}
	}
	return nil
}

// written returns the part of a cluster's metadata that users set: the name, the labels, and the
// annotations except purgeAnnotation.
func written(cl *v1alpha1.Cluster) v1alpha1.ObjectMeta {
	m := v1alpha1.ObjectMeta{Name: cl.Name, Labels: cl.Labels, Annotations: maps.Clone(cl.Annotations)}
	delete(m.Annotations, purgeAnnotation)
	return m
}

// readCluster reads a file that writeCluster wrote.
func readCluster(file string) (*v1alpha1.Cluster, error) {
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
