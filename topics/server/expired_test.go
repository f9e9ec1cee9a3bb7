package server

import (
	"bufio"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/wire"
)

// Messages expire while a history is being read. A forward read must fail in two cases: if it was
// asked to start at an offset that has now expired, and if it has already sent a message and the
// next one has expired. In all other cases, the history skips the expired messages.
func TestHistoryReportsExpiredMessages(t *testing.T) {
	for _, c := range []struct {
		line       string
		partitions int
		sent       int    // how many messages are read before offsets 0 to 3 expire
		want       string // the start of the answer's last line
	}{
		{"HISTORY a from=0", 1, 0, "-ERR RANGE offset 0 of topic=a is below the start: first=4"},
		{"HISTORY a/0 from=1", 2, 0, "-ERR RANGE offset 1 of topic=a/0 is below the start: first=4"},
		{"HISTORY a", 1, 0, "+END a n=2 next=6 "},
		{"HISTORY a from=-10m", 1, 0, "+END a n=2 next=6 "},
		{"HISTORY a limit=9", 1, 1, "-ERR RANGE offset 1 of topic=a is below the start: first=4"},
		{"HISTORY a reverse", 1, 0, "+END a n=2 next=4 "},
		{"HISTORY a until=3", 1, 0, "+END a n=0 next=0 "},
		{"HISTORY a until=3 reverse", 1, 0, "+END a n=0 next=3 "},
	} {
		fake := backendtest.New()
		makeTopics(t, fake, c.partitions, "a")
		for range 6 {
			fake.Append("a", 0, oneRecord(t, "x"))
		}
		s := newTestSession(t, fake)
		var q wire.Request
		if err := wire.NewReader(strings.NewReader(c.line+"\n"), 100).Next(&q); err != nil {
			t.Fatal(err)
		}
		h := newHistory(s, &q)
		if err := h.prepare(t.Context()); err != nil {
			t.Fatal(err)
		}
		for range c.sent {
			if _, err := h.messages.next(); err != nil {
				t.Fatal(err)
			}
			h.messages.fresh[0].rest()
		}
		fake.Trim("a", 0, 4)
		var out []byte
		for more := true; more; {
			out, more = h.emit(out)
		}
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		if last := lines[len(lines)-1]; !strings.HasPrefix(last, c.want) {
			t.Errorf("%s: %s, want %s", c.line, last, c.want)
		}
		s.end()
	}
}

// A subscription whose next message has expired ends with an error that says where to continue.
func TestSubscriptionReportsExpiredMessages(t *testing.T) {
	for _, c := range []struct{ line, want string }{
		{"SUB a s1 from=0", "-ERR RANGE sub=s1 next=4 offset 0 of topic=a is below the start: first=4\n"},
		{"SUB a s1 from=1 order=time", "-ERR RANGE sub=s1 next=4 offset 1 of topic=a is below the start: first=4\n"},
		{"SUB a,b s1 from=1,latest", "-ERR RANGE sub=s1 next=4,0 offset 1 of topic=a is below the start: first=4\n"},
		{"SUB a s1 from=earliest", "MSG a s1 4 "},
	} {
		fake := backendtest.New()
		makeTopics(t, fake, 1, "a", "b")
		for range 6 {
			fake.Append("a", 0, oneRecord(t, "x"))
		}
		s := newTestSession(t, fake)
		if got := answer(t, s, c.line); got != "+SUB s1\n" {
			t.Fatal(got)
		}
		fake.Trim("a", 0, 4)
		for s.pump() {
		}
		if !strings.HasPrefix(string(s.out), c.want) {
			t.Errorf("%s: %s, want %s", c.line, s.out, c.want)
		}
		s.end()
	}
}

// When a node installs a snapshot, it may learn of new messages, or even of a new topic, only after
// some of those messages have already expired. A subscription that misses messages this way ends
// with an error.
func TestSubscriptionReportsMessagesThatASnapshotSkips(t *testing.T) {
	for _, c := range []struct{ known, line, want string }{
		{"a", "SUB a s1", "-ERR RANGE sub=s1 next=4 offset 0 of topic=a is below the start: first=4\n"},
		{"b", "SUB a s1 from=1", "-ERR RANGE sub=s1 next=4 offset 1 of topic=a is below the start: first=4\n"},
		{"b", "SUB a s1 from=5", "MSG a s1 5 "},
	} {
		fake := backendtest.New()
		makeTopics(t, fake, 1, c.known)
		s := newTestSession(t, fake)
		answer(t, s, c.line)
		makeTopics(t, fake, 1, "a")
		for range 6 {
			fake.Append("a", 0, oneRecord(t, "x"))
		}
		fake.Trim("a", 0, 4)
		for s.pump() {
		}
		if !strings.HasPrefix(string(s.out), c.want) {
			t.Errorf("%s: %s, want %s", c.line, s.out, c.want)
		}
		s.end()
	}
}

// A stream over HTTP skips expired messages, and tells the client which offsets are missing.
func TestStreamsSayWhatHasExpired(t *testing.T) {
	d := newDoor(t)
	makeTopics(t, d.fake, 1, "t")
	for range 6 {
		d.fake.Append("t", 0, oneRecord(t, "x"))
	}
	d.fake.Trim("t", 0, 4)
	ws := d.dial("/topics/t/stream?from=1")
	for _, want := range []string{`{"expired":[{"partition":0,"from":1,"until":4}]}`, `{"topic":"t","partition":0,"offset":4,`} {
		if _, got, err := ws.ReadMessage(); err != nil || !strings.HasPrefix(string(got), want) {
			t.Fatalf("%s, %v, want %s", got, err, want)
		}
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, d.url+"/topics/t/stream?from=1", nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	in := bufio.NewReader(response.Body)
	var got []string
	for len(got) < 5 {
		line, err := in.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, strings.TrimSpace(line))
	}
	if want := []string{"id: 1:@1", "", "event: expired", `data: {"expired":[{"partition":0,"from":1,"until":4}]}`, ""}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// stateless is a backend whose Bounds always fails, as on a node that is still fetching the state
// of its shards.
type stateless struct{ *backendtest.Fake }

func (stateless) Bounds(topics.Stream) (first, next uint64, err error) {
	return 0, 0, wire.Errorf(wire.Internal, "fetching the state")
}

func TestSubscriptionEndsIfANewTopicCannotBeRead(t *testing.T) {
	fake := backendtest.New()
	s := newTestSession(t, fake)
	defer s.end()
	s.srv.backend = stateless{fake}
	answer(t, s, "SUB a s1 from=3")
	makeTopics(t, fake, 1, "a")
	for s.pump() {
	}
	if want := "-ERR INTERNAL sub=s1 next=3 fetching the state\n"; string(s.out) != want {
		t.Errorf("got %q, want %q", s.out, want)
	}
}
