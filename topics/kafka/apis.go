package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

const (
	// maxProduceBytes limits the size of a produce request, like Kafka's socket.request.max.bytes.
	// maxRequestBytes limits the size of all other requests.
	maxProduceBytes = 100 << 20
	maxRequestBytes = 4 << 20
	// requestTimeout limits how long a request waits for a majority of the nodes. It does not apply
	// to produce requests.
	requestTimeout = 10 * time.Second
)

// api is a kind of request that the server offers.
type api struct {
	oldest, newest int16 // the range of versions that the server accepts
	// need is the permission that the client must have for each topic in the request; see
	// conn.authorize. A client without any permission may send only those requests whose need is
	// NeedNothing.
	need   access.Need
	layout layout
	handle handler

	// dropAbandoned is set if the request could undo later ones; see conn.abandoned.
	dropAbandoned bool
	// pipelined is set if the handler runs before the earlier produce requests are answered. Such a
	// handler calls conn.arrived itself.
	pipelined bool
	// elementBytes is the memory that one element of the request needs, with its part of the
	// response. Zero means the constant of the same name.
	elementBytes int
}

func (a api) offers(version int16) bool { return version >= a.oldest && version <= a.newest }

// apis has all requests that the server accepts. Each request adds its row in its own file,
// api_<request>.go. The map does not change after the package is initialized.
var apis = map[kmsg.Key]api{}

// handler answers a decoded request. After an error, the server closes the connection.
type handler func(c *conn, ctx context.Context, h header, req kmsg.Request) error

// responds makes a handler of a method that returns the response. The method's context ends after
// requestTimeout. If it returns nil, the server closes the connection.
func responds[R kmsg.Request](method func(*conn, context.Context, R) kmsg.Response) handler {
	return writes(func(c *conn, ctx context.Context, h header, req R) error {
		limited, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return c.send(ctx, h, method(c, limited, req))
	})
}

// writes makes a handler of a method that writes the response itself, and sets its own timeout.
func writes[R kmsg.Request](method func(*conn, context.Context, header, R) error) handler {
	return func(c *conn, ctx context.Context, h header, req kmsg.Request) error {
		return method(c, ctx, h, req.(R))
	}
}

// check returns an error if the server does not accept a request with this header. The Kafka
// protocol has no error response for this case, so the connection is closed. ApiVersions is
// accepted in any version, because clients use it to find out which versions they may use.
func (h header) check() error {
	key := kmsg.Key(h.key)
	a, ok := apis[key]
	switch {
	case !ok:
		return unsupportedf(key, "the request %s (API key %d) is not supported; see docs/kafka.md", key.Name(), h.key)
	case !a.offers(h.version) && key != kmsg.ApiVersions:
		return unsupportedf(key, "version %d of %s is not supported; use a version from %d to %d", h.version, key.Name(), a.oldest, a.newest)
	case h.size > maxRequestBytes && key != kmsg.Produce:
		return clientErrorf("a %s request has %d bytes, and the limit is %d", key.Name(), h.size, maxRequestBytes)
	}
	return nil
}

// decodeRequest decodes b, which is the rest of a request after the header h. h must have passed
// header.check. decodeRequest may modify b. The returned clientID and the byte fields of req point
// into b. Before decodeRequest allocates the request's elements, it calls reserve with their number.
func decodeRequest(h header, b []byte, reserve func(elements int) error) (req kmsg.Request, clientID []byte, err error) {
	req = kmsg.RequestForKey(h.key)
	req.SetVersion(h.version)
	s := scanner{rest: b, version: h.version}
	clientID = s.string() // the client id never uses Kafka's compact string encoding
	s.flexible = req.IsFlexible()
	s.tags()
	body := s.rest
	s.fields(apis[kmsg.Key(h.key)].layout)
	if end := len(body) - len(s.rest); s.flexible && !s.failed && end < len(body) {
		// Replace the tagged fields at the end of the request with an empty list. The server needs
		// none of them, and the decoding library kmsg would decode some of them without any limit
		// on their size.
		body = append(body[:end], 0)
	}
	if !s.failed {
		if err := reserve(s.elements); err != nil {
			return nil, nil, err
		}
	}
	if s.failed || req.ReadFrom(body) != nil {
		return nil, nil, clientErrorf("its %s request of version %d is malformed, or has more than %d elements", kmsg.NameForKey(h.key), h.version, maxElements)
	}
	return req, clientID, nil
}
