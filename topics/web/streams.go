package web

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// pingEvery is the interval of pings on a WebSocket. A stream of server-sent events has no pings,
	// so it sends an empty comment line at this interval instead.
	pingEvery = 20 * time.Second
	// pongWait is how long a WebSocket may be silent before it is closed.
	pongWait = 50 * time.Second
	// closeWait is how long a client may take to confirm that a WebSocket is closed.
	closeWait = time.Second
	// maxClientFrame limits the size of a WebSocket message from a client. The limit can be small,
	// because clients are not supposed to send any messages (see runReader).
	maxClientFrame = 4 << 10
)

// EventStream is the media type of server-sent events.
const EventStream = "text/event-stream"

// Streams tracks the long-lived responses of a server, so that they can be ended at shutdown. It
// may be used concurrently.
type Streams struct {
	clock  timesvc.Clock
	ctx    context.Context // cancelled by Stop
	cancel context.CancelFunc

	mu     sync.Mutex
	open   int
	ending bool
	idle   chan struct{} // closed once ending is set and no stream is open
}

// NewStreams returns an empty set of streams. The caller must close it.
func NewStreams(clock timesvc.Clock) *Streams {
	s := &Streams{clock: clock, idle: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Stop asks all streams to end.
func (s *Streams) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ending {
		s.ending = true
		if s.open == 0 {
			close(s.idle)
		}
	}
	s.cancel()
}

// Close asks all streams to end, and returns when they have, or when ctx ends.
func (s *Streams) Close(ctx context.Context) error {
	s.Stop()
	select {
	case <-s.idle:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Len returns the number of open streams.
func (s *Streams) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open
}

// Ending reports whether the streams were asked to end.
func (s *Streams) Ending() bool { return s.ctx.Err() != nil }

// Open returns a new stream for the response to a request. The caller must call End, even if Begin
// fails or is not called.
func (s *Streams) Open(w http.ResponseWriter, r *http.Request) (*Stream, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ending {
		return nil, wire.Errorf(wire.Busy, "the server is shutting down; reconnect")
	}
	s.open++
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // an expired deadline would cancel the request's context
	st := &Stream{s: s, w: w, r: r}
	st.ctx, st.cancel = context.WithCancel(r.Context())
	st.stop = context.AfterFunc(s.ctx, func() {
		st.cancel()
		// A Send that is blocked in a write ignores the context, so shorten its deadline.
		_ = http.NewResponseController(w).SetWriteDeadline(st.deadline())
	})
	return st, nil
}

// wait returns the write timeout, which is shorter during shutdown.
func (s *Streams) wait() time.Duration {
	if s.Ending() {
		return Patience
	}
	return writeWait
}

func (s *Streams) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open--
	if s.ending && s.open == 0 {
		close(s.idle)
	}
}

// Stream is a response without a fixed end. Each text passed to Send is sent immediately, as the
// next part of the response body. If the client asked for a WebSocket, it is sent as a text frame
// instead. (WebSockets are supported because they do not count towards a browser's limit of six
// HTTP/1.1 connections per host.)
//
// A Stream has no queue: Send waits for the client, so that a slow client slows down only its own
// stream. A client that reads nothing for ten seconds is disconnected.
//
// Send runs in the goroutine of the HTTP handler. A WebSocket has two more goroutines, one that
// reads and one that sends pings. A stream of server-sent events has one more, which sends empty
// comment lines as pings. These extra goroutines have ended when End returns.
type Stream struct {
	s      *Streams
	w      http.ResponseWriter
	r      *http.Request
	ctx    context.Context
	cancel context.CancelFunc
	stop   func() bool     // unregisters the callback that ends this stream at shutdown
	ws     *websocket.Conn // nil unless the stream is a WebSocket

	mu    sync.Mutex // held while a part of a body is written
	wg    sync.WaitGroup
	readc chan struct{} // closed when runReader has ended
	spoke atomic.Bool   // set if the client has sent a WebSocket message, which is not allowed
}

// IsWebSocket reports whether a request asks for a WebSocket.
func IsWebSocket(r *http.Request) bool { return websocket.IsWebSocketUpgrade(r) }

// Context returns a context that ends when the client has disconnected or the server shuts down.
func (st *Stream) Context() context.Context { return st.ctx }

// Frames reports whether texts are sent as frames of a WebSocket.
func (st *Stream) Frames() bool { return st.ws != nil }

// Begin sends the header of the response. contentType is ignored for a WebSocket. If Begin fails,
// nothing has been sent, so the handler can still write an error response.
func (st *Stream) Begin(contentType string) error {
	header := st.w.Header()
	header.Set("Cache-Control", "no-store")
	if IsWebSocket(st.r) {
		return st.upgrade(header)
	}
	header.Set("Content-Type", contentType)
	header.Set("X-Accel-Buffering", "no") // otherwise nginx buffers the stream
	st.w.WriteHeader(http.StatusOK)
	st.flush()
	if contentType == EventStream {
		// Server-sent events have no pings, so send an empty comment line instead.
		st.wg.Go(func() { st.runPings(func() error { return st.Send([]byte(":\n\n")) }) })
	}
	return nil
}

func (st *Stream) upgrade(header http.Header) error {
	upgrader := websocket.Upgrader{
		CheckOrigin: func(*http.Request) bool { return true },                // access.Guard has already checked the origin
		Error:       func(http.ResponseWriter, *http.Request, int, error) {}, // the caller of Begin writes the error response
	}
	ws, err := upgrader.Upgrade(st.w, st.r, header)
	if err != nil {
		return wire.Errorf(wire.Syntax, "%v", err)
	}
	st.ws, st.readc = ws, make(chan struct{})
	st.wg.Go(st.runReader)
	st.wg.Go(func() {
		st.runPings(func() error { return ws.WriteControl(websocket.PingMessage, nil, st.deadline()) })
	})
	return nil
}

// runReader reads until the client disconnects. A client cannot publish over this WebSocket, but
// one that sends a message may believe that it has done so. So if a message arrives, runReader
// cancels the stream, and End explains the mistake in the close frame.
func (st *Stream) runReader() {
	defer close(st.readc)
	defer st.cancel()
	alive := func(string) error { return st.ws.SetReadDeadline(timesvc.Deadline(pongWait)) }
	st.ws.SetReadLimit(maxClientFrame)
	st.ws.SetPongHandler(alive)
	if alive("") != nil {
		return
	}
	for {
		if _, _, err := st.ws.NextReader(); err != nil {
			return
		}
		st.spoke.Store(true)
		st.cancel()
	}
}

func (st *Stream) runPings(ping func() error) {
	ticker := st.s.clock.NewTicker(pingEvery)
	defer ticker.Stop()
	for {
		select {
		case <-st.ctx.Done():
			return
		case <-ticker.C():
		}
		if ping() != nil {
			st.cancel()
			return
		}
	}
}

func (st *Stream) deadline() time.Time { return timesvc.Deadline(st.s.wait()) }

// Send sends a text as one frame or as the next part of the body. It waits until the client has
// read it. After an error, the stream is closed.
func (st *Stream) Send(text []byte) (err error) {
	if st.ws != nil {
		if err = st.ws.SetWriteDeadline(st.deadline()); err == nil {
			err = st.ws.WriteMessage(websocket.TextMessage, text)
		}
	} else {
		st.mu.Lock()
		defer st.mu.Unlock()
		_ = http.NewResponseController(st.w).SetWriteDeadline(st.deadline()) // the error is ignored: not every ResponseWriter supports this
		if _, err = st.w.Write(text); err == nil {
			st.flush()
		}
	}
	if err != nil {
		st.cancel()
	}
	return err
}

func (st *Stream) flush() { _ = http.NewResponseController(st.w).Flush() } // the error is ignored: not every ResponseWriter supports this

// End ends the stream and returns when its goroutines have ended. A WebSocket is closed with the
// code and the reason.
func (st *Stream) End(code int, reason string) {
	defer st.s.leave()
	defer st.stop()
	defer st.wg.Wait()
	defer st.cancel()
	if st.ws == nil {
		return
	}
	defer st.ws.Close()
	if st.spoke.Load() {
		code, reason = websocket.CloseUnsupportedData, "this WebSocket does not accept messages: publish with POST /topics/{topic}/messages"
	}
	const longest = 123 // a close frame holds 125 bytes, 2 of them for the code
	message := websocket.FormatCloseMessage(code, strings.ToValidUTF8(reason[:min(len(reason), longest)], ""))
	if st.ws.WriteControl(websocket.CloseMessage, message, timesvc.Deadline(closeWait)) != nil {
		return
	}
	timer := st.s.clock.NewTimer(closeWait)
	defer timer.Stop()
	// Wait for the client to close its side. Closing a socket that has unread input resets the
	// connection, and the client could lose the last frames.
	select {
	case <-st.readc:
	case <-timer.C():
	}
}
