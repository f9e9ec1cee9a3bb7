package server

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/gateway"
	"github.com/wiber/wiber/topics/web/webtest"
	"github.com/wiber/wiber/topics/wire"
)

// door is a test fixture: a Server with a fake backend, which serves HTTP at url.
type door struct {
	t    *testing.T
	fake *backendtest.Fake
	url  string
	http *http.Client // nil means http.DefaultClient
	end  context.CancelFunc
	done chan error
}

func newDoor(t *testing.T) *door {
	t.Helper()
	d := &door{t: t, fake: backendtest.New(), done: make(chan error, 1)}
	s, err := New(Options{Backend: d.fake, Clock: timesvc.NewSystem(timesvc.Skew{}), DrainTimeout: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	d.end = cancel
	go func() { d.done <- s.ServeTCP(ctx, ln) }()
	web := httptest.NewServer(s.Handler())
	t.Cleanup(func() {
		cancel()
		select {
		case err := <-d.done:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(20 * time.Second):
			t.Error("the node does not end")
		}
		web.Close()
	})
	d.url = web.URL
	return d
}

// doorInBubble runs a test of timeouts in a synctest bubble, where a stalled machine causes none.
func doorInBubble(t *testing.T, test func(t *testing.T, d *door)) {
	t.Helper()
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		test(t, &door{t: t, fake: b.fake, url: "http://localhost", http: b.http})
	})
}

// ask sends a request, and returns the status, body and header of the response. kind is the
// request's Content-Type, and header has further header names and values in pairs.
func (d *door) ask(method, path, kind, body string, header ...string) (int, string, http.Header) {
	d.t.Helper()
	r, err := http.NewRequestWithContext(d.t.Context(), method, d.url+path, strings.NewReader(body))
	if err != nil {
		d.t.Fatal(err)
	}
	if kind != "" {
		r.Header.Set("Content-Type", kind)
	}
	for i := 0; i < len(header); i += 2 {
		if header[i] == "Host" {
			r.Host = header[i+1]
		}
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := cmp.Or(d.http, http.DefaultClient).Do(r)
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		d.t.Fatal(err)
	}
	return resp.StatusCode, strings.TrimSpace(string(b)), resp.Header
}

// code returns the error code of a response.
func code(body string) string {
	var e struct {
		Error struct{ Code, Message string }
	}
	_ = json.Unmarshal([]byte(body), &e)
	return e.Error.Code
}

type answerOfHistory struct {
	Messages []map[string]any
	Next     *uint64
	AsOf     uint64
}

func (d *door) history(path string) answerOfHistory {
	d.t.Helper()
	status, body, _ := d.ask("GET", path, "", "")
	var a answerOfHistory
	if err := json.Unmarshal([]byte(body), &a); status != 200 || err != nil {
		d.t.Fatalf("GET %s: %d %s (%v)", path, status, body, err)
	}
	return a
}

func values(a answerOfHistory) (v []string) {
	for _, m := range a.Messages {
		v = append(v, fmt.Sprint(m["value"]))
	}
	return v
}

// A message that is published over HTTP has a receipt, and can be read with all its fields.
func TestPublishAndReadOverHTTP(t *testing.T) {
	d := newDoor(t)
	status, body, _ := d.ask("POST", "/topics/orders/messages?key=k1&id=i1", "text/plain", "raw \x00 bytes")
	var receipt map[string]any
	if err := json.Unmarshal([]byte(body), &receipt); status != 200 || err != nil {
		t.Fatal(status, body)
	}
	for _, field := range []string{"topic", "partition", "offset", "ts", "eps", "lamport", "term", "index", "synced", "duplicate"} {
		if _, ok := receipt[field]; !ok {
			t.Errorf("the receipt %s has no %s", body, field)
		}
	}
	status, body, _ = d.ask("POST", "/topics/orders/messages", gateway.MessageType+"; charset=utf-8", `{"value":"zwei","key":"k2","headers":{"b":"2","a":"1"}}`)
	if status != 200 || !strings.Contains(body, `"offset":1,`) {
		t.Fatal(status, body)
	}
	status, body, _ = d.ask("POST", "/topics/orders/messages", gateway.MessageType, `{"valueBase64":"/w=="}`)
	if status != 200 {
		t.Fatal(status, body)
	}
	status, body, _ = d.ask("POST", "/topics/orders/messages?id=i1&key=k1", "", "raw \x00 bytes")
	if status != 200 || !strings.Contains(body, `"offset":0,`) || !strings.Contains(body, `"duplicate":true`) {
		t.Errorf("the same id again: %d %s", status, body)
	}

	a := d.history("/topics/orders/messages")
	if len(a.Messages) != 3 || a.Next == nil || *a.Next != 3 || a.AsOf == 0 {
		t.Fatalf("%+v", a)
	}
	if m := a.Messages[0]; m["value"] != "raw \x00 bytes" || m["key"] != "k1" || m["id"] != "i1" {
		t.Errorf("message 0: %v", m)
	}
	if m := a.Messages[1]; m["value"] != "zwei" || m["key"] != "k2" || fmt.Sprint(m["headers"]) != "map[a:1 b:2]" {
		t.Errorf("message 1: %v", m)
	}
	if m := a.Messages[2]; m["valueBase64"] != "/w==" || m["value"] != nil {
		t.Errorf("message 2: %v", m)
	}
}

// A compressed body is stored uncompressed. Its uncompressed size must not exceed the limit.
func TestCompressedBodiesOverHTTP(t *testing.T) {
	d := newDoor(t)
	pack := func(text string) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, _ = io.WriteString(w, text)
		_ = w.Close()
		return b.String()
	}
	long := strings.Repeat("long ", 100_000)
	whole := pack("whole")
	for _, c := range []struct {
		kind, body string
		status     int
		code       string
	}{
		{"", pack("text"), 200, ""},
		{"application/json", pack("{}"), 200, ""},
		{gateway.MessageType, pack(`{"value":"v"}`), 200, ""},
		{"", pack(long), 200, ""},
		{"", pack("two ") + pack("parts"), 200, ""},
		{"", pack(""), 200, ""},
		{"", pack(strings.Repeat("\x00", 64<<20)), 413, "TOO_LARGE"},
		{"", whole + "x", 400, "SYNTAX"},
		{"", whole[:len(whole)-1], 400, "SYNTAX"},
		{"", whole[:len(whole)-8] + "\x00" + whole[len(whole)-7:], 400, "SYNTAX"},
		{"", "", 400, "SYNTAX"},
		{"", "not compressed", 400, "SYNTAX"},
	} {
		if status, body, _ := d.ask("POST", "/topics/t/messages", c.kind, c.body, "Content-Encoding", "gzip"); status != c.status || code(body) != c.code {
			t.Errorf("%.20q: %d %s, want %d %s", c.body, status, body, c.status, c.code)
		}
	}
	if got := values(d.history("/topics/t/messages")); !slices.Equal(got, []string{"text", "{}", "v", long, "two parts", ""}) {
		t.Errorf("%.80q", got)
	}
}

// A request with "Content-Length: 0" publishes an empty message. A request without a Content-Length
// has no body at all, and is refused.
func TestARequestWithoutABodyPublishesNothing(t *testing.T) {
	d := newDoor(t)
	for head, want := range map[string]string{"": "400", "Content-Length: 0\r\n": "200"} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(d.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "POST /topics/t/messages HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n%s\r\n", head)
		if answer, err := io.ReadAll(conn); err != nil || !strings.HasPrefix(string(answer), "HTTP/1.1 "+want) {
			t.Errorf("%q: %v %s", head, err, answer)
		}
	}
	if got := values(d.history("/topics/t/messages")); !slices.Equal(got, []string{""}) {
		t.Errorf("%q", got)
	}
}

// A history is read page by page, in both directions.
func TestPagesOfAHistory(t *testing.T) {
	d := newDoor(t)
	for i := range 25 {
		if status, body, _ := d.ask("POST", "/topics/t/messages", "", fmt.Sprint(i)); status != 200 {
			t.Fatal(status, body)
		}
	}
	var got []string
	for from, pages := uint64(0), 0; ; pages++ {
		a := d.history(fmt.Sprintf("/topics/t/messages?limit=10&from=%d", from))
		if len(a.Messages) == 0 {
			if pages != 3 {
				t.Errorf("%d pages", pages)
			}
			break
		}
		got = append(got, values(a)...)
		from = *a.Next
	}
	for i, v := range got {
		if v != fmt.Sprint(i) || len(got) != 25 {
			t.Fatalf("message %d of %d is %s", i, len(got), v)
		}
	}
	if a := d.history("/topics/t/messages?reverse=true&limit=2"); !slices.Equal(values(a), []string{"24", "23"}) || *a.Next != 23 {
		t.Errorf("newest first: %v, next %d", values(a), *a.Next)
	}
	if a := d.history("/topics/t/messages?last=3&read=local"); !slices.Equal(values(a), []string{"22", "23", "24"}) {
		t.Errorf("the last three: %v", values(a))
	}
	if a := d.history("/topics/t/messages?last=50000&limit=2"); !slices.Equal(values(a), []string{"0", "1"}) || *a.Next != 2 {
		t.Errorf("two of the last 50000: %v, next %d", values(a), *a.Next)
	}
	if a := d.history("/topics/t/messages?last=20&limit=3&reverse=true"); !slices.Equal(values(a), []string{"24", "23", "22"}) {
		t.Errorf("three of the last 20, newest first: %v", values(a))
	}
	if a := d.history("/topics/t/messages?from=3&until=5&read=session"); !slices.Equal(values(a), []string{"3", "4"}) {
		t.Errorf("a range: %v", values(a))
	}
	if a := d.history("/topics/t/0/messages?last=1"); !slices.Equal(values(a), []string{"24"}) {
		t.Errorf("of partition 0: %v", values(a))
	}
	if a := d.history("/topics/t%2F0/messages?last=1"); !slices.Equal(values(a), []string{"24"}) {
		t.Errorf("of partition 0, escaped: %v", values(a))
	}
}

// A response has at most 1,000 messages by default, even if the parameter last= asks for more.
func TestTheLimitAppliesToLast(t *testing.T) {
	d := newDoor(t)
	if _, err := d.fake.EnsureTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	for i := range 1200 {
		d.fake.Append("t", 0, batch.AppendRecord(nil, &batch.Record{Value: fmt.Append(nil, i)}))
	}
	if a := d.history("/topics/t/messages?last=1100"); len(a.Messages) != 1000 || values(a)[0] != "100" || *a.Next != 1100 {
		t.Errorf("%d messages, next %d", len(a.Messages), *a.Next)
	}
}

// A refused request returns a protocol error code and the matching HTTP status, and writes nothing.
func TestRefusalsOverHTTP(t *testing.T) {
	d := newDoor(t)
	if status, body, _ := d.ask("POST", "/topics/t/messages", "", "one"); status != 200 {
		t.Fatal(status, body)
	}
	const object = gateway.MessageType
	for _, c := range []struct {
		method, path, kind, body string
		status                   int
		code                     string
	}{
		{"POST", "/topics/a%20b/messages", "", "x", 400, "BAD_TOPIC"},
		{"POST", "/topics/t/x/messages", "", "x", 400, "RANGE"},
		{"POST", "/topics/t/9/messages", "", "x", 400, "RANGE"},
		{"POST", "/topics/t/messages?partition=-1", "", "x", 400, "RANGE"},
		{"POST", "/topics/t/0/messages?partition=1", "", "x", 400, "SYNTAX"},
		{"POST", "/topics/t/messages?timeout=never", "", "x", 400, "SYNTAX"},
		{"POST", "/topics/t/messages?kee=k", "", "x", 400, "SYNTAX"},
		{"POST", "/topics/t/messages?key=a&key=b", "", "x", 400, "SYNTAX"},
		{"POST", "/topics/t/messages?key=a", object, `{"value":"v","key":"b"}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"valu":"v"}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"Value":"v"}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"valueBase64":7}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"value":null}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `null`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"value":"v","valueBase64":"dg=="}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"valueBase64":"!"}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"value":"v","headers":{"a":[1]}}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"value":"v"} {}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, "{\"value\":\"\xff\"}", 400, "SYNTAX"},
		{"POST", "/topics/t/messages", "", strings.Repeat("x", 2<<20), 413, "TOO_LARGE"},
		{"GET", "/topics/none/messages", "", "", 404, "NO_TOPIC"},
		{"GET", "/topics/t/messages?from=99", "", "", 400, "RANGE"},
		{"GET", "/topics/t/messages?from=yesterday", "", "", 400, "SYNTAX"},
		{"GET", "/topics/t/messages?limit=0", "", "", 400, "SYNTAX"},
		{"GET", "/topics/t/messages?limit=10001", "", "", 400, "SYNTAX"},
		{"GET", "/topics/t/messages?reverse=perhaps", "", "", 400, "SYNTAX"},
		{"GET", "/topics/t/messages?read=psychic", "", "", 400, "SYNTAX"},
		{"POST", "/topics/t/messages?id=", "", "x", 400, "SYNTAX"},
		{"POST", "/topics/t/messages", object, `{"value":"v","id":""}`, 400, "SYNTAX"},
		{"POST", "/topics/t/messages?value=v", "", "", 400, "SYNTAX"},
		{"GET", "/topics/t/messages", "", "limit=1", 400, "SYNTAX"},
		{"POST", "/v1/drain", "", "reason=update", 400, "SYNTAX"},
		{"DELETE", "/v1/topics/t", "", "allow-data-loss=true", 400, "SYNTAX"},
		{"PUT", "/topics/t/messages", "", "", 405, "METHOD_NOT_ALLOWED"},
		{"GET", "/topics/t/stream?since=1", "", "", 400, "SYNTAX"},
		{"GET", "/topics/t", "", "", 404, "NOT_FOUND"},
	} {
		status, body, header := d.ask(c.method, c.path, c.kind, c.body)
		if status != c.status || code(body) != c.code {
			t.Errorf("%s %s %.40q: %d %s, want %d %s", c.method, c.path, c.body, status, body, c.status, c.code)
		}
		if header.Get("Content-Type") != "application/json" {
			t.Errorf("%s %s answers %s", c.method, c.path, header.Get("Content-Type"))
		}
	}
	if a := d.history("/topics/t/messages"); len(a.Messages) != 1 {
		t.Errorf("a refusal was written: %v", a)
	}
	for _, header := range [][]string{{"Origin", "http://evil.example"}, {"Host", "evil.example"}} {
		if status, body, _ := d.ask("POST", "/topics/t/messages", "", "x", header...); status != 403 {
			t.Errorf("%v: %d %s", header, status, body)
		}
		if status, body, _ := d.ask("GET", "/topics/t/stream", "", "", append(header, "Connection", "Upgrade", "Upgrade", "websocket")...); status != 403 {
			t.Errorf("stream, %v: %d %s", header, status, body)
		}
	}
}

// A publish that finds no leader before its timeout gets NO_QUORUM, which means that it was not
// written. If a leader may have accepted the publish, it gets TIMEOUT, which means that the outcome
// is unknown. A read that cannot reach a majority gets NO_QUORUM.
func TestTimeoutsOverHTTP(t *testing.T) {
	t.Parallel()
	doorInBubble(t, func(t *testing.T, d *door) {
		d.fake.OnEnsure(func(context.Context, string) error { return wire.Errorf(wire.NoQuorum, "no leader") })
		status, body, header := d.ask("POST", "/topics/t/messages?timeout=300ms", "", "x")
		if status != 503 || code(body) != "NO_QUORUM" || header.Get("Retry-After") == "" {
			t.Errorf("no leader: %d %s", status, body)
		}
		d.fake.OnEnsure(nil)
		if status, body, _ := d.ask("POST", "/topics/t/messages", "", "x"); status != 200 {
			t.Fatal(status, body)
		}
		d.fake.Hold()
		if status, body, _ := d.ask("POST", "/topics/t/messages?timeout=300ms", "", "x"); status != 504 || code(body) != "TIMEOUT" {
			t.Errorf("unknown outcome: %d %s", status, body)
		}
		d.fake.Release()
		d.fake.OnBarrier(func(context.Context, wire.Consistency, []backend.MinIndex) error {
			return wire.Errorf(wire.NoQuorum, "no majority")
		})
		if status, body, _ := d.ask("GET", "/topics/t/messages", "", ""); status != 503 || code(body) != "NO_QUORUM" {
			t.Errorf("a read without a majority: %d %s", status, body)
		}
	})
}

func (d *door) dial(path string) *websocket.Conn {
	d.t.Helper()
	u, _ := url.Parse(d.url)
	ws, resp, err := websocket.DefaultDialer.DialContext(d.t.Context(), "ws://"+u.Host+path, nil)
	if err != nil {
		d.t.Fatal(err)
	}
	resp.Body.Close()
	d.t.Cleanup(func() { ws.Close() })
	_ = ws.SetReadDeadline(time.Now().Add(30 * time.Second))
	return ws
}

// A WebSocket stream delivers both existing and new messages. If it cannot continue, it ends with
// an error. When the node drains, the stream is closed with the WebSocket code "going away".
func TestStreamsOverWebSocket(t *testing.T) {
	d := newDoor(t)
	publish := func(v string) {
		t.Helper()
		if status, body, _ := d.ask("POST", "/topics/t/messages", "", v); status != 200 {
			t.Fatal(status, body)
		}
	}
	publish("0")
	publish("1")
	ws := d.dial("/topics/t/stream?from=earliest")
	for i := range 5 {
		if i >= 2 {
			publish(fmt.Sprint(i))
		}
		kind, frame, err := ws.ReadMessage()
		var m struct {
			Offset uint64
			Value  string
		}
		if err == nil {
			err = json.Unmarshal(frame, &m)
		}
		if err != nil || kind != websocket.TextMessage || m.Offset != uint64(i) || m.Value != fmt.Sprint(i) {
			t.Fatalf("frame %d: %s, %v", i, frame, err)
		}
	}

	talks := d.dial("/topics/t/stream")
	if err := talks.WriteMessage(websocket.TextMessage, []byte("publish this")); err != nil {
		t.Fatal(err)
	}
	if _, _, err := talks.ReadMessage(); !websocket.IsCloseError(err, websocket.CloseUnsupportedData) || !strings.Contains(err.Error(), "publish with POST") {
		t.Errorf("a client that sends messages: %v", err)
	}

	lost := d.dial("/topics/t/stream?from=99")
	_, frame, err := lost.ReadMessage()
	if err != nil || code(string(frame)) != "RANGE" {
		t.Fatalf("from the future: %s, %v", frame, err)
	}
	if _, _, err := lost.ReadMessage(); !websocket.IsCloseError(err, websocket.ClosePolicyViolation) {
		t.Errorf("then: %v", err)
	}

	d.end()
	if _, frame, err := ws.ReadMessage(); !websocket.IsCloseError(err, websocket.CloseGoingAway) {
		t.Errorf("when the node drained, the stream ended with %v %s", err, frame)
	}
}

// Because of JSON escapes, a WebSocket frame can be six times as large as the message in it. A
// client that rejects such a large frame can ask for truncated values, or skip the message by
// resuming at the next offset.
func TestAStreamWithALargeMessage(t *testing.T) {
	d := newDoor(t)
	for _, v := range []string{"first", strings.Repeat("\x01", 10_000), "last"} {
		if status, body, _ := d.ask("POST", "/topics/t/messages", "", v); status != 200 {
			t.Fatal(status, body)
		}
	}
	read := func(query string) (got string) {
		ws := d.dial("/topics/t/stream?" + query)
		ws.SetReadLimit(50_000)
		for !strings.HasSuffix(got, "last ") {
			_, frame, err := ws.ReadMessage()
			if err != nil {
				return got + err.Error()
			}
			var m struct {
				Offset, Size int
				Value        string
			}
			if err := json.Unmarshal(frame, &m); err != nil {
				t.Fatal(err)
			}
			got += fmt.Sprintf("%d:%d:%s ", m.Offset, m.Size, m.Value)
		}
		return got
	}
	for query, want := range map[string]string{
		"from=0":            "0:0:first " + websocket.ErrReadLimit.Error(),
		"from=2":            "2:0:last ",
		"from=0&maxvalue=5": "0:0:first 1:10000:\x01\x01\x01\x01\x01 2:0:last ",
	} {
		if got := read(query); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
}

// bubble is a node in a synctest bubble, with connections in memory.
type bubble struct {
	t    *testing.T
	s    *Server
	fake *backendtest.Fake
	tcp  *webtest.Listener
	web  *webtest.Listener
	http *http.Client
	end  func() // stops the node
}

// inBubble runs a test against a node in a synctest bubble. The test fails if the node does not
// stop afterwards.
func inBubble(t *testing.T, o Options, test func(t *testing.T, b *bubble)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &bubble{t: t, fake: backendtest.New(), tcp: webtest.NewListener(), web: webtest.NewListener()}
		o.Backend, o.Clock = b.fake, timesvc.NewSystem(timesvc.Skew{})
		var err error
		if b.s, err = New(o); err != nil {
			t.Fatal(err)
		}
		b.http = &http.Client{Transport: &http.Transport{DialContext: b.web.Dial, DisableKeepAlives: true}}
		ctx, end := context.WithCancel(t.Context())
		b.end = end
		var wg sync.WaitGroup
		web := webOf(b.s)
		hard, cut := context.WithCancel(context.WithoutCancel(ctx))
		wg.Go(func() { _ = b.s.ServeTCP(ctx, b.tcp); cut() })
		wg.Go(func() { _ = web.Serve(hard, b.web) })
		defer func() { <-time.After(time.Second) }() // net/http waits before it closes a connection with unread data
		defer wg.Wait()
		defer end()
		test(t, b)
	})
}

func (b *bubble) publish(path, value string) (status int, body string) {
	b.t.Helper()
	resp, err := b.http.Post("http://localhost"+path, "text/plain", strings.NewReader(value))
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// A publish can have a timeout that is longer than the default of ten seconds.
func TestALongTimeoutOverHTTP(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		for _, path := range []string{"/topics/t/messages?timeout=30s", "/topics/t/messages?timeout=30s&id=a"} {
			if status, body := b.publish("/topics/t/messages", "before"); status != 200 {
				t.Fatal(body)
			}
			b.fake.Hold()
			time.AfterFunc(29*time.Second, b.fake.Release)
			begin := time.Now()
			status, body := b.publish(path, "slow")
			if d := time.Since(begin).Round(time.Second); status != 200 || strings.Contains(body, `"duplicate":true`) || d != 29*time.Second {
				t.Errorf("%s: after %v %d %s", path, d, status, body)
			}
		}
	})
}

// Clients that do not read long responses are disconnected after ten seconds, and delay the node's
// shutdown by at most one second.
func TestClientsThatDoNotReadAreDisconnected(t *testing.T) {
	for _, path := range []string{"/topics/t/messages", "/topics", "/v1/topics"} {
		t.Run(path, func(t *testing.T) { stuckReaders(t, path) })
	}
}

func stuckReaders(t *testing.T, path string) {
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		for i := range 3000 {
			if _, err := b.fake.EnsureTopic(t.Context(), fmt.Sprint("topic-", i)); err != nil {
				t.Fatal(err)
			}
		}
		for range 50 {
			if status, body := b.publish("/topics/t/messages", strings.Repeat("x", 10_000)); status != 200 {
				t.Fatal(body)
			}
		}
		stuck := func() (ended func() bool) {
			conn, _ := b.web.Dial(t.Context(), "", "")
			if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			return func() bool {
				synctest.Wait()
				_ = conn.SetReadDeadline(time.Now().Add(-time.Second)) // poll without blocking
				_, err := conn.Read(make([]byte, 1))
				_ = conn.SetReadDeadline(time.Time{})
				return errors.Is(err, io.EOF)
			}
		}
		ended := stuck()
		time.Sleep(9 * time.Second)
		if ended() {
			t.Error("it was disconnected immediately")
		}
		time.Sleep(2 * time.Second)
		if !ended() {
			t.Error("it holds its place after 11 s")
		}

		ended = stuck()
		b.end()
		time.Sleep(1100 * time.Millisecond)
		if !ended() {
			t.Error("it holds up the node's end")
		}
	})
}

// A stream whose client does not read does not delay the node's shutdown.
func TestAStuckStreamDoesNotDelayShutdown(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		dialer := websocket.Dialer{NetDialContext: b.web.Dial}
		ws, _, err := dialer.DialContext(t.Context(), "ws://localhost/topics/t/stream", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer ws.Close()
		if status, body := b.publish("/topics/t/messages", "without subscribers"); status != 200 {
			t.Fatal(body)
		}
		synctest.Wait()
		b.end()
		time.Sleep(2100 * time.Millisecond) // one timeout for the message and one for the close frame
		synctest.Wait()
		if n := b.s.streams.Len(); n != 0 {
			t.Errorf("%d streams are open", n)
		}
	})
}

// begin sends a publish with a body of the given length, but holds back the body's last byte.
// answer waits until the server closes the connection, and returns the response. leave disconnects.
func (b *bubble) begin(length int) (answer func() string, leave func()) {
	b.t.Helper()
	conn, _ := b.web.Dial(b.t.Context(), "", "")
	var received bytes.Buffer
	done := make(chan struct{})
	go func() { defer close(done); _, _ = io.Copy(&received, conn) }()
	go func() {
		fmt.Fprintf(conn, "POST /topics/t/messages HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", length)
		_, _ = conn.Write(make([]byte, length-1))
	}()
	return func() string { <-done; return received.String() }, func() { conn.Close() }
}

// Bodies that are still arriving may use at most half of the memory that the node has for requests.
// A body that exceeds the maximum message size is refused without being read.
func TestIncompleteBodiesAreLimited(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		for range 40 {
			answer, _ := b.begin(25_000_000)
			if got := answer(); !strings.Contains(got, " 413 ") || !strings.Contains(got, "at most 1048576 bytes") {
				t.Fatalf("25 MB: %s", got)
			}
		}
		if used := b.s.bytes.InUse(); used != 0 {
			t.Errorf("%d bytes are in use after a refused request", used)
		}
		var all []func()
		for range 40 {
			_, leave := b.begin(1 << 20)
			all = append(all, leave)
		}
		synctest.Wait()
		if used := b.s.bytes.InUse(); used != 32<<20 {
			t.Errorf("%d bytes are in use for 40 bodies of 1 MiB, want 32 MiB", used)
		}
		if status, body := b.publish("/topics/t/messages?timeout=2s", "hello"); status != 200 {
			t.Errorf("one more request, which replaces a slow one: %d %s", status, body)
		}
		for _, leave := range all {
			leave()
		}
		synctest.Wait()
		if used := b.s.bytes.InUse(); used != 0 {
			t.Errorf("%d bytes are in use for disconnected clients", used)
		}
		if status, body := b.publish("/topics/t/messages", "hello"); status != 200 {
			t.Errorf("after them: %d %s", status, body)
		}
	})
}

// Many clients read the response only after they have sent the whole body. If the message is too
// large, such a client must still get the error TOO_LARGE, not a broken connection.
func TestAnErrorForATooLargeBodyArrives(t *testing.T) {
	d := newDoor(t)
	for _, size := range []int{2 << 20, 20 << 20} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(d.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "POST /topics/t/messages HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: %d\r\n\r\n", size)
		if _, err := conn.Write(make([]byte, size)); err != nil {
			t.Errorf("%d bytes: %v", size, err)
		}
		if answer, err := io.ReadAll(conn); err != nil || !strings.Contains(string(answer), `"TOO_LARGE"`) {
			t.Errorf("%d bytes: %s, %v", size, answer, err)
		}
	}
}

// If the node refuses a request before its body has arrived, curl -F stops sending and waits for
// the end of the response, while the node waits for the rest of the body. The response needs a
// Content-Length, so that curl can tell where it ends and neither side has to time out.
func TestRefusalIsSentBeforeTheBodyEnds(t *testing.T) {
	d := newDoor(t)
	conn, err := net.Dial("tcp", strings.TrimPrefix(d.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "POST /topics/t/messages HTTP/1.1\r\nHost: localhost\r\nContent-Type: multipart/form-data; boundary=x\r\nContent-Length: 100\r\n\r\n")
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	if answer.StatusCode != http.StatusUnsupportedMediaType || answer.ContentLength <= 0 {
		t.Errorf("%s with %d bytes: the client does not know where it ends", answer.Status, answer.ContentLength)
	}
}

// As soon as a topic with a larger maximum message size exists, HTTP accepts messages of that size.
func TestALargerMaximumAppliesImmediately(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		if status, body := b.publish("/topics/t/messages", "small"); status != 200 {
			t.Fatal(body)
		}
		b.fake.Max = 4 << 20
		if status, body := b.publish("/topics/large/messages", strings.Repeat("x", 3<<20)); status != 200 {
			t.Errorf("%d %s", status, body)
		}
		if status, body := b.publish("/topics/t/messages", strings.Repeat("x", 3<<20)); status != 413 || !strings.Contains(body, "a message of t has at most 1048576 bytes") {
			t.Errorf("%d %s", status, body)
		}
	})
}

// A client that does not read its stream is disconnected, so that it no longer counts towards the
// limit on streams. It does not delay publishes or other streams of the topic.
func TestAStreamClientThatDoesNotReadIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := New(Options{Backend: backendtest.New(), Clock: timesvc.NewSystem(timesvc.Skew{})})
		if err != nil {
			t.Fatal(err)
		}
		s.inside.gateway = gateway.New(gateway.Options{
			Streams: s.streams, Uploads: s.uploads, MaxStreams: 2,
			Client: func(*http.Request) (*client.Client, func(), error) { return s.inside.client, func() {}, nil },
		})
		ctx, end := context.WithCancel(t.Context())
		tcp, doors := webtest.NewListener(), webtest.NewListener()
		web := &http.Server{Handler: s.Handler()}
		var wg sync.WaitGroup
		wg.Go(func() { _ = s.ServeTCP(ctx, tcp) })
		wg.Go(func() { _ = web.Serve(doors) })
		defer wg.Wait()
		defer web.Close()
		defer end()

		asker := &http.Client{Transport: &http.Transport{DialContext: doors.Dial, DisableKeepAlives: true}}
		publish := func(value string) {
			t.Helper()
			resp, err := asker.Post("http://localhost/topics/t/messages", "text/plain", strings.NewReader(value))
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != 200 {
				t.Fatal(resp.Status, err)
			}
		}
		dialer := websocket.Dialer{NetDialContext: doors.Dial}
		open := func() (*websocket.Conn, *http.Response, error) {
			return dialer.DialContext(t.Context(), "ws://localhost/topics/t/stream", nil)
		}
		stuck, _, err := open()
		if err != nil {
			t.Fatal(err)
		}
		other, _, err := open()
		if err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		for i := range 100 {
			publish(fmt.Sprint(i))
			if _, frame, err := other.ReadMessage(); err != nil || !strings.Contains(string(frame), fmt.Sprintf(`"value":"%d"`, i)) {
				t.Fatalf("message %d: %s, %v", i, frame, err)
			}
		}
		if d := time.Since(begin); d >= 10*time.Second {
			t.Errorf("the other clients were delayed for %v", d)
		}
		if _, resp, err := open(); err == nil || resp == nil || resp.StatusCode != http.StatusServiceUnavailable {
			t.Fatalf("a third stream: %v, %v", resp, err)
		}
		time.Sleep(10*time.Second - time.Since(begin))
		synctest.Wait()
		third, _, err := open()
		if err != nil {
			t.Fatalf("the place is not free: %v", err)
		}
		publish("the end")
		for _, ws := range []*websocket.Conn{other, third} {
			if _, frame, err := ws.ReadMessage(); err != nil || !strings.Contains(string(frame), "the end") {
				t.Errorf("%s, %v", frame, err)
			}
			ws.Close()
		}
		if _, frame, err := stuck.ReadMessage(); err == nil {
			t.Errorf("the disconnected client received %s", frame)
		}
	})
}

// If an error occurs while a history is sent, the server breaks the connection, so that the
// response does not look complete.
func TestAnIncompleteHistoryBreaksTheConnection(t *testing.T) {
	t.Parallel()
	doorInBubble(t, func(t *testing.T, d *door) {
		big := strings.Repeat("x", 100_000)
		for range 10 {
			if status, body, _ := d.ask("POST", "/topics/t/messages", "", big); status != 200 {
				t.Fatal(body)
			}
		}
		d.fake.Damage("t", 0, 7)
		resp, err := d.http.Get(d.url + "/topics/t/messages")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if b, err := io.ReadAll(resp.Body); err == nil {
			t.Errorf("%d: a complete response of %d bytes: …%s", resp.StatusCode, len(b), b[max(0, len(b)-50):])
		}
	})
}
