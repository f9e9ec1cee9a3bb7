package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/timesvc/loglimit"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// Server serves the clients of a node. Its methods may be called concurrently.
type Server struct {
	opts    Options
	backend Backend
	clock   timesvc.Clock
	log     *slog.Logger // rate-limited, because clients can trigger these messages
	bytes   *web.Budget  // for the unanswered requests of all sessions, and HTTP bodies
	// unfinished is the budget for partly read requests that exceed the connection's buffer. It is
	// separate from bytes, so that complete requests never wait for incomplete ones.
	unfinished *web.Budget
	large      *web.Budget   // for large batches that sessions have read but not yet sent
	unpacking  chan struct{} // has a value for each batch that is being decompressed
	crowd      crowd
	streams    *web.Streams
	uploads    *web.Uploads
	inside     *inside
	metrics    *metrics
	stamps     stampCache

	sessions      atomic.Int64  // open sessions
	clients       atomic.Int64  // open sessions over the network
	subscriptions atomic.Int64  // of all sessions
	names         atomic.Uint64 // id of the last session
	turn          atomic.Uint32 // counter that makes sessions start at different partitions; see nextPartition
}

// New returns a Server. ServeTCP starts it, and Handler serves its HTTP.
func New(opts Options) (*Server, error) {
	opts, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	s := &Server{
		opts:    opts,
		backend: opts.Backend,
		clock:   opts.Clock,
		log:     loglimit.New(opts.Logger),
		bytes:   web.NewBudget(opts.NodeBytes),
		crowd:   crowd{open: make(map[*session]bool)},
		streams: web.NewStreams(opts.Clock),
		metrics: newMetrics(),

		unfinished: web.NewBudget(opts.NodeBytes / 2),
		large:      web.NewBudget(opts.NodeBytes),
		unpacking:  make(chan struct{}, maxUnpacking),
	}
	s.uploads = web.NewUploads(opts.Clock, s.bytes)
	if s.inside, err = newInside(s); err != nil {
		return nil, err
	}
	return s, nil
}

// Budgets returns the memory budgets, which the Kafka port shares: for unanswered requests, for
// requests that are still arriving, and for messages that are being sent.
func (s *Server) Budgets() (requests, arriving, sending *web.Budget) {
	return s.bytes, s.unfinished, s.large
}

// ServeTCP serves the text protocol until ctx ends. It then closes the listener and, for at most
// DrainTimeout, answers the requests that it has already read. Finally it closes the connections,
// waits for all goroutines and returns nil. It returns an error only if the listener fails.
func (s *Server) ServeTCP(ctx context.Context, ln net.Listener) error {
	// hard ends the sessions that are still open after DrainTimeout.
	hard, cut := context.WithCancel(context.WithoutCancel(ctx))
	defer cut()
	drained := s.clock.NewTimer(time.Hour)
	drained.Stop()
	defer drained.Stop()
	defer context.AfterFunc(ctx, func() {
		ln.Close()
		s.streams.Stop()
		drained.Reset(s.opts.DrainTimeout)
	})()
	defer func() {
		s.streams.Stop() // before Close, so that streams report a shutdown and not ErrClosed
		_ = s.inside.client.Close()
		_ = s.streams.Close(context.Background())
	}()

	var sessions sync.WaitGroup
	inside, stop := context.WithCancel(ctx)
	defer stop()
	sessions.Go(func() {
		s.inside.serve(inside, &sessions, func(conn net.Conn) { s.serveConn(ctx, hard, conn) })
	})
	err := web.Acceptor{
		Limit: s.opts.MaxConnections + reservedPlaces(s.opts.MaxConnections), Group: &sessions, Clock: s.clock, Logger: s.log,
		Serve: func(conn net.Conn) { s.serveClient(ctx, hard, conn) },
	}.Run(ctx, ln)
	stop()
	ended := make(chan struct{})
	go func() { sessions.Wait(); close(ended) }()
	if err != nil {
		cut()
	}
	select {
	case <-ended:
	case <-drained.C():
		cut()
		<-ended
	}
	return err
}

// serveConn serves one connection and returns when it is closed.
func (s *Server) serveConn(drain, hard context.Context, conn net.Conn) {
	s.serveSession(drain, hard, newSession(s, conn))
}

func (s *Server) serveSession(drain, hard context.Context, n *session) {
	s.sessions.Add(1)
	defer s.sessions.Add(-1)
	n.serve(drain, hard)
}

// serveClient serves a connection over the network unless there are too many.
func (s *Server) serveClient(drain, hard context.Context, conn net.Conn) {
	const full = "too many connections (the maximum is %d)"
	s.clients.Add(1)
	defer s.clients.Add(-1)
	n := newSession(s, conn)
	gone, why, ok := s.crowd.enter(n, s.opts.MaxConnections)
	if !ok {
		err := wire.Errorf(wire.Busy, full+": try another node, or later", s.opts.MaxConnections)
		_ = conn.SetWriteDeadline(timesvc.Deadline(linger))
		_, _ = conn.Write(wire.AppendError(nil, err))
		conn.Close()
		s.log.Warn("refused a connection: too many connections", "addr", conn.RemoteAddr().String())
		return
	}
	defer s.crowd.leave(n)
	if gone != nil {
		s.log.Warn("closed a connection to make room for a new one", "addr", gone.conn.RemoteAddr().String(), "reason", "it "+why, "connections", s.opts.MaxConnections)
		gone.dismiss(wire.Errorf(wire.Busy, full+"; closing this one, which %s", s.opts.MaxConnections, why))
	}
	s.serveSession(drain, hard, n)
}

// problem converts a backend error to the error that the client gets. The parameter late is the
// error code to use for a timeout or a cancellation.
func (s *Server) problem(err error, late wire.Code) *wire.Error {
	var e *wire.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.Is(err, backend.ErrTopicGone):
		return wire.Errorf(wire.NoTopic, "the topic was deleted")
	case errors.Is(err, backend.ErrPartitions):
		return wire.Errorf(wire.Busy, "partitions are being added to the topic: nothing was written; try again")
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		if late == wire.NoQuorum {
			return wire.Errorf(late, "timed out waiting for a majority of the nodes: try again, or use read=local")
		}
		return wire.Errorf(late, "timed out: the request may or may not have taken effect")
	}
	s.log.Error("unexpected error while handling a request", "err", err)
	return wire.Errorf(wire.Internal, "internal error; see the node's log")
}
