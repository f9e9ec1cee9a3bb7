package e2e

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gorilla/websocket"
)

// httpReceipt is the response to a publish over HTTP.
type httpReceipt struct {
	Topic     string
	Partition int
	Offset    uint64
	TS        uint64
	Eps       int64
	Synced    string
	Duplicate bool
}

// post publishes through the gateway (the controller's HTTP API), and retries until the message is
// acknowledged. path should contain a message id, so that a retry cannot store the message twice.
func (c *cluster) post(path, value string) (r httpReceipt, tries int) {
	c.t.Helper()
	eventually(c.t, 60*time.Second, "a publish is acknowledged", func() error {
		tries++
		resp, err := http.Post(c.url(path), "text/plain", strings.NewReader(value))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			return err
		}
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", resp.Status, body)
		}
		return json.Unmarshal(body, &r)
	})
	return r, tries
}

// A WebSocket stream through the gateway stays open while the nodes are killed in turn, including
// the node that serves the stream. The stream delivers each published message once and in order.
// Reading the topic's history page by page gives the same result.
func TestGatewayStreamContinuesAfterNodeFailure(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	c.start()
	const messages = 90
	ws, resp, err := websocket.DefaultDialer.DialContext(t.Context(), fmt.Sprintf("ws://127.0.0.1:%d/topics/live/stream?from=earliest", c.gateway), nil)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	defer ws.Close()
	type message struct {
		Offset uint64
		Value  string
		ID     string
	}
	arrived := make(chan message, messages+1)
	broke := make(chan error, 1)
	go func() {
		for {
			_, frame, err := ws.ReadMessage()
			if err != nil {
				broke <- err
				return
			}
			var m message
			if err := json.Unmarshal(frame, &m); err != nil {
				broke <- fmt.Errorf("%w: %s", err, frame)
				return
			}
			arrived <- m
		}
	}()
	retried := 0
	for i := range messages {
		if i%30 == 10 {
			c.signal(c.names[i/30], syscall.SIGKILL)
		}
		if i%30 == 29 {
			c.awaitReady(c.names...) // so that the next kill leaves a majority
		}
		_, tries := c.post(fmt.Sprintf("/topics/live/messages?id=m%d", i), fmt.Sprint(i))
		retried += tries - 1
	}
	for i := range messages {
		select {
		case m := <-arrived:
			if m.Offset != uint64(i) || m.Value != fmt.Sprint(i) || m.ID != fmt.Sprintf("m%d", i) {
				t.Fatalf("message %d arrives as %+v", i, m)
			}
		case err := <-broke:
			t.Fatalf("the stream broke before message %d: %v", i, err)
		case <-time.After(busy * 30 * time.Second):
			t.Fatalf("message %d does not arrive", i)
		}
	}
	t.Logf("3 nodes killed, %d messages, %d publishes repeated under their id", messages, retried)

	var got []string
	for next := uint64(0); ; {
		var page struct {
			Messages []message
			Next     uint64
		}
		eventually(t, 30*time.Second, "a page is read", func() error {
			return getJSON(c.url(fmt.Sprint("/topics/live/messages?limit=40&read=linearizable&from=", next)), &page)
		})
		if len(page.Messages) == 0 {
			break
		}
		for _, m := range page.Messages {
			got = append(got, m.Value)
		}
		next = page.Next
	}
	for i, v := range got {
		if len(got) != messages || v != fmt.Sprint(i) {
			t.Fatalf("page by page: %d messages, number %d is %s", len(got), i, v)
		}
	}

	// The controller lists the same topics as the nodes, and forwards the responses of a node.
	eventually(t, 30*time.Second, "the controller lists the topics as n2 does", func() error { // retry, because either list may be out of date
		var lists [2]json.RawMessage
		for i, path := range []string{"/topics", "/nodes/n2/topics"} {
			if err := getJSON(c.url(path), &lists[i]); err != nil {
				return err
			}
		}
		if !bytes.Equal(bytes.TrimSpace(lists[0]), bytes.TrimSpace(lists[1])) {
			return fmt.Errorf("the controller lists %s, n2 %s", lists[0], lists[1])
		}
		return nil
	})
	t.Run("lines and events", c.linesAndEventsSurviveNodeFailures)
}

// A paused node delays requests to the gateway only for a moment. The gateway retries those
// requests on the other nodes, and every publish is acknowledged.
func TestGatewayRetriesOnOtherNodes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{spec: mayHang})
	c.start()
	url := c.url("/topics/plain/messages")
	var done atomic.Bool
	var publishing sync.WaitGroup
	var acked atomic.Int64
	// Use more publishers than there are nodes, so that the gateway has connections to every node.
	for p := range 9 {
		publishing.Go(func() {
			for i := 0; !done.Load(); i++ {
				begin := time.Now()
				resp, err := http.Post(url, "text/plain", strings.NewReader(fmt.Sprintf("%d-%d", p, i)))
				if err != nil {
					t.Error(err)
					return
				}
				body, _ := io.ReadAll(resp.Body)
				resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					t.Errorf("after %v: %s: %s", time.Since(begin), resp.Status, body)
				}
				acked.Add(1)
			}
		})
	}
	more := func(n int64) {
		t.Helper()
		want := acked.Load() + n
		eventually(t, 30*time.Second, "publishes are acknowledged", func() error {
			if have := acked.Load(); have < want {
				return fmt.Errorf("%d of %d", have, want)
			}
			return nil
		})
	}
	more(100)
	c.signal("n2", syscall.SIGSTOP)
	more(1000)
	done.Store(true)
	// Wait for all publishers while n2 is still paused. Any of them may have a request that went to
	// n2, and the gateway must complete that request on another node.
	publishing.Wait()
	c.signal("n2", syscall.SIGCONT)
}

// A stream of server-sent events delivers every published line once and in order, while the nodes
// are killed in turn. Each request publishes many lines, and is repeated with the same id if it
// fails. After each request, the test reopens the stream from the last event that it received.
func (c *cluster) linesAndEventsSurviveNodeFailures(t *testing.T) {
	c.awaitReady(c.names...)
	const requests, lines = 9, 300
	url := c.url("/topics/lines/")
	last, got := "0:", 0
	follow := func(until int) {
		ctx, leave := context.WithTimeout(t.Context(), busy*60*time.Second)
		defer leave()
		r, err := http.NewRequestWithContext(ctx, "GET", url+"stream", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Last-Event-ID", last)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		in := bufio.NewScanner(resp.Body)
		for got < until && in.Scan() {
			if id, ok := strings.CutPrefix(in.Text(), "id: "); ok {
				last = id
			}
			if data, ok := strings.CutPrefix(in.Text(), "data: "); ok {
				if !strings.Contains(data, fmt.Sprintf(`"value":"%d"}`, got)) {
					t.Fatalf("message %d is %s", got, data)
				}
				got++
			}
		}
		if got < until {
			t.Fatalf("the stream ends after %d messages: %v", got, in.Err())
		}
	}
	for i := range requests {
		if i%3 == 1 {
			c.signal(c.names[i/3], syscall.SIGKILL)
		}
		var body strings.Builder
		for n := range lines {
			fmt.Fprintln(&body, i*lines+n)
		}
		eventually(t, 60*time.Second, "the lines are acknowledged", func() error {
			resp, err := http.Post(fmt.Sprintf("%smessages?id=part-%d", url, i), "application/x-ndjson", strings.NewReader(body.String()))
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if answer, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
				return fmt.Errorf("%s: %.300s %w", resp.Status, answer, err)
			}
			return nil
		})
		follow((i + 1) * lines)
		if i%3 == 2 {
			c.awaitReady(c.names...) // so that the next kill leaves a majority
		}
	}
}
