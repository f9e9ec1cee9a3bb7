package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

// dialTimeout limits one attempt to connect, including the node's greeting.
const dialTimeout = time.Second

// errStalled closes the connection to a node that does not answer.
var errStalled = errors.New("the node stopped responding")

// conn is a connection to a node that has sent its greeting. One goroutine reads; all may
// write and close it.
type conn struct {
	net.Conn
	addr  string
	hello wire.Hello
	in    *wire.ReplyReader
	ctx   context.Context // ends when the connection is closed from this side
	end   context.CancelCauseFunc
	clock timesvc.Clock
	// patience is how long next waits for the node; 0: without a limit.
	patience time.Duration
	quiet    timesvc.Timer // limits how long next waits
}

// dial connects to a node and waits for its greeting. The connection is closed when ctx ends.
func (c *Client) dial(ctx context.Context, addr string) (*conn, error) {
	ctx, end := context.WithCancelCause(ctx)
	late := c.opt.Clock.AfterFunc(dialTimeout, func() { end(fmt.Errorf("no response within %v", dialTimeout)) })
	defer late.Stop()
	nc, err := c.opt.Dial(ctx, addr)
	if err == nil {
		cn := &conn{Conn: nc, addr: addr, in: wire.NewReplyReader(nc, 0), ctx: ctx, end: end, clock: c.opt.Clock}
		context.AfterFunc(ctx, func() { nc.Close() })
		if err = c.greet(cn); err == nil && ctx.Err() == nil {
			return cn, nil
		}
	}
	err = cmp.Or(context.Cause(ctx), err)
	end(err)
	return nil, fmt.Errorf("connect to %s: %w", addr, err)
}

// close closes the connection, and makes next return the reason.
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

// greet reads the greeting, and sends the password if the node requires one.
func (c *Client) greet(cn *conn) error {
	var reply wire.Reply
	if err := cn.expect(&reply, wire.KindHello); err != nil {
		return err
	}
	cn.hello = reply.Hello
	c.max.Store(int64(cn.hello.Max))
	if !cn.hello.Auth {
		return nil
	}
	if c.opt.Login == nil {
		return wire.Errorf(wire.NoPassword, `a password is required, and Options.Login is not set; "wiberctl password NAME" prints the password`)
	}
	name, password, err := c.opt.Login()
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

// isLockedOut reports whether a node refused a connection because of the password, so that
// trying again is useless.
func isLockedOut(err error) bool {
	var refused *wire.Error
	return errors.As(err, &refused) && refused.Code == wire.NoPassword
}

// route leads a reader or a Producer from one node to the next after a failure.
type route struct {
	c     *Client
	at    *atomic.Int64 // counts the changes to the next node; readers share it
	node  int64         // the value of at when connect was called
	began time.Duration // on the clock's Mono: when connect was called
	fails int           // in a row
}

func (r *route) connect(ctx context.Context) (*conn, error) {
	r.node, r.began = r.at.Load(), r.c.opt.Clock.Mono()
	return r.c.dial(ctx, r.c.opt.Nodes[r.node%int64(len(r.c.opt.Nodes))])
}

// leave makes connect use another node, and returns how long to wait before. There is a pause each
// time that all nodes have failed: 25 ms to 1 s since the last connect, twice as long each time, with
// jitter.
func (r *route) leave() time.Duration {
	r.at.CompareAndSwap(r.node, r.node+1)
	r.fails++
	nodes := len(r.c.opt.Nodes)
	if r.fails%nodes != 0 {
		return 0
	}
	pause := min(25*time.Millisecond<<min(r.fails/nodes-1, 10), time.Second)
	return pause/2 + rand.N(pause) - (r.c.opt.Clock.Mono() - r.began)
}

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, clock timesvc.Clock, d time.Duration) {
	if d <= 0 {
		return
	}
	t := clock.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
	case <-ctx.Done():
	}
}
