package server

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web/webtest"
	"github.com/wiber/wiber/topics/wire"
)

// serve serves TCP and HTTP until the test ends. It returns the URL.
func serve(t *testing.T, s *Server) string {
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error)
	go func() { served <- s.ServeTCP(ctx, webtest.NewListener()) }()
	web := httptest.NewServer(s.Handler())
	t.Cleanup(func() {
		web.Close()
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return web.URL
}

// withSetting returns the topic k with an annotation for one of Kafka's settings.
func withSetting(name, value string) string {
	return `{"apiVersion":"wiber.dev/v1alpha1","kind":"Topic","metadata":{"name":"k","annotations":{"kafka.wiber.dev/` + name + `":"` + value + `"}},"spec":{}}`
}

func TestHTTP(t *testing.T) {
	fake := backendtest.New()
	srv, err := New(Options{Backend: fake, Clock: fakeClock(), Guard: access.New(access.Options{Hosts: []string{"wiber.example"}})})
	if err != nil {
		t.Fatal(err)
	}
	url := serve(t, srv)
	const object = `{"apiVersion":"wiber.dev/v1alpha1","kind":"Topic","metadata":{"name":"b","annotations":{"owner":"me"}},"spec":{"partitions":2,"deletionPolicy":"Delete"}}`
	for _, c := range []struct {
		name, request, header, body string
		status                      int
		want                        string // a text that the response must contain
	}{
		{"alive", "GET /healthz", "", "", 200, `{"status":"ok"}`},
		{"ready", "GET /readyz", "", "", 200, `{"status":"ready"}`},
		{"status", "GET /v1/status", "", "", 200, `{"node":"n1","cluster":"demo","version":"v0-fake","incarnation":1,"process":{"start":"","pid":0,"uptimeMillis":0,"settings":"","draining":false},"groups":[{"id":"catalogue","role":"leader","leader":"n1","term":1,"commit":3,"applied":3,"chain":"00",` +
			`"followers":[{"node":"n2","match":1,"lag":2,"active":true}]}],` +
			`"clock":{"state":"synchronised","offsetMicros":12,"eps":40,"driftPpm":-0.5,"lamport":7,"reference":1795341600000000,"testClock":"","ahead":[],` +
			`"peers":[{"node":"n2","state":"unknown","offsetMicros":null,"eps":-1,"driftPpm":null,"boundMicros":0,"ageMillis":0}]},"gossip":[{"node":"n1","state":"alive","since":"0001-01-01T00:00:00Z"},` +
			`{"node":"n2","state":"suspect","since":"0001-01-01T00:00:00Z"}],"links":[{"node":"n2","up":true,"since":"0001-01-01T00:00:00Z"}],"problems":[],"storage":{"freedBytes":20,"compactedBytes":21,"fetchedBytes":22,"snapshots":23,"repairs":24},"load":{"seconds":10,"diskBytes":4096,"diskFreeBytes":1073741824,"diskFullSeconds":7200,"clients":0,"subscriptions":0,"messagesPerSecond":0}}`},
		{"identity", "GET /v1/identity", "", "", 200, `{"cluster":"demo","node":"n1","uid":"u1","incarnation":1,"pid":7,"bootId":"b1","dataDir":"/data/n1","keyId":"k1"}`},
		{"no topics", "GET /topics", "", "", 200, `[]`},
		{"no topic objects", "GET /v1/topics", "", "", 200, `"kind":"TopicList","metadata":{"resourceVersion":"0"},"items":[]}`},
		{"a topic from a bare spec", "PUT /v1/topics/a", "", `{"maxMessageBytes":10}`, 201, `"name":"a","namespace":"demo","uid":"1","generation":1`},
		{"an invalid setting of Kafka", "PUT /v1/topics/k", "", withSetting("segment.ms", "1h"), 400, `kafka.wiber.dev/segment.ms: invalid value 1h`},
		{"an unsupported one", "PUT /v1/topics/k", "", withSetting("cleanup.policy", "compact"), 400, `cleanup.policy=compact is not supported`},
		{"an unknown one", "PUT /v1/topics/k", "", withSetting("segment", "1"), 400, `unknown topic config name: segment`},
		{"the same again", "PUT /v1/topics/a", "", `{"maxMessageBytes":10,"partitions":1}`, 200, `"generation":1`},
		{"a change", "PUT /v1/topics/a", "", `{"partitions":3}`, 200, `"generation":2`},
		{"a change that is not possible", "PUT /v1/topics/a", "", `{"partitions":2}`, 409, `{"error":{"code":"CONFLICT","message":"spec.partitions: 2 is less than 3: partitions can only grow"}}`},
		{"a topic from an object", "PUT /v1/topics/b", "", object, 201, `"annotations":{"owner":"me"}`},
		{"another name in the object", "PUT /v1/topics/c", "", object, 400, `"SYNTAX","message":"metadata.name: is \"b\", but the path has \"c\""`},
		{"an unknown field", "PUT /v1/topics/a", "", `{"partition":3}`, 400, `partition`},
		{"no JSON", "PUT /v1/topics/a", "", `{`, 400, `"SYNTAX"`},
		{"a list", "PUT /v1/topics/a", "", `[]`, 400, `"SYNTAX"`},
		{"an invalid name", "PUT /v1/topics/a!", "", `{}`, 400, `"BAD_TOPIC"`},
		{"a name that is removed from URLs", "PUT /v1/topics/%2E%2E", "", `{}`, 400, `"BAD_TOPIC"`},
		{"a body without end", "PUT /v1/topics/a", "", strings.Repeat(" ", maxBody+1), 413, `"TOO_LARGE"`},
		{"the topics", "GET /topics", "", "", 200, `[{"name":"a","partitions":[{"partition":0,"shard":1,"leader":"n1","first":0,"next":0,"bytes":0},{"partition":1,`},
		{"the objects", "GET /v1/topics", "", "", 200, `"maxMessageBytes":1048576`},
		{"one object", "GET /v1/topics/b", "", "", 200, `{"apiVersion":"wiber.dev/v1alpha1","kind":"Topic","metadata":{"name":"b"`},
		{"no such topic", "GET /v1/topics/z", "", "", 404, `{"error":{"code":"NO_TOPIC","message":"topic z does not exist"}}`},
		{"a dry run of a change", "PUT /v1/topics/a?dryRun=All", "", `{"partitions":4}`, 400, `"SYNTAX","message":"the parameter \"dryRun\" is not supported"`},
		{"a dry run of a deletion", "DELETE /v1/topics/b?dryRun=All", "", "", 400, `dryRun`},
		{"a dry run of a drain", "POST /v1/drain?dryRun=All", "", "", 400, `dryRun`},
		{"a list that is not filtered", "GET /topics?name=a", "", "", 400, `"SYNTAX"`},
		{"a parameter twice", "DELETE /v1/topics/a?allow-data-loss=false&allow-data-loss=true", "", "", 400, `"SYNTAX"`},
		{"create what exists", "PUT /v1/topics/a?create=true", "", `{"partitions":5}`, 409, `{"error":{"code":"ALREADY_EXISTS","message":"topic a already exists"}}`},
		{"create or not", "PUT /v1/topics/a?create=maybe", "", `{"partitions":5}`, 400, `"SYNTAX"`},
		{"nothing changed by these", "GET /v1/topics/a", "", "", 200, `"partitions":3`},
		{"partitions and their messages", "GET /v1/topics/a", "", "", 200, `"status":{"partitions":[{"partition":0,"shard":1,"leader":"n1","first":0,"next":0,"bytes":0},`},
		{"create", "PUT /v1/topics/c?create=true", "", `{}`, 201, `"name":"c"`},
		{"data is kept", "DELETE /v1/topics/a", "", "", 409, `allow data loss`},
		{"an invalid flag", "DELETE /v1/topics/a?allow-data-loss=maybe", "", "", 400, `"SYNTAX"`},
		{"data loss is allowed", "DELETE /v1/topics/a?allow-data-loss=true", "", "", 200, `{}`},
		{"the policy is Delete", "DELETE /v1/topics/b", "", "", 200, `{}`},
		{"gone", "DELETE /v1/topics/b", "", "", 404, `"NO_TOPIC"`},
		{"HEAD is GET", "HEAD /healthz", "", "", 200, ``},
		{"GET changes nothing", "GET /v1/drain", "", "", 405, `"METHOD_NOT_ALLOWED","message":"method GET is not allowed for /v1/drain; allowed: POST"`},
		{"a path of the controller", "GET /apis/wiber.dev/v1alpha1/clusters", "", "", 404, "this is a node, not a controller"},
		{"no such path", "GET /v1/nonsense", "", "", 404, `"NOT_FOUND"`},
		{"a foreign host", "GET /topics", "Host: evil.example", "", 403, `"DENIED"`},
		{"health for a load balancer", "GET /healthz", "Host: evil.example", "", 200, ``},
		{"an allowed host", "GET /topics", "Host: wiber.EXAMPLE:9301", "", 200, ``},
		{"a foreign page", "POST /v1/drain", "Origin: http://evil.example", "", 403, `"DENIED"`},
		{"a sandboxed page", "POST /v1/drain", "Origin: null", "", 403, `"DENIED"`},
		{"a page on another port", "POST /v1/drain", "Origin: http://127.0.0.1:1", "", 403, `"DENIED"`},
		{"drain", "POST /v1/drain", "", "", 202, `{"status":"draining"}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			method, path, _ := strings.Cut(c.request, " ")
			r, err := http.NewRequestWithContext(t.Context(), method, url+path, strings.NewReader(c.body))
			if err != nil {
				t.Fatal(err)
			}
			if name, value, ok := strings.Cut(c.header, ": "); ok {
				r.Header.Set(name, value)
				if name == "Host" {
					r.Host = value
				}
			}
			if fake.Draining() {
				t.Fatal("the node is already draining")
			}
			status, body, header := do(t, r)
			if status != c.status || !strings.Contains(body, c.want) {
				t.Fatalf("%d %s", status, body)
			}
			if body != "" && (!json.Valid([]byte(body)) || header.Get("Content-Type") != "application/json") {
				t.Fatalf("no JSON: %s", body)
			}
		})
	}
	if !fake.Draining() {
		t.Error("the node was not drained")
	}
}

// A new topic cannot be named ".", but an earlier version of Wiber may have created one. Such a
// topic can still be read and deleted.
func TestATopicNamedDotCanBeReadAndDeleted(t *testing.T) {
	fake := backendtest.New()
	old := v1alpha1.NewTopic()
	old.Name = "."
	if _, _, err := fake.PutTopic(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	srv, err := New(Options{Backend: fake, Clock: fakeClock()})
	if err != nil {
		t.Fatal(err)
	}
	web := httptest.NewServer(srv.Handler())
	defer web.Close()
	for _, c := range []struct {
		method, path string
		status       int
	}{
		{"GET", "/v1/topics/%2E", 200},
		{"DELETE", "/v1/topics/%2E?allow-data-loss=true", 200},
		{"GET", "/v1/topics/%2E", 404},
	} {
		r, err := http.NewRequestWithContext(t.Context(), c.method, web.URL+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if status, body, _ := do(t, r); status != c.status {
			t.Errorf("%s %s: %d %s", c.method, c.path, status, body)
		}
	}
}

func do(t *testing.T, r *http.Request) (status int, body string, header http.Header) {
	t.Helper()
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b), resp.Header
}

// ask passes a request directly to the handler h, without a network, and returns the response.
func ask(h http.Handler, method, path string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, nil)
	r.Host = "localhost"
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// HTTP requests work on a node whose test clock is hours behind. They would time out at once if the
// deadlines of connections came from that clock instead of the system's clock.
func TestHTTPWithATestClock(t *testing.T) {
	srv, err := New(Options{Backend: backendtest.New(), Clock: timesvc.NewSystem(timesvc.Skew{Shift: -3 * time.Hour})})
	if err != nil {
		t.Fatal(err)
	}
	url := serve(t, srv)
	for _, path := range []string{"/topics", "/v1/topics"} {
		resp, err := http.Get(url + path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("GET %s: %d %v", path, resp.StatusCode, err)
		}
		resp.Body.Close()
	}
}

func TestReadyzReturnsTheReasons(t *testing.T) {
	fake := backendtest.New()
	fake.Reasons = []string{"shard 2 has no leader", "catching up"}
	srv, _ := New(Options{Backend: fake, Clock: fakeClock()})
	w := ask(srv.Handler(), "GET", "/readyz")
	if w.Code != 503 || w.Header().Get("Retry-After") == "" ||
		strings.TrimSpace(w.Body.String()) != `{"error":{"code":"NOT_READY","message":"shard 2 has no leader; catching up"}}` {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
}

type failing struct {
	*backendtest.Fake
	err error
}

func (f failing) DeleteTopic(context.Context, string, bool) error { return f.err }
func (f failing) Status() nodestatus.Status                       { panic("wedged") }

func TestHTTPErrors(t *testing.T) {
	for _, c := range []struct {
		name   string
		err    error
		status int
		code   string
	}{
		{"no majority", wire.Errorf(wire.NoQuorum, "x"), 503, "NO_QUORUM"},
		{"busy", wire.Errorf(wire.Busy, "x"), 503, "BUSY"},
		{"unknown outcome", wire.Errorf(wire.Timeout, "x"), 504, "TIMEOUT"},
		{"out of time", context.DeadlineExceeded, 504, "TIMEOUT"},
		{"gap", wire.GapError(3+1, 3), 409, "GAP"},
		{"surprise", io.ErrNoProgress, 500, "INTERNAL"},
	} {
		t.Run(c.name, func(t *testing.T) {
			srv, _ := New(Options{Backend: failing{backendtest.New(), c.err}, Clock: fakeClock()})
			w := ask(srv.Handler(), "DELETE", "/v1/topics/a")
			if w.Code != c.status || !strings.Contains(w.Body.String(), `"code":"`+c.code+`"`) {
				t.Fatalf("%d %s", w.Code, w.Body)
			}
			if (w.Code == 503) != (w.Header().Get("Retry-After") != "") {
				t.Fatalf("Retry-After is %q", w.Header().Get("Retry-After"))
			}
			w = ask(srv.Handler(), "GET", "/v1/status")
			if w.Code != 500 || strings.Contains(w.Body.String(), "wedged") || strings.Contains(w.Body.String(), ".go") {
				t.Fatalf("after a panic: %d %s", w.Code, w.Body)
			}
		})
	}
}

// webOf returns the HTTP server of a node that has joined its cluster.
func webOf(s *Server) *Web {
	w := NewWeb(s.backend, s.opts.Guard, s.opts.Logger, MaxConnections)
	w.Join(s)
	return w
}

func TestTheHTTPServerEndsWithItsContext(t *testing.T) {
	srv, _ := New(Options{Backend: backendtest.New(), Clock: fakeClock()})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- webOf(srv).Serve(ctx, ln) }()
	r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+ln.Addr().String()+"/healthz", nil)
	if status, body, _ := do(t, r); status != 200 {
		t.Fatalf("%d %s", status, body)
	}
	cancel()
	if err := <-served; err != nil {
		t.Fatal(err)
	}
	if _, err := net.Dial("tcp", ln.Addr().String()); err == nil {
		t.Fatal("the port is still open")
	}
}

func TestOptionsAreChecked(t *testing.T) {
	for _, o := range []Options{{}, {Backend: backendtest.New()}, {Clock: fakeClock()}, {Backend: backendtest.New(), Clock: fakeClock(), NodeBytes: -1}} {
		if _, err := New(o); err == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
}
