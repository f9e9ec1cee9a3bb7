// Package apiclient is wiberctl's client of the controller's HTTP API, which package
// controller/apiserver serves. It also works for the HTTP ports of nodes, which have the same errors.
//
// Without a controller, a Surveyor collects the nodes' own reports, and answers reads in its place.
//
// It knows no commands, flags or settings, and prints nothing. Passwords and TLS are left to the
// http.Client that it is given.
//
// A request fails in one of three ways: the controller refuses it (RefusedError), no controller
// responds (UnreachableError), or anything else, which a retry does not help with
// (TestErrorsTellRefusedFromUnreachable). A watch that is opened again reports only what has changed
// (TestReopenedWatchReportsOnlyChanges).
//
// Start reading at Client.Do.
package apiclient

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// maxResponse is the maximum size of a response of the controller.
const maxResponse = 64 << 20

// Path is the path of the controller's objects.
const Path = "/apis/" + v1alpha1.APIVersion + "/"

// retryEvery is the interval of retries while a cluster is starting.
const retryEvery = 100 * time.Millisecond

// Client is a client of the controller's HTTP API. Its methods may be called concurrently.
type Client struct {
	Base    string // the controller's URL, without a trailing slash
	Cluster string // the cluster of requests that name none; empty leaves the choice to the controller
	HTTP    *http.Client
	Clock   timesvc.Clock
	Timeout time.Duration // limits each call of Object and Put; 0 means no limit
	Err     error         // why the settings are invalid, or nil; if set, every request fails with it
	// Instead, if set, answers reads from the nodes' reports, and no request goes to the controller.
	Instead *Surveyor
}

// Unscoped returns a copy of the client whose requests name a cluster only if their query does.
func (c *Client) Unscoped() *Client {
	all := *c
	all.Cluster = ""
	return &all
}

// Response is an HTTP response whose body has been read completely.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Warnings returns the texts of the Warning headers. Each header has the form 299 - "text".
func (r *Response) Warnings() []string {
	var texts []string
	for _, w := range r.Header.Values("Warning") {
		if _, text, ok := strings.Cut(w, `"`); ok {
			texts = append(texts, strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(strings.TrimSuffix(text, `"`)))
		}
	}
	return texts
}

// Result returns what a PUT did: created, configured or unchanged.
func (r *Response) Result() string {
	if r.Status == http.StatusCreated {
		return cmp.Or(r.Header.Get(v1alpha1.ResultHeader), "created")
	}
	return cmp.Or(r.Header.Get(v1alpha1.ResultHeader), "configured")
}

// Do sends a request and reads the entire response. For a status of 400 or higher it returns a
// *RefusedError.
func (c *Client) Do(ctx context.Context, method, path string, query url.Values, body any) (Response, error) {
	if c.Instead != nil && method == http.MethodGet {
		return c.Instead.get(ctx, path, c.Clock.Now())
	}
	resp, err := c.send(ctx, method, path, query, body)
	if err != nil {
		return Response{}, err
	}
	return c.readResponse(resp)
}

// Get reads the JSON at a path into v.
func (c *Client) Get(ctx context.Context, path string, query url.Values, v any) error {
	_, err := c.Read(ctx, http.MethodGet, path, query, v)
	return err
}

// Read sends a request without a body, reads the JSON of the response into v, and returns the
// warnings.
func (c *Client) Read(ctx context.Context, method, path string, query url.Values, v any) (warnings []string, err error) {
	r, err := c.Do(ctx, method, path, query, nil)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(r.Body, v); err != nil {
		return nil, fmt.Errorf("unexpected response from %s: %w", path, StrangerError(c.Base))
	}
	return r.Warnings(), nil
}

// Open sends a GET request and returns the body of the response as a stream. The caller closes it.
func (c *Client) Open(ctx context.Context, path string, query url.Values) (io.ReadCloser, error) {
	resp, err := c.send(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 400 {
		_, err := c.readResponse(resp)
		return nil, err
	}
	return resp.Body, nil
}

// send sends a request. The caller closes the body of the response.
func (c *Client) send(ctx context.Context, method, path string, query url.Values, body any) (*http.Response, error) {
	if c.Err != nil {
		return nil, c.Err
	}
	if c.Instead != nil {
		return nil, errors.New("this needs a controller, and does not work with --nodes")
	}
	if query == nil {
		query = url.Values{}
	}
	if c.Cluster != "" && !query.Has("cluster") {
		query.Set("cluster", c.Cluster)
	}
	target := c.Base + path
	if len(query) > 0 {
		target += "?" + query.Encode()
	}
	var payload io.Reader
	if body != nil {
		encoded, err := json.Marshal(body)
		if err != nil {
			return nil, fmt.Errorf("encode the request: %w", err)
		}
		payload = bytes.NewReader(encoded)
	}
	req, err := http.NewRequestWithContext(ctx, method, target, payload)
	if err != nil {
		return nil, fmt.Errorf("--server %s: %w", c.Base, err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if none := new(access.LoginError); errors.As(err, &none) {
			return nil, fmt.Errorf("%s: %w", c.Base, none)
		}
		if untrusted, ok := errors.AsType[*CertificateError](err); ok {
			return nil, fmt.Errorf("%s: %w", c.Base, untrusted)
		}
		if invalid, ok := errors.AsType[*access.SettingError](err); ok {
			return nil, invalid
		}
		if errors.As(err, new(*access.OwnerError)) {
			return nil, RootCause(err)
		}
		return nil, &UnreachableError{c.Base, err}
	}
	return resp, nil
}

func (c *Client) readResponse(resp *http.Response) (Response, error) {
	defer resp.Body.Close()
	read, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse+1))
	if err != nil {
		return Response{}, &UnreachableError{c.Base, err}
	}
	if len(read) > maxResponse {
		return Response{}, fmt.Errorf("the response from %s%s is longer than %d bytes", c.Base, resp.Request.URL.Path, maxResponse)
	}
	if resp.StatusCode >= 400 {
		err = decodeError(c.Base, resp.Header, resp.StatusCode, read)
	}
	return Response{Status: resp.StatusCode, Header: resp.Header, Body: read}, err
}

// pause waits for the duration d, and reports false if ctx ends first.
func (c *Client) pause(ctx context.Context, d time.Duration) bool {
	timer := c.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C():
		return true
	}
}
