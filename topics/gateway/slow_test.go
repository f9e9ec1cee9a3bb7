package gateway

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/web/webtest"
)

// slowGateway is a Gateway with clients that do not complete their requests.
type slowGateway struct {
	*testing.T
	http.Handler
}

// beside runs a test with a Gateway whose node acknowledges all messages.
func beside(t *testing.T, o Options, memory *web.Budget, test func(g *slowGateway)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{takes: make(chan struct{})}
		close(n.takes)
		n.most.Store(1 << 20)
		o.Client = clientOf(t, n)
		test(&slowGateway{t, newMux(o, memory)})
	})
}

// slow begins a publish that announces a body of the given length, but does not send the body.
func (g *slowGateway) slow(length int) (w webtest.SlowClient, ended chan struct{}) {
	w, body := webtest.NewSlowClient()
	g.Cleanup(func() { w.Body.Close() })
	ended = make(chan struct{})
	go func() {
		defer close(ended)
		r := httptest.NewRequestWithContext(g.Context(), http.MethodPost, "/topics/t/messages", body)
		r.ContentLength = int64(length)
		r.Header.Set("Content-Type", "text/plain")
		g.ServeHTTP(w, r)
	}()
	synctest.Wait()
	return w, ended
}

func (g *slowGateway) publish() {
	g.Helper()
	r := httptest.NewRequestWithContext(g.Context(), http.MethodPost, "/topics/t/messages", strings.NewReader("hello"))
	r.Header.Set("Content-Type", "text/plain")
	w := httptest.NewRecorder()
	if g.ServeHTTP(w, r); w.Code != http.StatusOK {
		g.Error("another client:", w.Code, w.Body)
	}
}

// If a client never finishes sending its body, its request fails as soon as another publisher needs
// the memory that was reserved for that body. This holds for large and small bodies.
func TestASlowBodyLosesItsMemory(t *testing.T) {
	for _, length := range []int{1 << 20, 8 << 10} {
		beside(t, Options{}, web.NewBudget(2*length), func(g *slowGateway) {
			slow, ended := g.slow(length)
			select {
			case <-ended:
				g.Fatal("disconnected, although no other request waits:", slow.Code, slow.ResponseRecorder.Body)
			case <-time.After(5 * time.Second): // no other request needs the memory
			}
			g.publish()
			slow.Body.Close()
			if <-ended; slow.Code != http.StatusServiceUnavailable {
				g.Error("the slow client:", slow.Code, slow.ResponseRecorder.Body)
			}
		})
	}
}

// A publish counts towards MaxPublishes only after its body has been read, so a client that is slow
// to send its body does not block other publishers.
func TestASlowBodyTakesNoPlace(t *testing.T) {
	beside(t, Options{MaxPublishes: 1}, nil, func(g *slowGateway) {
		slow, ended := g.slow(5)
		g.publish()
		_, _ = io.WriteString(slow.Body, "later")
		slow.Body.Close()
		if <-ended; slow.Code != http.StatusOK {
			g.Error("the slow client:", slow.Code, slow.ResponseRecorder.Body)
		}
	})
}

// unreadAnswer is a response that the client does not read.
type unreadAnswer struct {
	*httptest.ResponseRecorder
	cut chan struct{}
}

func (a unreadAnswer) Write([]byte) (int, error) {
	<-a.cut
	return 0, os.ErrDeadlineExceeded
}

func (a unreadAnswer) SetWriteDeadline(t time.Time) error {
	if t.Before(time.Now()) {
		close(a.cut)
	}
	return nil
}

// A client that does not read its response is disconnected when another request needs its slot (see
// MaxReads), but not before.
func TestAnUnreadResponseLosesItsPlace(t *testing.T) {
	beside(t, Options{MaxReads: 1}, nil, func(g *slowGateway) {
		slow, ended := unreadAnswer{httptest.NewRecorder(), make(chan struct{})}, make(chan struct{})
		list := func(w http.ResponseWriter) {
			g.ServeHTTP(w, httptest.NewRequestWithContext(g.Context(), http.MethodGet, "/topics", nil))
		}
		go func() { defer close(ended); list(slow) }()
		select {
		case <-ended:
			g.Fatal("disconnected, although no other request waits")
		case <-time.After(5 * time.Second): // no other request needs the slot
		}
		other := httptest.NewRecorder()
		if list(other); other.Code != http.StatusOK {
			g.Error("another client:", other.Code, other.Body)
			close(slow.cut)
		}
		<-ended
	})
}
