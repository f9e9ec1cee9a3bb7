package client

import (
	"context"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// Topics returns one line per partition, as known to the node that answers. Each pattern is a topic
// name and may contain the wildcards * and >. Without patterns, all topics are listed.
func (c *Client) Topics(ctx context.Context, patterns ...string) ([]wire.TopicLine, error) {
	q := wire.Request{Verb: wire.Topics}
	for _, s := range patterns {
		t, err := wire.ParsePattern(s)
		if err != nil {
			return nil, err
		}
		q.Topics = append(q.Topics, t)
	}
	var lines []wire.TopicLine
	err := c.list(ctx, &q, c.opt.Timeout, func() { lines = nil }, func(r *wire.Reply) { lines = append(lines, r.Topic) })
	return lines, err
}

// EachTopic lists all partitions of all topics, ordered by name and partition. It passes every line
// to the callback as soon as the line arrives. If the connection breaks, it continues with another
// node.
func (c *Client) EachTopic(ctx context.Context, each func(*wire.TopicLine)) error {
	var last wire.TopicLine
	begun := false
	return c.list(ctx, &wire.Request{Verb: wire.Topics}, c.opt.Timeout, func() {}, func(r *wire.Reply) {
		l := &r.Topic
		if begun && (l.Topic < last.Topic || l.Topic == last.Topic && l.Partition <= last.Partition) {
			return // already delivered before the disconnect
		}
		begun, last = true, *l
		each(l)
	})
}

// Info returns one line for each node of the cluster.
func (c *Client) Info(ctx context.Context) ([]wire.NodeLine, error) {
	var lines []wire.NodeLine
	err := c.list(ctx, &wire.Request{Verb: wire.Info}, c.opt.Timeout, func() { lines = nil }, func(r *wire.Reply) { lines = append(lines, r.Node) })
	return lines, err
}

// Time lists the nodes' clocks, as known to the node that answers.
func (c *Client) Time(ctx context.Context) ([]wire.ClockLine, error) {
	var lines []wire.ClockLine
	err := c.list(ctx, &wire.Request{Verb: wire.Time}, c.opt.Timeout, func() { lines = nil }, func(r *wire.Reply) { lines = append(lines, r.Clock) })
	return lines, err
}

// MaxMessage returns the largest message size (payload, key and headers) that any topic allows. It
// uses the value that a node last reported. want is the size that the caller needs. If the reported
// value is less than want, MaxMessage asks a node again, because the maximum can grow.
func (c *Client) MaxMessage(ctx context.Context, want int) (int, error) {
	if largest := int(c.max.Load()); largest > 0 && want <= largest {
		return largest, nil
	}
	r := c.newReader(ctx, wire.Ping, 0, dialTimeout)
	defer r.close()
	err := r.do(func() error { return r.connect(&wire.Request{Verb: wire.Ping}) })
	return int(c.max.Load()), err // connecting has updated c.max from the node's greeting
}

// list sends a request to each node in turn until one has answered it completely. It calls the
// function begin before each attempt, and the function line for each line of the answer. limit is
// how long it keeps retrying.
func (c *Client) list(ctx context.Context, q *wire.Request, limit time.Duration, begin func(), line func(*wire.Reply)) error {
	r := c.newReader(ctx, q.Verb, c.patience(), limit)
	defer r.close()
	return r.do(func() error {
		begin()
		if err := r.connect(q); err != nil {
			return err
		}
		for {
			if err := r.cn.next(&r.reply); err != nil {
				return err
			}
			switch r.reply.Kind {
			case wire.KindEnd:
				return nil
			case wire.KindError:
				return r.reply.Err
			}
			line(&r.reply)
			if r.reply.Kind == wire.KindProducer {
				return nil
			}
		}
	})
}

// patience returns how long to wait for one node, so that time remains to try the others.
func (c *Client) patience() time.Duration {
	return min(c.opt.Stall, c.opt.Timeout/time.Duration(len(c.opt.Nodes)))
}
