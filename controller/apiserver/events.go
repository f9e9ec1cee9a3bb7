package apiserver

import (
	"net/http"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

func (s *Server) routeEvents(mux *web.Mux) {
	list := s.watchable(v1alpha1.KindEvent, func(r *http.Request) (any, error) {
		object, err := involved(r)
		if err != nil {
			return nil, err
		}
		return s.back.Events(cluster(r), object)
	}, "for")
	mux.Route(apiPrefix+"events", list)
	mux.Route("/events", list)
	mux.Route(apiPrefix+"events/{name}", s.watchable(v1alpha1.KindEvent, func(r *http.Request) (any, error) {
		return s.back.Event(cluster(r), r.PathValue("name"))
	}))
}

// involved returns the object that the "for" parameter names, such as node/n2. Without the
// parameter it returns an empty reference, which matches every object.
func involved(r *http.Request) (o v1alpha1.ObjectReference, err error) {
	if !r.URL.Query().Has("for") {
		return o, nil
	}
	v := r.URL.Query().Get("for")
	word, name, ok := strings.Cut(v, "/")
	kind, known := v1alpha1.KindOf(word)
	if !ok || name == "" || !known {
		return o, badRequest("for=%q is not a kind and a name, such as node/n2", v)
	}
	return v1alpha1.ObjectReference{Kind: kind, Name: name}, nil
}
