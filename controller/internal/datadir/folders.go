package datadir

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"

	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Nodes is the controller's knowledge of nodes. Its methods are called concurrently.
type Nodes interface {
	// IsElsewhere reports whether a node belongs on another machine.
	IsElsewhere(cl *v1alpha1.Cluster, n v1alpha1.NodeSpec) bool
	// IsMember reports whether a node is running and has joined its cluster.
	IsMember(cluster, node string) bool
}

// Folders compares the data folders of nodes with their records in the store, and purges them. It is
// safe for concurrent use.
type Folders struct {
	store  *store.Store
	nodes  Nodes
	events *recorder.Recorder
	log    *slog.Logger

	purgeMu sync.Mutex // held during a purge
}

// NewFolders returns the Folders of the nodes that are recorded in st.
func NewFolders(st *store.Store, nodes Nodes, events *recorder.Recorder, log *slog.Logger) *Folders {
	return &Folders{store: st, nodes: nodes, events: events, log: log}
}

// MissingData returns an error if the data of all nodes is missing, for example because a disk is
// not mounted. If the nodes were started then, they would form a new, empty cluster. If one node
// still has its data, starting is safe: that node tells the others that the cluster already exists.
// The check covers only nodes that have run before and should run now.
func (f *Folders) MissingData(cl *v1alpha1.Cluster) error {
	var missing []string
	for _, n := range cl.AllNodes() {
		if f.nodes.IsElsewhere(cl, n) {
			if f.nodes.IsMember(cl.Name, n.ID) {
				return nil
			}
			continue
		}
		run, err := f.store.Run(cl.Name, n.ID)
		if err != nil {
			return err
		}
		if n.Stopped || run.UID == "" {
			continue
		}
		if run.Process != nil {
			return nil // a running node tells the others that they are members
		}
		found, err := OwnerOf(filepath.Join(cl.Spec.DataRoot, n.ID))
		if err != nil || found != nil && found.UID == run.UID {
			// Either this node still has its data, or its identity cannot be read. In the second
			// case the node itself reports the problem when it starts.
			return nil
		}
		missing = append(missing, n.ID)
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("the data of %s is missing from %s: is its disk mounted? To start without this data, delete the cluster and apply it again",
		strings.Join(missing, ", "), cl.Spec.DataRoot)
}

// ClusterID returns the cluster id in the folders of the nodes on this machine, and a folder
// that has it. The results are empty if none of these nodes has joined a cluster.
func (f *Folders) ClusterID(cl *v1alpha1.Cluster) (id, dir string) {
	for _, n := range cl.AllNodes() {
		dir := filepath.Join(cl.Spec.DataRoot, n.ID)
		if found, _ := OwnerOf(dir); found != nil && !found.Purged && found.Cluster == cl.Name && !f.nodes.IsElsewhere(cl, n) {
			return found.ClusterID, dir
		}
	}
	return "", ""
}
