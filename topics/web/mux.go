// Package web is the HTTP server of nodes and of the controller: routing by path and method (Mux),
// errors (WriteError), limits for connections and memory (NewServer, Uploads, Budget), and long
// responses (List for lists of any length, Stream for streams).
//
// Invariants: a parameter or body that would have no effect is refused
// (TestMuxChecksMethodsParametersAndBodies). A client that reads or sends too slowly is
// disconnected, and does not delay others (TestAClientThatDoesNotReadIsDisconnected).
//
// Stream.Begin starts a goroutine that sends pings or comments, and one that reads a WebSocket. Both
// end with the request. Stream.mu is a leaf, held while a part of an event stream is written.
//
// Access control is in config/access, and the handlers are in topics/server, topics/gateway and
// controller/apiserver. Start reading at Mux.Route.
package web

import (
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/wire"
)

// Mux routes requests by path and method, and checks that the client has the permission that the
// route requires. It may be used concurrently once all routes have been added.
type Mux struct {
	mux    *http.ServeMux
	needs  map[string]access.Need // see Needs
	params []string
	fail   func(http.ResponseWriter, *http.Request, error)
}

// NewMux returns a Mux without paths. fail writes the response when a request fails. params lists
// the query parameters that every route accepts.
func NewMux(fail func(http.ResponseWriter, *http.Request, error), params ...string) *Mux {
	return &Mux{http.NewServeMux(), map[string]access.Need{}, params, fail}
}

// Fail answers a request that has failed.
func (m *Mux) Fail(w http.ResponseWriter, r *http.Request, err error) {
	if st := Status(err); st != nil && st.Code == http.StatusServiceUnavailable && isEventSource(r) {
		writeErrorEvent(w, r, err)
		return
	}
	m.fail(w, r, err)
}

// NotFound answers a path that does not exist.
func (m *Mux) NotFound(w http.ResponseWriter, r *http.Request) {
	m.fail(w, r, wire.Errorf(NotFound, "%s not found", r.URL.Path))
}

// Handler answers a request. It may return an error only if it has not written a response.
type Handler func(http.ResponseWriter, *http.Request) error

// Method describes the handler for one HTTP method of a path.
type Method struct {
	Do     Handler
	Params []string // the query parameters that the handler accepts
	Body   bool     // whether the request may have a body
	// Need is the permission that the client must have. The zero value allows only admin. NeedRead
	// and NeedWrite apply to the topic that the wildcard {topic} or {name} in the path matches.
	Need access.Need
}

// Methods maps each HTTP method that a path allows to its handler. A HEAD request uses the handler
// for GET.
type Methods map[string]Method

// Get returns Methods that allow only GET and HEAD.
func Get(do Handler, params ...string) Methods {
	return Methods{http.MethodGet: {Do: do, Params: params}}
}

// Post returns Methods that allow only POST, without a body.
func Post(do Handler, params ...string) Methods {
	return Methods{http.MethodPost: {Do: do, Params: params}}
}

// For sets the required permission of all methods, and returns them.
func (methods Methods) For(need access.Need) Methods {
	for name, method := range methods {
		method.Need = need
		methods[name] = method
	}
	return methods
}

// Needs returns the permission that each route requires. A key of the map is a method and a path,
// such as "GET /topics". For a path that was added with Handle, the method is "*".
func (m *Mux) Needs() map[string]access.Need { return maps.Clone(m.needs) }

// Pattern returns the path pattern, as given to Route or Handle, that matches the request.
func (m *Mux) Pattern(r *http.Request) string {
	_, pattern := m.mux.Handler(r)
	return pattern
}

// Handle adds a path and checks only the client's permission for it. Unlike Route, it passes
// requests with any method, parameters or body to the handler.
func (m *Mux) Handle(path string, need access.Need, handler http.HandlerFunc) {
	m.needs["* "+path] = need
	m.mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		if err := checkRoute(r, need); err != nil {
			m.fail(w, r, err)
			return
		}
		handler(w, r)
	})
}

// Route adds a path, which is a pattern of http.ServeMux without a method.
func (m *Mux) Route(path string, methods Methods) {
	for name, method := range methods {
		m.needs[name+" "+path] = method.Need
	}
	m.mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		if err := m.serve(w, r, methods); err != nil {
			m.Fail(w, r, err)
		}
	})
}

func (m *Mux) serve(w http.ResponseWriter, r *http.Request, methods Methods) error {
	name := r.Method
	if name == http.MethodHead {
		name = http.MethodGet
	}
	method, ok := methods[name]
	if !ok {
		allowed := strings.Join(slices.Sorted(maps.Keys(methods)), ", ")
		w.Header().Set("Allow", allowed)
		return wire.Errorf(MethodNotAllowed, "method %s is not allowed for %s; allowed: %s", r.Method, r.URL.Path, allowed)
	}
	if err := checkRoute(r, method.Need); err != nil {
		return err
	}
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return wire.Errorf(wire.Syntax, "malformed query: %v", err)
	}
	for name, values := range q {
		switch {
		case !slices.Contains(method.Params, name) && !slices.Contains(m.params, name):
			return wire.Errorf(wire.Syntax, "the parameter %q is not supported", name)
		case len(values) > 1:
			return wire.Errorf(wire.Syntax, "the parameter %q is given %d times", name, len(values))
		}
	}
	if !method.Body && !isEmptyBody(r) { // catches mistakes such as curl -d force=true
		return wire.Errorf(wire.Syntax, "%s %s does not accept a body: put the parameters into the URL, after a question mark", r.Method, r.URL.Path)
	}
	return method.Do(w, r)
}

// isEmptyBody reports whether a request has no body, or a JSON body without content: {} or null.
// Many clients send one with every POST.
func isEmptyBody(r *http.Request) bool {
	const most = 64
	if r.ContentLength == 0 || r.ContentLength > most {
		return r.ContentLength == 0
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, most+1))
	text := strings.Join(strings.Fields(string(body)), "")
	return err == nil && len(body) <= most && (text == "" || text == "{}" || text == "null")
}

// ServeHTTP implements http.Handler. A path that is not clean, such as /a/../b, is redirected to /b
// only for GET and HEAD. Other requests get "not found", so that they cannot change something other
// than what the client meant.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	escaped := r.URL.EscapedPath()
	clean := path.Clean(escaped)
	if r.Method == http.MethodConnect || MayChange(r) && escaped != clean && escaped != clean+"/" {
		m.NotFound(w, r)
		return
	}
	m.mux.ServeHTTP(w, r)
}

// MayChange reports whether a request may change state, that is, whether its method is neither GET
// nor HEAD.
func MayChange(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead
}

// Guarded returns a handler that passes a request to next only if the guard g accepts it. Refused
// requests are answered like any other failure in m. next must be m itself, or a handler that calls
// m.
func (m *Mux) Guarded(g *access.Guard, next http.Handler) http.Handler {
	return g.Handler(next, func(w http.ResponseWriter, r *http.Request, err error) { m.Fail(w, r, Refusal(err)) })
}

// Flag returns the value of a boolean query parameter. An absent parameter is false.
func Flag(r *http.Request, name string) (bool, error) {
	q := r.URL.Query()
	switch v := q.Get(name); {
	case v == "true" || v == "1":
		return true, nil
	case v == "false" || v == "0" || !q.Has(name):
		return false, nil
	default:
		return false, wire.Errorf(wire.Syntax, "%s=%q is not true or false", name, v)
	}
}

// zone matches a time in which query decoding has replaced the + before the zone offset with a
// space; see Time.
var zone = regexp.MustCompile(`(?i)(t\S+) (\d\d:\d\d)$`)

// Time returns the value of a parameter that may be a time. Query decoding turns the + of
// 2026-01-01T00:00:00+01:00 into a space, so Time restores it.
func Time(q url.Values, name string) string { return zone.ReplaceAllString(q.Get(name), "$1+$2") }
