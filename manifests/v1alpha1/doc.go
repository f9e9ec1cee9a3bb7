// Package v1alpha1 contains the types of the wiber.dev/v1alpha1 API, which are used in
// manifests and in the controller's HTTP API.
//
// Each kind has a spec (the desired state), a status (the observed state) and metadata. The
// metadata fields have the same JSON names and meaning as in Kubernetes' package metav1. Package
// v1alpha1 also sets defaults and validates specs, without any I/O.
//
// A new object is read in three steps:
//
//	c := v1alpha1.NewCluster()   // with all defaults that do not depend on other fields
//	// decode the document into it: missing fields keep their defaults
//	c.Default()                  // set the fields that depend on others
//	errs := c.Validate()         // field paths and messages, or nil
//
// Package manifests does this for YAML and JSON; use it for everything that users write. Objects
// from the controller already have all their defaults, so they are read with plain encoding/json.
// Start reading at ClusterSpec.
package v1alpha1
