package controller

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
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

const (
	// probeTimeout is how long a node has to answer a probe.
	probeTimeout = time.Second
	// restartTimeout is how long a node has to accept a request to restart. It is longer than
	// probeTimeout, because a probe that times out is soon repeated, but this request is not.
	restartTimeout = 5 * time.Second
	// maxNodeAnswer is the maximum size of a node's response, in bytes. A larger response, such as
	// a list of a million topics, results in an error.
	maxNodeAnswer = 64 << 20
)

// nodeClient sends HTTP requests to nodes. Each addr has the form host:port.
type nodeClient interface {
	// Ready gets /readyz. It returns a *notReadyError if the node responds that it is not ready.
	Ready(ctx context.Context, addr string) error
	// Status gets /v1/status.
	Status(ctx context.Context, addr string) (nodestatus.Status, error)
	// Identity gets /v1/identity.
	Identity(ctx context.Context, addr string) (nodestatus.Identity, error)
	// Drain asks the node to exit. The node writes the reason to its log. If force is set, the node
	// does not wait until the cluster can spare it.
	Drain(ctx context.Context, addr, reason string, force bool) error
	// Restart asks a node to drain and to exit with v1alpha1.ExitRestart. The parameter start
	// identifies the process that is meant (see nodestatus.Process). Any other process of the node
	// refuses the request.
	Restart(ctx context.Context, addr, start, reason string, force bool) error
	// Topic sends a request about topics or consumer groups, and stores the decoded response in the
	// parameter into.
	Topic(ctx context.Context, addr string, r topicRequest, into any) (header http.Header, err error)
}

// topicRequest is a request to /v1/topics or /v1/groups.
type topicRequest struct {
	method string
	group  bool   // the request is about consumer groups, not topics
	name   string // name of the topic or consumer group; empty to list all of them
	action string // the part of the URL path after the name, such as /reset
	query  url.Values
	body   any
}

func (r topicRequest) kind() string {
	if r.group {
		return v1alpha1.KindGroup
	}
	return v1alpha1.KindTopic
}

// catalogue is the id of the catalogue's raft group.
const catalogue = v1alpha1.GroupCatalogue

// notReadyError is the response of a node that is not ready.
type notReadyError struct{ why string }

func (e *notReadyError) Error() string { return e.why }

// nodeError is an error response of a node.
type nodeError struct {
	status  int
	code    string
	message string
}

func (e *nodeError) Error() string { return e.message }

// httpNodes is the nodeClient for production.
type httpNodes struct {
	client *http.Client
	host   string      // the Host header of requests; if empty, the address is used
	header http.Header // further headers of requests
}

func newHTTPNodes(login access.Login, config *tls.Config) *httpNodes {
	return &httpNodes{client: &http.Client{
		Transport: &access.Transport{Login: login, Base: &http.Transport{
			DialContext:         access.Dial(net.Dialer{Timeout: probeTimeout}, config),
			MaxIdleConnsPerHost: 4,
			IdleConnTimeout:     30 * time.Second,
		}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

func (h *httpNodes) Ready(ctx context.Context, addr string) error {
	err := h.probe(ctx, http.MethodGet, addr, "/readyz", nil, nil)
	if ne, ok := errors.AsType[*nodeError](err); ok {
		return &notReadyError{ne.message}
	}
	return err
}

func (h *httpNodes) Status(ctx context.Context, addr string) (st nodestatus.Status, err error) {
	err = h.probe(ctx, http.MethodGet, addr, "/v1/status", nil, &st)
	return st, err
}

func (h *httpNodes) Identity(ctx context.Context, addr string) (id nodestatus.Identity, err error) {
	err = h.probe(ctx, http.MethodGet, addr, "/v1/identity", nil, &id)
	return id, err
}

func (h *httpNodes) Drain(ctx context.Context, addr, reason string, force bool) error {
	query := url.Values{"reason": {reason}}
	if force {
		query.Set("force", "true")
	}
	return h.probe(ctx, http.MethodPost, addr, "/v1/drain", query, nil)
}

func (h *httpNodes) Restart(ctx context.Context, addr, start, reason string, force bool) error {
	query := url.Values{"start": {start}, "reason": {reason}, "force": {strconv.FormatBool(force)}}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	_, err := h.do(ctx, http.MethodPost, addr, "/v1/restart", query, nil, nil)
	return err
}

// probe calls do with a timeout of probeTimeout.
func (h *httpNodes) probe(ctx context.Context, method, addr, path string, query url.Values, into any) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := h.do(ctx, method, addr, path, query, nil, into)
	return err
}

func (h *httpNodes) Topic(ctx context.Context, addr string, r topicRequest, into any) (http.Header, error) {
	target := "/v1/" + v1alpha1.Resource(r.kind())
	if r.name != "" {
		target += "/" + r.name + r.action
	}
	return h.do(ctx, r.method, addr, target, r.query, r.body, into)
}

// do sends a request. If into is not nil, it receives the decoded response. A status of 400 or
// above results in a *nodeError.
func (h *httpNodes) do(ctx context.Context, method, addr, path string, query url.Values, body, into any) (http.Header, error) {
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
	req.Host = h.host
	maps.Copy(req.Header, h.header)
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := h.client.Do(req)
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

// refusal converts an error response to a nodeError. It expects a body of the form
// {"error":{"code":…,"message":…}}. For any other body, the first line becomes the message.
func refusal(status int, answer []byte) *nodeError {
	var body struct {
		Error struct{ Code, Message string }
	}
	if json.Unmarshal(answer, &body) == nil && body.Error.Message != "" {
		return &nodeError{status, body.Error.Code, body.Error.Message}
	}
	const longest = 200
	line, _, _ := strings.Cut(strings.TrimSpace(string(answer[:min(len(answer), longest)])), "\n")
	if line == "" {
		line = http.StatusText(status)
	}
	return &nodeError{status, "", line}
}

// address returns the address of a port of a node.
func address(n v1alpha1.NodeSpec, port int) string {
	return net.JoinHostPort(n.Host, strconv.Itoa(port))
}
