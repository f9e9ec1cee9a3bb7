package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// linesMost and messagesMost limit the size and the message count of a multi-message body.
	linesMost    = 16 << 20
	messagesMost = 10_000
	// lineBytes is the memory that a message needs in addition to its own bytes, until its publish
	// is answered.
	lineBytes = 512
)

// countLines returns an upper bound on the number of messages in a body.
func countLines(body []byte) int { return min(bytes.Count(body, []byte("\n"))+1, messagesMost) }

// readLines returns one message for each non-empty line of a body. Each message starts as a copy of
// asked, which has the fields from the request's path and query. If the argument "message" is true,
// a line is a whole message encoded as JSON. Otherwise a line is any JSON document, and becomes the
// value. If asked has an id, the n-th message gets the id "<id>-<n>".
func readLines(asked client.Message, message bool, body []byte) ([]client.Message, error) {
	body, err := asUTF8(body)
	if err != nil {
		return nil, err
	}
	ms := make([]client.Message, 0, countLines(body))
	at := 0
	for line := range bytes.Lines(body) {
		at++
		// Each of several concatenated files may begin with a mark.
		if line = bytes.Trim(bytes.TrimPrefix(line, []byte(wire.ByteOrderMark)), " \t\r\n"); len(line) == 0 {
			continue
		}
		if len(ms) == messagesMost {
			return nil, wire.Errorf(wire.TooLarge, "a request has at most %d messages: send several requests, or use wiberctl pub", messagesMost)
		}
		m := asked
		if asked.ID != nil {
			m.ID = strconv.AppendInt(append(bytes.Clone(asked.ID), '-'), int64(len(ms)+1), 10)
		}
		if !message {
			if !utf8.Valid(line) {
				return nil, wire.Errorf(wire.Syntax, "line %d is not UTF-8, as JSON requires; if it is Windows-1252 or Latin-1, save it as UTF-8; no message was published", at)
			}
			if !json.Valid(line) {
				return nil, wire.Errorf(wire.Syntax, "line %d is not a JSON document; no message was published", at)
			}
			m.Value = line
		} else if err := decodeInto(&m, line); err != nil {
			e := problem(err)
			return nil, wire.Errorf(e.Code, "line %d: %s; no message was published", at, e.Text)
		}
		if m.ID != nil && (len(m.ID) == 0 || len(m.ID) > wire.MaxIDBytes) {
			return nil, wire.Errorf(wire.Syntax, "line %d: an id has 1 to %d bytes; no message was published", at, wire.MaxIDBytes)
		}
		ms = append(ms, m)
	}
	if len(ms) == 0 {
		return nil, wire.Errorf(wire.Syntax, "the body has no messages: write one per line")
	}
	return ms, nil
}

// answerLines writes the outcome of each message, in order. If any message was not acknowledged,
// the response has an error status, and an "error" field next to the outcomes.
func (g *Gateway) answerLines(w http.ResponseWriter, results []client.Result) {
	head := "{"
	if e := seriesError(results); e != nil {
		head = strings.TrimSuffix(string(web.ErrorJSON(e)), "}") + ","
		web.WriteErrorHeader(w, e)
	}
	out := g.o.Streams.NewList(w, head+`"messages":[`, nil)
	defer out.Close()
	var item []byte
	for _, r := range results {
		if r.Err == nil {
			item = r.Receipt.AppendJSON(item[:0])
		} else {
			e := messageError(r.Err)
			if answered := new(wire.Error); !errors.As(r.Err, &answered) || errors.Is(r.Err, client.ErrProducerEnded) {
				_ = g.refused(e)
			}
			item = web.ErrorJSON(e)
		}
		_ = out.Add(item) // continue even if the client is gone, so that every failure is counted
	}
	out.End("]}\n")
}

// seriesError returns the error for a request as a whole, or nil if all its messages were
// acknowledged. If none was acknowledged, the code is that of the first failure, or TIMEOUT if any
// message may have been stored.
func seriesError(results []client.Result) *wire.Error {
	var first *wire.Error
	stored, at := 0, 0
	for i, r := range results {
		if r.Err == nil {
			stored++
			continue
		}
		if e := messageError(r.Err); first == nil || e.Code == wire.Timeout && first.Code != wire.Timeout {
			first, at = e, i+1
		}
	}
	switch {
	case first == nil:
		return nil
	case stored == 0:
		return wire.Errorf(first.Code, "no message was acknowledged; message %d failed: %s", at, first.Text)
	}
	return wire.Errorf(web.Partial, "%d of %d messages were acknowledged; message %d failed: %s: %s", stored, len(results), at, first.Code, first.Text)
}

// messageError converts the error of one message in a multi-message request to a protocol error.
// It is like the function problem, with one difference: if the message failed only because an
// earlier message failed, the error says that.
func messageError(err error) *wire.Error {
	var failed *client.PublishError
	e := problem(err)
	if errors.As(err, &failed) && failed.Class == wire.NotWritten && (errors.Is(err, client.ErrProducerEnded) || e.Code == wire.Gap) {
		return wire.Errorf(wire.Gap, "not written, because a message before it failed")
	}
	return e
}
