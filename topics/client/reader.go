package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// forever is the value of reader.limit for a reader that never stops retrying.
const forever = math.MaxInt64

// errLags means that the connected node does not yet have data that the client got from another
// node.
var errLags = errors.New("the node is behind")

// reader sends a request and reads its replies. If a node fails, it tries another one. History,
// Subscription and the lists of topics and nodes are built on it.
type reader struct {
	route
	ctx      context.Context // stored because Next takes no context
	cancel   context.CancelCauseFunc
	verb     wire.Verb
	patience time.Duration // how long a node may be silent while it owes a reply
	limit    time.Duration // how long reader.do keeps retrying

	cn    *conn // nil while the reader is not connected
	reply wire.Reply
	over  bool  // the iteration has ended
	err   error // why it ended
}

func (c *Client) newReader(ctx context.Context, verb wire.Verb, patience, limit time.Duration) reader {
	r := reader{route: route{c: c, at: &c.node}, verb: verb, patience: patience, limit: limit}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.ctx, func() { cancel(ErrClosed) })
	r.ctx, r.cancel = ctx, func(reason error) {
		stop()
		cancel(reason)
	}
	return r
}

// do calls step until it succeeds, with a new connection after each error. It gives up if the error
// is permanent, if ctx has ended, or once r.limit has passed and every node has been tried.
func (r *reader) do(step func() error) error {
	since := r.c.opt.Clock.Mono()
	var last error // the latest error, except that a connection's error never replaces a node's answer
	attempt := func() error {
		if err := context.Cause(r.ctx); err != nil {
			return err
		}
		return step()
	}
	return r.retry(r.ctx, attempt, func(err error) error {
		if r.cn != nil {
			err = fmt.Errorf("%s: %w", r.cn.addr, err)
		}
		r.disconnect()
		var refused *wire.Error
		late := r.c.opt.Clock.Mono()-since >= r.limit
		switch {
		case r.ctx.Err() != nil && last != nil:
			return fmt.Errorf("%w; last error: %w", context.Cause(r.ctx), last)
		case r.ctx.Err() != nil:
			return context.Cause(r.ctx)
		case errors.As(err, &refused) && !errors.Is(err, errLags) && (late || !refused.Code.Retryable()):
			return refused
		case isMisconfigured(err):
			return err
		}
		if refused != nil || !errors.As(last, &refused) {
			last = err
		}
		if !late || r.fails < r.round() {
			return nil
		}
		r.skipNode()
		return fmt.Errorf("client: %v: no response within %v; last error: %w", r.verb, r.limit, last)
	})
}

// connect connects to a node and sends a request.
func (r *reader) connect(q *wire.Request) error {
	cn, err := r.route.connect(r.ctx)
	if err != nil {
		return err
	}
	r.cn, cn.patience = cn, r.patience
	_, err = cn.Write(wire.AppendRequest(nil, q))
	return err
}

func (r *reader) disconnect() {
	if r.cn != nil {
		r.cn.close(ErrClosed)
		r.cn = nil
	}
}

// close closes the reader and interrupts a call that is waiting.
func (r *reader) close() {
	r.cancel(ErrClosed)
	r.disconnect()
}

// end ends an iteration. The first error is kept.
func (r *reader) end(err error) {
	if !r.over {
		r.over, r.err = true, err
	}
	r.disconnect()
}

// Message returns the current message; its bytes are overwritten by Next.
func (r *reader) Message() *wire.Message { return &r.reply.Message }

// Err returns why Next has returned false: nil if there are no more messages.
func (r *reader) Err() error { return r.err }
