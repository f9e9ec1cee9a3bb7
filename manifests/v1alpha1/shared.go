package v1alpha1

// Shared is what the controllers of several machines tell each other about the clusters with one
// name (docs/format/controller.md).
type Shared struct {
	// Cluster is the current cluster, without its status and resourceVersion. It is nil if there is
	// none, or if it is being deleted.
	Cluster *Cluster `json:"cluster,omitempty"`
	// Deleted are the earlier clusters with this name, oldest first.
	Deleted []Tombstone `json:"deleted,omitempty"`
}

// Tombstone records that a cluster was deleted, so that a machine that missed the deletion does not
// bring the cluster back.
type Tombstone struct {
	UID string `json:"uid"`
	// Number counts the deletions of clusters with this name.
	Number int64 `json:"number"`
	// Purge is set if the data of the nodes is deleted too.
	Purge bool `json:"purge,omitempty"`
}
