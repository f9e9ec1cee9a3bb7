// Package nodeapi sends the controller's requests to nodes. Client probes and stops single nodes.
// Backend forwards the API's requests for topics, consumer groups and messages to a node that
// responds. The package stores nothing, and does not decide when a node starts or stops.
//
// Invariants, which the tests of package controller check:
//   - A node that hangs does not block a request that another node can answer.
//   - All watches of a cluster share one list of topics, and none sees an older list after a newer
//     one.
//
// Start reading at Router.try.
package nodeapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
)

const (
	// ProbeTimeout is how long a node has to answer a probe.
	ProbeTimeout = time.Second
	// restartTimeout is how long a node has to accept a request to restart. It is longer than
	// ProbeTimeout, because a probe that times out is soon repeated, but this request is not.
	restartTimeout = 5 * time.Second
	// layoutTimeout is how long a node has to commit a layout. Another node is asked afterwards.
	layoutTimeout = 3 * time.Second
	// maxNodeAnswer is the maximum size of a node's response, in bytes. A larger response, such as
	// a list of a million topics, results in an error.
	maxNodeAnswer = 64 << 20
)

// Client sends HTTP requests to nodes. Each addr has the form host:port.
type Client interface {
	// Ready gets /readyz. It returns a *NotReadyError if the node responds that it is not ready, and
	// a *HungError if it responds that it hangs.
	Ready(ctx context.Context, addr string) error
	// Alive gets /healthz. It returns a *HungError if the node responds that it hangs, and nil after
	// any other response.
	Alive(ctx context.Context, addr string) error
	// Status gets /v1/status.
	Status(ctx context.Context, addr string) (nodestatus.Status, error)
	// Identity gets /v1/identity.
	Identity(ctx context.Context, addr string) (nodestatus.Identity, error)
	// Elections gets /v1/elections.
	Elections(ctx context.Context, addr string) (nodestatus.Elections, error)
	// Drain asks the node to exit. The node writes the reason to its log. If force is set, the node
	// does not wait until the cluster can spare it.
	Drain(ctx context.Context, addr, reason string, force bool) error
	// Restart asks a node to drain and to exit with v1alpha1.ExitRestart. The parameter start
	// identifies the process that is meant (see nodestatus.Process). Any other process of the node
	// refuses the request.
	Restart(ctx context.Context, addr, start, reason string, force bool) error
	// PutLayout submits a layout, and returns the resulting one.
	PutLayout(ctx context.Context, addr string, change nodestatus.LayoutChange, dryRun bool) (nodestatus.Layout, error)
	// Fault starts or renews the node's part of a fault. If part is nil, it ends it.
	Fault(ctx context.Context, addr, uid string, part *v1alpha1.Fault) (v1alpha1.FaultStatus, error)
	// Topic sends a request about topics or consumer groups, and stores the decoded response in the
	// parameter into.
	Topic(ctx context.Context, addr string, r Request, into any) (header http.Header, err error)
}

// Request is a request to /v1/topics or /v1/groups.
type Request struct {
	Method string
	Group  bool   // the request is about consumer groups, not topics
	Name   string // name of the topic or consumer group; empty to list all of them
	Action string // the part of the URL path after the name, such as /reset
	Query  url.Values
	Body   any
}

func (r Request) kind() string {
	if r.Group {
		return v1alpha1.KindGroup
	}
	return v1alpha1.KindTopic
}

// NotReadyError is the response of a node that is not ready.
type NotReadyError struct{ Why string }

func (e *NotReadyError) Error() string { return e.Why }

// HungError is the response of a node that makes no progress.
type HungError struct{ Why string }

func (e *HungError) Error() string { return e.Why }

// Error is an error response of a node.
type Error struct {
	Status  int
	Code    string
	Message string
}

func (e *Error) Error() string { return e.Message }

// HTTP is the Client for production. It is safe for concurrent use.
type HTTP struct {
	Client *http.Client
	Host   string      // the Host header of requests; if empty, the address is used
	Header http.Header // further headers of requests
}

// NewHTTP returns a client that logs in with login, and uses config for TLS connections.
func NewHTTP(login access.Login, config *tls.Config) *HTTP {
	return &HTTP{Client: &http.Client{
		Transport: &access.Transport{Login: login, Base: &http.Transport{
			DialContext:         access.Dial(net.Dialer{Timeout: ProbeTimeout}, config),
			MaxIdleConnsPerHost: 4,
			IdleConnTimeout:     30 * time.Second,
		}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Ready implements Client.
func (h *HTTP) Ready(ctx context.Context, addr string) error {
	err := h.health(ctx, addr, "/readyz")
	if ne, ok := errors.AsType[*Error](err); ok {
		return &NotReadyError{ne.Message}
	}
	return err
}

// Alive implements Client.
func (h *HTTP) Alive(ctx context.Context, addr string) error {
	if err := h.health(ctx, addr, "/healthz"); !errors.As(err, new(*Error)) {
		return err
	}
	return nil
}

func (h *HTTP) health(ctx context.Context, addr, path string) error {
	err := h.probe(ctx, http.MethodGet, addr, path, nil, nil)
	if ne, ok := errors.AsType[*Error](err); ok && ne.Code == string(web.Hung) {
		return &HungError{ne.Message}
	}
	return err
}

// Status implements Client.
func (h *HTTP) Status(ctx context.Context, addr string) (st nodestatus.Status, err error) {
	err = h.probe(ctx, http.MethodGet, addr, "/v1/status", nil, &st)
	return st, err
}

// Identity implements Client.
func (h *HTTP) Identity(ctx context.Context, addr string) (id nodestatus.Identity, err error) {
	err = h.probe(ctx, http.MethodGet, addr, "/v1/identity", nil, &id)
	return id, err
}

// Elections implements Client.
func (h *HTTP) Elections(ctx context.Context, addr string) (seen nodestatus.Elections, err error) {
	err = h.probe(ctx, http.MethodGet, addr, "/v1/elections", nil, &seen)
	return seen, err
}

// Drain implements Client.
func (h *HTTP) Drain(ctx context.Context, addr, reason string, force bool) error {
	query := url.Values{"reason": {reason}}
	if force {
		query.Set("force", "true")
	}
	return h.probe(ctx, http.MethodPost, addr, "/v1/drain", query, nil)
}

// Restart implements Client.
func (h *HTTP) Restart(ctx context.Context, addr, start, reason string, force bool) error {
	query := url.Values{"start": {start}, "reason": {reason}, "force": {strconv.FormatBool(force)}}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	_, err := h.Do(ctx, http.MethodPost, addr, "/v1/restart", query, nil, nil)
	return err
}

// PutLayout implements Client.
func (h *HTTP) PutLayout(ctx context.Context, addr string, change nodestatus.LayoutChange, dryRun bool) (layout nodestatus.Layout, err error) {
	ctx, cancel := context.WithTimeout(ctx, layoutTimeout)
	defer cancel()
	_, err = h.Do(ctx, http.MethodPut, addr, "/v1/layout", url.Values{"dry-run": {strconv.FormatBool(dryRun)}}, change, &layout)
	return layout, err
}

// Fault implements Client.
func (h *HTTP) Fault(ctx context.Context, addr, uid string, part *v1alpha1.Fault) (status v1alpha1.FaultStatus, err error) {
	if part == nil {
		_, err = h.Do(ctx, http.MethodDelete, addr, "/v1/faults/"+uid, nil, nil, &status)
	} else {
		_, err = h.Do(ctx, http.MethodPut, addr, "/v1/faults/"+uid, nil, part, &status)
	}
	return status, err
}

// probe calls Do with a timeout of ProbeTimeout.
func (h *HTTP) probe(ctx context.Context, method, addr, path string, query url.Values, into any) error {
	ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
	defer cancel()
	_, err := h.Do(ctx, method, addr, path, query, nil, into)
	return err
}

// Topic implements Client.
func (h *HTTP) Topic(ctx context.Context, addr string, r Request, into any) (http.Header, error) {
	target := "/v1/" + v1alpha1.Resource(r.kind())
	if r.Name != "" {
		target += "/" + r.Name + r.Action
	}
	return h.Do(ctx, r.Method, addr, target, r.Query, r.Body, into)
}

// Do sends a request. If into is not nil, it receives the decoded response. A status of 400 or
// above results in a *Error.
func (h *HTTP) Do(ctx context.Context, method, addr, path string, query url.Values, body, into any) (http.Header, error) {
	u := url.URL{Scheme: "http", Host: addr, Path: path, RawQuery: query.Encode()}
	var payload io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		payload = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), payload)
	if err != nil {
		return nil, err
	}
	req.Host = h.Host
	maps.Copy(req.Header, h.Header)
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := h.Client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxNodeAnswer+1))
	switch {
	case err != nil:
		return nil, err
	case len(answer) > maxNodeAnswer:
		return nil, fmt.Errorf("the response of %s is longer than %d bytes", addr, maxNodeAnswer)
	case resp.StatusCode >= http.StatusBadRequest:
		return nil, refusal(resp.StatusCode, answer)
	case into == nil:
		return resp.Header, nil
	}
	if err := json.Unmarshal(answer, into); err != nil {
		return nil, fmt.Errorf("the response of %s is not that of a node: %w", addr, err)
	}
	return resp.Header, nil
}

// refusal converts an error response to a Error. It expects a body of the form
// {"error":{"code":…,"message":…}}. For any other body, the first line becomes the message.
func refusal(status int, answer []byte) *Error {
	var body struct {
		Error struct{ Code, Message string }
	}
	if json.Unmarshal(answer, &body) == nil && body.Error.Message != "" {
		return &Error{status, body.Error.Code, body.Error.Message}
	}
	const longest = 200
	line, _, _ := strings.Cut(strings.TrimSpace(string(answer[:min(len(answer), longest)])), "\n")
	if line == "" {
		line = http.StatusText(status)
	}
	return &Error{status, "", line}
}

// Address returns the address of a port of a node.
func Address(n v1alpha1.NodeSpec, port int) string {
	return net.JoinHostPort(n.Host, strconv.Itoa(port))
}

// Briefly returns the part of a network error that is useful to users.
func Briefly(err error) string {
	var errno syscall.Errno
	var dns *net.DNSError
	switch {
	case errors.As(err, &dns):
		return "cannot resolve the name: " + dns.Err
	case TimedOut(err):
		return "no response within " + ProbeTimeout.String()
	case errors.As(err, &errno):
		return errno.Error() // such as "connection refused" or "connection reset by peer"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "it closed the connection"
	}
	return err.Error()
}

// TimedOut reports whether a request failed because its own time limit or that of the dial was
// reached.
func TimedOut(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
}
