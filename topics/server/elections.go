package server

import (
	"net/http"

	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// electionRecorder is a Backend that remembers the latest elections.
type electionRecorder interface {
	Elections() nodestatus.Elections
}

func (s *Server) getElections(w http.ResponseWriter, _ *http.Request) error {
	node, ok := s.backend.(electionRecorder)
	if !ok {
		return wire.Errorf(web.NotFound, "this node does not record elections")
	}
	return web.WriteJSON(w, http.StatusOK, node.Elections())
}
