package server

import (
	"context"
	"net/http"
	"strings"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// leveler is a Backend that has a feature level.
type leveler interface {
	Levels() nodestatus.Levels
	RaiseLevel(ctx context.Context, without []string, dryRun bool) (nodestatus.Raised, error)
}

func (s *Server) routeLevel(mux *web.Mux) {
	with := func(handle func(leveler, http.ResponseWriter, *http.Request) error) web.Handler {
		return func(w http.ResponseWriter, r *http.Request) error {
			node, ok := s.backend.(leveler)
			if !ok {
				return wire.Errorf(web.NotFound, "this node has no feature levels")
			}
			return handle(node, w, r)
		}
	}
	mux.Route("/v1/level", web.Methods{
		http.MethodGet:  {Do: with(getLevel), Need: access.NeedAny},
		http.MethodPost: {Do: with(raiseLevel), Params: []string{"without", "dry-run"}},
	})
}

func getLevel(node leveler, w http.ResponseWriter, _ *http.Request) error {
	return web.WriteJSON(w, http.StatusOK, node.Levels())
}

func raiseLevel(node leveler, w http.ResponseWriter, r *http.Request) error {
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
