package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

var testRules = access.Rules{
	"billing": {Write: []string{"orders.*"}},
	"reader":  {Read: []string{"orders.*"}},
	"shop":    {Write: []string{"shop"}},
}

// dialing is set while a test opens a connection. All other connections are made by the node's HTTP
// handlers to the node itself, so the test's Guard treats them as local.
var dialing atomic.Bool

// withPermissions runs a test against a server that enforces testRules. The server has the topics
// orders.eu and secret. Each of the two has a consumer group with the same name as the topic. The
// password of every name is "pw".
func withPermissions(t *testing.T, test func(t *testing.T, b *bubble, set func(access.Rules))) {
	list := new(access.List)
	set := func(rules access.Rules) { list.Set(map[string]access.Rules{"": rules}) }
	set(testRules)
	guard := access.New(access.Options{
		List: list, Passwords: func(string) string { return "pw" },
		IsLocal: func(net.Conn) bool { return !dialing.Load() },
	})
	inBubble(t, Options{Guard: guard}, func(t *testing.T, b *bubble) {
		admin := b.logIn(access.Admin)
		for _, name := range []string{"orders.eu", "secret"} {
			admin.expect("PUB "+name+" first", "+ACK")
			topic, _ := b.fake.Topic(name)
			b.fake.ChangeGroup(topics.GroupChange{Name: name, Offsets: []topics.Committed{{Stream: topic.Stream(0)}}}, func(error) {})
		}
		test(t, b, set)
	})
}

type login struct {
	t     *testing.T
	conn  net.Conn
	lines *bufio.Reader
	hello string
}

// logIn opens a connection of the text protocol, and logs in unless name is access.Anyone.
func (b *bubble) logIn(name string) *login {
	synctest.Wait()
	dialing.Store(true)
	defer dialing.Store(false)
	conn, _ := b.tcp.Dial(b.t.Context(), "", "")
	b.t.Cleanup(func() { conn.Close() })
	l := &login{t: b.t, conn: conn, lines: bufio.NewReader(conn)}
	l.hello = l.ask("")
	if name != access.Anyone {
		l.expect("AUTH "+name+" pw", "+OK")
	}
	return l
}

// ask sends a request, unless it is empty, and returns the next line.
func (l *login) ask(request string) string {
	if request != "" {
		go func() { _, _ = io.WriteString(l.conn, request+"\n") }()
	}
	_ = l.conn.SetReadDeadline(time.Now().Add(time.Second))
	line, err := l.lines.ReadString('\n')
	if err != nil {
		return err.Error()
	}
	return line
}

func (l *login) expect(request, prefix string) {
	l.t.Helper()
	if got := l.ask(request); !strings.HasPrefix(got, prefix) {
		l.t.Fatalf("%s: got %q, want %q", request, got, prefix)
	}
}

// names maps each level of permission on the topic orders.eu to a client name that has that level.
var names = map[access.Need]string{
	access.NeedAdmin: access.Admin, access.NeedWrite: "billing", access.NeedRead: "reader", access.NeedAny: "shop", access.NeedNothing: "stranger",
}

// Each verb is tried with each level of permission. When a verb is added, this test fails until the
// verb has an entry both in the map samples below and in needOf.
func TestEveryVerbChecksItsPermission(t *testing.T) {
	samples := map[wire.Verb]struct {
		request string
		need    access.Need
	}{
		wire.Auth: {"AUTH x wrong", access.NeedNothing}, wire.Ping: {"PING", access.NeedNothing},
		wire.Help: {"HELP", access.NeedNothing}, wire.Quit: {"QUIT", access.NeedNothing},
		wire.Info: {"INFO", access.NeedAny}, wire.Time: {"TIME", access.NeedAny}, wire.Unsub: {"UNSUB 1", access.NeedAny},
		wire.Nodes:  {"NODES", access.NeedAny},
		wire.Topics: {"TOPICS orders.eu", access.NeedRead}, wire.Sub: {"SUB *,orders.eu", access.NeedRead},
		wire.History: {"HISTORY orders.eu", access.NeedRead}, wire.Pub: {"PUB orders.eu x", access.NeedWrite},
		wire.Pubn: {"PUBN orders.eu 1\nx", access.NeedWrite}, wire.Producer: {"PRODUCER orders.eu p", access.NeedWrite},
	}
	withPermissions(t, func(t *testing.T, b *bubble, _ func(access.Rules)) {
		for verb := wire.Ping; !strings.HasPrefix(verb.String(), "verb "); verb++ {
			sample, ok := samples[verb]
			if _, listed := needOf[verb]; !ok || !listed {
				t.Fatalf("%v needs a sample and a line in needOf", verb)
			}
			for has, name := range names {
				answer := b.logIn(name).ask(sample.request)
				if denied := strings.HasPrefix(answer, "-ERR DENIED "); denied != (has > sample.need) {
					t.Errorf("%s: %s: %s", name, sample.request, answer)
				}
			}
			if sample.need != access.NeedNothing {
				b.logIn(access.Anyone).expect(sample.request, "-ERR AUTH a password is required")
			}
		}
		billing := b.logIn("billing")
		billing.expect("PUBN orders.eu/0 0 restore=5,1795341600000000,0,1\n", "-ERR DENIED only admin may restore messages")
		billing.expect("AUTH shop pw", "-ERR SYNTAX already logged in as billing")
	})
}

func TestPatternsSelectOnlyReadableTopics(t *testing.T) {
	withPermissions(t, func(t *testing.T, b *bubble, _ func(access.Rules)) {
		reader, admin := b.logIn("reader"), b.logIn(access.Admin)
		reader.expect("TOPICS", "TOPIC orders.eu")
		reader.expect("", "+END n=1")
		reader.expect("SUB > s from=earliest", "+SUB s")
		reader.expect("", "MSG orders.eu ")
		reader.expect("", "first")
		for _, name := range []string{"secret", "secret.new", "orders.new"} {
			admin.expect("PUB "+name+" x", "+ACK")
			synctest.Wait()
		}
		reader.expect("", "MSG orders.new ")
	})
}

func TestALostPermissionEndsConnectionsAndStreams(t *testing.T) {
	withPermissions(t, func(t *testing.T, b *bubble, set func(access.Rules)) {
		reader, billing, shop := b.logIn("reader"), b.logIn("billing"), b.logIn("shop")
		reader.expect("SUB orders.eu s", "+SUB s")
		stream := b.as("reader", "GET /topics/orders.eu/stream")
		defer stream.Body.Close()
		set(access.Rules{"billing": {Read: []string{"orders.*"}}, "shop": {Write: []string{"shop*"}}})
		b.logIn(access.Admin).expect("PUB orders.eu later", "+ACK")
		reader.expect("", "-ERR DENIED reader has no permissions")
		reader.expect("", "EOF")
		billing.expect("", "-ERR BUSY the permissions in spec.access have changed: reconnect")
		shop.expect("PUB shopping x", "+ACK")
		if events, _ := io.ReadAll(stream.Body); !strings.Contains(string(events), `"code":"DENIED"`) || strings.Contains(string(events), "later") {
			t.Errorf("the stream has %s", events)
		}
	})
}

func TestAnyoneNeedsNoPassword(t *testing.T) {
	withPermissions(t, func(t *testing.T, b *bubble, set func(access.Rules)) {
		set(access.Rules{access.Anyone: {Read: []string{"orders.*"}}})
		anyone := b.logIn(access.Anyone)
		if !strings.HasSuffix(anyone.hello, " auth=optional\n") {
			t.Error(anyone.hello)
		}
		anyone.expect("PUB orders.eu x", "-ERR AUTH a password is required: anyone has no write permission")
		anyone.expect("SUB orders.eu s", "+SUB s")
		b.logIn("stranger").expect("SUB orders.eu s", "+SUB s")
		for request, want := range map[string]int{"GET /topics/orders.eu/messages": 200, "POST /topics/orders.eu/messages": 401, "POST /v1/drain": 401} {
			if status, body := b.answerTo(access.Anyone, request); status != want {
				t.Errorf("%s: %d %s", request, status, body)
			}
		}
		set(nil)
		anyone.expect("", "-ERR AUTH ")
	})
}

// as sends an HTTP request such as "GET /topics", logged in under the given name.
func (b *bubble) as(name, request string) *http.Response {
	b.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	var body io.Reader
	if method == http.MethodPut || method == http.MethodPost && strings.HasSuffix(path, "/messages") {
		body = strings.NewReader("{}")
	}
	r, _ := http.NewRequestWithContext(b.t.Context(), method, "http://localhost"+path, body)
	r.Header.Set("X-Forwarded-For", "192.0.2.1")
	if name != access.Anyone {
		r.SetBasicAuth(name, "pw")
	}
	resp, err := b.http.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	return resp
}

// answerTo is like bubble.as, but returns the status and, except for a stream, the body.
func (b *bubble) answerTo(name, request string) (status int, body string) {
	b.t.Helper()
	resp := b.as(name, request)
	defer resp.Body.Close()
	if strings.HasSuffix(request, "/stream") {
		return resp.StatusCode, ""
	}
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

// Each HTTP route must require the permission that this test lists for it. A route that is not
// listed must require admin.
func TestEveryPathChecksItsPermission(t *testing.T) {
	want := map[string]access.Need{}
	for need, routes := range map[access.Need][]string{
		access.NeedNothing: {"GET /healthz", "GET /readyz", "GET /metrics", "* /", "* /topics/{topic}", "* /topics/{topic}/{rest...}"},
		access.NeedAny:     {"GET /topics", "GET /v1/topics", "GET /v1/status", "GET /v1/level", "GET /v1/layout", "GET /v1/elections", "GET /v1/groups", "GET /v1/groups/{group}"},
		access.NeedRead: {"GET /v1/topics/{topic}", "GET /topics/{topic}/messages", "GET /topics/{topic}/{partition}/messages",
			"GET /topics/{topic}/stream", "GET /topics/{topic}/{partition}/stream"},
		access.NeedWrite: {"PUT /v1/topics/{topic}", "POST /topics/{topic}/messages", "POST /topics/{topic}/{partition}/messages"},
	} {
		for _, route := range routes {
			want[route] = need
		}
	}
	example := strings.NewReplacer("* ", "GET ", "PUT /v1/topics/{topic}", "PUT /v1/topics/orders.eu?create=true",
		"{topic}", "orders.eu", "{partition}", "0", "{group}", "missing", "{rest...}", "x")
	withPermissions(t, func(t *testing.T, b *bubble, _ func(access.Rules)) {
		for route, need := range b.s.routes().Needs() {
			if need != want[route] {
				t.Errorf("%s needs %v, want %v", route, need, want[route])
			}
			for has, name := range names {
				if has == access.NeedAdmin || route == "* /" {
					continue
				}
				status, body := b.answerTo(name, example.Replace(route))
				if denied := status == http.StatusForbidden; denied != (has > need) || strings.Contains(body, "secret") && route != "GET /metrics" {
					t.Errorf("%s: %s: %d %s", name, route, status, body)
				}
			}
		}
		for request, want := range map[string]int{
			"PUT /v1/topics/orders.eu": 403, "PUT /v1/topics/orders.us?create=true": 201,
			"GET /v1/groups/secret": 403, "GET /v1/groups/orders.eu": 200,
		} {
			if status, body := b.answerTo("billing", request); status != want {
				t.Errorf("%s: %d %s", request, status, body)
			}
		}
	})
}
