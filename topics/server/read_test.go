package server

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/web/webtest"
	"github.com/wiber/wiber/topics/wire"
)

func fakeClock() timesvc.Clock { return timesvc.NewSystem(timesvc.Skew{}) }

func batchOf(t testing.TB, values ...string) []byte {
	t.Helper()
	var records []batch.Record
	for _, v := range values {
		records = append(records, batch.Record{Value: []byte(v), Headers: []batch.Header{{Name: []byte("h"), Value: []byte(v)}}})
	}
	b, err := batch.Build(nil, records)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestHistoryReadsInsideBatchesOfSeveralRecords(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	_ = st.event([]string{"topic", "a"})
	st.fake.Append("a", 0, batchOf(t, "0", "1", "2"))
	st.fake.Append("a", 0, batchOf(t, "3"))
	st.fake.Append("a", 0, batchOf(t, "4", "5"))
	for _, c := range []struct {
		options string
		want    string // the offsets, followed by the value of next=
	}{
		{"", "0 1 2 3 4 5 6"},
		{"from=1 until=5", "1 2 3 4 5"},
		{"from=2 limit=1", "2 3"},
		{"limit=5", "0 1 2 3 4 5"},
		{"last=2", "4 5 6"},
		{"reverse", "5 4 3 2 1 0 0"},
		{"reverse from=1 until=5", "4 3 2 1 1"},
		{"reverse limit=4", "5 4 3 2 2"},
		{"reverse until=2 limit=1", "1 1"},
		{"reverse last=4", "5 4 3 2 2"},
		{"reverse from=5 until=5", "5"},
	} {
		t.Run(c.options, func(t *testing.T) {
			words := strings.Fields(c.want)
			st.say("", "HISTORY a "+c.options)
			for _, offset := range words[:len(words)-1] {
				st.expect("", "MSG a - "+offset, offset)
			}
			end := fmt.Sprintf("+END a n=%d next=%s as_of=1795341600000003", len(words)-1, words[len(words)-1])
			st.expect("", end)
		})
	}
	st.say("", "SUB a s from=4")
	st.expect("", "+SUB s", "MSG a s 4", "4", "MSG a s 5", "5")
}

// newTestSession returns a session without a connection.
func newTestSession(t testing.TB, fake *backendtest.Fake) *session {
	t.Helper()
	srv, err := New(Options{Backend: fake, Clock: fakeClock()})
	if err != nil {
		t.Fatal(err)
	}
	s := newSession(srv, nil)
	s.ctx = context.Background()
	return s
}

// HISTORY agrees with a simple model: a sorted slice of all messages.
func TestHistoryAgainstASortedSlice(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 5))
		fake := backendtest.New()
		object := v1alpha1.NewTopic()
		object.Name, object.Spec.Partitions = "a", 1+rng.IntN(4)
		if _, _, err := fake.PutTopic(t.Context(), object); err != nil {
			t.Fatal(err)
		}
		type message struct {
			ts, offset uint64
			partition  int
		}
		var all []message
		next := make([]uint64, object.Spec.Partitions)
		for range rng.IntN(60) {
			p := rng.IntN(object.Spec.Partitions)
			values := make([]string, 1+rng.IntN(3)*rng.IntN(2))
			fake.SetTime(backendtest.Start + rng.Uint64N(1000)) // many messages get the same timestamp
			fake.Append("a", uint32(p), batchOf(t, values...))
			for range values {
				ts, _ := fake.Now()
				all = append(all, message{ts, next[p], p})
				next[p]++
			}
		}
		s := newTestSession(t, fake)
		for range 30 {
			q := wire.Request{Topic: wire.TopicSelector{Name: "a", Partition: wire.AnyPartition}, Reverse: rng.IntN(2) == 0}
			if rng.IntN(2) == 0 {
				q.Topic.Partition = rng.IntN(object.Spec.Partitions)
			}
			if rng.IntN(2) == 0 {
				q.Last = 1 + rng.Uint64N(20)
			}
			if rng.IntN(2) == 0 {
				q.Limit = 1 + rng.Uint64N(20)
			}
			lo, hi := uint64(0), uint64(1<<63)
			if rng.IntN(2) == 0 {
				lo = backendtest.Start + rng.Uint64N(1100)
				q.From = wire.Position{Kind: wire.AtTime, Micros: lo}
			}
			if rng.IntN(2) == 0 {
				hi = backendtest.Start + rng.Uint64N(1100)
				q.Until = wire.Position{Kind: wire.AtTime, Micros: hi}
			}

			var want []message
			for _, m := range all {
				if (q.Topic.Partition == wire.AnyPartition || m.partition == q.Topic.Partition) && m.ts >= lo && m.ts < hi {
					want = append(want, m)
				}
			}
			slices.SortStableFunc(want, func(a, b message) int { return cmp.Compare(a.ts, b.ts) })
			if q.Last > 0 {
				want = want[len(want)-min(len(want), int(q.Last)):]
			}
			if q.Reverse {
				slices.Reverse(want)
			}
			if q.Limit > 0 {
				want = want[:min(len(want), int(q.Limit))]
			}
			var lines []string
			for _, m := range want {
				topic := "a"
				if object.Spec.Partitions > 1 {
					topic += "/" + strconv.Itoa(m.partition)
				}
				lines = append(lines, fmt.Sprintf("MSG %s - %d ts=%d", topic, m.offset, m.ts))
			}

			h := newHistory(s, &q)
			if err := h.prepare(t.Context()); err != nil {
				t.Fatal(err)
			}
			var out []byte
			for more := true; more; {
				out, more = h.emit(out)
			}
			var got []string
			for line := range strings.Lines(string(out)) {
				if strings.HasPrefix(line, "MSG ") {
					line, _, _ = strings.Cut(line, " eps=")
					got = append(got, line)
				}
			}
			if !slices.Equal(got, lines) || h.end.N != uint64(len(lines)) {
				t.Fatalf("seed %d: %+v\ngot\n%s\nwant\n%s", seed, q, strings.Join(got, "\n"), strings.Join(lines, "\n"))
			}
		}
	}
}

// If messages are missing from the log, HISTORY must fail instead of returning fewer messages.
func TestHistoryFailsIfMessagesAreMissing(t *testing.T) {
	for _, options := range []string{"", " reverse"} {
		st := newStory(t)
		st.hear("", 1)
		_ = st.event([]string{"topic", "a"})
		st.fake.Append("a", 0, batchOf(t, "0"))
		st.fake.Lose("a", 0, 3)
		st.say("", "HISTORY a"+options, "PING")
		st.expect("", "-ERR INTERNAL internal error; see the node's log", "PONG")
	}
}

type brokenReads struct {
	*backendtest.Fake
	err error
}

func (b brokenReads) Read(topics.Stream, uint64, int) ([]topics.StoredBatch, error) {
	return nil, b.err
}

func TestASubscriptionWhoseLogCannotBeReadEnds(t *testing.T) {
	fake := backendtest.New()
	st := newStory(t, func(o *Options) { o.Backend = brokenReads{fake, errors.New("EIO")} })
	st.hear("", 1)
	st.say("", "PUB a 0", "SUB a s from=0")
	st.expect("", "+ACK a 0", "+SUB s", "-ERR INTERNAL sub=s next=0 internal error; see the node's log")
	st.say("", "UNSUB s", "PING")
	st.expect("", "-ERR RANGE subscription s does not exist, or has ended", "PONG")
}

func TestPartitionsOfASessionAreLimited(t *testing.T) {
	st := newStory(t, func(o *Options) { o.MaxSources = 3 })
	st.hear("", 1)
	_ = st.event([]string{"topic", "a", "2"})
	_ = st.event([]string{"topic", "b", "2"})
	const most = "a connection can follow at most 3 partitions: subscribe to fewer, or use several connections"
	st.say("", "SUB > all", "SUB a s", "SUB b t", "SUB b/0 u", "SUB c v")
	st.expect("", "-ERR BUSY "+most, "+SUB s", "-ERR BUSY "+most, "+SUB u", "+SUB v")
	_ = st.event([]string{"topic", "c"})
	st.expect("", "-ERR BUSY sub=v next=earliest "+most)
	st.say("", "UNSUB s", "SUB c w", "PING")
	st.expect("", "+OK", "+SUB w", "PONG")
}

// FuzzSession sends arbitrary bytes to a server.
func FuzzSession(f *testing.F) {
	for _, s := range []string{
		"PING\n", "PUB a x\nHISTORY a\n", "PUBN a 3 tag=t id=1\nabc\nSUB a\nUNSUB 1\nQUIT\n",
		"PUBN a 999\n", "SUB >,* s from=-1s limit=2\nPUB x.y z\nTOPICS\nINFO\nHELP\n",
		"HISTORY a from=c1_AQOCkMbSqJuYAwMAAAAIQ4s1 until=c1_AQOCkMbSqJuYAwMAAAAIQ4s1\nSUB a from=c1_AQOCkMbSqJuYAwMAAAAIQ4s1\n",
		"HISTORY a from=1 until=2026-11-22T10:00:00Z last=3 limit=1 reverse read=local\n",
		"PUBN a/0 1 p=w seq=1 epoch=0 noack\nx\nPUBN a/0 1 p=w seq=3 epoch=0\ny\n", "\r\n\r\n\xff\n",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		fake := backendtest.New()
		fake.Max = 64
		srv, err := New(Options{Backend: fake, Clock: fakeClock(), SessionBytes: 4 << 10})
		if err != nil {
			t.Fatal(err)
		}
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Skip(err)
		}
		defer ln.Close()
		go func() {
			if conn, err := ln.Accept(); err == nil {
				srv.serveConn(t.Context(), t.Context(), conn)
			}
		}()
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Skip(err)
		}
		defer conn.Close()
		go func() {
			_, _ = conn.Write(in)
			_ = conn.(*net.TCPConn).CloseWrite()
		}()
		r := wire.NewReplyReader(conn, 1<<20)
		var reply wire.Reply
		for err == nil {
			err = r.Next(&reply)
		}
		if errors.Is(err, wire.ErrMalformed) || errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("after %v: %v", reply.Kind, err)
		}
	})
}

// slowBack is a backend with a slow disk.
type slowBack struct {
	*backendtest.Fake
	takes time.Duration
}

func (b slowBack) ReadBack(s topics.Stream, until uint64, maxBytes int) ([]topics.StoredBatch, error) {
	pause := timesvc.NewSystem(timesvc.Skew{}).NewTimer(b.takes)
	<-pause.C()
	return b.Fake.ReadBack(s, until, maxBytes)
}

// ReadTimeout limits only the wait for other nodes. If a HISTORY takes longer than that because the
// disk is slow, it must not fail with NO_QUORUM.
func TestASlowSearchIsNotNoQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := backendtest.New()
		makeTopics(t, fake, 2, "a")
		fake.Append("a", 0, oneRecord(t, "x"))
		fake.Append("a", 1, oneRecord(t, "y"))
		conn := pipeStory(t, fake, func(o *Options) {
			o.ReadTimeout, o.Backend = 50*time.Millisecond, slowBack{fake, 40 * time.Millisecond}
		})
		go func() { _, _ = io.WriteString(conn, "HISTORY a last=1\n") }()
		lines := bufio.NewScanner(conn)
		if lines.Scan(); !lines.Scan() || !strings.HasPrefix(lines.Text(), "MSG a/1 ") {
			t.Errorf("heard %q after the greeting", lines.Text())
		}
	})
}

// lagging is a node that is behind. Until it catches up with the leader, it lacks the last message
// of each partition, the last partition of the topic "more", and the topic "new".
type lagging struct {
	*backendtest.Fake
	takes   time.Duration // time needed to catch up; 0 means that there is no leader, so it never catches up
	current bool
}

func (b *lagging) Bounds(s topics.Stream) (first, next uint64, err error) {
	first, next, err = b.Fake.Bounds(s)
	if !b.current && next > first {
		next--
	}
	return first, next, err
}

func (b *lagging) LastTS(group uint64) uint64 {
	if !b.current {
		return 0
	}
	return b.Fake.LastTS(group)
}

func (b *lagging) Topic(name string) (*topics.Topic, bool) {
	t, ok := b.Fake.Topic(name)
	switch {
	case b.current || !ok:
	case name == "new":
		return nil, false
	case name == "more":
		old := *t
		old.Partitions--
		return &old, true
	}
	return t, ok
}

func (b *lagging) Topics(after string, limit int) (list []*topics.Topic) {
	for _, t := range b.Fake.Topics(after, limit) {
		if t, ok := b.Topic(t.Name); ok {
			list = append(list, t)
		}
	}
	return list
}

func (b *lagging) TopicObject(name string) (*v1alpha1.Topic, bool) {
	if _, ok := b.Topic(name); !ok {
		return nil, false
	}
	return b.Fake.TopicObject(name)
}

func (b *lagging) Barrier(ctx context.Context, consistency wire.Consistency, indexes []backend.MinIndex) (uint64, error) {
	if consistency == wire.ReadLinearizable {
		var caughtUp <-chan time.Time
		if b.takes > 0 {
			caughtUp = time.After(b.takes)
		}
		select {
		case <-caughtUp:
			b.current = true
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return b.Fake.Barrier(ctx, consistency, indexes)
}

// answer runs a HISTORY, SUB or TOPICS request in a session, and returns the session's answer.
func answer(t *testing.T, s *session, line string) string {
	t.Helper()
	var q wire.Request
	if err := wire.NewReader(strings.NewReader(line+"\n"), 100).Next(&q); err != nil {
		t.Fatal(line, err)
	}
	var j job
	switch q.Verb {
	case wire.History:
		j = newHistory(s, &q)
	case wire.Sub:
		j = newSubscription(s, &q)
	case wire.Topics:
		j = newTopicList(s, &q)
	}
	if err := j.prepare(t.Context()); err != nil {
		return string(wire.AppendError(nil, err))
	}
	var out []byte
	for more := true; more; {
		var chunk []byte
		chunk, more = j.emit(nil)
		out = append(out, chunk...)
	}
	return string(out)
}

// A client may have learned of an offset, a partition or a topic from another node. So a node that
// is behind must catch up with the leader before it answers that something does not exist. If there
// is no leader, the node returns NO_QUORUM.
func TestANodeThatLagsCatchesUpBeforeItRefuses(t *testing.T) {
	const unknown = "-ERR NO_QUORUM "
	for request, want := range map[string][2]string{ // the answers with and without a leader
		"HISTORY a from=2":                   {"+END a ", unknown},
		"HISTORY a from=2 until=2":           {"+END a ", unknown},
		"HISTORY a reverse from=2":           {"+END a ", unknown},
		"HISTORY a from=0 until=2":           {"MSG a ", unknown},
		"HISTORY a from=3":                   {"-ERR RANGE offset 3 is past the end", unknown},
		"HISTORY a from=2 read=linearizable": {"+END a ", unknown},
		"HISTORY a from=1":                   {"+END a ", "+END a "},
		"HISTORY a from=1 read=local":        {"+END a ", "+END a "},
		"HISTORY a from=2 read=local":        {"-ERR RANGE offset 2 is past the end", "-ERR RANGE offset 2 is past the end"},
		"HISTORY a until=2 read=local":       {"-ERR RANGE offset 2 is past the end", "-ERR RANGE offset 2 is past the end"},
		"HISTORY more/1":                     {"+END more/1 ", unknown},
		"HISTORY more/2":                     {"-ERR RANGE more has no partition 2", unknown},
		"HISTORY new":                        {"+END new ", unknown},
		"HISTORY new read=local":             {"-ERR NO_TOPIC ", "-ERR NO_TOPIC "},
		"HISTORY other from=earliest":        {"-ERR NO_TOPIC ", unknown},
		"SUB a s from=2":                     {"+SUB s", unknown},
		"SUB a s from=3":                     {"-ERR RANGE offset 3 is past the end", unknown},
		"SUB a,more/1 s from=2,earliest":     {"+SUB s", unknown},
		"SUB more/1 s":                       {"+SUB s", unknown},
		"SUB more/2 s":                       {"-ERR RANGE more has no partition 2", unknown},
		"SUB new s":                          {"+SUB s", "+SUB s"},
		"TOPICS new":                         {"TOPIC new ", unknown},
		"TOPICS more/1":                      {"TOPIC more/1 ", unknown},
		"TOPICS other":                       {"+END n=0", unknown},
	} {
		for i, takes := range []time.Duration{5 * time.Second, 0} {
			inBubble := func(t *testing.T) {
				fake := backendtest.New()
				for _, name := range []string{"a", "more", "new"} {
					object := v1alpha1.NewTopic()
					object.Name = name
					if name == "more" {
						object.Spec.Partitions = 2
					}
					if _, _, err := fake.PutTopic(t.Context(), object); err != nil {
						t.Fatal(err)
					}
				}
				fake.Append("a", 0, batchOf(t, "x"))
				fake.Append("a", 0, batchOf(t, "y"))
				s := newTestSession(t, fake)
				s.srv.backend = &lagging{Fake: fake, takes: takes}
				if got := answer(t, s, request); !strings.HasPrefix(got, want[i]) {
					t.Errorf("%q, want %q", got, want[i])
				}
			}
			t.Run(fmt.Sprintf("%s, leader=%v", request, i == 0), func(t *testing.T) { synctest.Test(t, inBubble) })
		}
	}
}

// A node that is behind catches up before it lists topics. If there is no leader, the node lists
// the topics that it knows, and never claims that a topic does not exist.
func TestANodeThatLagsShowsNewTopics(t *testing.T) {
	for _, c := range []struct{ request, with, without string }{
		{"/topics", `"name":"new"`, `"name":"a"`},
		{"/v1/topics", `"name":"new"`, `"name":"a"`},
		{"/v1/topics/new", `"name":"new"`, "NO_QUORUM"},
		{"/v1/topics/a", `"name":"a"`, `"name":"a"`},
		{"/v1/topics/other", "NO_TOPIC", "NO_QUORUM"},
		{"TOPICS", "TOPIC new ", "TOPIC a "},
		{"TOPICS *", "TOPIC new ", "TOPIC a "},
	} {
		for _, takes := range []time.Duration{100 * time.Millisecond, 0} {
			inBubble := func(t *testing.T) {
				fake := backendtest.New()
				for _, name := range []string{"a", "new"} {
					object := v1alpha1.NewTopic()
					object.Name = name
					if _, _, err := fake.PutTopic(t.Context(), object); err != nil {
						t.Fatal(err)
					}
				}
				s := newTestSession(t, fake)
				s.srv.backend = &lagging{Fake: fake, takes: takes}
				got, want := "", c.with
				if takes == 0 {
					want = c.without
				}
				if strings.HasPrefix(c.request, "/") {
					ctx, cancel := context.WithCancel(t.Context())
					served := make(chan error)
					go func() { served <- s.srv.ServeTCP(ctx, webtest.NewListener()) }()
					w := httptest.NewRecorder()
					s.srv.Handler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+c.request, nil))
					got = w.Body.String()
					cancel()
					<-served
				} else {
					got = answer(t, s, c.request)
				}
				if !strings.Contains(got, want) {
					t.Errorf("%q, want %q", got, want)
				}
			}
			t.Run(fmt.Sprintf("%s, leader=%v", c.request, takes > 0), func(t *testing.T) { synctest.Test(t, inBubble) })
		}
	}
}
