package controller

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// requestLayout gives cl, an update of the cluster in state, the request for its nodes. It returns an
// error if they cannot be changed. For fresh, see supervise.Cluster.Facts.
func requestLayout(ctx context.Context, nodes nodeapi.Client, state *supervise.Cluster, cl *v1alpha1.Cluster, fresh bool) error {
	r, facts := state.Facts(fresh)
	ready := state.ReadyNodes()
	request, err := r.Request(&cl.Spec, facts)
	if err != nil && facts.Level < roster.Level && len(ready) > 0 { // it may have been raised since the last probe
		st, _ := nodes.Status(ctx, httpAddress(ready[0]))
		facts.Level = max(facts.Level, st.Level)
		request, err = r.Request(&cl.Spec, facts)
	}
	if err == nil && len(ready) > 0 && request.Revision > r.Requested.Revision {
		// Without a response the change is accepted: it is checked again when it is submitted.
		ctx, cancel := context.WithTimeout(ctx, nodeapi.ProbeTimeout)
		defer cancel()
		layout, failure := nodes.PutLayout(ctx, httpAddress(ready[0]), roster.Change(&cl.Spec, 0), true)
		if request.Revision = max(request.Revision, layout.Revision); refusalOf(failure) != "" {
			err = failure
		}
	}
	if err != nil {
		return v1alpha1.Invalid(v1alpha1.KindCluster, cl.Name, v1alpha1.FieldErrors{{Field: "spec.nodes", Message: err.Error()}})
	}
	cl.SetLayoutRequest(request)
	return nil
}

// admitLayout calls requestLayout for an apply. A new cluster requests nothing, because its manifest
// may be older than the nodes' layout.
func admitLayout(c *Controller, cl, old *v1alpha1.Cluster) error {
	if old == nil {
		cl.SetLayoutRequest(v1alpha1.LayoutRequest{})
		return nil
	}
	state, err := cloneOf(c, cl.Name)
	if err != nil {
		return err
	}
	id, _ := c.folders.ClusterID(old)
	return requestLayout(c.ctx, c.o.nodes, state, cl, id == "" && c.ownsAny(old))
}

// putLayout submits a layout to a node.
func (p prober) putLayout(ctx context.Context, e supervise.PutLayout) supervise.LayoutPut {
	layout, err := p.nodes.PutLayout(ctx, httpAddress(e.Spec), e.Change, false)
	in := supervise.LayoutPut{Revision: e.Change.Revision, Refusal: refusalOf(err)}
	if err == nil {
		in.Layout = &layout
	}
	return in
}

// refusalOf returns the reason if a node has refused a layout, and "" after any other error.
func refusalOf(err error) string {
	if e, ok := errors.AsType[*nodeapi.Error](err); ok && (e.Status == http.StatusConflict || e.Status == http.StatusBadRequest) {
		return e.Message
	}
	return ""
}

// forgetLayout removes what is known about the changes of a cluster's nodes, after all of their data
// was purged. The nodes of the spec then form a new cluster. The caller stores cl.
func forgetLayout(st *store.Store, cl *v1alpha1.Cluster) error {
	for _, n := range cl.Leaving() {
		if err := forgetNode(st, cl.Name, n.ID); err != nil {
			return err
		}
	}
	cl.SetLayoutRequest(v1alpha1.LayoutRequest{})
	cl.Status.Scaling = v1alpha1.ScalingStatus{}
	cl.Status.Conditions = slices.DeleteFunc(cl.Status.Conditions, func(c v1alpha1.Condition) bool { return c.Type == v1alpha1.ClusterScaling })
	return st.UpdateStatus(cl.Clone())
}
