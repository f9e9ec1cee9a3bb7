package apiserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

const (
	// existsEvery is how often a stream without new lines checks that the node still exists.
	existsEvery = 2 * time.Second
	// renameTimeout is how long a request waits for the log file of a running node to reappear,
	// after another program has renamed it (see awaitLog).
	renameTimeout = 2 * time.Second
)

// NodeDeletedLine is the last line that a client gets if a node is deleted while the client follows
// its log.
const NodeDeletedLine = "--- the node was deleted ---"

// lineSource is the log of a node: a *proc.LogReader, or a *remoteLog.
type lineSource interface {
	Next(context.Context) ([]byte, error)
	Close() error
}

func (s *Server) routeLogs(mux *web.Mux) {
	mux.Route("/nodes/{id}/logs", web.Get(s.logs, proc.LogParams...))
	mux.Route("/nodes/{id}/logs/incarnations", web.Get(reading(s.logRuns)))
}

// logRuns returns the incarnations of a node that have a log, newest first.
func (s *Server) logRuns(r *http.Request) (any, error) {
	id := r.PathValue("id")
	path, err := s.back.NodeLog(cluster(r), id)
	switch {
	case errors.Is(err, ErrElsewhere):
		return s.remoteLogRuns(r)
	case err != nil:
		return nil, err
	}
	list, err := proc.Incarnations(path)
	if err != nil {
		return nil, fmt.Errorf("list the logs of node %s: %w", id, err)
	}
	return list, nil
}

// logs sends the lines of a node's log as plain text, or as text frames with whole lines. The
// controller's own lines, for example when a new incarnation begins, start with "--- ".
func (s *Server) logs(w http.ResponseWriter, r *http.Request) error {
	o, err := proc.ParseLogOptions(r, s.clock)
	if err != nil {
		return badRequest("%v", err)
	}
	log, err := s.findLog(r, o)
	if err != nil {
		return err
	}
	defer log.Close()
	return s.stream(w, r, "text/plain; charset=utf-8", func(st *web.Stream) (code int, reason string) {
		return s.sendLog(r, st, log)
	})
}

// findLog opens the log file of a node, or asks the node for it if the node is elsewhere.
func (s *Server) findLog(r *http.Request, o proc.LogOptions) (lineSource, error) {
	id := r.PathValue("id")
	path, err := s.back.NodeLog(cluster(r), id)
	switch {
	case errors.Is(err, ErrElsewhere):
		return s.openRemoteLog(r, o)
	case err != nil:
		return nil, err
	}
	log, err := s.openLog(r, id, path, o)
	switch {
	case proc.IsNoLog(err):
		return nil, v1alpha1.NewStatus(v1alpha1.ReasonNotFound, "nodes %q: %v", id, err)
	case err != nil:
		return nil, fmt.Errorf("read the log of node %s: %w", id, err)
	}
	return log, nil
}

// openLog opens the log that the request asks for. previous=true selects the last process that has
// exited: the newest log if the node is down, and the one before it if the node is running. openLog
// opens the newest log first and only then asks whether the node is running. In the opposite order,
// a start between the two steps would make it return the log of the new process.
func (s *Server) openLog(r *http.Request, id, path string, o proc.LogOptions) (*proc.LogReader, error) {
	s.awaitLog(r, id, path)
	if r.URL.Query().Get("previous") != "true" {
		return proc.ReadLog(path, o)
	}
	last := o
	last.Previous = 0
	log, err := proc.ReadLog(path, last)
	if err != nil {
		return nil, err
	}
	runs, err := s.back.NodeRuns(r.Context(), cluster(r), id)
	if err == nil && !runs {
		return log, nil
	}
	if err := errors.Join(err, log.Close()); err != nil {
		return nil, err
	}
	return proc.ReadLog(path, o)
}

// awaitLog waits until a running node has a log file at path. If another program renames the file,
// there is none at path for up to a second. A reader that did not wait would get the previous
// process's log.
func (s *Server) awaitLog(r *http.Request, id, path string) {
	ctx, cancel := context.WithTimeout(r.Context(), renameTimeout)
	defer cancel()
	ticker := s.clock.NewTicker(renameTimeout / 20)
	defer ticker.Stop()
	for {
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			return
		}
		if runs, err := s.back.NodeRuns(ctx, cluster(r), id); err != nil || !runs {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
	}
}

// sendLog sends lines until the log ends, the connection closes or the node is deleted. It returns
// the WebSocket close code and reason.
func (s *Server) sendLog(r *http.Request, st *web.Stream, log lineSource) (code int, reason string) {
	for {
		ctx, cancel := context.WithTimeout(st.Context(), existsEvery)
		lines, err := log.Next(ctx)
		cancel()
		switch {
		case st.Context().Err() != nil:
			return websocket.CloseGoingAway, "the controller is shutting down"
		case errors.Is(err, io.EOF):
			return websocket.CloseNormalClosure, "end of log"
		case errors.Is(err, context.DeadlineExceeded):
			if _, err := s.back.NodeLog(cluster(r), r.PathValue("id")); v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound {
				continue
			}
			_ = st.Send([]byte(NodeDeletedLine + "\n"))
			return websocket.CloseNormalClosure, "the node was deleted"
		case err != nil:
			s.log.Error("cannot read a log", "node", r.PathValue("id"), "err", err)
			_ = st.Send(fmt.Appendf(nil, "--- cannot read the log: %v ---\n", err))
			return websocket.CloseInternalServerErr, "cannot read the log"
		}
		if st.Frames() {
			lines = bytes.ToValidUTF8(lines, []byte("\uFFFD")) // otherwise a browser closes the connection
		}
		if st.Send(lines) != nil {
			return websocket.ClosePolicyViolation, "too slow"
		}
	}
}
