package gateway

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// maxEventPartitions limits the number of partitions in a stream of server-sent events. An event id
// contains one offset per partition. Browsers send the id back in a header when they reconnect, and
// a proxy such as nginx limits a header to 8 KiB.
const maxEventPartitions = 500

// stream answers GET /topics/{topic}/stream with one message per server-sent event or WebSocket
// text frame. If an error occurs after the response has begun, an event stream ends with an event
// of type error. A WebSocket gets a frame {"error":{…}} and is closed with code 1008.
func (g *Gateway) stream(w http.ResponseWriter, r *http.Request) error {
	q, t := readParams(r)
	opt := client.SubscribeOptions{From: q.position("from"), MaxValue: q.number("maxvalue", math.MaxUint64, 0)}
	if q.err != nil {
		return q.err
	}
	frames := web.IsWebSocket(r)
	if !frames {
		opt.After = r.Header.Get("Last-Event-ID")
	}
	if r.Method == http.MethodHead {
		w.Header().Set("Content-Type", web.EventStream)
		return nil
	}
	if err := acquireSlot(r, g.follows, "streams", 0); err != nil {
		return err
	}
	defer g.follows.Release(1)
	st, err := g.o.Streams.Open(w, r)
	if err != nil {
		return err
	}
	code, reason := websocket.CloseNormalClosure, ""
	defer func() { st.End(code, reason) }()
	c, release, err := g.o.Client(r)
	if err != nil {
		return err
	}
	defer release()
	// Subscribe before beginning the response, so that the client gets every message that is
	// published after it has seen the response begin.
	var gaps []client.Gap
	opt.Expired = func(g client.Gap) { gaps = append(gaps, g) }
	sub := c.Subscribe(st.Context(), t.String(), opt)
	defer sub.Close()
	// A web page cannot read the error of a failed WebSocket handshake. So if the error is
	// permanent, the handshake is completed anyway, and the end of this function sends the error in
	// a frame.
	if !sub.Begin() && (!frames || problem(sub.Err()).Code.Retryable()) {
		return problem(sub.Err())
	}
	if !frames && strings.Count(sub.Place(), ",") >= maxEventPartitions {
		return wire.Errorf(wire.Range, "%s has more than %d partitions, the maximum of an event stream: follow one, as /topics/%s/0/stream, or use a WebSocket", t.Name, maxEventPartitions, t.Name)
	}
	if err := st.Begin(web.EventStream); err != nil {
		return err
	}
	var event []byte
	send := func(kind string, data []byte) error {
		if frames {
			return st.Send(data)
		}
		event = web.AppendEvent(event[:0], kind, sub.Place(), data)
		return st.Send(event)
	}
	// Tell the client if the topic does not exist yet, because it may have misspelled the name.
	if !frames && sub.Waiting() {
		err = st.Send(fmt.Appendf(nil, ": %s does not exist yet; waiting for it\n\n", t))
	}
	if !frames && err == nil {
		// Send an event that has only an id, which is the subscription's position. A client that
		// reconnects before the first message then resumes at that position, and misses nothing.
		err = send("", nil)
	}
	var message []byte
	for err == nil && r.Context().Err() == nil && sub.Next() {
		if len(gaps) > 0 {
			data := append(appendExpired([]byte{'{'}, gaps), '}')
			if !frames {
				// This event has no id. sub.Place() is already past the next message, which has not been
				// sent yet, so a client that reconnected with that id would miss the message.
				data = web.AppendEvent(nil, "expired", "", data)
			}
			if err = st.Send(data); err != nil {
				break
			}
			gaps = gaps[:0]
		}
		message = sub.Message().AppendJSON(message[:0])
		err = send("", message)
		if cap(message) > keepBuffer {
			message, event = nil, nil
		}
	}
	switch {
	case err != nil:
		code, reason = websocket.ClosePolicyViolation, "too slow"
	case g.o.Streams.Ending():
		code, reason = websocket.CloseGoingAway, "the server is shutting down; reconnect"
	case errors.Is(context.Cause(r.Context()), access.ErrRevoked):
		code, reason = websocket.CloseGoingAway, access.ErrRevoked.Error()+"; reconnect"
		if denied := access.ClientOf(r).Check(access.NeedRead, t.Name); denied != nil {
			e := web.Refusal(denied)
			_ = send("error", web.ErrorJSON(e)) // the stream ends anyway
			code, reason = websocket.ClosePolicyViolation, string(e.Code)
		}
	case st.Context().Err() != nil: // the client has disconnected
	default:
		e := problem(sub.Err())
		_ = send("error", web.ErrorJSON(e)) // the stream ends anyway
		code, reason = websocket.ClosePolicyViolation, string(e.Code)
	}
	return nil
}

// appendExpired appends the JSON field "expired". It lists the ranges of offsets whose messages
// expired before they could be sent.
func appendExpired(b []byte, gaps []client.Gap) []byte {
	b = append(b, `"expired":[`...)
	for i, g := range gaps {
		if i > 0 {
			b = append(b, ',')
		}
		b = fmt.Appendf(b, `{"partition":%d,"from":%d,"until":%d}`, max(g.At.Partition, 0), g.From, g.Until)
	}
	return append(b, ']')
}
