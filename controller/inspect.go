package controller

import (
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Inspect returns the address on which the last controller of a state folder listened, and its
// clusters without their status. It changes nothing, works whether or not the controller is
// running, and skips what it cannot read.
func Inspect(state string) (listen string, clusters []v1alpha1.Cluster) {
	return datadir.Inspect(state)
}
