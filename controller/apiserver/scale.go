package apiserver

import (
	"net/http"
	"strconv"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

// scaler is a Backend that changes the number of a cluster's nodes.
type scaler interface {
	// Scaled returns a cluster with other nodes, and stores nothing. The result has the resourceVersion
	// of the cluster that it was made from.
	Scaled(name string, to v1alpha1.Scale) (_ *v1alpha1.Cluster, warnings []string, _ error)
}

func (s *Server) routeScale(mux *web.Mux) {
	mux.Route(apiPrefix+"clusters/{name}/scale", web.Post(s.scale, "replicas", "host", "remove", "dryRun", "plan"))
}

func (s *Server) scale(w http.ResponseWriter, r *http.Request) error {
	to, err := scaleOf(r)
	if err != nil {
		return err
	}
	dry, err := dryRun(r)
	if err != nil {
		return err
	}
	plan, err := web.Flag(r, "plan")
	if err != nil {
		return err
	}
	back, ok := s.back.(scaler)
	if !ok {
		return v1alpha1.NewStatus(v1alpha1.ReasonNotFound, "this controller does not support scaling")
	}
	cl, warnings, err := back.Scaled(r.PathValue("name"), to)
	if err != nil {
		return err
	}
	if plan {
		warn(w, warnings)
		return s.answerPlan(w, r, []v1alpha1.Object{cl})
	}
	put, err := s.back.PutCluster(cl, dry)
	if err != nil {
		return err
	}
	if !dry {
		s.warnUnsaved(w)
	}
	warn(w, append(warnings, put.Warnings...))
	w.Header().Set(v1alpha1.ResultHeader, put.Result)
	return web.WriteJSON(w, http.StatusOK, put.Object)
}

func scaleOf(r *http.Request) (to v1alpha1.Scale, err error) {
	q := r.URL.Query()
	to.Host, to.Remove = q.Get("host"), q.Get("remove")
	switch {
	case q.Has("replicas"):
		if to.Replicas, err = strconv.Atoi(q.Get("replicas")); err != nil {
			return to, badRequest("replicas=%q is not a number", q.Get("replicas"))
		}
	case to.Remove == "":
		return to, badRequest("specify replicas=NUMBER or remove=NODE")
	}
	return to, nil
}
