package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// maxAnswer is the maximum size of a response of the controller.
const maxAnswer = 64 << 20

// apiPath is the path of the controller's objects.
const apiPath = "/apis/" + v1alpha1.APIVersion + "/"

// server is a client of the controller's HTTP API. Its methods may be called concurrently.
type server struct {
	base    string // the controller's URL, without a trailing slash
	cluster string
	http    *http.Client
	clock   timesvc.Clock
	timeout time.Duration // limits each call of server.object; 0 means no limit
	wrong   error         // why the settings are invalid, or nil; if set, every request fails with it
}

// unreachableError means that no controller responds at its address.
type unreachableError struct {
	base string
	err  error
}

func (e *unreachableError) Error() string {
	return e.advise(`Start a controller with "wiberctl up" or "wiberctl controller", or specify another address with --server.`).Error()
}

// advise returns a "cannot connect" error whose last line is the given advice for the user.
func (e *unreachableError) advise(what string) error {
	return fmt.Errorf("cannot connect to the controller at %s: %w\n%s", e.base, rootCause(e.err), what)
}

func (e *unreachableError) Unwrap() error { return e.err }

// rootCause returns the part of a network error that users understand.
func rootCause(err error) error {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return errors.New("connection refused")
	}
	var op *net.OpError
	if errors.As(err, &op) {
		return op.Err
	}
	var u *url.Error
	if errors.As(err, &u) {
		return u.Err
	}
	return err
}

// answer is an HTTP response whose body has been read completely.
type answer struct {
	status int
	header http.Header
	body   []byte
}

// warnings returns the texts of the Warning headers. Each header has the form 299 - "text".
func (a *answer) warnings() []string {
	var texts []string
	for _, w := range a.header.Values("Warning") {
		if _, text, ok := strings.Cut(w, `"`); ok {
			texts = append(texts, strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(strings.TrimSuffix(text, `"`)))
		}
	}
	return texts
}

// send sends a request. The caller closes the body of the response.
func (s *server) send(ctx context.Context, method, path string, query url.Values, body any) (*http.Response, error) {
	if s.wrong != nil {
		return nil, s.wrong
	}
	if query == nil {
		query = url.Values{}
	}
	if s.cluster != "" && !query.Has("cluster") {
		query.Set("cluster", s.cluster)
	}
	target := s.base + path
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
		return nil, fmt.Errorf("--server %s: %w", s.base, err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := s.http.Do(req)
	if err != nil {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if none := new(access.LoginError); errors.As(err, &none) {
			return nil, fmt.Errorf("%s: %w", s.base, none)
		}
		if untrusted, ok := errors.AsType[*certificateError](err); ok {
			return nil, fmt.Errorf("%s: %w", s.base, untrusted)
		}
		if invalid, ok := errors.AsType[*access.SettingError](err); ok {
			return nil, invalid
		}
		if errors.As(err, new(*access.OwnerError)) {
			return nil, rootCause(err)
		}
		return nil, &unreachableError{s.base, err}
	}
	return resp, nil
}

// do sends a request and reads the entire response. For a status of 400 or higher it returns a
// *serverError.
func (s *server) do(ctx context.Context, method, path string, query url.Values, body any) (answer, error) {
	resp, err := s.send(ctx, method, path, query, body)
	if err != nil {
		return answer{}, err
	}
	return s.readAnswer(resp)
}

func (s *server) readAnswer(resp *http.Response) (answer, error) {
	defer resp.Body.Close()
	read, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err != nil {
		return answer{}, &unreachableError{s.base, err}
	}
	if len(read) > maxAnswer {
		return answer{}, fmt.Errorf("the response from %s%s is longer than %d bytes", s.base, resp.Request.URL.Path, maxAnswer)
	}
	if resp.StatusCode >= 400 {
		err = decodeError(s.base, resp.Header, resp.StatusCode, read)
	}
	return answer{status: resp.StatusCode, header: resp.Header, body: read}, err
}

// decodeError converts an HTTP error response into an error. It recognizes two formats of the body:
// a Kubernetes metav1.Status, and {"error":{code,message}}, which Wiber uses outside the /apis
// paths. Any other body is taken to mean that a program other than Wiber has responded.
func decodeError(base string, header http.Header, status int, body []byte) error {
	var refusal struct {
		v1alpha1.Status
		Error struct {
			Code    string `json:"code"`
			Message string `json:"message"`
		} `json:"error"`
	}
	if strings.HasPrefix(header.Get("Content-Type"), "application/json") && json.Unmarshal(body, &refusal) == nil {
		switch {
		case refusal.Error.Message != "":
			reason := refusal.Error.Code
			if r, ok := v1alpha1.ReasonOfWord(reason); ok {
				// Spell the reason as a metav1.Status would: NOT_FOUND becomes NotFound.
				reason = string(r)
			}
			return &serverError{status, reason, refusal.Error.Message}
		case refusal.Message != "":
			return &serverError{status, cmp.Or(string(refusal.Reason), http.StatusText(status)), refusal.Message}
		}
	}
	return fmt.Errorf("unexpected response %d %s: %w", status, http.StatusText(status), strangerError(base))
}

// get reads the JSON at a path into v.
func (s *server) get(ctx context.Context, path string, query url.Values, v any) error {
	_, err := s.read(ctx, http.MethodGet, path, query, v)
	return err
}

// list reads all objects of a resource, such as nodes.
func list[T any](ctx context.Context, s *server, resource string, query url.Values) ([]T, error) {
	var l v1alpha1.List[T]
	err := s.get(ctx, apiPath+resource, query, &l)
	return l.Items, err
}

// read sends a request without a body, reads the JSON of the response into v, and returns the
// warnings.
func (s *server) read(ctx context.Context, method, path string, query url.Values, v any) (warnings []string, err error) {
	a, err := s.do(ctx, method, path, query, nil)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(a.body, v); err != nil {
		return nil, fmt.Errorf("unexpected response from %s: %w", path, strangerError(s.base))
	}
	return a.warnings(), nil
}

// pause waits for the duration d. If ctx ends first, pause returns context.Cause(ctx).
func pause(ctx context.Context, clock timesvc.Clock, d time.Duration) error {
	timer := clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-timer.C():
		return nil
	}
}

// until calls done repeatedly and returns when the result is true. If ctx ends first, the error is
// context.Cause(ctx).
func until(ctx context.Context, clock timesvc.Clock, done func() bool) error {
	for !done() {
		if err := pause(ctx, clock, retryEvery); err != nil {
			return err
		}
	}
	return nil
}

// reconnectEvery is the interval at which a lost connection to the controller is retried.
const reconnectEvery = 250 * time.Millisecond

// open sends a GET request and returns the body of the response as a stream. The caller closes it.
func (s *server) open(ctx context.Context, path string, query url.Values) (io.ReadCloser, error) {
	resp, err := s.send(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 400 {
		_, err := s.readAnswer(resp)
		return nil, err
	}
	return resp.Body, nil
}

// stopError tells keeper.keep to return instead of reopening the stream. keep then returns the
// wrapped err, which may be nil.
type stopError struct{ err error }

func (e *stopError) Error() string { return fmt.Sprint(e.err) }

// keeper reopens streams from the controller when they break. If several streams break together, it
// prints only one message.
type keeper struct {
	server *server
	stderr io.Writer

	mu     sync.Mutex // guards broken
	broken int        // the number of broken streams
}

// keep opens a stream, passes it to the function read, and reopens the stream whenever it breaks.
// When ctx ends, keep returns nil. It also stops in three other cases: read returns a *stopError,
// the controller refuses the request, or the first attempt to connect fails.
func (k *keeper) keep(ctx context.Context, open func() (io.ReadCloser, error), read func(io.Reader) error) error {
	broken := false
	defer func() {
		if broken {
			k.count(-1, "")
		}
	}()
	for first := true; ; first = false {
		body, err := open()
		if err == nil {
			if broken {
				broken = false
				k.count(-1, "reconnected")
			}
			err = read(body)
			body.Close()
			var stop *stopError
			if errors.As(err, &stop) {
				return stop.err
			}
			if ctx.Err() == nil {
				broken = true
				k.count(+1, "lost connection to the controller at "+k.server.base+"; reconnecting")
			}
		}
		code := refusalCode(err)
		switch {
		case ctx.Err() != nil:
			return nil
		case broken && (code == 0 || code == http.StatusServiceUnavailable):
		case first || err != nil:
			return err
		}
		if pause(ctx, k.server.clock, reconnectEvery) != nil {
			return nil
		}
	}
}

// count adds the argument change, +1 or -1, to the number of broken streams. It prints text only
// when the first stream breaks or the last broken one recovers.
func (k *keeper) count(change int, text string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.broken
	k.broken += change
	if text != "" && (before == 0 || k.broken == 0) {
		fmt.Fprintln(k.stderr, text)
	}
}
