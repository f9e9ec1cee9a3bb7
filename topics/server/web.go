package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// Self is the part of a node that is available before it joins its cluster. Every Backend
// implements it.
type Self interface {
	Identity() nodestatus.Identity
	Status() nodestatus.Status
	// NotReady returns why the node is not ready.
	NotReady() []string
	Drain(ctx context.Context, reason string, force bool) error
}

// Liveness is an optional interface of a Self. Without it, /healthz always succeeds.
type Liveness interface {
	// Hang returns which part of the node makes no progress, or "". It must not wait for any lock
	// that such a part may hold.
	Hang() string
}

// Web is the HTTP server of a node. Before Join, it serves only the node's identity, health and
// status, and drain requests. Other requests fail with NOT_READY rather than NOT_FOUND, so that
// clients try again. A Web may be used concurrently.
type Web struct {
	http    *http.Server
	handler atomic.Pointer[http.Handler]
	guard   *access.Guard
	process http.Handler // nil before RouteProcess
}

// NewWeb returns a node's HTTP server, limited to the given number of connections.
func NewWeb(self Self, guard *access.Guard, log *slog.Logger, connections int) *Web {
	w := &Web{guard: guard}
	mux := web.NewMux(func(w http.ResponseWriter, _ *http.Request, err error) { web.WriteError(w, err) })
	routeSelf(mux, self)
	mux.Handle("/", access.NeedNothing, func(w http.ResponseWriter, r *http.Request) {
		mux.Fail(w, r, wire.Errorf(web.NotReady, "this node has not joined its cluster yet: try again"))
	})
	w.setHandler(mux.Guarded(guard, mux))
	w.http = web.NewServer(w, guard, log, connections)
	return w
}

func (w *Web) setHandler(h http.Handler) { w.handler.Store(&h) }

// Join switches to serving all of s's paths, once the node has joined its cluster.
func (w *Web) Join(s *Server) { w.setHandler(s.Handler()) }

// ServeHTTP implements http.Handler.
func (w *Web) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	if w.process != nil && isProcessPath(r.URL.Path) {
		w.process.ServeHTTP(rw, r)
		return
	}
	(*w.handler.Load()).ServeHTTP(rw, r)
}

// Serve serves HTTP until ctx ends. It then gives open requests one second to finish, and closes
// all connections.
func (w *Web) Serve(ctx context.Context, ln net.Listener) error {
	closed := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(closed)
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), web.Patience)
		defer cancel()
		_ = w.http.Shutdown(limited)
		_ = w.http.Close()
	})
	err := w.http.Serve(ln)
	if !stop() {
		<-closed
		return nil
	}
	return fmt.Errorf("http: %w", err)
}

// routeSelf adds the paths that a node always answers.
func routeSelf(mux *web.Mux, self Self) {
	mux.Route("/healthz", web.Get(func(w http.ResponseWriter, _ *http.Request) error {
		if err := checkAlive(self); err != nil {
			return err
		}
		return web.WriteJSON(w, http.StatusOK, map[string]string{"status": "ok"})
	}).For(access.NeedNothing))
	mux.Route("/readyz", web.Get(func(w http.ResponseWriter, _ *http.Request) error {
		if err := checkAlive(self); err != nil { // first, because NotReady may wait for a stuck lock
			return err
		}
		if why := self.NotReady(); len(why) > 0 {
			return wire.Errorf(web.NotReady, "%s", strings.Join(why, "; "))
		}
		return web.WriteJSON(w, http.StatusOK, map[string]string{"status": "ready"})
	}).For(access.NeedNothing))
	mux.Route("/v1/status", web.Get(func(w http.ResponseWriter, _ *http.Request) error { return writeStatus(w, self.Status()) }).For(access.NeedAny))
	mux.Route("/v1/identity", web.Get(func(w http.ResponseWriter, _ *http.Request) error {
		return web.WriteJSON(w, http.StatusOK, self.Identity())
	}))
	// The response is sent at once; the process exits afterwards.
	mux.Route("/v1/drain", web.Post(func(w http.ResponseWriter, r *http.Request) error {
		ctx, cancel := context.WithTimeout(r.Context(), changeWithin)
		defer cancel()
		force, err := web.Flag(r, "force")
		if err != nil {
			return err
		}
		if err := self.Drain(ctx, reasonOf(r), force); err != nil {
			return err
		}
		return web.WriteJSON(w, http.StatusAccepted, map[string]string{"status": "draining"})
	}, "reason", "force"))
}

// checkAlive returns an error if the node hangs.
func checkAlive(self Self) error {
	if node, ok := self.(Liveness); ok {
		if hang := node.Hang(); hang != "" {
			return wire.Errorf(web.Hung, "%s", hang)
		}
	}
	return nil
}

// reasonOf returns the reason that a request gives for a drain, shortened for the log.
func reasonOf(r *http.Request) string {
	const longest = 300
	reason := r.URL.Query().Get("reason")
	return strings.ToValidUTF8(reason[:min(len(reason), longest)], "")
}
