package gateway

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// node is a fake Wiber node that acknowledges each publish when the test allows it.
type node struct {
	most  atomic.Int64 // the message size limit that the node announces
	dials atomic.Int64
	asked chan struct{} // if not nil, the node sends on it for each message that arrives
	takes chan struct{} // each send on it lets the node acknowledge one message
}

func (n *node) dial(context.Context, string) (net.Conn, error) {
	n.dials.Add(1)
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		_, err := theirs.Write(wire.AppendHello(nil, &wire.Hello{Node: "n1", Max: int(n.most.Load())}))
		in := wire.NewReader(theirs, 16<<20)
		for q := (wire.Request{}); err == nil && in.Next(&q) == nil; {
			answer := wire.AppendEndCount(nil, 0) // the answer to TOPICS
			if q.Verb == wire.Pubn {
				if n.asked != nil {
					n.asked <- struct{}{}
				}
				<-n.takes
				answer = wire.AppendAck(nil, &wire.Receipt{Topic: q.Topic.Name}, "")
			}
			_, err = theirs.Write(answer)
		}
	}()
	return ours, nil
}

// clientOf returns a function for Options.Client. The client that the function returns uses n as
// the cluster's only node.
func clientOf(t *testing.T, n *node) func(*http.Request) (*client.Client, func(), error) {
	c, err := client.New(client.Options{Nodes: []string{"n1"}, Clock: timesvc.NewSystem(timesvc.Skew{}), Dial: n.dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return func(*http.Request) (*client.Client, func(), error) { return c, func() {}, nil }
}

// newMux returns a handler that serves the paths of a new Gateway. memory may be nil.
func newMux(o Options, memory *web.Budget) http.Handler {
	clock := timesvc.NewSystem(timesvc.Skew{})
	o.Streams, o.Uploads = web.NewStreams(clock), web.NewUploads(clock, memory)
	g, mux := New(o), web.NewMux(func(w http.ResponseWriter, _ *http.Request, err error) { web.WriteError(w, err) })
	g.Register(mux)
	return mux.Guarded(access.New(access.Options{Hosts: []string{"example.com"}}), mux)
}

// While the gateway reads a body of unknown length, it may reserve enough memory for a message of
// the maximum size. Afterwards it keeps only as much as the body needs. The gateway remembers the
// maximum size, and asks the node again only if a body exceeds that size.
func TestABodyOfUnknownLengthReservesLittleMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{takes: make(chan struct{})}
		n.most.Store(1 << 20)
		memory := web.NewBudget(64 << 20)
		mux := newMux(Options{Client: clientOf(t, n)}, memory)
		publish := func(kind string, body io.Reader) (status chan int) {
			status = make(chan int, 1)
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/topics/t/messages", io.MultiReader(body))
			r.Header.Set("Content-Type", kind)
			go func() {
				w := httptest.NewRecorder()
				mux.ServeHTTP(w, r)
				status <- w.Code
			}()
			synctest.Wait()
			return status
		}
		holds := func(what string, want int64) {
			t.Helper()
			if synctest.Wait(); memory.InUse() != want {
				t.Errorf("%s: %d bytes of the memory are in use, want %d", what, memory.InUse(), want)
			}
		}
		taken := func(what string, status chan int) {
			t.Helper()
			n.takes <- struct{}{}
			if code := <-status; code != http.StatusOK {
				t.Errorf("%s: %d", what, code)
			}
		}

		const small = `{"value":"x"}`
		var waiting []chan int
		for range 20 {
			waiting = append(waiting, publish(MessageType, strings.NewReader(small)))
		}
		holds("20 small ones", 20*int64(len(small)))
		for range waiting {
			n.takes <- struct{}{}
		}
		for _, status := range waiting {
			if code := <-status; code != http.StatusOK {
				t.Errorf("one of 20: %d", code)
			}
		}
		dials := n.dials.Load()
		for range 5 {
			taken("one after the other", publish(MessageType, strings.NewReader(small)))
		}
		if more := n.dials.Load() - dials; more != 0 {
			t.Errorf("%d connections for 5 small messages", more)
		}

		body, end := io.Pipe()
		long := publish(MessageType, body)
		_, _ = io.WriteString(end, `{"value":"`+strings.Repeat("x", 100_000))
		holds("a long one while it is read", int64(wire.MaxJSON(1<<20)))
		_, _ = io.WriteString(end, `"}`)
		end.Close()
		holds("a long one after it was read", 100_012)
		taken("a long one", long)

		if code := <-publish("text/plain", strings.NewReader(strings.Repeat("x", 3<<20))); code != http.StatusRequestEntityTooLarge {
			t.Errorf("3 MiB, while 1 MiB is the maximum: %d", code)
		}
		holds("nothing", 0)
		n.most.Store(4 << 20)
		large := publish("text/plain", strings.NewReader(strings.Repeat("x", 3<<20)))
		holds("the maximum has risen", 3<<20)
		taken("the maximum has risen", large)
		holds("nothing", 0)
	})
}
