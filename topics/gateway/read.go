package gateway

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

const (
	readTimeout = 2 * time.Minute // for a whole history request
	listTimeout = 15 * time.Second

	historyLimit    = 1_000 // default of limit=
	historyMost     = 10_000
	historyBytes    = 8 << 20 // default of maxbytes=
	historyMaxBytes = 64 << 20
	keepBuffer      = 64 << 10 // message buffers larger than this are not reused
)

var errTimeout = errors.New("timed out")

// history answers GET /topics/{topic}/messages.
func (g *Gateway) history(w http.ResponseWriter, r *http.Request) error {
	t, opt, err := historyOptions(r)
	if err != nil {
		return err
	}
	return g.read(w, r, readTimeout, `{"messages":[`, func(ctx context.Context, c *client.Client, out *web.List) (tail string, err error) {
		var gaps []client.Gap
		opt.Expired = func(g client.Gap) { gaps = append(gaps, g) }
		h := c.History(ctx, t.String(), opt)
		defer h.Close()
		var message []byte
		var lastTS uint64
		for h.Next() {
			lastTS = h.Message().TS
			message = h.Message().AppendJSON(message[:0])
			if err := out.Add(message); err != nil {
				return "", err
			}
			if cap(message) > keepBuffer {
				message = nil
			}
		}
		end, err := h.End(), h.Err()
		if err != nil && problem(err).Code == wire.Unreadable && lastTS != 0 {
			// The next message is unreadable. Part of the response may have been sent already, so
			// end this page normally after the last good message. The client gets the error when it
			// asks for the next page.
			end.AsOf = lastTS
			end.Next, err = h.Place()
		}
		next := end.Next.String()
		if end.Next.Kind == wire.AtCursor {
			next = `"` + next + `"` // a cursor needs no escaping
		}
		tail = `],"next":` + next + `,"asOf":` + strconv.FormatUint(end.AsOf, 10)
		if len(gaps) > 0 {
			tail += "," + string(appendExpired(nil, gaps))
		}
		return tail + "}\n", err
	})
}

// read answers with a JSON list. head is the text before the items. The callback "do" writes the
// items, and returns the text that follows them.
func (g *Gateway) read(w http.ResponseWriter, r *http.Request, timeout time.Duration, head string, do func(context.Context, *client.Client, *web.List) (tail string, err error)) error {
	if err := acquireSlot(r, g.reads, "reads", timeout); err != nil {
		return err
	}
	defer g.reads.Release(1)
	c, release, err := g.o.Client(r)
	if err != nil {
		return err
	}
	defer release()
	web.AllowTime(w, timeout)
	ctx, cancel := context.WithTimeoutCause(r.Context(), timeout, errTimeout)
	defer cancel()
	out := g.o.Streams.NewList(w, head, g.reads.Wanted)
	defer out.Close()
	tail, err := do(ctx, c, out)
	if err != nil {
		return out.Fail(problem(err))
	}
	out.End(tail)
	return nil
}

func historyOptions(r *http.Request) (t wire.TopicSelector, opt client.HistoryOptions, err error) {
	q, t := readParams(r)
	if q.Has("follow") {
		return t, opt, wire.Errorf(wire.Syntax, "the parameter \"follow\" is not supported here: follow a topic at %s/stream", strings.TrimSuffix(r.URL.Path, "/messages"))
	}
	opt = client.HistoryOptions{
		From:     q.position("from"),
		Until:    q.position("until"),
		Last:     q.number("last", math.MaxUint64, 0),
		Limit:    q.number("limit", historyMost, historyLimit),
		MaxBytes: q.number("maxbytes", historyMaxBytes, historyBytes),
		MaxValue: q.number("maxvalue", math.MaxUint64, 0),
		Read:     wire.ReadLinearizable,
	}
	if q.err != nil {
		return t, opt, q.err
	}
	if q.Has("read") {
		consistency, err := wire.ParseConsistency(q.Get("read"))
		if err != nil {
			return t, opt, wire.Errorf(err.Code, "read: %s", err.Text)
		}
		opt.Read = consistency
	}
	if opt.Reverse = q.Has("reverse"); q.Get("reverse") != "" { // as in HISTORY, it needs no value
		opt.Reverse, err = web.Flag(r, "reverse")
	}
	return t, opt, err
}

// list answers GET /topics.
func (g *Gateway) list(w http.ResponseWriter, r *http.Request) error {
	return g.read(w, r, listTimeout, "[", func(ctx context.Context, c *client.Client, out *web.List) (tail string, err error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var line []byte
		topic := ""
		err = c.EachTopic(ctx, func(l *wire.TopicLine) {
			if !access.ClientOf(r).MayRead(l.Topic) {
				return
			}
			line = appendTopic(line[:0], l, topic)
			topic = l.Topic
			if _, err := out.Write(line); err != nil {
				cancel() // the client has disconnected
			}
		})
		if topic != "" {
			tail = "]}"
		}
		return tail + "]\n", err
	})
}

// appendTopic appends one line of a node's answer to TOPICS as JSON. Each line describes one
// partition, and the lines are sorted by topic. The argument "before" is the topic of the previous
// line, or "" for the first line.
func appendTopic(b []byte, l *wire.TopicLine, before string) []byte {
	switch {
	case before == l.Topic:
		b = append(b, ',')
	case before != "":
		b = append(b, "]},"...)
		fallthrough
	default:
		b = append(append(append(b, `{"name":"`...), l.Topic...), `","partitions":[`...) // topic names need no JSON escaping
	}
	b = strconv.AppendInt(append(b, `{"partition":`...), int64(l.Partition), 10)
	b = strconv.AppendInt(append(b, `,"shard":`...), int64(l.Shard), 10)
	b = append(append(append(b, `,"leader":"`...), l.Leader...), '"')
	b = strconv.AppendUint(append(b, `,"first":`...), l.First, 10)
	b = strconv.AppendUint(append(b, `,"next":`...), l.Next, 10)
	b = strconv.AppendUint(append(b, `,"bytes":`...), l.Bytes, 10)
	if l.Gaps {
		b = append(b, `,"gaps":true`...)
	}
	return append(b, '}')
}
