package web

import (
	"bufio"
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// listPart is the number of bytes that a client must read within writeWait.
const listPart = 64 << 10

// List streams a JSON response that contains a list, so that a list of any length needs little
// memory. The response is sent in parts of listPart bytes. The HTTP header is sent with the first
// part; until then, the handler can still return an error.
//
// A client that does not read for ten seconds is disconnected; during shutdown the limit is one
// second. A List is not safe for concurrent use. Close it before the handler returns.
type List struct {
	*bufio.Writer
	out *listWriter
	sep string
}

// NewList begins a response whose body starts with the string head. If the server limits how many
// such requests run at once, the function wanted must report whether other requests are waiting for
// their turn. If there is no such limit, pass nil. While others are waiting, a client that does not
// read is disconnected after one second.
func (s *Streams) NewList(w http.ResponseWriter, head string, wanted func() bool) *List {
	out := &listWriter{s: s, w: w, wanted: wanted}
	out.stop = context.AfterFunc(s.ctx, out.extend) // on shutdown, shorten the deadline of a blocked write
	l := &List{bufio.NewWriterSize(out, listPart), out, ""}
	_, _ = l.WriteString(head) // bufio.Writer remembers an error, so the next Add returns it
	return l
}

// Add writes one item. An error means that the client has disconnected.
func (l *List) Add(item []byte) error {
	_, _ = l.WriteString(l.sep)
	l.sep = ","
	_, err := l.Write(item)
	return err
}

// End writes the string tail after the last item, and sends the rest of the response.
func (l *List) End(tail string) {
	_, _ = l.WriteString(tail)
	_ = l.Flush() // an error means that the client has disconnected
}

// Fail handles an error that interrupts the list. If nothing has been sent yet, it returns err,
// which the handler should return. Otherwise it aborts the connection, so that the response does
// not look complete.
func (l *List) Fail(err error) error {
	switch {
	case l.out.err != nil:
		return nil // the client has disconnected
	case l.out.began:
		panic(http.ErrAbortHandler)
	}
	return err
}

// Close stops watching for the server's shutdown. It sends nothing.
func (l *List) Close() { l.out.stop() }

// listWriter sends the parts of a List.
type listWriter struct {
	s      *Streams
	w      http.ResponseWriter
	wanted func() bool
	stop   func() bool // unregisters the shutdown callback
	began  bool        // something was sent
	err    error       // error from writing to the client

	mu sync.Mutex // held while a deadline is set
}

// Write sends p and waits until the client has read it.
func (l *listWriter) Write(p []byte) (n int, err error) {
	if !l.began {
		setHeader(l.w)
		l.began = true
	}
	for n < len(p) && err == nil {
		l.extend()
		stop := hurry(l.s.clock, l.wanted, func() {
			_ = http.NewResponseController(l.w).SetWriteDeadline(past)
		})
		var sent int
		sent, err = l.w.Write(p[n:min(n+listPart, len(p))])
		stop()
		n += sent
	}
	l.err = err
	return n, err
}

// extend sets a new write deadline for the next part.
func (l *listWriter) extend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	// The error is ignored, because not every ResponseWriter supports deadlines.
	_ = http.NewResponseController(l.w).SetWriteDeadline(timesvc.Deadline(l.s.wait()))
}

var past = time.Unix(1, 0)
