package cli

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

func TestErrorOfATimedOutPublishHasTheReason(t *testing.T) {
	a := &app{clock: timesvc.NewSystem(timesvc.Skew{}), settings: config.New(nil)}
	nobody := []string{"127.0.0.1:1"}
	c, err := client.New(client.Options{Nodes: nobody, Clock: a.clock})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	q := &quiet{app: a, client: c, addresses: nobody}
	late := &client.PublishError{Class: wire.Unknown, Err: fmt.Errorf("%w; last error: the node stopped responding", client.ErrDeadline)}
	if got, want := q.explain(t.Context(), late).Error(), "publish: unknown outcome: timed out waiting for an acknowledgement: no node can be reached (127.0.0.1:1: connection refused)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	full := wire.Errorf(wire.Busy, "all ids are inside their windows: raise dedupIds")
	late.Err = fmt.Errorf("%w; last error: %w", client.ErrDeadline, full)
	if got, want := q.explain(t.Context(), late).Error(), "publish: unknown outcome: timed out waiting for an acknowledgement: BUSY all ids are inside their windows: raise dedupIds"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	refused := &client.PublishError{Err: errors.New("BAD_TOPIC")}
	if got := q.explain(t.Context(), refused); got != refused {
		t.Errorf("a refusal became %v", got)
	}
}

func TestErrorOfAGreetingHasTheAddressAndTheCause(t *testing.T) {
	for want, serve := range map[string]func(net.Conn){
		// The Kafka port and the HTTP ports wait for the client to speak.
		"no greeting; is this a node's client port?": func(conn net.Conn) { io.Copy(io.Discard, conn) },
		"closed without a greeting":                  func(net.Conn) {},
		"not a node's client port":                   func(conn net.Conn) { io.WriteString(conn, "SSH-2.0-OpenSSH\r\n") },
		"BUSY too many connections": func(conn net.Conn) {
			conn.Write(wire.AppendError(nil, wire.Errorf(wire.Busy, "too many connections")))
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			go func() {
				for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
					go func() {
						defer conn.Close()
						serve(conn)
					}()
				}
			}()
			a := &app{clock: timesvc.NewSystem(timesvc.Skew{}), settings: config.New(nil)}
			_, err = a.greet(t.Context(), l.Addr().String())
			if got, want := fmt.Sprint(err), fmt.Sprintf("%s: %s", l.Addr(), want); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

func TestPubPrintsTheReasonOfABusyNode(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	tries := make(chan struct{}, 100)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go beBusy(conn, tries)
		}
	}()
	var stderr strings.Builder
	a := &app{clock: timesvc.NewSystem(timesvc.Skew{}), stderr: &stderr}
	a.settings = config.New(map[string]string{config.Nodes: l.Addr().String()})
	c, q, err := a.dial(t.Context(), "", client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	producer, err := c.Producer(client.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	q.producer = producer
	if err := producer.Send(t.Context(), client.Message{Topic: "orders", ID: []byte("a")}, nil); err != nil {
		t.Fatal(err)
	}
	<-tries
	<-tries // a second try shows that the client has read the first refusal
	q.say(t.Context())
	if got, want := stderr.String(), "BUSY all ids are inside their windows: raise dedupIds; still retrying, press Ctrl-C to stop\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// beBusy acts as a node that has no room for more message ids: it refuses every publish with BUSY.
// It sends a value to tries for each publish that it receives.
func beBusy(conn net.Conn, tries chan<- struct{}) {
	defer conn.Close()
	_, err := conn.Write(wire.AppendHello(nil, &wire.Hello{Node: "n1", Max: 1 << 20}))
	in := wire.NewReader(conn, 1<<20)
	for q := (wire.Request{}); err == nil && in.Next(&q) == nil; {
		var answer []byte
		switch q.Verb {
		case wire.Producer:
			answer = wire.AppendEpoch(nil, &wire.Epoch{Topic: q.Topic.Name, Epoch: 1, Next: 1, UID: 1, Partitions: 1})
		case wire.Pubn:
			tries <- struct{}{}
			answer = wire.AppendError(nil, wire.Errorf(wire.Busy, "all ids are inside their windows: raise dedupIds"))
		default: // INFO
			answer = wire.AppendEndCount(wire.AppendNodeLine(nil, &wire.NodeLine{Node: "n1"}), 1)
		}
		_, err = conn.Write(answer)
	}
}
