package server

import (
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// Process lets controllers on other machines read the log of a node's process and restart it.
type Process interface {
	// LogFile returns the path of the file with the node's output.
	LogFile() string
	// Restart checks that start is the id of this process. If so, it begins to drain the node and
	// returns true. Otherwise it does nothing and returns false. With force, the node does not wait
	// until the other nodes can do without it.
	Restart(start, reason string, force bool) bool
}

func isProcessPath(path string) bool {
	return path == "/v1/restart" || path == "/v1/logs" || path == "/v1/logs/incarnations" || strings.HasPrefix(path, faultsPath)
}

// RouteProcess adds /v1/logs, /v1/restart and /v1/faults, which work before and after Join. It must be
// called before Serve.
func (w *Web) RouteProcess(p Process, clock timesvc.Clock) {
	logs := &logServer{path: p.LogFile(), clock: clock, streams: web.NewStreams(clock)}
	w.http.RegisterOnShutdown(logs.streams.Stop) // a client that follows the log must not delay the exit
	mux := web.NewMux(func(w http.ResponseWriter, _ *http.Request, err error) { web.WriteError(w, err) })
	mux.Route("/v1/logs", web.Get(logs.lines, proc.LogParams...))
	mux.Route("/v1/logs/incarnations", web.Get(logs.incarnations))
	mux.Route("/v1/restart", web.Post(func(w http.ResponseWriter, r *http.Request) error {
		force, err := web.Flag(r, "force")
		if err != nil {
			return err
		}
		start := r.URL.Query().Get("start")
		if !p.Restart(start, reasonOf(r), force) {
			return wire.Errorf(web.Conflict, "start=%q is not process.start of /v1/status: the node may have restarted already", start)
		}
		return web.WriteJSON(w, http.StatusAccepted, map[string]string{"status": "draining"})
	}, "start", "reason", "force"))
	if table, ok := p.(faultTable); ok {
		routeFaults(mux, table)
	}
	mux.Handle("/", access.NeedNothing, mux.NotFound)
	w.process = mux.Guarded(w.guard, mux)
}

// logServer serves the log file in a node's folder. A node always writes that file, no matter how
// the node was started.
type logServer struct {
	path    string
	clock   timesvc.Clock
	streams *web.Streams
}

func (l *logServer) incarnations(w http.ResponseWriter, _ *http.Request) error {
	list, err := proc.Incarnations(l.path)
	if err != nil {
		return wire.Errorf(wire.Internal, "list the logs: %v", err)
	}
	return web.WriteJSON(w, http.StatusOK, list)
}

// lines sends the log as plain text.
func (l *logServer) lines(w http.ResponseWriter, r *http.Request) error {
	o, err := proc.ParseLogOptions(r, l.clock)
	if err != nil {
		return wire.Errorf(wire.Syntax, "%v", err)
	}
	log, err := proc.ReadLog(l.path, o)
	switch {
	case proc.IsNoLog(err):
		return wire.Errorf(web.NotFound, "%v", err)
	case err != nil:
		return wire.Errorf(wire.Internal, "read the log: %v", err)
	}
	defer log.Close()
	if r.Method == http.MethodHead {
		return nil
	}
	st, err := l.streams.Open(w, r)
	if err != nil {
		return err
	}
	defer st.End(websocket.CloseNormalClosure, "end of log")
	if err := st.Begin("text/plain; charset=utf-8"); err != nil {
		return err
	}
	for {
		lines, err := log.Next(st.Context())
		if errors.Is(err, io.EOF) || o.Follow && err != nil {
			return nil
		}
		if err != nil || st.Send(lines) != nil {
			// Abort the connection, so that the client does not mistake the partial log for a complete
			// one.
			panic(http.ErrAbortHandler)
		}
	}
}
