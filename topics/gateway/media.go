package gateway

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"mime"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// MessageType is the media type of a message as JSON, with its key, id and headers.
	MessageType = "application/vnd.wiber.message+json"
	// LinesType is the media type of a body with one such message per line.
	LinesType = "application/vnd.wiber.message+ndjson"
)

// linesOfJSON matches the media types of a body with a JSON document in each line. Most of these
// types are not registered with IANA, and clients use many different names for the format.
var linesOfJSON = regexp.MustCompile(`/(.+\+)?(x-)?(ndjson|ldjson|jsonl|jsonlines|json-lines|json-stream)$|/stream\+json$`)

// media is the format of a request's body.
type media struct {
	message bool // each message is JSON with key, id, headers and value, not just a value
	lines   bool // the body has one message per line, instead of a single message
	gzip    bool
}

// mediaOf determines the format from the headers alone, without looking at the body. docs/http.md
// lists the accepted formats, and how each is turned into messages.
func mediaOf(h http.Header) (m media, err error) {
	switch coding := strings.ToLower(strings.Join(h.Values("Content-Encoding"), ", ")); coding {
	case "", "identity":
	case "gzip", "x-gzip":
		m.gzip = true
	default:
		return m, unsupported("Content-Encoding %.60q is not supported: send the body uncompressed, or compressed with gzip", coding)
	}
	written := strings.Join(h.Values("Content-Type"), ", ")
	if written == "" {
		return m, nil
	}
	kind, params, bad := mime.ParseMediaType(written)
	family, _, _ := strings.Cut(kind, "/")
	m.lines = linesOfJSON.MatchString(kind)
	m.message = kind == MessageType || m.lines && strings.HasPrefix(kind, "application/vnd.wiber.message+")
	switch {
	case bad != nil:
		return m, unsupported("Content-Type %.60q: %v; for any bytes, write application/octet-stream", written, bad)
	case family == "multipart":
		return m, unsupported("%s is not supported: send a message's value as the body, as curl --data-binary @FILE does, or several messages as application/x-ndjson", kind)
	case strings.HasSuffix(kind, "json-seq"):
		return m, unsupported("%s is not supported: send one JSON document per line, as application/x-ndjson", kind)
	case !m.message && strings.HasPrefix(kind, "application/vnd.wiber."):
		return m, unsupported("%s is not supported: a message with key, id and headers is %s, and several messages, one per line, are %s", kind, MessageType, LinesType)
	case !slices.Contains([]string{"", "utf-8", "utf8", "us-ascii"}, strings.ToLower(params["charset"])):
		return m, unsupported("charset %.60q is not supported: send UTF-8, or use application/octet-stream to store the bytes unchanged", params["charset"])
	}
	return m, nil
}

func unsupported(format string, args ...any) error {
	return wire.Errorf(web.UnsupportedMediaType, format, args...)
}

// content returns the uncompressed body.
func (m media) content(body io.Reader) io.Reader {
	if !m.gzip {
		return body
	}
	return &unzipped{from: body}
}

// unzipped decompresses a gzip stream. It calls gzip.NewReader only at the first Read, because
// NewReader already reads from the body and may therefore block.
type unzipped struct {
	from io.Reader
	z    *gzip.Reader
}

func (u *unzipped) Read(p []byte) (n int, err error) {
	if u.z == nil {
		if u.z, err = gzip.NewReader(u.from); errors.Is(err, os.ErrDeadlineExceeded) {
			return 0, err
		} else if err != nil {
			return 0, wire.Errorf(wire.Syntax, "the body is not gzip: %v", err)
		}
	}
	return u.z.Read(p)
}

// asUTF8 returns a body of JSON in UTF-8, without a byte order mark.
func asUTF8(body []byte) ([]byte, error) {
	// JSON begins with an ASCII character, which has a zero byte in UTF-16 and UTF-32.
	if bytes.IndexByte(body[:min(len(body), 4)], 0) < 0 {
		return bytes.TrimPrefix(body, []byte(wire.ByteOrderMark)), nil
	}
	text, err := io.ReadAll(wire.DecodeText(bytes.NewReader(body)))
	if err != nil {
		return nil, wire.Errorf(wire.Syntax, "the body cannot be read: %v", err)
	}
	return text, nil
}

// decodeInto decodes a body of MessageType into m, which already holds the fields from the path and
// the query.
func decodeInto(m *client.Message, body []byte) error {
	body, err := asUTF8(body)
	if err != nil {
		return err
	}
	decoded, refused := wire.ParseMessage(body)
	if refused != nil {
		return refused
	}
	switch {
	case m.Key != nil && decoded.Key != nil:
		return wire.Errorf(wire.Syntax, "key is given in the query and in the body")
	case m.ID != nil && decoded.ID != nil:
		return wire.Errorf(wire.Syntax, "id is given in the query and in the body")
	}
	if decoded.Key != nil {
		m.Key = decoded.Key
	}
	if decoded.ID != nil {
		m.ID = decoded.ID
	}
	m.Headers, m.Value = decoded.Headers, decoded.Value
	m.RecordFields = decoded.RecordFields
	return nil
}
