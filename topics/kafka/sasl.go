package kafka

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

// A client that has no permissions yet may send only small requests, and must log in soon.
const (
	maxLoginBytes = 2 << 10
	loginTimeout  = 10 * time.Second
)

const plainMechanism = "PLAIN"

// mechanisms are the SASL mechanisms that the server offers.
var mechanisms = append([]string{plainMechanism}, slices.Sorted(maps.Keys(scramHashes))...)

// saslState is the progress of a connection's login.
type saslState struct {
	mechanism string      // set by the handshake
	scram     *scramLogin // set by the first message of a SCRAM login
	done      bool
}

// started reports whether the login has begun but not ended, so that a token must come next.
func (s saslState) started() bool { return s.mechanism != "" && !s.done }

// checkLogin returns an error if the connection has to log in before it may send a request with
// this header. After such an error, the server closes the connection, as Kafka does.
func (c *conn) checkLogin(h header) error {
	key := kmsg.Key(h.key)
	switch {
	case c.sasl.started() && key != kmsg.SASLAuthenticate:
		return clientErrorf("it sent %s in the middle of its login", key.Name())
	case apis[key].need != access.NeedNothing && !c.who.May(access.NeedAny, ""):
		return clientErrorf(`it has not logged in; set sasl.mechanism=PLAIN, and the name and password from "wiberctl password NAME"`)
	case apis[key].need == access.NeedNothing && h.size > maxLoginBytes:
		return clientErrorf("a %s request has %d bytes, and the limit is %d", key.Name(), h.size, maxLoginBytes)
	}
	return nil
}

// takeToken continues the login with the client's next token, and returns the server's.
func (c *conn) takeToken(ctx context.Context, token []byte) (reply string, err error) {
	switch {
	case c.sasl.mechanism == plainMechanism:
		return "", c.logInPlain(token)
	case c.sasl.scram == nil:
		if c.sasl.scram, err = beginSCRAM(c.sasl.mechanism, c.o.ClusterID, string(token)); err != nil {
			return "", err
		}
		return c.sasl.scram.serverFirst, nil
	}
	who, ok := c.o.Guard.LogInWithProof(c.sasl.scram.name, c.nc.RemoteAddr().String(), func(password string) (ok bool) {
		reply, ok = c.scramKeys.check(ctx, c.sasl.scram, password, string(token))
		return ok
	})
	if err := c.finishLogin(who, ok); err != nil {
		return "", err
	}
	return reply, nil
}

// logInPlain checks a token of the SASL mechanism PLAIN (RFC 4616). The token has three parts,
// separated by zero bytes: an optional identity to act as, the name, and the password.
func (c *conn) logInPlain(token []byte) error {
	parts := bytes.Split(token, []byte{0})
	if len(parts) != 3 || len(parts[0]) > 0 && !bytes.Equal(parts[0], parts[1]) {
		return clientErrorf("the SASL token is malformed, or asks to act as another name")
	}
	return c.finishLogin(c.o.Guard.LogIn(string(parts[1]), string(parts[2]), c.nc.RemoteAddr().String()))
}

// finishLogin takes the Guard's verdict. It also refuses a name that has no permissions at all. Such
// a name is refused here rather than at a later request, because a failed login is the only error
// whose message all clients show.
func (c *conn) finishLogin(who access.Client, ok bool) error {
	if !ok {
		return clientErrorf(`wrong name or password: "wiberctl password NAME" prints the password`)
	}
	c.become(who)
	if err := who.Check(access.NeedAny, ""); err != nil {
		return clientErrorf("%v", err)
	}
	c.sasl.scram, c.sasl.done = nil, true
	return nil
}

// become sets the identity of the connection's client. If that identity later loses a permission,
// the connection is closed. Closing it also ends any request that is waiting for messages or for a
// rebalance. If the identity has no permissions at all, the connection is closed after
// loginTimeout.
func (c *conn) become(who access.Client) {
	c.unwatch()
	c.who = who
	stop := who.AfterLoss(c.abort)
	c.unwatch = stop
	if !who.May(access.NeedAny, "") {
		timer := c.o.Clock.AfterFunc(loginTimeout, c.abort)
		c.strangers.add(c)
		c.unwatch = func() {
			stop()
			timer.Stop()
			c.strangers.remove(c)
		}
	}
}

// strangers are the connections that have no permissions yet, oldest first. At the connection
// limit, the oldest of them is closed to make room for a new connection, so that clients without a
// password cannot lock out the others.
type strangers struct {
	mu    sync.Mutex
	conns []*conn
}

func (s *strangers) add(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = append(s.conns, c)
}

func (s *strangers) remove(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = slices.DeleteFunc(s.conns, func(other *conn) bool { return other == c })
}

// closeOldest closes the oldest of the connections. It returns false if there is none.
func (s *strangers) closeOldest() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) == 0 {
		return false
	}
	s.conns[0].abort()
	s.conns = slices.Delete(s.conns, 0, 1)
	return true
}
