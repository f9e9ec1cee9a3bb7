package controller

import (
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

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

// CheckState returns an error if a controller must not use a state folder, because it belongs to a
// cluster of release 21388d6d or is in the data root of one. It changes nothing.
//
// A state folder that a later controller has used is accepted, unless all of its clusters are in
// folders of that release.
func CheckState(state string) error { return datadir.CheckState(state) }
