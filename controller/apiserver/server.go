// Package apiserver is the controller's HTTP API. It has paths that control the nodes, and paths
// that read and write objects in the style of Kubernetes.
//
//	GET  / and /ui/…                              the web page
//	GET  /healthz /readyz /metrics                health and metrics of the controller itself
//	GET  /cluster/nodes /cluster/throughput       the state of all nodes; the messages per second
//	POST /cluster/start /cluster/stop             start or stop all nodes
//	POST /cluster/shutdown                        stop all nodes, then the controller
//	POST /cluster/share                           exchange copies of a cluster between controllers
//	POST /cluster/node/{id}/{kill|restart|stop|start}
//	GET | PUT | DELETE /apis/wiber.dev/v1alpha1/{clusters|nodes|topics}[/{name}]
//	GET  /apis/wiber.dev/v1alpha1/events[/{name}] events; also at /events
//	GET  …/{clusters|nodes|topics|events}[/{name}]?watch=1
//	GET | PUT | DELETE …/faults[/{name}]          faults; also with ?watch=1
//	GET | DELETE …/groups[/{name}]                consumer groups
//	POST …/groups/{name}/reset
//	GET  …/{clusters|nodes|shards}/{name}/why     why an object is in its state
//	POST …/clusters/{name}/scale                  add or remove nodes
//	POST …/plan                                   what applying manifests would do
//	GET  /nodes/{id}/logs[/incarnations]          the log of a node
//	     /topics …                                publish and read messages (package topics/gateway)
//	GET  /nodes/{id}/…                            forwarded to the node's HTTP server
//
// docs/control-api.md describes these paths and their parameters. Under /apis, an error is sent as a
// Kubernetes Status object (metav1.Status). On all other paths it is sent in the format of
// web.WriteError. Every request is first checked by the Guard (package config/access). A GET or
// HEAD request changes nothing. If Options.ReadOnly is set, all other methods fail with 403, except
// on /cluster/share.
//
// A watch runs in its request's goroutine, with two more for a WebSocket. It has no queue: it holds
// a position in the history of changes, and ends if that position is no longer available.
//
// The work that a request asks for is not done in this package but by a Backend, which package
// controller implements. Start reading at Server.routes.
package apiserver

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/timesvc/loglimit"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/gateway"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/ui"
)

const (
	// ServerName is the value of the Server header in every response. Clients use it to recognise
	// that they are talking to a controller.
	ServerName = "wiber-controller"

	apiPrefix = "/apis/" + v1alpha1.APIVersion + "/"

	maxConnections = 4096
	// actTimeout limits requests that wait for the processes of nodes to start or exit. A process
	// that does not exit is killed after its grace period, so actTimeout is longer than the longest
	// grace period that a spec may set.
	actTimeout = time.Duration(v1alpha1.MaxTerminationGrace) + time.Minute
	// askTimeout limits requests that wait for the response of a node.
	askTimeout = 15 * time.Second
)

// Options configure a Server.
type Options struct {
	Backend Backend
	// Guard decides which requests are allowed. Default: access.New(access.Options{}).
	Guard *access.Guard
	// Login provides the name and password that the server sends to nodes that require them.
	Login access.Login
	// TLS is used for connections to nodes that do not have a loopback address.
	TLS *tls.Config
	// ReadOnly refuses every request that may change something.
	ReadOnly bool
	// Page serves the web page: "/" and the paths below ui.Prefix. If it is nil, there is no web
	// page.
	Page http.Handler
	// Clock defaults to the system clock.
	Clock timesvc.Clock
	// Logger gets unexpected errors. Default: none.
	Logger *slog.Logger
}

// Server serves the API.
type Server struct {
	back    Backend
	guard   *access.Guard
	clock   timesvc.Clock
	log     *slog.Logger // rate-limited, so that clients cannot flood the log by causing errors
	streams *web.Streams
	uploads *web.Uploads
	metrics *metrics
	http    *http.Server
	nodes   http.RoundTripper // for requests to nodes
}

// New returns the server, to be started with Serve.
func New(o Options) *Server {
	if o.Clock == nil {
		o.Clock = timesvc.NewSystem(timesvc.Skew{})
	}
	if o.Guard == nil {
		o.Guard = access.New(access.Options{})
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{
		back: o.Backend, guard: o.Guard, clock: o.Clock, log: loglimit.New(o.Logger),
		streams: web.NewStreams(o.Clock), uploads: web.NewUploads(o.Clock, nil), metrics: newMetrics(),
	}
	// Clients may use at most half of the file descriptors. The rest is for the store, the logs and
	// connections to the nodes.
	s.http = web.NewServer(s.handler(o), o.Guard, o.Logger, min(maxConnections, config.OpenFiles()/2))
	return s
}

// Serve answers requests until Shutdown or Close, and then returns http.ErrServerClosed.
func (s *Server) Serve(l net.Listener) error { return s.http.Serve(l) }

// Shutdown ends all streams, and returns when every request is answered, or when ctx ends.
func (s *Server) Shutdown(ctx context.Context) error {
	return errors.Join(s.streams.Close(ctx), s.http.Shutdown(ctx))
}

// Close closes all connections.
func (s *Server) Close() error { return s.http.Close() }

func (s *Server) routes(o Options) *web.Mux {
	mux := web.NewMux(s.fail, "cluster")
	ok := func(w http.ResponseWriter, _ *http.Request) error {
		return web.WriteJSON(w, http.StatusOK, map[string]string{"status": "ok"})
	}
	mux.Route("/healthz", web.Get(ok).For(access.NeedNothing))
	mux.Route("/readyz", web.Get(ok).For(access.NeedNothing))
	mux.Route("/metrics", web.Get(web.Metrics(s.scrape, s.metrics.requests, s.metrics.latency)).For(access.NeedNothing))
	s.routeControl(mux)
	s.routeRollout(mux)
	mux.Route(SharePath, web.Methods{http.MethodPost: {Do: s.share(o.ReadOnly), Body: true}})
	s.routeObjects(mux)
	s.routeFaults(mux)
	s.routeExplanations(mux)
	s.routeScale(mux)
	s.routeEvents(mux)
	s.routeLogs(mux)
	s.routeNodes(mux, o)
	gateway.New(gateway.Options{
		Streams: s.streams, Uploads: s.uploads,
		Client: func(r *http.Request) (*client.Client, func(), error) { return s.back.Messages(cluster(r)) },
	}).Register(mux)
	if o.Page != nil {
		mux.Handle("/{$}", access.NeedAny, o.Page.ServeHTTP)
		mux.Handle(ui.Prefix, access.NeedNothing, o.Page.ServeHTTP)
	}
	mux.Handle("/", access.NeedNothing, mux.NotFound)
	return mux
}

func (s *Server) handler(o Options) http.Handler {
	mux := s.routes(o)
	guarded := mux.Guarded(o.Guard, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if o.ReadOnly && web.MayChange(r) && r.URL.Path != SharePath {
			s.fail(w, r, v1alpha1.NewStatus(v1alpha1.ReasonForbidden, "the controller is read-only; to make changes, restart it without --read-only"))
			return
		}
		mux.ServeHTTP(w, r)
	}))
	return s.count(mux, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Server", ServerName)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		guarded.ServeHTTP(w, r)
	}))
}

// cluster returns the "cluster" parameter, which every path accepts.
func cluster(r *http.Request) string { return r.URL.Query().Get("cluster") }

// dryRun reports whether the request has dryRun=All.
func dryRun(r *http.Request) (bool, error) {
	switch v := r.URL.Query().Get("dryRun"); {
	case v == "All":
		return true, nil
	case v == "" && !r.URL.Query().Has("dryRun"):
		return false, nil
	default:
		return false, badRequest("dryRun=%q is not supported; the only value is All", v)
	}
}

func badRequest(format string, args ...any) error {
	return v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, format, args...)
}

// stream opens a streaming response, over HTTP or a WebSocket, and calls run to write to it. The
// code and the reason that run returns are used to close a WebSocket.
func (s *Server) stream(w http.ResponseWriter, r *http.Request, contentType string, run func(*web.Stream) (code int, reason string)) error {
	if r.Method == http.MethodHead {
		return nil
	}
	st, err := s.streams.Open(w, r)
	if err != nil {
		return err
	}
	code, reason := 0, ""
	defer func() { st.End(code, reason) }()
	if err := st.Begin(contentType); err != nil {
		return err
	}
	code, reason = run(st)
	return nil
}

// fail responds with an error. Under /apis the error is sent as a v1alpha1.Status, and on all other
// paths in the format of web.WriteError.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	st := s.statusOf(r, err)
	if !strings.HasPrefix(r.URL.Path, "/apis/") && r.URL.Path != "/apis" {
		if web.Status(err) == nil {
			err = st
		}
		web.WriteError(w, err)
		return
	}
	if st.Reason == v1alpha1.ReasonServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	_ = web.WriteJSON(w, int(st.Code), st) // encoding a Status cannot fail
}

// statusOf returns an error as a Status, and logs it if it is unexpected.
func (s *Server) statusOf(r *http.Request, err error) *v1alpha1.Status {
	st := web.Status(err)
	switch {
	case st != nil:
		return st
	case errors.Is(err, context.Canceled):
		return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "the client canceled the request")
	case errors.Is(err, context.DeadlineExceeded) && !web.MayChange(r):
		return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "timed out")
	case errors.Is(err, context.DeadlineExceeded):
		return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "timed out; the operation is still running")
	}
	s.log.Error("request", "action", r.Method+" "+r.URL.Path, "err", err)
	return v1alpha1.NewStatus(v1alpha1.ReasonInternalError, "%v", err)
}
