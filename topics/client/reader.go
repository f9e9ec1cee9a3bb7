package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// forever, as a reader's limit, means that it has none.
const forever = math.MaxInt64

// errLags is the error of a node that does not know yet what another node has answered.
var errLags = errors.New("the node is behind")

// reader asks one node after the other. History, Subscription and the lists of topics and
// nodes are built on it.
type reader struct {
	route
	ctx      context.Context // stored because Next takes no context
	cancel   context.CancelCauseFunc
	verb     wire.Verb
	patience time.Duration // how long a node may be silent while it owes a reply
	limit    time.Duration // how long retry tries

	cn    *conn // or nil
	reply wire.Reply
	over  bool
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

// retry calls step until it succeeds, with another connection after each error. It returns an
// error if trying again is useless, if ctx has ended, or when the limit has passed and every
// node had its turn.
func (r *reader) retry(step func() error) error {
	since := r.c.opt.Clock.Mono()
	var last error // the best explanation
	for r.fails = 0; ; {
		err := context.Cause(r.ctx)
		if err == nil {
			err = step()
		}
		if err == nil {
			return nil
		}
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
		}
		if refused != nil || !errors.As(last, &refused) {
			last = err
		}
		pause := r.leave()
		if late && r.fails >= len(r.c.opt.Nodes) {
			return fmt.Errorf("client: %v: no response within %v; last error: %w", r.verb, r.limit, last)
		}
		sleep(r.ctx, r.c.opt.Clock, pause)
	}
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

// close ends the reader and what it is waiting for.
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
