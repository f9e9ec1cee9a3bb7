package server

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/gateway"
	"github.com/wiber/wiber/topics/wire"
)

// answered is the response to a request with several messages.
type answered struct {
	Error    struct{ Code, Message string }
	Messages []struct {
		Partition int
		Offset    uint64
		Duplicate bool
		Error     struct{ Code string }
	}
}

func (d *door) series(path, kind, body string) (int, answered) {
	d.t.Helper()
	status, text, _ := d.ask("POST", path, kind, body)
	var a answered
	if err := json.Unmarshal([]byte(text), &a); err != nil {
		d.t.Fatalf("%d %s: %v", status, text, err)
	}
	return status, a
}

// An HTTP request has one message on each line of its body. Within each partition, the messages are
// stored in the order of the lines, and the receipts are in that order too. A request with too many
// lines or bytes is refused.
func TestLinesKeepTheirOrder(t *testing.T) {
	d := newDoor(t)
	d.topic("t", 3)
	var body strings.Builder
	for i := range 10_000 {
		fmt.Fprintf(&body, `{"key":"k%d","value":"%d"}`+"\n", i%10, i)
	}
	status, a := d.series("/topics/t/messages", gateway.LinesType, body.String())
	if status != 200 || len(a.Messages) != 10_000 {
		t.Fatal(status, a.Error, len(a.Messages))
	}
	next := map[int]uint64{}
	for i, m := range a.Messages {
		if m.Offset != next[m.Partition] || m.Duplicate {
			t.Fatalf("message %d: %+v, want offset %d", i, m, next[m.Partition])
		}
		next[m.Partition]++
	}
	if status, a = d.series("/topics/t/messages", "application/x-ndjson", strings.Repeat("1\n", 10_001)); status != 413 || !strings.Contains(a.Error.Message, "at most 10000 messages") {
		t.Error(status, a.Error)
	}
	if status, a = d.series("/topics/t/messages", "application/x-ndjson", strings.Repeat("1\n", 9<<20)); status != 413 || !strings.Contains(a.Error.Message, "at most 16777216 bytes") {
		t.Error(status, a.Error)
	}
}

// If a message fails, no later message of its partition is stored. Repeating the request with an id
// stores the missing messages in order.
func TestARequestWithAFailedMessageCanBeRepeated(t *testing.T) {
	t.Parallel()
	doorInBubble(t, func(t *testing.T, d *door) {
		const path, kind = "/topics/t/messages?id=import&timeout=500ms", "application/x-ndjson"
		if status, body, _ := d.ask("POST", "/topics/t/messages", "", "0"); status != 200 {
			t.Fatal(status, body)
		}
		d.fake.Hold()
		go func() {
			d.fake.WaitHeld(4)
			d.fake.ReleaseOne(0)
		}()
		status, a := d.series(path, kind, "1\n2\n3\n4\n")
		if status != 500 || a.Error.Code != "PARTIAL" || !strings.HasPrefix(a.Error.Message, "1 of 4 messages were acknowledged; message 2 failed: TIMEOUT") ||
			len(a.Messages) != 4 || a.Messages[0].Offset != 1 || a.Messages[1].Error.Code != "TIMEOUT" {
			t.Errorf("one is stored: %d %+v", status, a)
		}
		if status, a = d.series("/topics/t/messages?timeout=300ms", kind, "8\n9\n"); status != 504 || a.Error.Code != "TIMEOUT" {
			t.Errorf("none has an answer: %d %+v", status, a)
		}
		d.fake.Release()
		if status, a = d.series(path, kind, "1\n2\n3\n4\n"); status != 200 || !a.Messages[0].Duplicate {
			t.Errorf("again: %d %+v", status, a)
		}
		if got := strings.Join(values(d.history("/topics/t/messages")), ""); !strings.Contains(got, "1234") || strings.Count(got, "2") != 1 {
			t.Errorf("stored are %s", got)
		}
		d.fake.OnEnsure(func(_ context.Context, name string) error { return wire.Errorf(wire.NoQuorum, "no leader") })
		if status, a := d.series("/topics/new/messages?timeout=300ms", kind, "1\n2\n"); status != 503 || a.Error.Code != "NO_QUORUM" {
			t.Errorf("no leader: %d %+v", status, a)
		}
		d.fake.OnEnsure(nil)
	})
}

// An HTTP request with several messages, one on each line, also works for a topic that was deleted
// and created again.
func TestLinesForARecreatedTopic(t *testing.T) {
	d := newDoor(t)
	for i := range 3 {
		d.topic("t", 1+i)
		if status, a := d.series("/topics/t/messages", "application/x-ndjson", "1\n2\n"); status != 200 || a.Messages[0].Offset != 0 {
			t.Errorf("time %d: %d %+v", i, status, a)
		}
		if err := d.fake.DeleteTopic(t.Context(), "t", true); err != nil {
			t.Fatal(err)
		}
	}
}
