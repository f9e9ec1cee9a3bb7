package client

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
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

func TestNoRetryWithAnInvalidSetting(t *testing.T) {
	invalid := &access.SettingError{Err: errors.New("the CA file cannot be read")}
	for name, use := range uses {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cl := newFakeCluster("a", "b").client(t, func(o *Options) {
					o.Dial = func(context.Context, string) (net.Conn, error) { return nil, invalid }
				}, "a", "b")
				began := time.Now()
				if err := use(t, cl); !errors.Is(err, invalid) || time.Since(began) > time.Second {
					t.Fatalf("%v after %v", err, time.Since(began))
				}
			})
		})
	}
}

// A Producer's password is refused when it reconnects. The first message that fails must report the
// node's own error. Only later messages fail with ErrProducerEnded.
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

// remoteConn is a connection that reports the address of another machine as its remote address.
type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 9101} }

// The client must not send its password to another machine without TLS. A real node never asks for
// that, so a server that does is an impostor.
func TestPasswordIsNotSentInPlainText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.password = "secret"
		cl := c.client(t, func(o *Options) {
			o.Login = func() (string, string, error) { return "billing", "secret", nil }
			dial := o.Dial
			o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := dial(ctx, addr)
				return remoteConn{conn}, err
			}
		}, "a")
		if _, err := cl.Topics(t.Context()); code(err) != wire.NoPassword || !strings.Contains(err.Error(), "Options.TLS") {
			t.Fatalf("got %v", err)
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

// A client must be able to log in even if a round trip to the node takes 400 ms. Connecting takes
// four round trips: one each for TCP, TLS, the greeting and the login.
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
