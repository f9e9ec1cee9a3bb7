package server

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// event is a server-sent event.
type event struct{ kind, id, data string }

// events is an open event stream.
type events struct {
	t     *testing.T
	lines *bufio.Reader
	close func()
}

// follow opens an event stream. If last is not empty, it is sent in the header Last-Event-ID, as a
// browser does when it reconnects.
func follow(t *testing.T, c *http.Client, url, last string) *events {
	t.Helper()
	ctx, leave := context.WithCancel(t.Context())
	t.Cleanup(leave)
	r, err := http.NewRequestWithContext(ctx, "GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if last != "" {
		r.Header.Set("Last-Event-ID", last)
	}
	resp, err := c.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != 200 || resp.Header.Get("Content-Type") != "text/event-stream" || resp.Header.Get("X-Accel-Buffering") != "no" {
		t.Fatalf("%s %v", resp.Status, resp.Header)
	}
	return &events{t: t, lines: bufio.NewReader(resp.Body), close: func() { leave(); resp.Body.Close() }}
}

// next returns the next event. A comment line is returned as an event of kind ":", with the
// comment's text as data.
func (s *events) next() (e event, err error) {
	for {
		line, err := s.lines.ReadString('\n')
		if err != nil {
			return e, err
		}
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		if name == "" && value != "" {
			name, e.data = ":", value
		}
		switch name {
		case "event":
			e.kind = value
		case ":":
			e.kind = name
		case "id":
			e.id = value
		case "data":
			e.data = value
		case "":
			return e, nil
		}
	}
}

// message returns the next message and the id of its event.
func (s *events) message() (partition int, value, id string) {
	s.t.Helper()
	for {
		e, err := s.next()
		if err != nil {
			s.t.Fatal(err)
		}
		if e.data == "" {
			continue
		}
		var m struct {
			Partition int
			Value     string
		}
		if err := json.Unmarshal([]byte(e.data), &m); err != nil || e.kind != "" {
			s.t.Fatalf("%+v: %v", e, err)
		}
		return m.Partition, m.Value, e.id
	}
}

func (d *door) topic(name string, partitions int) {
	d.t.Helper()
	object := v1alpha1.NewTopic()
	object.Name, object.Spec.Partitions = name, partitions
	object.Spec.DeletionPolicy = v1alpha1.DeletionDelete
	if _, _, err := d.fake.PutTopic(d.t.Context(), object); err != nil {
		d.t.Fatal(err)
	}
}

// A client that reconnects with the id of its last event continues with the next message. Each
// message arrives once, and the messages of a partition arrive in order.
func TestEventsContinueWithoutGapsOrDuplicates(t *testing.T) {
	d := newDoor(t)
	for i, c := range []struct{ path, want string }{
		{"/stream", "[[5 8] [6 9] [7 10]]"},
		{"/stream?from=earliest", "[[0 2 5 8] [1 3 6 9] [7 10]]"},
		{"/stream?from=-1h", "[[0 2 5 8] [1 3 6 9] [7 10]]"},
		{"/stream?from=2001-01-01T00:00:00Z", "[[0 2 5 8] [1 3 6 9] [7 10]]"},
		{"/stream?from=next", "[[2 5 8] [1 3 6 9] [7 10]]"},
		{"/1/stream?from=1", "[[] [3 6 9] []]"},
		{"/2/stream", "[[] [] [7 10]]"},
	} {
		t.Run(c.path, func(t *testing.T) {
			topic := fmt.Sprint("/topics/t", i)
			d.topic(topic[len("/topics/"):], 3)
			publish := func(partition, value int) {
				t.Helper()
				if status, body, _ := d.ask("POST", fmt.Sprintf("%s/%d/messages", topic, partition), "", fmt.Sprint(value)); status != 200 {
					t.Fatal(status, body)
				}
			}
			for i := range 4 {
				publish(i%2, i)
			}
			var page struct{ Next string }
			if _, body, _ := d.ask("GET", topic+"/messages?limit=1", "", ""); json.Unmarshal([]byte(body), &page) != nil {
				t.Fatal(body)
			}
			url := d.url + topic + strings.Replace(c.path, "next", page.Next, 1)
			s := follow(t, http.DefaultClient, url, "")
			first, err := s.next()
			if err != nil || first.id == "" || first.data != "" {
				t.Fatalf("the first event is %+v, %v", first, err)
			}
			s.close()
			for i := 5; i <= 10; i++ {
				publish((i+1)%3, i)
			}
			got, last := make([][]string, 3), first.id
			for range strings.Count(c.want, " ") - 2 + strings.Count(c.want, "[") - 1 - strings.Count(c.want, "[]") {
				s := follow(t, http.DefaultClient, url, last)
				partition, value, id := s.message()
				s.close()
				got[partition], last = append(got[partition], value), id
			}
			if fmt.Sprint(got) != c.want {
				t.Errorf("%v, want %v", got, c.want)
			}
			publish(0, 11)
			publish(1, 11)
			publish(2, 11)
			if _, value, _ := follow(t, http.DefaultClient, url, last).message(); value != "11" {
				t.Errorf("%s arrived twice", value)
			}
		})
	}
}

// A stream can begin before its topic exists. If the topic is deleted and created again, the stream
// continues with the new topic, even if the client was disconnected in between.
func TestEventsOfARecreatedTopic(t *testing.T) {
	d := newDoor(t)
	last := ""
	for _, want := range []string{"a", "b"} {
		s := follow(t, http.DefaultClient, d.url+"/topics/t/stream", last)
		if e, err := s.next(); err != nil || e.kind != ":" || e.data != "t does not exist yet; waiting for it" {
			t.Fatal(e, err)
		}
		if e, err := s.next(); err != nil || e.id == "" {
			t.Fatal(e, err)
		} else if last == "" {
			last = e.id
		}
		s.close()
		d.topic("t", 1)
		for i := range 2 {
			if status, body, _ := d.ask("POST", "/topics/t/messages", "", fmt.Sprint(want, i)); status != 200 {
				t.Fatal(status, body)
			}
		}
		s = follow(t, http.DefaultClient, d.url+"/topics/t/stream", last)
		for i := range 2 {
			_, value, id := s.message()
			if value != fmt.Sprint(want, i) {
				t.Errorf("%s, want %s%d", value, want, i)
			}
			last = id
		}
		s.close()
		if err := d.fake.DeleteTopic(t.Context(), "t", true); err != nil {
			t.Fatal(err)
		}
	}
}

// An error is sent as an event if the stream has begun, and as an ordinary error response
// otherwise.
func TestErrorsOfEvents(t *testing.T) {
	d := newDoor(t)
	if status, body, _ := d.ask("POST", "/topics/t/messages", "", "one"); status != 200 {
		t.Fatal(status, body)
	}
	s := follow(t, http.DefaultClient, d.url+"/topics/t/stream?from=99", "")
	_, _ = s.next()
	if e, err := s.next(); err != nil || e.kind != "error" || code(e.data) != "RANGE" {
		t.Errorf("from the future: %+v %v", e, err)
	}
	if e, err := s.next(); err == nil {
		t.Errorf("then %+v", e)
	}
	d.topic("wide", 3000)
	for _, c := range []struct{ path, last, code string }{
		{"/topics/t/stream?from=soon", "", "SYNTAX"},
		{"/topics/t/stream", "soon", "SYNTAX"},
		{"/topics/t/stream", "1/0:7", "RANGE"},
		{"/topics/t/0/stream", "1:7", "RANGE"},
		{"/topics/wide/stream?from=earliest", "", "RANGE"},
	} {
		if status, body, _ := d.ask("GET", c.path, "", "", "Last-Event-ID", c.last); status != 400 || code(body) != c.code {
			t.Errorf("%+v: %d %s", c, status, body)
		}
	}
	if status, body, header := d.ask("HEAD", "/topics/t/stream", "", ""); status != 200 || body != "" || header.Get("Content-Type") != "text/event-stream" {
		t.Errorf("HEAD: %d %s %v", status, body, header)
	}
}

// The server sends a comment line on an idle stream every 20 seconds. The stream ends when the
// client disconnects or the node stops.
func TestIdleEventStreamsHaveComments(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		s := follow(t, b.http, "http://localhost/topics/t/stream", "")
		begin := time.Now()
		_, _ = s.next() // the topic does not exist yet
		_, _ = s.next()
		for range 10 {
			if e, err := s.next(); err != nil || e.kind != ":" {
				t.Fatalf("%+v, %v", e, err)
			}
		}
		if d := time.Since(begin); d != 200*time.Second {
			t.Errorf("10 comments in %v", d)
		}
		s.close()
		synctest.Wait()
		if n := b.s.streams.Len(); n != 0 {
			t.Errorf("%d streams are open after the client has disconnected", n)
		}
		s = follow(t, b.http, "http://localhost/topics/t/stream", "")
		_, _ = s.next() // the topic does not exist yet
		_, _ = s.next()
		b.end()
		if e, err := s.next(); err != io.EOF {
			t.Errorf("when the node stopped: %+v, %v", e, err)
		}
	})
}
