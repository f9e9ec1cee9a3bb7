package apiserver

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/topics/web"
)

func (s *Server) routeControl(mux *web.Mux) {
	post := func(path string, do func(*http.Request) error, params ...string) {
		mux.Route(path, web.Post(s.acting(do), params...))
	}
	mux.Route("/cluster/nodes", web.Get(s.nodeStates).For(access.NeedAny))
	mux.Route("/cluster/throughput", web.Get(reading(s.throughput), "since").For(access.NeedAny))
	mux.Route("/cluster/start", web.Post(s.start))
	post("/cluster/stop", func(r *http.Request) error { return s.back.StopAll(r.Context(), cluster(r)) })
	post("/cluster/node/{id}/kill", s.kill, "signal", "hold", "for")
	post("/cluster/node/{id}/restart", forced(s.back.Restart), "force")
	post("/cluster/node/{id}/stop", forced(s.back.Stop), "force")
	post("/cluster/node/{id}/start", func(r *http.Request) error {
		return s.back.Start(r.Context(), cluster(r), r.PathValue("id"))
	})
	mux.Route("/cluster/shutdown", web.Post(s.shutdown, "purge", "if-empty", "pid"))
}

func (s *Server) throughput(r *http.Request) (any, error) {
	since, err := s.timeParam(r, "since")
	if err != nil {
		return nil, err
	}
	return s.back.Throughput(cluster(r), since)
}

// timeParam parses a query parameter that gives a time. The value is either a timestamp, or a
// duration such as 5m, which means that long ago. timeParam returns the zero time if the parameter
// is absent.
func (s *Server) timeParam(r *http.Request, name string) (t time.Time, err error) {
	q := r.URL.Query()
	if !q.Has(name) {
		return t, nil
	}
	if t, err = proc.ParseLogSince(web.Time(q, name), s.clock.Now()); err != nil {
		return t, badRequest("%s: %v", name, err)
	}
	return t, nil
}

// acting returns a handler that performs an action, such as stopping a node, by calling do. When
// the action is complete, the handler responds with the state of the nodes.
func (s *Server) acting(do func(*http.Request) error) web.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := s.act(w, r, do); err != nil {
			return err
		}
		return s.nodeStates(w, r)
	}
}

// act calls do with the time limit of an action.
func (s *Server) act(w http.ResponseWriter, r *http.Request, do func(*http.Request) error) error {
	web.AllowTime(w, actTimeout)
	ctx, cancel := context.WithTimeout(r.Context(), actTimeout)
	defer cancel()
	if err := do(r.WithContext(ctx)); err != nil {
		return err
	}
	s.warnUnsaved(w)
	return nil
}

// fileStarter is a Backend that can create its first cluster from a file.
type fileStarter interface {
	// StartFromFile creates and starts the clusters of the controller's cluster file, and returns
	// its path. If there is no such file, or there is a cluster already, it does nothing and returns "".
	StartFromFile(ctx context.Context) (file string, err error)
}

func (s *Server) start(w http.ResponseWriter, r *http.Request) error {
	var file string
	err := s.act(w, r, func(r *http.Request) (err error) {
		if back, ok := s.back.(fileStarter); ok && cluster(r) == "" {
			if file, err = back.StartFromFile(r.Context()); file != "" || err != nil {
				return err
			}
		}
		return s.back.StartAll(r.Context(), cluster(r))
	})
	if err != nil {
		return err
	}
	states, err := s.back.NodeStates(cluster(r))
	if err != nil {
		return err
	}
	for i := range states {
		states[i].File = file
	}
	return web.WriteJSON(w, http.StatusOK, append([]NodeState{}, states...))
}

// warnUnsaved adds a warning to the response if the controller cannot save its state. Handlers call
// it after they have changed an object, because the change may be lost.
func (s *Server) warnUnsaved(w http.ResponseWriter) {
	if warning := s.back.Unsaved(); warning != "" {
		warn(w, []string{warning})
	}
}

func (s *Server) nodeStates(w http.ResponseWriter, r *http.Request) error {
	states, err := s.back.NodeStates(cluster(r))
	if err != nil {
		return err
	}
	if states == nil {
		states = []NodeState{}
	}
	return web.WriteJSON(w, http.StatusOK, states)
}

func (s *Server) kill(r *http.Request) error {
	name := "KILL"
	if r.URL.Query().Has("signal") {
		name = r.URL.Query().Get("signal")
	}
	sig, err := proc.ParseSignal(name)
	if err != nil {
		return badRequest("%v", err)
	}
	hold, err := web.Flag(r, "hold")
	if err != nil {
		return err
	}
	d, err := holdTime(r)
	if err != nil {
		return err
	}
	switch {
	case d != 0 && r.URL.Query().Has("hold"):
		return badRequest("hold and for are mutually exclusive: hold has no time limit")
	case d != 0 || hold:
		return s.back.Hold(r.Context(), cluster(r), r.PathValue("id"), sig, d)
	}
	return s.back.Kill(r.Context(), cluster(r), r.PathValue("id"), sig)
}

// maxHold is the longest time for which a node can be held down.
const maxHold = 365 * 24 * time.Hour

// holdTime returns the value of the "for" parameter, or 0 if it is absent.
func holdTime(r *http.Request) (time.Duration, error) {
	if !r.URL.Query().Has("for") {
		return 0, nil
	}
	text := r.URL.Query().Get("for")
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > maxHold {
		return 0, badRequest("for=%q is not a duration above 0 and up to %s, such as 30s or 5m", text, maxHold)
	}
	return d, nil
}

// forced turns an action on a node into a function that takes an HTTP request. That function reads
// the cluster, the node's id and the force flag from the request, and passes them to do.
func forced(do func(ctx context.Context, cluster, id string, force bool) error) func(*http.Request) error {
	return func(r *http.Request) error {
		force, err := web.Flag(r, "force")
		if err != nil {
			return err
		}
		return do(r.Context(), cluster(r), r.PathValue("id"), force)
	}
}

func (s *Server) shutdown(w http.ResponseWriter, r *http.Request) error {
	purge, err := web.Flag(r, "purge")
	if err != nil {
		return err
	}
	if cluster(r) != "" {
		return badRequest("a shutdown stops the controller and all of its clusters; remove cluster= (to stop only one cluster, use /cluster/stop)")
	}
	ifEmpty, err := s.conditional(r, "if-empty")
	if err = cmp.Or(err, checkPID(r)); err != nil {
		return err
	}
	web.AllowTime(w, actTimeout)
	var done Shutdown
	if ifEmpty != nil {
		done, err = ifEmpty.ShutdownIfEmpty(r.Context())
	} else {
		done, err = s.back.Shutdown(r.Context(), purge)
	}
	if err != nil {
		return err
	}
	s.warnUnsaved(w)
	w.Header().Set("Connection", "close")
	return web.WriteJSON(w, http.StatusOK, done)
}
