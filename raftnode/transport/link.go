package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/member/sim/planted"
)

// link sends messages to one peer. Its goroutine owns the connection. Other goroutines only add to
// the queue and call kick. Messages are lost when the connection breaks, cannot be established, or
// the queue is full; their senders repeat them.
type link struct {
	t     *TCP
	node  uint64 // the peer's node number
	name  atomic.Pointer[string]
	peer  peer
	route route
	queue queue
	kickc chan struct{} // signals that the peer has connected to this node, so the link dials at once
	tried chan struct{} // closed when the first dial has succeeded or failed
	stop  func()        // ends run and waits for it
	guest bool          // see linkSet; guarded by linkSet.mu

	failing bool   // the last dial failed, and this was logged
	refusal string // the last logged reason why a connection was refused; empty after a successful dial
	slow    int    // how often the time for the next handshake is doubled; see dial
	buf     []byte
}

// maxSlow limits link.slow.
const maxSlow = 2

// flushBytes is how much encoded data flush collects before each write.
const flushBytes = 1 << 20

// run connects and sends until ctx ends, and reconnects after errors.
func (l *link) run(ctx context.Context) {
	pause := l.t.opts.minBackoff
	tried := sync.OnceFunc(func() { close(l.tried) })
	defer tried()
	for ctx.Err() == nil {
		l.queue.open(true)
		conn, err := l.dial(ctx)
		tried()
		l.route.dialled(err == nil)
		if err == nil {
			pause = l.t.opts.minBackoff
			l.t.opts.Receiver.OnLink(conn.peer, true)
			err = l.send(ctx, conn)
			l.t.opts.Receiver.OnLink(conn.peer, false)
		}
		l.queue.open(false)
		if ctx.Err() != nil || planted.Bug == planted.NoRedial && conn != nil {
			return
		}
		l.logEnd(err)
		l.wait(ctx, pause/2+rand.N(pause))
		pause = min(2*pause, l.t.opts.maxBackoff)
	}
}

// wait waits for d, or until the peer connects to this node.
func (l *link) wait(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	select {
	case <-ctx.Done():
	case <-l.kickc:
	}
}

func (l *link) kick() {
	select {
	case l.kickc <- struct{}{}:
	default:
	}
}

// dial connects and exchanges greetings.
func (l *link) dial(ctx context.Context) (*peerConn, error) {
	if err := l.beforeDial(ctx); err != nil {
		return nil, fmt.Errorf("transport: connect to node %s: %w", l.t.name(l.node), err)
	}
	raw, addr, err := l.route.connect(ctx, &net.Dialer{LocalAddr: l.t.local, Timeout: l.t.opts.dialTimeout})
	if err != nil {
		return nil, fmt.Errorf("transport: connect to node %s: %w", l.t.name(l.node), err)
	}
	LimitSilence(raw)
	// An overloaded peer gets more time after each handshake that fails. Otherwise the retries could
	// use up its processor time without ever completing.
	ctx, cancel := context.WithTimeout(ctx, l.t.opts.dialTimeout<<l.slow)
	defer cancel()
	l.slow = min(l.slow+1, maxSlow)
	conn, err := l.secure(ctx, raw)
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	ok := false
	defer func() {
		if !ok {
			_ = conn.Close()
		}
	}()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	g := greeting{Hello: l.t.hello(l.node), version: version, from: l.t.opts.ID, cluster: l.t.opts.Cluster}
	if c, ok := conn.(*key.Conn); ok && c.Version() == 1 {
		g.version = oldestVersion
	}
	if _, err := conn.Write(g.append(nil)); err != nil {
		return nil, fmt.Errorf("transport: greet node %s: %w", l.t.name(l.node), err)
	}
	a, err := readAnswer(conn)
	if err != nil {
		return nil, err
	}
	if a.verdict != welcome && a.verdict != replaced && a.verdict != otherRecovery {
		return nil, &RefusedError{Peer: l.t.name(l.node), Reason: a.verdict.String()}
	}
	if nodeOf(a.from) != l.node {
		return nil, &RefusedError{Peer: l.t.name(l.node), Reason: otherNode.String()}
	}
	if a.Recovery != g.Recovery {
		l.t.opts.Receiver.OnRecovery(a.from, a.Recovery)
		return nil, &RefusedError{Peer: l.t.name(l.node), Reason: otherRecovery.String()}
	}
	if err := l.t.opts.Receiver.Accept(a.from, a.Hello); err != nil {
		return nil, a.verdict.refuse(l.t.name(l.node), err.Error())
	}
	if a.verdict != welcome {
		return nil, &RefusedError{Peer: l.t.name(l.node), Reason: a.verdict.String()}
	}
	_ = conn.SetDeadline(time.Time{})
	pc := &peerConn{Conn: key.Greeted(conn), process: process{a.from, a.Incarnation}, link: l, dialled: true}
	if !stop() || !l.t.connected(pc) {
		return nil, fmt.Errorf("transport: connect to node %s: %w", l.t.name(l.node), net.ErrClosed)
	}
	ok = true
	l.failing, l.refusal, l.slow = false, "", 0
	l.t.log(slog.LevelInfo, "peer connected", "peer", l.t.name(l.node), "addr", addr)
	return pc, nil
}

// beforeDial waits for injected faults as long as a dial would wait for the network.
func (l *link) beforeDial(ctx context.Context) error {
	if l.t.opts.Faults == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.t.opts.dialTimeout)
	defer cancel()
	if l.t.opts.Faults.BeforeSend(ctx, l.t.name(l.node)) != nil {
		return syscall.ETIMEDOUT
	}
	return nil
}

// secure starts TLS and checks that the peer has the same key.
func (l *link) secure(ctx context.Context, conn net.Conn) (net.Conn, error) {
	if l.t.opts.Key == nil {
		return conn, nil
	}
	c, err := l.t.opts.Key.Client(ctx, conn, true)
	if errors.Is(err, key.ErrOtherKey) {
		return nil, &RefusedError{Peer: l.t.name(l.node), Reason: err.Error()}
	}
	if err != nil {
		return nil, fmt.Errorf("transport: connect to node %s: %w", l.t.name(l.node), err)
	}
	return c, nil
}

// send writes queued messages until the connection breaks or ctx ends. The peer sends nothing on
// this connection, so send reads from it only to detect that it was closed.
func (l *link) send(ctx context.Context, conn *peerConn) error {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if faults := l.t.opts.Faults; faults != nil {
		watcher.Go(func() { // imitates LimitSilence
			if faults.AwaitCut(ctx, l.t.name(l.node), Silence) {
				cancel()
			}
		})
	}
	ended := make(chan error, 1)
	go func() {
		var b [1]byte
		_, err := conn.Read(b[:])
		if err == nil {
			err = &FrameError{"the peer sent unexpected data"}
		}
		l.t.ended(conn)
		ended <- err
		cancel() // a write may be waiting for a fault
	}()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	var err error
	for read := false; err == nil; {
		select {
		case <-l.queue.wakec:
			err = l.flush(ctx, conn)
		case err = <-ended:
			read = true
		}
		if err != nil {
			stop()
			l.t.ended(conn)
			if !read {
				<-ended
			}
		}
	}
	return err
}

// flush writes all queued messages. It drops those that are addressed to a raft id other than the
// peer's current one, which happens if the peer's folder was replaced.
func (l *link) flush(ctx context.Context, conn *peerConn) error {
	waiting := slices.DeleteFunc(l.queue.take(), func(m queued) bool { return m.to != conn.peer })
	for i := 0; i < len(waiting); {
		b := l.buf[:0]
		for i < len(waiting) && len(b) < flushBytes {
			var err error
			if b, err = appendFrame(b, &waiting[i].Message); err != nil {
				l.t.log(slog.LevelError, "message dropped", "peer", l.t.name(l.node), "group", waiting[i].Group, "err", err)
			}
			i++
		}
		if err := l.write(ctx, conn, b); err != nil {
			return err
		}
		if l.buf = b; cap(l.buf) > 2*flushBytes {
			l.buf = nil
		}
	}
	return nil
}

func (l *link) write(ctx context.Context, conn net.Conn, b []byte) error {
	if faults := l.t.opts.Faults; faults != nil && faults.BeforeSend(ctx, l.t.name(l.node)) != nil {
		return syscall.ETIMEDOUT
	}
	ctx, cancel := context.WithTimeout(ctx, l.t.opts.writeTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	_ = conn.SetWriteDeadline(deadline)
	_, err := conn.Write(b)
	return err
}

// logEnd logs that a connection ended, or that a dial failed. Repeated failures are logged once.
func (l *link) logEnd(err error) {
	var refused *RefusedError
	switch {
	case errors.As(err, &refused):
		if l.refusal != refused.Reason {
			l.t.log(levelOf(err), "peer refused the connection", "peer", l.t.name(l.node), "addr", l.route.configured(), "reason", refused.Reason)
		}
		l.failing, l.refusal = true, refused.Reason
	case errors.Is(err, io.EOF):
		l.t.log(slog.LevelInfo, "peer closed the connection", "peer", l.t.name(l.node))
	case !l.failing:
		// Remove the addresses from the error, as they are logged separately.
		var op *net.OpError
		if errno := syscall.Errno(0); errors.As(err, &errno) {
			err = errno
		} else if errors.As(err, &op) {
			err = op.Err
		}
		level := slog.LevelWarn
		if changing := l.t.opts.Changing; changing != nil && changing(l.node) {
			level = slog.LevelInfo
		}
		l.t.log(level, "peer not connected", "peer", l.t.name(l.node), "addr", l.route.configured(), "err", err)
		l.failing = true
	}
}

// queued is a message in a queue, together with the raft id of its recipient.
type queued struct {
	Message
	to uint64
}

// queue holds the messages for one peer. Both their total size and their number are limited.
type queue struct {
	maxMessages int
	wakec       chan struct{} // signals that messages are queued

	mu       sync.Mutex // guards the fields below
	maxBytes int
	waiting  []queued
	bytes    int
	shut     bool
	dropped  uint64
}

func newQueue(maxBytes, maxMessages int) queue {
	return queue{maxBytes: maxBytes, maxMessages: maxMessages, wakec: make(chan struct{}, 1)}
}

// put adds a message, or drops it if the queue is full or closed.
func (q *queue) put(to uint64, m Message) {
	n := m.weight()
	q.mu.Lock()
	ok := !q.shut && len(q.waiting) < q.maxMessages && (q.bytes+n <= q.maxBytes || len(q.waiting) == 0)
	if ok {
		q.waiting = append(q.waiting, queued{m, to})
		q.bytes += n
	} else {
		q.dropped++
	}
	q.mu.Unlock()
	if ok {
		select {
		case q.wakec <- struct{}{}:
		default:
		}
	}
}

// take removes and returns all messages.
func (q *queue) take() []queued {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.waiting
	q.waiting, q.bytes = nil, 0
	return w
}

// open opens or closes the queue. Closing drops all messages.
func (q *queue) open(yes bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.shut = !yes
	if !yes {
		q.dropped += uint64(len(q.waiting))
		q.waiting, q.bytes = nil, 0
	}
}

// limit changes the maximum size. Messages that are already queued stay.
func (q *queue) limit(bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.maxBytes = bytes
}

func (q *queue) drops() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}
