package gateway

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

const (
	publishTimeout = 10 * time.Second // the same default as in the text protocol
	// answerGrace is how much longer than its timeout a publish may wait for the node's answer.
	answerGrace = 5 * time.Second
	// bodyMost limits the size of a body that has a single message. It is large enough for the
	// largest message that any topic allows, even if that message is encoded in base64.
	bodyMost = 24 << 20
)

// publish answers POST /topics/{topic}/messages.
func (g *Gateway) publish(w http.ResponseWriter, r *http.Request) error {
	err := g.publishBody(w, r)
	var e *wire.Error
	if !errors.As(err, &e) || e.Code != wire.TooLarge && e.Code != web.UnsupportedMediaType || r.Header.Get("Expect") != "" {
		return err
	}
	// Send the error, then read and discard the rest of the body. Some clients send their whole
	// body before they read the response, and would otherwise see a broken connection instead of
	// the error.
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // not every writer supports it
	web.WriteError(w, e)
	_ = control.Flush()
	_, _ = io.CopyN(io.Discard, r.Body, bodyMost)
	return nil
}

func (g *Gateway) publishBody(w http.ResponseWriter, r *http.Request) error {
	m, err := readMessage(r)
	if err != nil {
		return g.refused(err)
	}
	c, release, err := g.o.Client(r)
	if err != nil {
		return err
	}
	defer release()
	body := g.o.Uploads.New()
	defer body.Release()
	ms, lines, err := readMessages(w, r, body, c, m)
	if err != nil {
		return g.refused(err)
	}
	// The client may have lost the permission while it was sending the body.
	if err := web.Check(r, access.NeedWrite, r.PathValue("topic")); err != nil {
		return g.refused(err)
	}
	// The slot is taken only after the body has been read, so that slow clients do not hold one.
	if err := acquireSlot(r, g.publishes, "publishes", m.Timeout); err != nil {
		return g.refused(err)
	}
	defer g.publishes.Release(1)
	web.AllowTime(w, m.Timeout+answerGrace)
	ctx := context.WithoutCancel(r.Context()) // the publish continues if the client disconnects
	if lines {
		g.answerLines(w, c.PublishAll(ctx, ms))
		return nil
	}
	receipt, err := c.Publish(ctx, ms[0])
	var answered *wire.Error
	switch {
	case err == nil:
		return web.WriteJSON(w, http.StatusOK, receipt)
	case errors.As(err, &answered):
		return problem(err)
	}
	return g.refused(err)
}

// refused reports a failed publish to Options.Refused, and returns its protocol error. Use it only
// for failures that no node has answered, because nodes count their own refusals.
func (g *Gateway) refused(err error) error {
	e := problem(err)
	if g.o.Refused != nil {
		g.o.Refused(e.Code)
	}
	return e
}

// readMessage returns a message with the fields from the path and the query. It does not read the
// body.
func readMessage(r *http.Request) (m client.Message, err error) {
	q, t := readParams(r)
	if q.err == nil && q.Has("partition") {
		n, err := strconv.ParseUint(q.Get("partition"), 10, 31)
		if err != nil {
			return m, wire.Errorf(wire.Range, "partition=%q is not a partition number", q.Get("partition"))
		}
		if t.Partition != wire.AnyPartition && t.Partition != int(n) {
			return m, wire.Errorf(wire.Syntax, "the path has partition %d, but the query has %d", t.Partition, n)
		}
		t.Partition = int(n)
	}
	m.Topic, m.Timeout = t.String(), publishTimeout
	if q.Has("timeout") {
		m.Timeout, err = time.ParseDuration(q.Get("timeout"))
		if err != nil || m.Timeout < time.Millisecond || m.Timeout > wire.MaxTimeout {
			q.fail(wire.Errorf(wire.Syntax, "timeout=%q is not a duration from 1ms to %v, such as 10s", q.Get("timeout"), wire.MaxTimeout))
		}
	}
	if q.Has("key") {
		m.Key = []byte(q.Get("key"))
	}
	if q.Has("id") {
		m.ID = []byte(q.Get("id"))
	}
	return m, q.err
}

// readMessages reads the body of a POST, which is either one message or, if lines is true, one
// message per line. m holds the fields from the path and the query.
func readMessages(w http.ResponseWriter, r *http.Request, body *web.Upload, c *client.Client, m client.Message) (ms []client.Message, lines bool, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), m.Timeout)
	defer cancel()
	if r.ContentLength == 0 && r.Header.Get("Content-Length") == "" {
		return nil, false, wire.Errorf(wire.Syntax, "the request has no body; the body is the message's value, and an empty message needs Content-Length: 0, as with curl -d ''")
	}
	kind, err := mediaOf(r.Header)
	if err != nil {
		return nil, false, err
	}
	length := r.ContentLength
	if kind.gzip {
		length = -1
	}
	err = body.Read(ctx, w, kind.content(r.Body), length, func(least int64) (int64, error) {
		message := largest(ctx, c, 1)
		most := kind.longest(message)
		if least > most { // the cached maximum may be outdated, so ask a node
			message = largest(ctx, c, message+1)
			most = kind.longest(message)
		}
		if least <= most {
			return most, nil
		}
		has := strconv.FormatInt(least, 10)
		if length < 0 {
			has = "more than " + strconv.FormatInt(most, 10)
		}
		if kind.lines {
			return 0, wire.Errorf(wire.TooLarge, "a request with several messages has at most %d bytes, but this one has %s: send several requests", most, has)
		}
		return 0, wire.Errorf(wire.TooLarge, "a message has at most %d bytes (payload, key and headers), but this body has %s", message, has)
	})
	if err != nil {
		return nil, false, err
	}
	ms = []client.Message{m}
	switch text := body.Bytes(); {
	case kind.lines:
		if err = body.Hold(ctx, int64(len(text)+lineBytes*countLines(text))); err == nil {
			ms, err = readLines(m, kind.message, text)
		}
	case kind.message:
		err = decodeInto(&ms[0], text)
	default:
		ms[0].Value = text
	}
	if err != nil {
		return nil, false, err
	}
	for i, m := range ms {
		size := (&wire.Request{Key: m.Key, Headers: m.Headers, Payload: m.Value}).MessageBytes()
		if most := largest(ctx, c, size); size > most {
			which, rest := "this one", ""
			if kind.lines {
				which, rest = "message "+strconv.Itoa(i+1), "; no message was published"
			}
			return nil, false, wire.Errorf(wire.TooLarge, "a message has at most %d bytes (payload, key and headers), but %s has %d%s", most, which, size, rest)
		}
	}
	return ms, kind.lines, nil
}

// largest returns the maximum size of a message. It uses the size that the client has cached, but
// asks a node if no size is cached or if the cached size is less than want.
func largest(ctx context.Context, c *client.Client, want int) int {
	most, err := c.MaxMessage(ctx, min(want, v1alpha1.MaxMessageBytes))
	if err != nil {
		return v1alpha1.MaxMessageBytes // the publish will fail too, and report the error
	}
	return most
}

// longest returns the maximum length of a body, given the maximum size of a message.
func (m media) longest(message int) int64 {
	switch {
	case m.lines:
		return linesMost
	case m.message:
		return min(int64(wire.MaxJSON(message)), bodyMost)
	}
	return int64(message)
}
