package v1alpha1

// Shared is the information that controllers on different machines exchange about one cluster name
// (docs/internals/formats/controller.md). It covers the cluster that has this name now, and the deleted
// clusters that had it before.
type Shared struct {
	// Cluster is the current cluster, without its status and resourceVersion. The field is nil if
	// no cluster has this name, or if the cluster is being deleted.
	Cluster *Cluster `json:"cluster,omitempty"`
	// Deleted are the earlier clusters with this name, oldest first.
	Deleted []Tombstone `json:"deleted,omitempty"`
	// IDs has the cluster ids of Cluster and of the deleted clusters, by uid, as far as they are
	// known. They are not part of the JSON, because 0ee8579d refuses unknown fields.
	IDs map[string]ClusterIDs `json:"-"`
}

// ClusterIDs links a Cluster object to data. A cluster id is chosen when the nodes form a cluster,
// and is stored in their folders.
type ClusterIDs struct {
	// First is the id of the first data that the object was used with. It never changes.
	First string `json:"first,omitempty"`
	// Current is the id in the node folders of the controller's machine, or empty if they have
	// none. For a deleted cluster, it is the id before the deletion.
	Current string `json:"current,omitempty"`
}

// Tombstone records that a cluster was deleted, so that a machine that missed the deletion does not
// bring the cluster back.
type Tombstone struct {
	UID string `json:"uid"`
	// Number orders the deletions of clusters with the same name. It is 1 for the first deletion, 2
	// for the second, and so on.
	Number int64 `json:"number"`
	// Purge is set if the data of the nodes is deleted too.
	Purge bool `json:"purge,omitempty"`
}
