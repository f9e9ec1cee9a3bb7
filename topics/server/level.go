package server

import (
	"context"
	"net/http"
	"strings"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
)

// leveler is a Backend that has a feature level.
type leveler interface {
	Levels() nodestatus.Levels
	RaiseLevel(ctx context.Context, without []string, dryRun bool) (nodestatus.Raised, error)
}

func (s *Server) routeLevel(mux *web.Mux) {
	node, ok := s.backend.(leveler)
	if !ok {
		return
	}
	get := func(w http.ResponseWriter, _ *http.Request) error {
		return web.WriteJSON(w, http.StatusOK, node.Levels())
	}
	raise := func(w http.ResponseWriter, r *http.Request) error {
		dryRun, err := web.Flag(r, "dry-run")
		if err != nil {
			return err
		}
		without := strings.FieldsFunc(r.URL.Query().Get("without"), func(c rune) bool { return c == ',' })
		ctx, cancel := context.WithTimeout(r.Context(), changeWithin)
		defer cancel()
		raised, err := node.RaiseLevel(ctx, without, dryRun)
		if err != nil {
			return err
		}
		return web.WriteJSON(w, http.StatusOK, raised)
	}
	mux.Route("/v1/level", web.Methods{
		http.MethodGet:  {Do: get, Need: access.NeedAny},
		http.MethodPost: {Do: raise, Params: []string{"without", "dry-run"}},
	})
}
