package server

import (
	"context"
	"net/http"
	"strings"

	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// recoverer is a Backend that can recover from a lost majority.
type recoverer interface {
	// Recover returns what a recovery may lose, and begins it if accept is set. The node may restart
	// once answered is called.
	Recover(ctx context.Context, lost []string, accept bool) (r nodestatus.Recovery, answered func(), err error)
}

func (s *Server) routeRecovery(mux *web.Mux) {
	mux.Route("/v1/recovery", web.Post(s.recover, "lost", "accept-data-loss"))
}

func (s *Server) recover(w http.ResponseWriter, r *http.Request) error {
	node, ok := s.backend.(recoverer)
	if !ok {
		return wire.Errorf(web.NotFound, "this node cannot recover from a lost majority")
	}
	accept, err := web.Flag(r, "accept-data-loss")
	if err != nil {
		return err
	}
	lost := strings.FieldsFunc(r.URL.Query().Get("lost"), func(c rune) bool { return c == ',' })
	if len(lost) == 0 {
		return wire.Errorf(wire.Syntax, "lost must name the nodes that are lost, as in lost=n2,n3")
	}
	recovery, answered, err := node.Recover(r.Context(), lost, accept)
	defer answered()
	if err != nil {
		return err
	}
	if err := web.WriteJSON(w, http.StatusOK, recovery); err != nil {
		return err
	}
	_ = http.NewResponseController(w).Flush() // a client that misses the response repeats the request
	return nil
}
