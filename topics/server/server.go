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
	log     *slog.Logger // rate-limited, so that clients cannot flood the log
	bytes   *web.Budget  // memory for HTTP bodies and for the unanswered requests of all sessions
	// unfinished is the budget for partly read requests that exceed the connection's buffer. It is
	// separate from Server.bytes, so that complete requests never wait for incomplete ones.
	unfinished *web.Budget
	large      *web.Budget   // memory for large batches that sessions have read but not yet sent
	positions  *web.Budget   // memory for the partitions that sessions read; see the type positions
	unpacking  chan struct{} // semaphore that limits how many batches are decompressed at once
	crowd      crowd
	streams    *web.Streams
	uploads    *web.Uploads
	inside     *inside
	metrics    *metrics
	stamps     stampCache
	faults     faultHooks               // nil unless the node allows faults
	nodes      atomic.Pointer[nodeList] // never nil

	sessions      atomic.Int64  // open sessions
	clients       atomic.Int64  // open sessions, without those that the node's own HTTP handlers use
	subscriptions atomic.Int64  // number of subscriptions in all sessions
	names         atomic.Uint64 // id of the most recently created session
	turn          atomic.Uint32 // counter that makes sessions start at different partitions; see nextPartition
}

// New returns a Server. Call ServeTCP to start it, and Handler to get its HTTP handler.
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
		faults:  faultsOf(opts.Backend),

		unfinished: web.NewBudget(opts.NodeBytes / 2),
		large:      web.NewBudget(opts.NodeBytes),
		positions:  web.NewBudget(positionsShare * opts.NodeBytes),
		unpacking:  make(chan struct{}, maxUnpacking),
	}
	s.nodes.Store(new(nodeList))
	s.uploads = web.NewUploads(opts.Clock, s.bytes)
	if s.inside, err = newInside(s); err != nil {
		return nil, err
	}
	return s, nil
}

// Budgets returns the server's memory budgets, so that the Kafka port can share them. There is one
// for unanswered requests, one for requests that are still arriving, and one for messages that are
// being sent.
func (s *Server) Budgets() (requests, arriving, sending *web.Budget) {
	return s.bytes, s.unfinished, s.large
}

// ServeTCP serves the text protocol until ctx ends. It then closes the listener and, for at most
// DrainTimeout, answers the requests that it has already read. Finally it closes the connections,
// waits for all goroutines and returns nil. It returns an error only if the listener fails.
func (s *Server) ServeTCP(ctx context.Context, ln net.Listener) error {
	// The context hard is cancelled to end the sessions that are still open after DrainTimeout.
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
		// Stop the streams before their client is closed, so that they report a shutdown and not
		// ErrClosed.
		s.streams.Stop()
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
	case <-s.opts.Abort:
	}
	cut()
	<-ended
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

// serveClient serves a connection that came over the network. If too many connections are open, it
// either closes another one to make room, or refuses the new one.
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
