package store

import "github.com/wiber/wiber/manifests/v1alpha1"

var revisionsBucket = []byte("revisions")

// Revisions is the history of a cluster's revisions, and the programs that belong to them on this
// machine. A program is the name of its copy in the state folder.
type Revisions struct {
	// Items are the latest revisions, oldest first. The last one is the current revision.
	Items []Revision `json:"items"`
	// Level is the highest feature level that a node of the cluster has reported.
	Level int `json:"level,omitempty"`
	// Pinned is the program that nodes are started with after an undo, and Instead is the
	// controller's program at that time. The pin ends when the controller gets another program.
	Pinned  string `json:"pinned,omitempty"`
	Instead string `json:"instead,omitempty"`
}

// Revision is one revision of a cluster.
type Revision struct {
	v1alpha1.Revision
	// MaxLevel is the highest feature level that the revision's program supports, or 0 if no node
	// has responded with that program.
	MaxLevel int `json:"maxLevel,omitempty"`
}

// Revisions returns the history of a cluster. It is empty until PutRevisions is called.
func (s *Store) Revisions(cluster string) (r Revisions, err error) {
	_, err = s.record(revisionsBucket, cluster, "", &r)
	return r, err
}

// PutRevisions replaces the history of a cluster. Delete removes it with the cluster.
func (s *Store) PutRevisions(cluster string, r Revisions) error {
	return s.putRecord(revisionsBucket, cluster, "", r)
}
