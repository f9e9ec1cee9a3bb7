// Package webtest provides in-memory replacements for the network, for testing HTTP servers.
package webtest

import (
	"context"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"time"
)

// Listener accepts in-memory connections. They are unbuffered, and inside a synctest bubble their
// deadlines use the bubble's fake clock.
type Listener struct {
	conns chan net.Conn
	done  chan struct{}
}

// NewListener returns a Listener for a single server. The server is expected to close it.
func NewListener() *Listener { return &Listener{make(chan net.Conn), make(chan struct{})} }

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error { close(l.done); return nil }

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return &net.TCPAddr{} }

// Dial connects to the server. It has the signature of http.Transport.DialContext.
func (l *Listener) Dial(context.Context, string, string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	l.conns <- theirs
	return ours, nil
}

// SlowClient is a ResponseWriter for a request whose body arrives slowly. Setting a read deadline
// makes reading the body fail at once, as an expired deadline does on a real connection.
type SlowClient struct {
	*httptest.ResponseRecorder
	Body *io.PipeWriter // the test writes the request's body here
}

// NewSlowClient returns a client and the body of its request.
func NewSlowClient() (SlowClient, io.Reader) {
	body, w := io.Pipe()
	return SlowClient{httptest.NewRecorder(), w}, body
}

// SetReadDeadline makes reading the request's body fail at once, whatever the deadline. The handler
// calls it through an http.ResponseController.
func (c SlowClient) SetReadDeadline(time.Time) error {
	return c.Body.CloseWithError(os.ErrDeadlineExceeded)
}
