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
	// existsEvery is how often the server checks that a node still exists, while a client follows
	// the node's log and no new lines arrive.
	existsEvery = 2 * time.Second
	// renameTimeout is how long a request waits for a running node to create its log file again,
	// after another program has renamed the file (see awaitLog).
	renameTimeout = 2 * time.Second
)

// NodeDeletedLine is the last line that a client gets if it is following the log of a node and the
// node is deleted.
const NodeDeletedLine = "--- the node was deleted ---"

// lineSource reads the log of a node. It is a *proc.LogReader for a node on this machine, and a
// *remoteLog for a node on another machine.
type lineSource interface {
	Next(context.Context) ([]byte, error)
	Close() error
}

func (s *Server) routeLogs(mux *web.Mux) {
	mux.Route("/nodes/{id}/logs", web.Get(s.logs, proc.LogParams...))
	mux.Route("/nodes/{id}/logs/incarnations", web.Get(reading(s.logRuns)))
}

// logRuns lists the incarnations (starts) of a node for which a log exists, newest first.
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

// logs sends the lines of a node's log. Over HTTP it sends plain text. Over a WebSocket it sends
// text frames, each with whole lines. Lines that the controller inserts, for example to mark a
// restart of the node, start with "--- ".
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

// findLog opens the log file of a node. If the node is on another machine, findLog requests the log
// from the node instead.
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

// openLog opens the log that the request asks for.
//
// The parameter previous=true selects the log of the last process that has exited. That is the
// newest log if the node is down, and the log before the newest if the node is running. openLog
// opens the newest log first, and only then asks whether the node is running. In the opposite
// order, the node could start between the two steps, and openLog would return the log of the new
// process.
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

// awaitLog waits until the log file at path exists, if the node is running. When another program
// renames the file, the node needs up to a second to create a new one. A reader that did not wait
// for the new file would get the log of the previous process.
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
			// A browser closes the connection if a text frame is not valid UTF-8.
			lines = bytes.ToValidUTF8(lines, []byte("\uFFFD"))
		}
		if st.Send(lines) != nil {
			return websocket.ClosePolicyViolation, "too slow"
		}
	}
}
