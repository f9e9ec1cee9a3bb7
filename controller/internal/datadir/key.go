package datadir

import (
	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// KeyFile is a key and the file that it was read from.
type KeyFile struct {
	*clusterkey.Key
	Path string
}

// LinkedKey returns the key that a cluster's data root links to, or nil if there is none or it works
// with ours, the controller's. Nodes that are started by hand make that link.
func LinkedKey(cl *v1alpha1.Cluster, ours *clusterkey.Key) *KeyFile {
	path := clusterkey.LinkedFile(cl.Spec.DataRoot)
	if path == "" || cl.Spec.IsSpread() {
		return nil
	}
	linked, err := clusterkey.Read(path)
	if err != nil || ours.WorksWith(linked.ID()) {
		return nil // if nodes run with an unreadable key, the controller reports them
	}
	return &KeyFile{linked, path}
}

// DropKeyLink removes the data root's link to a key file when a cluster or its data is deleted. A
// link that cannot be removed does no harm.
func DropKeyLink(cl *v1alpha1.Cluster) { _ = clusterkey.Unlink(cl.Spec.DataRoot) }
