package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

// dialTimeout limits each half of an attempt to connect: first TCP and TLS, then the greeting and the
// login. Each half takes up to two round trips.
const dialTimeout = time.Second

// errStalled is the reason given for closing the connection to a node that does not answer.
var errStalled = errors.New("the node stopped responding")

// conn is a connection to a node that has sent its greeting. Only one goroutine may read from it,
// but any may write to it or close it.
type conn struct {
	net.Conn
	addr      string
	hello     wire.Hello
	clusterID string // empty if the node does not support NODES
	in        *wire.ReplyReader
	ctx       context.Context // ends when the connection is closed from this side
	end       context.CancelCauseFunc
	clock     timesvc.Clock
	// patience is how long the method next waits for a reply, or 0 for no limit.
	patience time.Duration
	quiet    timesvc.Timer // closes the connection if no reply arrives within patience
}

// dial connects to a node and waits for its greeting. The connection is closed when ctx ends.
// Unless clusterID is empty, a node of another cluster is refused before it gets the password.
func (c *Client) dial(ctx context.Context, addr, clusterID string) (*conn, error) {
	ctx, end := context.WithCancelCause(ctx)
	late := c.opt.Clock.AfterFunc(c.opt.DialTimeout, func() { end(fmt.Errorf("no response within %v", c.opt.DialTimeout)) })
	defer late.Stop()
	nc, err := c.opt.Dial(ctx, addr)
	if err == nil && c.opt.TLS != nil {
		nc, err = access.StartTLS(ctx, nc, addr, c.opt.TLS)
	}
	if err == nil {
		late.Reset(c.opt.DialTimeout)
		cn := &conn{Conn: nc, addr: addr, in: wire.NewReplyReader(nc, 0), ctx: ctx, end: end, clock: c.opt.Clock}
		context.AfterFunc(ctx, func() { nc.Close() })
		if err = c.greet(cn, clusterID); err == nil && ctx.Err() == nil {
			return cn, nil
		}
	}
	err = cmp.Or(context.Cause(ctx), err)
	end(err)
	if nc != nil && isExposed(nc) && !isLockedOut(err) {
		err = fmt.Errorf("%w; %v: set Options.TLS", err, access.ErrNeedsTLS)
	}
	return nil, fmt.Errorf("connect to %s: %w", addr, err)
}

// isExposed reports whether a connection crosses the network without TLS.
func isExposed(nc net.Conn) bool {
	_, encrypted := nc.(interface{ ConnectionState() tls.ConnectionState })
	remote, isTCP := nc.RemoteAddr().(*net.TCPAddr)
	return !encrypted && isTCP && !remote.IP.IsLoopback()
}

// close closes the connection, and makes the method next return reason as its error.
func (cn *conn) close(reason error) {
	cn.end(reason)
	cn.Conn.Close()
}

// next reads a reply.
func (cn *conn) next(reply *wire.Reply) error {
	if cn.patience > 0 && cn.in.Buffered() == 0 {
		if cn.quiet == nil {
			cn.quiet = cn.clock.AfterFunc(cn.patience, func() { cn.close(errStalled) })
		} else {
			cn.quiet.Reset(cn.patience)
		}
		defer cn.quiet.Stop()
	}
	err := cn.in.Next(reply)
	if err != nil {
		return cmp.Or(context.Cause(cn.ctx), err)
	}
	return nil
}

// greet reads the greeting, and sends the password if the node asks for one.
func (c *Client) greet(cn *conn, clusterID string) error {
	var reply wire.Reply
	if err := cn.expect(&reply, wire.KindHello); err != nil {
		return err
	}
	if clusterID != "" && reply.ClusterID != clusterID {
		return errors.New("the node belongs to another cluster")
	}
	cn.hello, cn.clusterID = reply.Hello, reply.ClusterID
	c.max.Store(int64(cn.hello.Max))
	if !cn.hello.Auth || cn.hello.Open && c.opt.Login == nil {
		return nil
	}
	if c.opt.Login == nil {
		return wire.Errorf(wire.NoPassword, `a password is required, and Options.Login is not set; "wiberctl password NAME" prints the password`)
	}
	if isExposed(cn.Conn) {
		return wire.Errorf(wire.NoPassword, "the server asks for a password in plain text, but %v: set Options.TLS", access.ErrNeedsTLS)
	}
	name, password, err := c.opt.Login()
	if err != nil && cn.hello.Open {
		return nil // continue with the permissions of clients that have no password
	}
	if err != nil {
		return wire.Errorf(wire.NoPassword, "a password is required: %v", err)
	}
	if _, err := cn.Write(wire.AppendRequest(nil, &wire.Request{Verb: wire.Auth, User: name, Password: password})); err != nil {
		return err
	}
	return cn.expect(&reply, wire.KindOK)
}

// expect reads a reply, and returns an error unless it is of the given kind.
func (cn *conn) expect(reply *wire.Reply, kind wire.Kind) error {
	err := cn.next(reply)
	switch {
	case err != nil:
		return err
	case reply.Kind == wire.KindError:
		return reply.Err
	case reply.Kind != kind:
		return fmt.Errorf("%w: no greeting", wire.ErrMalformed)
	}
	return nil
}

// isLockedOut reports whether a connection failed because of the password, the node's certificate
// or an invalid setting. A retry cannot help then.
func isLockedOut(err error) bool {
	var refused *wire.Error
	return errors.As(err, &refused) && refused.Code == wire.NoPassword || isMisconfigured(err)
}

// isMisconfigured reports whether the client does not trust the node's certificate, or Options.Dial
// has found an invalid setting.
func isMisconfigured(err error) bool {
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(*access.SettingError))
}
