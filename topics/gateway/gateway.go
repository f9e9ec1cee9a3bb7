// Package gateway serves topics over HTTP, for programs that do not use the text protocol:
//
//	GET  /topics                          all topics, with their partitions
//	POST /topics/{topic}/messages         publish messages; returns their receipts
//	GET  /topics/{topic}/messages         read a range
//	GET  /topics/{topic}/stream           follow a topic with server-sent events or a WebSocket
//
// {topic} may be followed by a slash and a partition number. The controller serves these paths for
// a whole cluster, and each node also serves them on its own HTTP port. In both cases the gateway
// reaches the nodes through package topics/client. As a result, a stream survives a node failure
// without gaps or duplicates, and a publish is retried only if a duplicate would be detected.
//
// The size, the duration and the number of requests are limited.
//
// The gateway's own connection to the nodes has all permissions, so the nodes do not check what the
// sender of an HTTP request may do. Instead, each route declares the permission that the sender
// must have.
//
// Access control is in config/access, and the code that the HTTP servers share is in topics/web.
// docs/http.md describes the paths. Start reading at Gateway.Register.
package gateway

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// Options configure a Gateway.
type Options struct {
	// Client returns the client for the cluster that a request addresses. The Gateway calls release
	// when the request no longer needs the client.
	Client func(r *http.Request) (c *client.Client, release func(), err error)
	// Streams manages long responses, and Uploads manages the memory for request bodies. Both are
	// shared with the rest of the HTTP server.
	Streams *web.Streams
	Uploads *web.Uploads
	// MaxPublishes, MaxReads and MaxStreams limit concurrent requests; the defaults are 256, 256 and
	// 1,024. A publish does not count towards its limit until its body has been received. At the
	// limit, publishes and reads wait for up to two seconds and then fail with BUSY; streams fail
	// immediately.
	MaxPublishes, MaxReads, MaxStreams int
	// Refused, if not nil, is called with the error code of each publish that fails without an
	// answer from a node, so that the failure can be counted. It is not called if a node refused
	// the publish, because that node counts the failure itself.
	Refused func(wire.Code)
}

// Gateway serves the paths that are listed in the package comment. It may be used concurrently.
type Gateway struct {
	o                         Options
	publishes, reads, follows *web.Budget // each request in progress holds one unit of its budget
}

// New returns a Gateway.
func New(o Options) *Gateway {
	return &Gateway{
		o:         o,
		publishes: web.NewBudget(cmp.Or(o.MaxPublishes, 256)),
		reads:     web.NewBudget(cmp.Or(o.MaxReads, 256)),
		follows:   web.NewBudget(cmp.Or(o.MaxStreams, 1024)),
	}
}

// Register adds the paths to a mux.
func (g *Gateway) Register(mux *web.Mux) {
	mux.Route("/topics", web.Get(g.list).For(access.NeedAny))
	messages := web.Methods{
		http.MethodGet:  {Do: g.history, Params: []string{"from", "until", "last", "limit", "maxbytes", "maxvalue", "reverse", "read", "follow"}, Need: access.NeedRead},
		http.MethodPost: {Do: g.publish, Params: []string{"partition", "key", "id", "timeout"}, Body: true, Need: access.NeedWrite},
	}
	for _, topic := range []string{"/topics/{topic}", "/topics/{topic}/{partition}"} {
		mux.Route(topic+"/messages", messages)
		mux.Route(topic+"/stream", web.Get(g.stream, "from", "maxvalue").For(access.NeedRead))
	}
	mux.Handle("/topics/{topic}", access.NeedNothing, notFound)
	mux.Handle("/topics/{topic}/{rest...}", access.NeedNothing, notFound)
}

// notFound answers an unknown path under a topic with an error that lists the valid paths.
func notFound(w http.ResponseWriter, r *http.Request) {
	path, name := "/topics/{topic}", r.PathValue("topic")
	if t, err := wire.ParseTopic(name + "/" + r.PathValue("rest")); err == nil {
		path = "/topics/" + t.String()
	} else if wire.CheckTopicName(name) == nil {
		path = "/topics/" + name
	}
	web.WriteError(w, wire.Errorf(web.NotFound, "%s not found: publish and read messages at %s/messages, and follow them at %s/stream", r.URL.Path, path, path))
}

// acquireSlot takes one of the slots that limit concurrent requests; the caller must release it. If
// no slot is free, it waits for the shorter of timeout and 2*web.Patience. The latter is long
// enough for a slow client to be disconnected, which frees that client's slot.
func acquireSlot(r *http.Request, slots *web.Budget, what string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(r.Context(), min(timeout, 2*web.Patience))
	defer cancel()
	if _, err := slots.Acquire(ctx, 1); err != nil {
		return wire.Errorf(wire.Busy, "there are already %d %s in progress, the maximum: try again", slots.Total(), what)
	}
	return nil
}

// params parses the path and the query of a request. It keeps the first error in the field err.
type params struct {
	url.Values
	err error
}

func (p *params) fail(err *wire.Error) {
	if p.err == nil {
		p.err = err
	}
}

func readParams(r *http.Request) (*params, wire.TopicSelector) {
	p := &params{Values: r.URL.Query()}
	name := r.PathValue("topic")
	if partition := r.PathValue("partition"); partition != "" {
		name += "/" + partition
	}
	t, err := wire.ParseTopic(name)
	if err != nil {
		p.fail(err)
	}
	return p, t
}

// number parses the named query parameter, which must be a number from 1 to the limit "most". If
// the query does not have the parameter, number returns the default value "absent".
func (p *params) number(name string, most, absent uint64) uint64 {
	if !p.Has(name) {
		return absent
	}
	n, err := strconv.ParseUint(p.Get(name), 10, 64)
	switch {
	case err == nil && 0 < n && n <= most:
	case most == math.MaxUint64:
		p.fail(wire.Errorf(wire.Syntax, "%s=%q is not a positive number", name, p.Get(name)))
	default:
		p.fail(wire.Errorf(wire.Syntax, "%s=%q is not a number from 1 to %d", name, p.Get(name), most))
	}
	return n
}

func (p *params) position(name string) wire.Position {
	if !p.Has(name) {
		return wire.Position{}
	}
	at, err := wire.ParsePosition(web.Time(p.Values, name))
	if err != nil {
		p.fail(wire.Errorf(err.Code, "%s: %s", name, err.Text))
	}
	return at
}

// problem converts an error from package client to the protocol error for the HTTP response. If err
// does not wrap a protocol error, no node has responded.
func problem(err error) *wire.Error {
	var refused *wire.Error
	var failed *client.PublishError
	known := errors.As(err, &refused)
	if errors.As(err, &failed) && failed.Class != wire.NotWritten {
		if known && refused.Code.Class() == failed.Class {
			return refused
		}
		return wire.Errorf(wire.Timeout, "the outcome is unknown: publish it again with the same id (%v)", failed.Err)
	}
	if known {
		return refused
	}
	return wire.Errorf(wire.NoQuorum, "no node of the cluster responded in time: %v", err)
}

// NoQuorum returns the error for a request that no node can serve now, with the reason.
func NoQuorum(format string, args ...any) error { return wire.Errorf(wire.NoQuorum, format, args...) }
