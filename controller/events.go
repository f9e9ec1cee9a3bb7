package controller

import (
	"slices"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// refused records a warning event for a request that was rejected with err, and returns err. It
// records nothing if err is nil or the request is a dry run.
func (c *Controller) refused(cluster string, dryRun bool, err error) error {
	if err != nil && !dryRun {
		c.events.Warning(cluster, "", v1alpha1.EventRefused, "%v", err)
	}
	return err
}

// applied records a Created or Configured event after the cluster cl was written to the store. old
// is the previous version of the cluster, or nil.
func (c *Controller) applied(old, cl *v1alpha1.Cluster, result store.Result, err error) {
	switch {
	case err != nil || result == store.Unchanged:
	case result == store.Created:
		c.events.Normal(cl.Name, "", v1alpha1.EventCreated, "%d nodes, %d shards", len(cl.Spec.Nodes), cl.Spec.Shards)
	default:
		c.events.Normal(cl.Name, "", v1alpha1.EventConfigured, "%s", recorder.ClusterChanges(old, cl))
	}
}

// deleted records the event for the deletion of a cluster. The store normally fills in the uid of
// the object that an event is about. The cluster is no longer in the store, so deleted sets the
// uid.
func (c *Controller) deleted(cl *v1alpha1.Cluster, elsewhere bool) {
	e := recorder.About(cl.Name, "", v1alpha1.EventNormal, v1alpha1.EventDeleted, "all of its nodes have stopped")
	if elsewhere {
		e.Message = "none of its nodes is running on this machine"
	}
	e.InvolvedObject.UID = cl.UID
	c.events.Record(e)
}

// Events implements apiserver.Backend. The events are sorted by the time of their last occurrence.
func (c *Controller) Events(cluster string, object v1alpha1.ObjectReference) (v1alpha1.EventList, error) {
	c.events.Flush()
	items, version, err := c.store.Events(cluster)
	if err == nil && cluster != "" && len(items) == 0 {
		// Report an unknown cluster only if it has no events, because the events of a deleted
		// cluster are kept for a while and can still be listed.
		_, err = c.cluster(cluster)
	}
	if object.Kind != "" {
		items = slices.DeleteFunc(items, func(e v1alpha1.Event) bool {
			return e.InvolvedObject.Kind != object.Kind || e.InvolvedObject.Name != object.Name
		})
	}
	list := v1alpha1.NewList(v1alpha1.KindEvent, items)
	list.Metadata.ResourceVersion = version
	return list, err
}

// Event implements apiserver.Backend.
func (c *Controller) Event(cluster, name string) (*v1alpha1.Event, error) {
	return c.events.Event(cluster, name)
}

// Throughput implements apiserver.Backend.
func (c *Controller) Throughput(cluster string, since time.Time) (apiserver.Throughput, error) {
	cl, err := c.pick(cluster)
	if err != nil {
		return apiserver.Throughput{}, err
	}
	return c.throughput.Since(cl.Name, since, c.clock.Now()), nil
}
