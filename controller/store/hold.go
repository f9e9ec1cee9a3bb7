package store

import (
	"time"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/controller/proc"
)

var holdsBucket = []byte("holds")

// Hold keeps a node down by user request, to simulate a fault. A Hold stays in effect across
// restarts of the controller.
type Hold struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	// Since and Until are the start and the end of the hold. If Until is zero, the hold lasts until
	// the user starts the node.
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"`
	// Process is the node's process that the hold was meant to end, or nil if none was running.
	// Signal is the name of the signal that is sent to that process.
	Process *proc.Identity `json:"process,omitempty"`
	Signal  string         `json:"signal,omitempty"`
}

// Hold returns the hold of a node, or nil if there is none.
func (s *Store) Hold(cluster, node string) (*Hold, error) {
	h := new(Hold)
	if found, err := s.record(holdsBucket, cluster, node, h); err != nil || !found {
		return nil, err
	}
	return h, nil
}

// PutHold writes the hold of a node. The hold is on disk afterwards, unless the store is working in
// memory because the disk accepts no writes (see Unsaved).
func (s *Store) PutHold(h Hold) error { return s.putRecord(holdsBucket, h.Cluster, h.Node, h) }

// DeleteHold removes the hold of a node.
func (s *Store) DeleteHold(cluster, node string) error {
	return s.commit(func(tx *bbolt.Tx) error {
		return tx.Bucket(holdsBucket).Delete(nodeKey(cluster, node))
	})
}
