package client

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// uses lists every way in which a client can use a cluster.
var uses = map[string]func(t *testing.T, c *Client) error{
	"publish": func(t *testing.T, c *Client) error {
		_, err := c.Publish(t.Context(), Message{Topic: "t", Value: []byte("x")})
		return err
	},
	"publish a large message": func(t *testing.T, c *Client) error {
		_, err := c.Publish(t.Context(), Message{Topic: "t", Value: make([]byte, 2*alwaysAllowed)})
		return err
	},
	"produce": func(t *testing.T, c *Client) error {
		p, err := c.Producer(ProducerOptions{})
		if err != nil {
			return err
		}
		defer p.Close()
		_, err = p.Publish(t.Context(), Message{Topic: "t", Value: []byte("x")})
		return err
	},
	"produce under a name": func(t *testing.T, c *Client) error {
		p, err := c.Producer(ProducerOptions{Name: "p"})
		if err != nil {
			return err
		}
		defer p.Close()
		_, err = p.Publish(t.Context(), Message{Topic: "t", Value: []byte("x")})
		return err
	},
	"read": func(t *testing.T, c *Client) error {
		h := c.History(t.Context(), "t", HistoryOptions{})
		defer h.Close()
		h.Next()
		return h.Err()
	},
	"subscribe": func(t *testing.T, c *Client) error {
		s := c.Subscribe(t.Context(), "t", SubscribeOptions{From: wire.Position{Kind: wire.Earliest}})
		defer s.Close()
		s.Next()
		return s.Err()
	},
	"list": func(t *testing.T, c *Client) error {
		_, err := c.Topics(t.Context())
		return err
	},
}

func TestThePasswordIsSent(t *testing.T) {
	for name, use := range uses {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster("a", "b")
				c.password = "secret"
				c.create("t", 1, 1)
				cl := c.client(t, func(o *Options) {
					o.Login = func() (string, string, error) { return "billing", "secret", nil }
				}, "a", "b")
				if err := use(t, cl); err != nil {
					t.Fatal(err)
				}
			})
		})
	}
}

// A client with a missing or wrong password does not retry.
func TestNoRetryWithoutAPassword(t *testing.T) {
	for name, login := range map[string]func() (string, string, error){
		"none":    nil,
		"wrong":   func() (string, string, error) { return "billing", "guessed", nil },
		"unknown": func() (string, string, error) { return "", "", errors.New("the key file cannot be read") },
	} {
		for what, use := range uses {
			t.Run(name+" "+what, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newFakeCluster("a", "b")
					c.password = "secret"
					c.create("t", 1, 1)
					cl := c.client(t, func(o *Options) { o.Login = login }, "a", "b")
					began := time.Now()
					err := use(t, cl)
					var refused *wire.Error
					if !errors.As(err, &refused) || refused.Code != wire.NoPassword {
						t.Fatal(err)
					}
					var pe *PublishError
					if errors.As(err, &pe) && pe.Class != wire.NotWritten {
						t.Fatal(err)
					}
					if took := time.Since(began); took > time.Second {
						t.Fatalf("%v after %v", err, took)
					}
				})
			})
		}
	}
}

// The first message fails with the error of the node, and only later ones with
// ErrProducerEnded.
func TestTheFirstFailureHasItsOwnReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.password = "secret"
		c.create("t", 1, 1)
		password := "secret"
		cl := c.client(t, func(o *Options) {
			o.Login = func() (string, string, error) { return "billing", password, nil }
		}, "a")
		p, err := cl.Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		if _, err := p.Publish(t.Context(), Message{Topic: "t"}); err != nil {
			t.Fatal(err)
		}
		password = "old"
		c.cut("a")
		synctest.Wait()
		if _, err := p.Publish(t.Context(), Message{Topic: "t"}); code(err) != wire.NoPassword || errors.Is(err, ErrProducerEnded) {
			t.Errorf("first failure: %v", err)
		}
		if _, err := p.Publish(t.Context(), Message{Topic: "t"}); !errors.Is(err, ErrProducerEnded) {
			t.Errorf("second failure: %v", err)
		}
	})
}

// distantConn delays each read by a round trip.
type distantConn struct{ net.Conn }

const roundTrip = 400 * time.Millisecond

func (c distantConn) Read(p []byte) (int, error) {
	<-time.After(roundTrip)
	return c.Conn.Read(p)
}

// TCP, TLS, the greeting and the login take one round trip each.
func TestADistantClientCanLogIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.password = "secret"
		cl := c.client(t, func(o *Options) {
			o.Login = func() (string, string, error) { return "billing", "secret", nil }
			dial := o.Dial
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				<-time.After(2 * roundTrip)
				conn, err := dial(ctx, addr)
				return distantConn{conn}, err
			}
		}, "a")
		if _, err := cl.Topics(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}
