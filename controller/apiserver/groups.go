package apiserver

import (
	"context"
	"net/http"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

func (s *Server) routeGroups(mux *web.Mux) {
	mux.Route(apiPrefix+"groups", web.Get(reading(func(r *http.Request) (any, error) { return s.back.Groups(r.Context(), cluster(r)) })).For(access.NeedAny))
	mux.Route(apiPrefix+"groups/{name}", web.Methods{
		http.MethodGet:    {Do: reading(func(r *http.Request) (any, error) { return s.back.Group(r.Context(), cluster(r), r.PathValue("name")) }), Need: access.NeedAny},
		http.MethodDelete: {Do: s.deleteGroup, Params: []string{"dryRun"}},
	})
	mux.Route(apiPrefix+"groups/{name}/reset", web.Post(s.resetGroup, "to", "topic", "dryRun"))
}

func (s *Server) resetGroup(w http.ResponseWriter, r *http.Request) error {
	dry, err := dryRun(r)
	if err != nil {
		return err
	}
	query := r.URL.Query()
	if query.Has("topic") && query.Get("topic") == "" {
		return badRequest("topic is empty; omit it to reset all topics of the group")
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	reset, err := s.back.ResetGroup(ctx, cluster(r), r.PathValue("name"), query.Get("topic"), web.Time(query, "to"), dry)
	if err != nil {
		return err
	}
	return web.WriteJSON(w, http.StatusOK, reset)
}

func (s *Server) deleteGroup(w http.ResponseWriter, r *http.Request) error {
	dry, err := dryRun(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	name := v1alpha1.GroupName(r.PathValue("name"))
	if err := s.back.DeleteGroup(ctx, cluster(r), name, dry); err != nil {
		return err
	}
	return web.WriteJSON(w, http.StatusOK, v1alpha1.NewSuccess(v1alpha1.KindGroup, name))
}
