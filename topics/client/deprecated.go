package client

import (
	"cmp"
	"context"

	"github.com/wiber/wiber/topics/wire"
)

// PublishOnce is Publish, except that a message without a Timeout is tried for Options.Timeout.
//
// Deprecated: Use Publish, which also stores a message only once.
func (c *Client) PublishOnce(ctx context.Context, m Message) (wire.Receipt, error) {
	m.Timeout = cmp.Or(m.Timeout, c.opt.Timeout)
	return c.Publish(ctx, m)
}

// Send queues a message like Producer.Send, on a connection that all its calls share. The message
// gets no sequence number. Its failure therefore does not affect other messages, but a retried
// message may be overtaken, and one without an ID is not retried if its outcome is unknown.
//
// Deprecated: Use a Producer, which stores each message once and in order.
func (c *Client) Send(ctx context.Context, m Message, done func(Result)) error {
	p, err := c.sender()
	if err != nil {
		return &PublishError{Class: wire.NotWritten, Err: err}
	}
	return p.Send(ctx, m, done)
}

// newSender starts the Producer of Client.Send.
func (c *Client) newSender() (*Producer, error) {
	p, err := c.newProducer("", false, 0)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unnumbered = true
	return p, err
}

// Name returns the producer's name in the cluster.
//
// Deprecated: Choose the name with ProducerOptions.Name.
func (p *Producer) Name() string { return p.name }
