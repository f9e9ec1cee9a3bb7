package apiserver

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend/backendtest"
	topicclient "github.com/wiber/wiber/topics/client"
	topicserver "github.com/wiber/wiber/topics/server"
)

// gatewayOf starts the controller's API server, and one fake node to which the server passes
// messages. Both run in this process. The node accepts messages of at most 100 bytes, and has a
// topic named "many" with three partitions.
func gatewayOf(t *testing.T) (url string, node *backendtest.Fake) {
	node = backendtest.New()
	node.Max = 100
	many := v1alpha1.NewTopic()
	many.Name, many.Spec.Partitions, many.Spec.MaxMessageBytes = "many", 3, 100
	if _, _, err := node.PutTopic(t.Context(), many); err != nil {
		t.Fatal(err)
	}
	clock := timesvc.NewSystem(timesvc.Skew{})
	srv, err := topicserver.New(topicserver.Options{Backend: node, Clock: clock})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- srv.ServeTCP(ctx, ln) }()
	c, err := topicclient.New(topicclient.Options{Nodes: []string{ln.Addr().String()}, Clock: clock})
	if err != nil {
		t.Fatal(err)
	}
	api := New(Options{Backend: &fakeBackend{messages: c}, Clock: clock})
	web := httptest.NewUnstartedServer(api.http.Handler)
	web.Config = api.http
	web.Start()
	t.Cleanup(func() {
		if err := api.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		web.Close()
		c.Close()
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return web.URL, node
}

// Runs the test cases of package gateway against the controller's API.
func TestTopicPaths(t *testing.T) {
	url, _ := gatewayOf(t)
	datadriven.RunTest(t, "../../topics/gateway/testdata/topics.txt", func(t *testing.T, d *datadriven.TestData) string {
		line, rest, _ := strings.Cut(d.Input, "\n")
		method, target, _ := strings.Cut(line, " ")
		head, body, _ := strings.Cut("\n"+rest, "\n\n")
		req, err := http.NewRequestWithContext(t.Context(), method, url+target, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		for header := range strings.Lines(strings.TrimSpace(head)) {
			name, value, _ := strings.Cut(strings.TrimSpace(header), ": ")
			req.Header.Set(name, value)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%d %s\n%s\n", resp.StatusCode, resp.Header.Get("Content-Type"), strings.TrimSpace(string(answer)))
	})
}

// follow opens a WebSocket to a path of the API server, for reading a stream of messages.
func follow(t *testing.T, url, path string) *websocket.Conn {
	t.Helper()
	ws, _, err := websocket.DefaultDialer.DialContext(t.Context(), "ws"+strings.TrimPrefix(url, "http")+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ws.Close() })
	if err := ws.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return ws
}

func publish(t *testing.T, url, topic, text string) {
	t.Helper()
	resp, err := http.Post(url+"/topics/"+topic+"/messages", "text/plain", strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		b, _ := io.ReadAll(resp.Body)
		t.Fatalf("publish: %d %s", resp.StatusCode, b)
	}
}

func TestAStreamHasAllMessagesSinceItBegan(t *testing.T) {
	url, _ := gatewayOf(t)
	publish(t, url, "orders", "before")
	live := follow(t, url, "/topics/orders/stream")
	all := follow(t, url, "/topics/orders%2F0/stream?from=earliest")
	// Publish at once. The start position of a stream is already fixed when follow returns, so
	// neither stream can miss these messages.
	for i := range 50 {
		publish(t, url, "orders", fmt.Sprint(i))
	}
	for i := -1; i < 50; i++ {
		want := fmt.Sprintf(`{"topic":"orders","partition":0,"offset":%d,"ts":%d,"eps":0,"lamport":%d,"value":"%d"}`, i+1, backendtest.Start+i+2, i+2, i)
		if i < 0 {
			want = strings.Replace(want, `"-1"`, `"before"`, 1)
		}
		for name, ws := range map[string]*websocket.Conn{"live": live, "all": all} {
			if name == "live" && i < 0 {
				continue
			}
			kind, text, err := ws.ReadMessage()
			if err != nil || kind != websocket.TextMessage || string(text) != want {
				t.Fatalf("%s: %d %s %v, want %s", name, kind, text, err, want)
			}
		}
	}
}

func TestAStreamEndsWithAnError(t *testing.T) {
	url, _ := gatewayOf(t)
	publish(t, url, "orders", "1")
	for path, want := range map[string]string{
		"/topics/orders/stream?from=99": "RANGE offset 99 is past the end: end=1",
		"/topics/many/stream?from=0":    "RANGE topic many has 3 partitions: an offset needs many/<partition>",
	} {
		// The handshake must succeed and the error must arrive in a frame, because a web page cannot
		// read the response to a failed handshake.
		ws, resp, err := websocket.DefaultDialer.DialContext(t.Context(), "ws"+strings.TrimPrefix(url, "http")+path, nil)
		if err != nil {
			b, _ := io.ReadAll(resp.Body)
			t.Errorf("%s: the handshake failed: %d %s", path, resp.StatusCode, b)
			continue
		}
		code, text, _ := strings.Cut(want, " ")
		_, frame, err := ws.ReadMessage()
		if err != nil || string(frame) != fmt.Sprintf(`{"error":{"code":%q,"message":%q}}`, code, text) {
			t.Errorf("%s: %s %v", path, frame, err)
		}
		_, _, err = ws.ReadMessage()
		if ce, ok := err.(*websocket.CloseError); !ok || ce.Code != websocket.ClosePolicyViolation || ce.Text != code {
			t.Errorf("%s: %v", path, err)
		}
		ws.Close()
	}
	for path, header := range map[string]http.Header{
		"/topics/orders/stream":            {"Origin": {"http://evil.example"}},
		"/topics/orders/stream?from=never": nil,
		"/topics/or!ders/stream":           nil,
		"/topics/orders/stream?order=time": nil,
	} {
		ws, resp, err := websocket.DefaultDialer.DialContext(t.Context(), "ws"+strings.TrimPrefix(url, "http")+path, header)
		if err == nil {
			ws.Close()
			t.Errorf("%s: want an error", path)
			continue
		}
		if want := map[bool]int{true: 403, false: 400}[header != nil]; resp.StatusCode != want {
			t.Errorf("%s: %d, want %d", path, resp.StatusCode, want)
		}
	}
}
