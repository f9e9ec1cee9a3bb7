package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// HistoryOptions select what a History returns, like the options of the HISTORY request in
// docs/protocol.md.
type HistoryOptions struct {
	// From (inclusive) and Until (exclusive) limit the range; by default it is unlimited. Use
	// wire.OffsetPosition, or wire.ParsePosition for texts such as "earliest", "42", "-10m" and
	// "2026-11-22T07:00:00Z". To continue a previous History, pass its End().Next as From, or as
	// Until when reading in reverse.
	From, Until wire.Position
	Last        uint64 // return only the newest Last messages of the range; 0: all
	Limit       uint64 // the largest number of messages; 0: no limit
	MaxBytes    uint64 // limits the total size of the messages, but never excludes the first one; 0: no limit
	// MaxValue limits the bytes of each value; 0 means no limit. A longer value is truncated, and
	// the field Size of its message is set.
	MaxValue uint64
	Reverse  bool // newest first
	// Batches returns record batches as they are stored, instead of single messages: see Records in
	// wire.Message. It needs a partition, and excludes Last, MaxValue and Reverse.
	Batches bool
	// Read is the consistency level. With wire.ReadLinearizable the answer includes every message
	// already acknowledged to any client. The zero value, wire.ReadSession, guarantees this only
	// for messages published or read on the same connection. A History opens a new connection, so
	// with wire.ReadSession it may miss even messages that this Client has published.
	Read wire.Consistency
	// Expired, if not nil, is called by Next when messages expire while the History is being read.
	// The History continues after them.
	Expired func(Gap)
}

// History returns the messages of a topic and then ends:
//
//	h := c.History(ctx, "orders", client.HistoryOptions{Read: wire.ReadLinearizable})
//	defer h.Close()
//	for h.Next() {
//		use(h.Message())
//	}
//	err := h.Err()
//
// A History is not safe for concurrent use. If the connection breaks, it continues with another
// node and neither skips nor repeats messages.
type History struct {
	reader
	q      wire.Request
	got    uint64
	bytes  uint64 // total size of the messages delivered
	at     uint64 // offset of the message delivered last
	merged *merged
	last   wire.End
	// expired is HistoryOptions.Expired.
	expired func(Gap)
}

// History reads the messages of a topic (name or name/partition). The request
// is sent with the first Next.
func (c *Client) History(ctx context.Context, topic string, opt HistoryOptions) *History {
	// Wait longer than the node does, so that the node can report its own timeout.
	h := &History{reader: c.newReader(ctx, wire.History, c.opt.Timeout+2*time.Second, c.opt.Timeout), expired: opt.Expired}
	t, err := wire.ParseTopic(topic)
	if err != nil {
		h.end(err)
		return h
	}
	h.q = wire.Request{Verb: wire.History, Topic: t, From: opt.From, Until: opt.Until, Last: opt.Last, Limit: opt.Limit, MaxBytes: opt.MaxBytes, MaxValue: opt.MaxValue, Reverse: opt.Reverse, Batches: opt.Batches, Read: opt.Read}
	return h
}

// Next reads the next message and reports whether there is one.
func (h *History) Next() bool {
	if !h.over {
		if err := h.do(h.read); err != nil {
			h.end(err)
		}
	}
	return !h.over
}

// question returns the request for the remaining messages. The result over is true if no messages
// remain.
func (h *History) question() (q wire.Request, over bool, err error) {
	q = h.q
	if h.got == 0 {
		return q, false, nil
	}
	// Replace q.Last with a limit. The new range excludes the messages that were already delivered,
	// so q.Last could select different messages than it did in the first request.
	most := q.Limit
	if q.Last > 0 && (most == 0 || q.Last < most) {
		most = q.Last
	}
	q.Last, q.Limit = 0, 0
	if most > 0 {
		q.Limit = most - h.got
		over = h.got >= most
	}
	if q.MaxBytes > 0 {
		over = over || h.bytes >= q.MaxBytes
		q.MaxBytes -= min(h.bytes, q.MaxBytes)
	}
	next := &q.From
	if q.Reverse {
		next = &q.Until
	}
	switch {
	case h.merged != nil:
		*next, err = h.merged.place(h)
	case q.Reverse:
		*next = wire.OffsetPosition(h.at)
		over = over || h.at == 0
	default:
		*next = wire.OffsetPosition(h.at + 1)
	}
	return q, over, err
}

// ask connects to a node and asks it for the remaining messages.
func (h *History) ask() error {
	q, over, err := h.question()
	var refused *wire.Error
	switch {
	case errors.As(err, &refused):
		return err
	case err != nil:
		// This error comes from merged.findBegin, which runs a second History. That History has
		// already tried every node. So end this History, instead of returning the error for a
		// retry.
		h.end(err)
		return nil
	case over:
		m := &h.reply.Message
		e := wire.End{Topic: m.Topic, Partition: m.Partition, Partitioned: m.Partitioned, Next: q.From, AsOf: m.TS}
		if h.q.Reverse {
			e.Next = q.Until
		}
		if h.merged != nil {
			e.Partition, e.Partitioned = 0, false
		}
		h.finish(e)
		return nil
	}
	return h.connect(&q)
}

func (h *History) read() error {
	if h.cn == nil {
		if err := h.ask(); err != nil || h.over {
			return err
		}
	}
	if err := h.cn.next(&h.reply); err != nil {
		return err
	}
	switch h.reply.Kind {
	case wire.KindMessage:
		m := &h.reply.Message
		h.got++
		h.bytes += uint64(m.Bytes())
		h.at = m.End() - 1
		if m.Partitioned && h.q.Topic.Partition == wire.AnyPartition {
			if h.merged == nil {
				h.merged = newMerged(m)
			}
			h.merged.gave(m, h.q.Reverse)
		}
	case wire.KindEnd:
		h.finish(h.reply.End)
	case wire.KindError:
		if at, first, ok := h.reply.Err.Start(); ok && h.got > 0 {
			h.skip(at, first)
			h.disconnect()
			return h.read()
		}
		if h.got > 0 && h.reply.Err.Code == wire.Range {
			return fmt.Errorf("%w: %w", errLags, h.reply.Err)
		}
		return h.reply.Err
	default:
		return fmt.Errorf("%w: unexpected response to HISTORY", wire.ErrMalformed)
	}
	return nil
}

func (h *History) finish(e wire.End) {
	h.last = e
	h.last.N = h.got
	h.end(nil)
}

// Place returns the position just after the current message, in the direction of reading. To
// continue there, pass it as From, or as Until when reading in reverse. If a History reads from
// this position in the opposite direction, its first message is the current message.
func (h *History) Place() (wire.Position, error) {
	q, _, err := h.question()
	if q.Reverse {
		return q.Until, err
	}
	return q.From, err
}

// End returns the summary that ends the node's answer. It is valid once Next has returned false and
// Err is nil. Its field N is the number of messages that the History has delivered.
func (h *History) End() wire.End { return h.last }

// Close ends the History early.
func (h *History) Close() error {
	h.end(ErrClosed)
	h.close()
	return nil
}
