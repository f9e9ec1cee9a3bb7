package apiserver

import (
	"context"
	"errors"
	"net/http"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

// explainer is a Backend that explains states and changes. Its methods change nothing.
type explainer interface {
	// Explain says why a cluster, a node or a shard is in its state. For a cluster, name and cluster
	// are the same.
	Explain(ctx context.Context, cluster, kind, name string) (*v1alpha1.Explanation, error)
	// Plan returns what applying some clusters and topics would do.
	Plan(ctx context.Context, cluster string, objects []v1alpha1.Object) (*v1alpha1.Plan, error)
}

var errNoExplainer = v1alpha1.NewStatus(v1alpha1.ReasonNotFound, "this controller does not support explanations and plans")

func (s *Server) routeExplanations(mux *web.Mux) {
	for _, kind := range []string{v1alpha1.KindCluster, v1alpha1.KindNode, v1alpha1.KindShard} {
		mux.Route(apiPrefix+v1alpha1.Resource(kind)+"/{name}/why", web.Get(reading(func(r *http.Request) (any, error) {
			return s.why(r, kind)
		})).For(access.NeedAny))
	}
	mux.Route(apiPrefix+"plan", web.Methods{http.MethodPost: {Do: s.plan, Body: true}})
}

func (s *Server) why(r *http.Request, kind string) (*v1alpha1.Explanation, error) {
	back, ok := s.back.(explainer)
	if !ok {
		return nil, errNoExplainer
	}
	name, of := r.PathValue("name"), cluster(r)
	if kind == v1alpha1.KindCluster {
		of = name
	}
	e, err := back.Explain(r.Context(), of, kind, name)
	if err == nil {
		e.Events = keep(e.Events, func(e *v1alpha1.Event) bool { return maySee(access.ClientOf(r), e.Namespace, e.InvolvedObject) })
	}
	return e, err
}

func (s *Server) plan(w http.ResponseWriter, r *http.Request) error {
	body, err := s.uploads.Read(w, r, manifests.MaxFileBytes)
	if err != nil {
		return err
	}
	documents, err := manifests.DecodeBytes("body", body)
	if wrong, ok := errors.AsType[manifests.Errors](err); ok {
		return invalidManifest("Manifest", "body", wrong)
	}
	if err != nil {
		return badRequest("%v", err)
	}
	objects := make([]v1alpha1.Object, len(documents))
	for i, d := range documents {
		objects[i] = d.Object
	}
	return s.answerPlan(w, r, objects)
}

func (s *Server) answerPlan(w http.ResponseWriter, r *http.Request, objects []v1alpha1.Object) error {
	back, ok := s.back.(explainer)
	if !ok {
		return errNoExplainer
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	plan, err := back.Plan(ctx, cluster(r), objects)
	if err != nil {
		return err
	}
	return web.WriteJSON(w, http.StatusOK, plan)
}
