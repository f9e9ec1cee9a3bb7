package kafka

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/timesvc/loglimit"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// Backend is the node that a Server serves. The rules of package backend apply to all methods.
type Backend interface {
	backend.Publisher
	backend.Reader
	backend.Topics
	GroupBackend

	// ReadAtMost is like Read, but returns at most maxBytes in total. The only exception is a first
	// batch that is larger than maxBytes by itself.
	ReadAtMost(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error)
	// BytesAt returns how many bytes have to be read to get the message at an offset, or 0 if that
	// is unknown.
	BytesAt(s topics.Stream, offset uint64) int
	// SeekClientTime returns an offset at which to start searching for the time ms. Every record
	// below that offset has a timestamp before ms. The timestamps in question are those inside the
	// records, not the stamps that the leader assigns.
	SeekClientTime(s topics.Stream, ms uint64) (offset uint64, err error)
	// DeleteMessages removes a partition's messages below an offset.
	DeleteMessages(ctx context.Context, s topics.Stream, offset uint64) error
	// Brokers returns the current nodes of the cluster, in the order of their ids, which may have gaps.
	Brokers() []Broker
}

// Broker is a node as Kafka clients see it.
type Broker struct {
	ID   int // the node's number, from 1
	Host string
	Port int
	// Advertised is set if the user has chosen Host and Port with kafkaAdvertise.
	Advertised bool
	Up         bool // true if the broker is this node, or if this node is connected to it
	// Joining is set while the node copies its replicas, and Leaving while it hands them over.
	Joining, Leaving bool
	// InternalHost and InternalPort are the address for the clients of Options.Internal. The port is
	// 0 if the node has no such address.
	InternalHost string
	InternalPort int
}

// Shared is what the Kafka port shares with the node's other client ports: the memory budgets and
// the counters. *server.Server implements it.
type Shared interface {
	// Budgets returns three memory budgets: one for unanswered requests, one for requests that are
	// still arriving, and one for messages that are being sent.
	Budgets() (requests, arriving, sending *web.Budget)
	// CountAcknowledged counts the messages of an acknowledged batch.
	CountAcknowledged(messages, bytes int, duplicate bool, took time.Duration)
	// CountRefused counts the messages of a batch that was not acknowledged.
	CountRefused(messages int, code wire.Code)
	// CountSent counts messages that were sent to a client.
	CountSent(messages int)
	// CountClients adds to the number of open connections.
	CountClients(delta int)
}

// Options configure a Server. The fields that have no default are required.
type Options struct {
	Backend Backend
	Shared  Shared
	Clock   timesvc.Clock
	Logger  *slog.Logger
	// Guard checks passwords and has the permissions of clients.
	Guard *access.Guard

	ClusterID string
	Node      int // this node's Broker.ID
	Shards    int
	// Retention is the cluster's default retention for topics.
	Retention v1alpha1.Retention
	// NoAutoCreate is true if the cluster's autoCreateTopics is false.
	NoAutoCreate bool
	// InitialRebalanceDelay is how long the first rebalance of an empty consumer group waits for more
	// members, like Kafka's group.initial.rebalance.delay.ms. Zero means no delay.
	InitialRebalanceDelay time.Duration
	// MaxConnections limits the open connections. At the limit, a new connection replaces one that
	// has not logged in yet. If all have logged in, the new connection is closed at once.
	MaxConnections int
	// Internal is an optional listener on a second TCP port, which Serve also serves and closes. Its
	// clients get the brokers' internal addresses.
	Internal net.Listener
	// Abort, when it is closed, ends a shutdown at once, because the Backend answers no more. Optional.
	Abort <-chan struct{}
}

// Server serves the Kafka protocol.
type Server struct {
	o           Options
	backend     Backend
	log         *slog.Logger // rate-limited, because clients could otherwise flood the log
	coordinator *Coordinator
	groupsc     chan struct{} // signals that the coordinator may have loaded a group
	open        atomic.Int64  // the number of open connections
	hangUp      hangUp
	strangers   strangers
	scramKeys   *scramKeys
	confirmer   *confirmer
	writers     writers
	missing     missingFeatures
	faults      faults

	requests, arriving, sending *web.Budget
	decoded                     *web.Budget // memory for the structs of requests and responses; see conn.reserveElements
	unpackers                   *web.Budget // limits how many batches of producers are decompressed at once
	searches                    *web.Budget // limits the concurrent searches by time, because each may decompress a batch
	changing                    *web.Budget // one change of a topic at a time; see conn.changeTopic
}

// New returns a Server. Serve starts it.
func New(o Options) *Server {
	s := &Server{o: o, backend: o.Backend, log: loglimit.New(o.Logger), groupsc: make(chan struct{}, 1)}
	s.searches, s.unpackers = web.NewBudget(maxSearches), web.NewBudget(runtime.GOMAXPROCS(0))
	s.requests, s.arriving, s.sending = o.Shared.Budgets()
	s.decoded = web.NewBudget(int(s.requests.Total() / 4))
	s.changing = web.NewBudget(1)
	s.scramKeys = newSCRAMKeys()
	s.faults = faultsOf(o.Backend)
	s.confirmer = newConfirmer(o)
	s.coordinator = NewCoordinator(CoordinatorOptions{Backend: o.Backend, Shards: o.Shards, Mono: o.Clock.Mono, Logger: s.log, InitialRebalanceDelay: o.InitialRebalanceDelay})
	return s
}

// drainTimeout is how long the server keeps answering produce requests during shutdown.
const drainTimeout = 5 * time.Second

// Serve accepts connections until ctx ends. It then closes the listener, answers the produce and
// fetch requests that it has already read, and closes the connections. It returns when all its
// goroutines have ended, with an error only if the listener has failed.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	hard, cut := context.WithCancel(context.WithoutCancel(ctx))
	defer cut()
	ctx, drain := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { s.groupLoop(ctx) })
	accept := func(ln net.Listener) error {
		defer context.AfterFunc(ctx, func() { ln.Close() })()
		defer drain()
		return web.Acceptor{
			Limit: s.o.MaxConnections, Group: &wg, Clock: s.o.Clock, Logger: s.log,
			Serve: func(nc net.Conn) { s.serveClient(ctx, hard, nc) },
		}.Run(ctx, ln)
	}
	var internalErr error
	if s.o.Internal != nil {
		wg.Go(func() { internalErr = accept(s.o.Internal) })
	}
	err := accept(ln)
	defer s.o.Clock.AfterFunc(drainTimeout, cut).Stop()
	defer closing(s.o.Abort, cut)()
	wg.Wait()
	return errors.Join(err, internalErr)
}

// serveClient serves a connection if there is room for it under Options.MaxConnections.
func (s *Server) serveClient(drain, hard context.Context, nc net.Conn) {
	defer nc.Close()
	defer s.open.Add(-1)
	switch {
	case s.open.Add(1) > int64(s.o.MaxConnections) && !s.strangers.closeOldest():
		s.log.Warn("refused a Kafka client: too many connections", "addr", nc.RemoteAddr().String(), "limit", s.o.MaxConnections)
	default:
		s.o.Shared.CountClients(1)
		defer s.o.Shared.CountClients(-1)
		defer s.hangUp.add(nc)()
		newConn(s, nc).serve(drain, hard)
	}
}

// groupLoop runs the coordinator's timeouts until ctx ends.
func (s *Server) groupLoop(ctx context.Context) {
	timer := s.o.Clock.NewTimer(0)
	defer timer.Stop()
	// groupsc wakes the loop early when the coordinator may have loaded a group. It is nil if the
	// next tick is due within TickEvery, because the loop then wakes soon enough anyway.
	var groupsc chan struct{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C():
		case <-groupsc:
		}
		next := s.coordinator.Tick()
		if groupsc = nil; next > TickEvery {
			groupsc = s.groupsc
		}
		timer.Reset(next)
	}
}

// signal sends on a channel with capacity 1, unless a signal is already waiting.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
