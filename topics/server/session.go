package server

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/fifo"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// session serves one client connection.
//
// readLoop reads requests, passes publishes to the backend, and queues a reply for each request.
// writeLoop writes completed replies and the messages of subscriptions. Replies are written in
// queue order, except that the reply to a request with a tag is written as soon as it is complete.
// Anything that has to wait for the node, such as the barrier before a read, runs in its own
// goroutine.
//
// Memory is bounded. Unanswered requests count against the budgets of the session and the server,
// and readLoop stops reading when either is used up. The output buffer holds little more than
// flushBytes. Subscriptions hold positions, not messages.
type session struct {
	srv    *Server
	id     uint64 // unique in the server
	conn   net.Conn
	ctx    context.Context    // ends with the session
	bytes  *web.Budget        // memory budget for this session's unanswered requests
	wakec  chan struct{}      // wakes writeLoop
	work   sync.WaitGroup     // all goroutines except writeLoop
	cancel context.CancelFunc // ends ctx
	// inside is set if the client is the node's own HTTP server; see the type inside. The bodies of
	// its requests are already counted in Server.bytes, and stay counted until they are answered. The
	// session must not wait for that budget too, or it would wait for its own requests.
	inside bool

	taking    *patience // times out a client that does not read
	sending   *patience // times out a client that does not finish a long request
	large     largeBatches
	positions positions
	resting   atomic.Int64
	dismissed atomic.Bool
	draining  atomic.Bool
	// toldNodes is the list that the client got last, or nil if it has not sent NODES.
	toldNodes atomic.Pointer[nodeList]

	// strangerSince is 0 if the client has any permission (see isStranger). Otherwise it is the
	// monotonic time since which the client has had none, plus 1 so that it is never 0.
	strangerSince atomic.Int64

	// Owned by readLoop.
	in       *wire.Reader
	arriving *web.Lease // from Server.unfinished, for the request being read
	// millis is the last result of clusterMillis. It is reused until the monotonic time millisUntil.
	millis      int64
	millisUntil time.Duration

	// Owned by readLoop too. A job runs in other goroutines, so it copies the field client when it is
	// created.
	client        access.Client
	loggedIn      bool   // an AUTH request has succeeded
	unwatchClient func() // stops the login timer and the watch for lost permissions; see become

	mu     sync.Mutex         // never held during I/O or a call of the backend
	queue  fifo.Queue[*reply] // in the order of the requests
	tagged []*reply           // completed tagged replies, which may be written out of order
	// openTagged has the tagged publishes that are still pending, in the order of the requests. A
	// completed publish stays in the list until the list is next pruned.
	openTagged    []*reply
	pruneAt       int               // openTagged is pruned when it reaches this length
	numbers       uint64            // the reply.number that was assigned last
	written       map[uint64]uint64 // maps a group to the log index of the session's last write to it
	lanes         map[string]*lane  // by topic
	routing       int               // number of lanes with a running routeLoop
	routed        sync.Cond         // signalled when routing decreases
	turn          map[uint64]uint32 // maps a topic's uid to the round-robin counter of nextPartition
	news          []*source         // sources with something new to read
	following     []*subscription   // the same subscriptions as in subs, for use outside writeLoop
	topicsChanged bool              // a subscribed topic may have changed
	lastRequest   bool              // readLoop has exited
	ended         bool              // the session has ended, so no goroutine may be started

	// Owned by writeLoop.
	out     []byte
	sent    uint64 // number of messages in out
	current *reply // the reply whose job is currently writing its answer, or nil
	subs    map[string]*subscription
	names   uint64 // counter for the ids of subscriptions that the client did not name
	active  []*source
	ordered []*ordered // the merge state of each time-ordered subscription
	sources int        // total number of sources in subs
	watch   func()     // stops watching the catalogue
	// flushSoon is set after a value was written directly. Only a flush releases its memory.
	flushSoon bool
	quit      bool // close the connection once out is written
}

// reply is the answer to one request. Its content is one of err, text, pub and job.
type reply struct {
	cost   int64 // bytes held in the budgets of the session and the server until the reply is written
	number uint64
	tag    string

	// Guarded by session.mu until the field done is set.
	done    bool
	started bool // job.prepare has been started

	err  *wire.Error
	text []byte
	pub  *publish
	job  job
	last bool // close the connection after this reply
}

// job is a request that is processed only after all earlier requests of the session have been
// answered.
type job interface {
	// prepare waits until the answer can be produced. It runs in its own goroutine.
	prepare(ctx context.Context) *wire.Error
	// emit appends a part of the answer and returns whether there is more.
	emit(dst []byte) (out []byte, more bool)
}

// replyCost is the number of bytes that a reply counts against the budgets, in addition to its
// contents.
const replyCost = 512

func newSession(srv *Server, conn net.Conn) *session {
	s := &session{
		srv:     srv,
		id:      srv.names.Add(1),
		conn:    conn,
		bytes:   web.NewBudget(srv.opts.SessionBytes),
		wakec:   make(chan struct{}, 1),
		turn:    make(map[uint64]uint32),
		client:  srv.opts.Guard.ClientOn(conn),
		lanes:   make(map[string]*lane),
		written: make(map[uint64]uint64),
		subs:    make(map[string]*subscription),
	}
	_, s.inside = conn.(*insideConn)
	s.ctx, s.cancel = context.WithCancel(web.WithClient(context.Background(), srv.clock, s.closeIfBroken))
	s.routed.L = &s.mu
	s.arriving = srv.unfinished.NewLease()
	s.positions.budget = srv.positions
	if s.large.budget, s.large.copies = srv.large, 1; s.inside {
		s.large.copies = insideCopies
	}
	s.taking = s.newPatience(srv.opts.CutAfter, "client is not reading", func() bool {
		return srv.bytes.Wanted() && s.bytes.InUse() > fewBytes || srv.large.Wanted() && s.large.bytes.Load() > 0 || s.arriving.Wanted()
	})
	s.sending = s.newPatience(forEver, "client does not complete its request", srv.unfinished.Wanted)
	return s
}

// stopReading ends readLoop after the current request.
func (s *session) stopReading() {
	s.draining.Store(true)
	_ = s.conn.SetReadDeadline(time.Unix(1, 0)) // in the past: reading fails at once
}

// serve runs the session until the client disconnects or hard is cancelled. When drain is
// cancelled, the session answers the requests that it has already read and returns.
func (s *session) serve(drain, hard context.Context) {
	ctx := s.ctx
	defer context.AfterFunc(hard, s.close)()
	defer context.AfterFunc(drain, s.stopReading)()

	info := s.srv.backend.Info()
	s.in = wire.NewReader(s.conn, info.MaxMessageBytes)
	s.in.HTTPPort = info.HTTPPort
	if !s.inside {
		s.in.Hold = func(bytes int) error { return s.hold(ctx, bytes) }
	}
	s.become(s.client) // before greet, so that loginTimeout also limits the wait for the first byte
	defer func() { s.unwatchClient() }()
	if s.awaitResume() == nil {
		s.greet()
	}
	s.work.Go(func() {
		s.readLoop(ctx)
		s.update(func() { s.lastRequest = true })
	})
	err := s.writeLoop(ctx)
	s.cancel()
	s.end()
	if err == nil && !s.dismissed.Load() {
		s.hangUp(hard)
	}
	s.conn.Close()
	s.work.Wait()
	s.large.release()
	s.positions.releaseAll()
}

// greet sends or queues the greeting. On a port with TLS, it also waits for the client's first byte
// and for the handshake. The session counts as idle during that time, so it can be closed to make
// room for another client.
func (s *session) greet() {
	if !access.OffersTLS(s.conn) {
		s.out = s.hello()
		return
	}
	s.rest()
	err := access.Greet(s.conn, s.hello)
	s.resting.Store(0)
	if errors.Is(err, access.ErrNeedsTLS) {
		s.srv.log.Warn("refused a client: it does not use TLS", "addr", s.conn.RemoteAddr().String())
		s.out = wire.AppendError(nil, errNeedsTLS)
	}
	if err != nil {
		s.stopReading()
	}
}

var errNeedsTLS = wire.Errorf(wire.Denied, `%v: connect with "openssl s_client -quiet -CAfile ca.pem HOST:PORT"; "wiberctl certificate" prints ca.pem`, access.ErrNeedsTLS)

func (s *session) hello() []byte {
	info := s.srv.backend.Info()
	now, eps := s.srv.backend.Now()
	return wire.AppendHelloWithID(nil, &wire.Hello{
		Node: info.Node, Cluster: info.Cluster, Now: now, Eps: eps, Max: info.MaxMessageBytes,
		Auth: !s.client.IsAdmin(), Open: !s.client.IsAdmin() && s.client.May(access.NeedAny, ""),
	}, s.srv.nodes.Load().clusterID)
}

// end releases the memory of replies that will not be written.
func (s *session) end() {
	s.mu.Lock()
	s.ended = true
	for s.queue.Len() > 0 {
		r := s.queue.Pop()
		if r.done {
			s.release(r)
		}
	}
	for _, r := range s.tagged {
		s.release(r)
	}
	s.tagged = nil
	s.mu.Unlock()
	if s.current != nil {
		s.release(s.current)
	}
	for _, sub := range s.subs {
		s.drop(sub)
	}
	if s.watch != nil {
		s.watch()
	}
}

// hangUp half-closes the connection and discards remaining input, so that the client receives the
// last replies. If a socket is closed while it has unread input, the system may discard those
// replies.
func (s *session) hangUp(hard context.Context) {
	half, ok := s.conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil || hard.Err() != nil {
		return
	}
	t := s.srv.clock.AfterFunc(linger, func() { s.conn.Close() })
	defer t.Stop()
	_ = s.conn.SetReadDeadline(time.Time{})
	s.work.Wait() // readLoop exits, because its context is cancelled
	_, _ = io.Copy(io.Discard, s.conn)
}

// readLoop reads requests until the connection or the context ends.
func (s *session) readLoop(ctx context.Context) {
	var q wire.Request
	defer func() { s.sending.end(); _ = s.hold(ctx, 0) }()
	for !s.draining.Load() {
		err := s.in.Next(&q)
		if s.arriving.Held() > 0 {
			s.sending.end()
		}
		var e *wire.Error
		switch {
		case err == nil:
			if !s.handle(ctx, &q) {
				return
			}
		case errors.As(err, &e):
			if s.answer(ctx, &reply{err: e, tag: e.Tag, last: e.Close}) != nil || e.Close {
				return
			}
		default:
			if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded) {
				s.srv.log.Debug("connection lost", "addr", s.conn.RemoteAddr().String(), "err", err)
			}
			return
		}
	}
}

// handle processes one request. It returns false if no more requests should be read.
func (s *session) handle(ctx context.Context, q *wire.Request) bool {
	if s.awaitResume() != nil {
		return false
	}
	if err := s.authorize(q); err != nil {
		return s.answer(ctx, &reply{err: err, tag: q.Tag}) == nil
	}
	var err error
	switch q.Verb {
	case wire.Auth:
		err = s.auth(ctx, q)
	case wire.Pub, wire.Pubn:
		err = s.publish(ctx, q)
	case wire.Producer:
		err = s.enqueue(ctx, q, func() job { return newEpoch(s, q) })
	case wire.Ping:
		err = s.answer(ctx, &reply{text: wire.AppendPong(nil, q.Text)})
	case wire.Sub:
		err = s.enqueue(ctx, q, func() job { return newSubscription(s, q) })
	case wire.Unsub:
		err = s.answer(ctx, &reply{job: &unsubscribe{s: s, sid: q.SID}})
	case wire.History:
		err = s.enqueue(ctx, q, func() job { return newHistory(s, q) })
	case wire.Topics:
		err = s.enqueue(ctx, q, func() job { return newTopicList(s, q) })
	case wire.Info:
		err = s.answer(ctx, &reply{text: appendNodes(nil, s.srv.backend)})
	case wire.Nodes:
		err = s.enqueue(ctx, q, func() job { return nodesJob{s} })
	case wire.Time:
		err = s.answer(ctx, &reply{text: appendClocks(nil, s.srv.backend)})
	case wire.Help:
		text, problem := wire.AppendHelp(nil, q.HelpVerb)
		err = s.answer(ctx, &reply{text: text, err: problem})
	case wire.Quit:
		_ = s.answer(ctx, &reply{text: wire.AppendBye(nil), last: true})
		return false
	default:
		err = s.answer(ctx, &reply{err: wire.Errorf(wire.UnknownVerb, "%v: HELP lists the verbs", q.Verb)})
	}
	return err == nil
}

// admit reserves memory for a reply, first from the session's budget and then from the budget that
// all sessions share. The order matters if a client does not read its replies. Its session then
// waits for its own budget, and so does not hold up other sessions in the queue for the shared
// budget.
func (s *session) admit(ctx context.Context, r *reply, bytes int) error {
	// A client without any permission may have only one reply pending. Wait until its earlier reply
	// has released the session's budget.
	if s.isStranger() {
		all, err := s.bytes.Acquire(ctx, s.bytes.Total())
		if err != nil {
			return err
		}
		s.bytes.Release(all)
	}
	cost, err := s.bytes.Acquire(ctx, int64(replyCost+bytes))
	if err != nil {
		return err
	}
	if !s.inside {
		if _, err := s.srv.bytes.Acquire(ctx, cost); err != nil {
			s.bytes.Release(cost)
			return err
		}
	}
	r.cost = cost
	return nil
}

func (s *session) release(r *reply) {
	s.bytes.Release(r.cost)
	if !s.inside {
		s.srv.bytes.Release(min(r.cost, s.srv.bytes.Total()))
	}
}

// answer queues a reply that is done.
func (s *session) answer(ctx context.Context, r *reply) error {
	if err := s.admit(ctx, r, len(r.text)); err != nil {
		return err
	}
	s.update(func() {
		r.done = true
		if r.tag != "" && !r.last {
			s.tagged = append(s.tagged, r)
			return
		}
		s.pushLocked(r)
	})
	return nil
}

// enqueue reserves memory for the job of a request, and then creates and queues the job.
func (s *session) enqueue(ctx context.Context, q *wire.Request, create func() job) error {
	r := new(reply)
	if err := s.admit(ctx, r, len(q.Topics)*selectionBytes); err != nil {
		return err
	}
	r.job = create()
	s.update(func() { s.pushLocked(r) })
	return nil
}

func (s *session) pushLocked(r *reply) {
	s.numbers++
	r.number = s.numbers
	s.queue.Push(r)
}

// expectTaggedLocked records a publish whose reply may be written out of order.
func (s *session) expectTaggedLocked(r *reply) {
	if len(s.openTagged) >= s.pruneAt {
		s.openTagged = slices.DeleteFunc(s.openTagged, func(r *reply) bool { return r.done })
		s.pruneAt = 2*len(s.openTagged) + 64
	}
	s.numbers++
	r.number = s.numbers
	s.openTagged = append(s.openTagged, r)
}

// taggedBeforeLocked reports whether any tagged publish up to the given number is still pending.
func (s *session) taggedBeforeLocked(number uint64) bool {
	for _, r := range s.openTagged {
		if r.number > number {
			return false
		}
		if !r.done {
			return true
		}
	}
	return false
}

// update changes shared state and wakes writeLoop.
func (s *session) update(change func()) {
	s.mu.Lock()
	change()
	s.mu.Unlock()
	s.wake()
}

func (s *session) wake() {
	select {
	case s.wakec <- struct{}{}:
	default:
	}
}

// finish completes a reply that is in the queue.
func (s *session) finish(r *reply, err *wire.Error) {
	s.mu.Lock()
	wake := false
	if !r.done {
		r.err = err
		wake = s.doneLocked(r)
	}
	s.mu.Unlock()
	if wake {
		s.wake()
	}
}

// doneLocked marks a reply as done and returns whether writeLoop has to be woken.
func (s *session) doneLocked(r *reply) bool {
	r.done = true
	if s.ended {
		s.release(r)
		return false
	}
	if r.tag != "" {
		s.tagged = append(s.tagged, r)
		return true
	}
	return s.queue.First() == r
}

// goLocked starts f unless the session has ended.
func (s *session) goLocked(f func()) bool {
	if s.ended {
		return false
	}
	s.work.Go(f)
	return true
}
