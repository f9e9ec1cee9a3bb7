package server

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// makeTopics creates topics that each have the given number of partitions. In a new Fake, the
// topics get the uids 1, 2, 3 and so on, in the order of names.
func makeTopics(t testing.TB, fake *backendtest.Fake, partitions int, names ...string) {
	t.Helper()
	for _, name := range names {
		object := v1alpha1.NewTopic()
		object.Name, object.Spec.Partitions = name, partitions
		if _, _, err := fake.PutTopic(t.Context(), object); err != nil {
			t.Fatal(err)
		}
	}
}

func oneRecord(t testing.TB, value string) []byte {
	t.Helper()
	b, err := batch.Build(nil, []batch.Record{{Value: []byte(value)}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// While a session is busy, a topic is created and gets a message, and then another topic gets a
// newer message. A subscription that is ordered by time must still send the new topic's message
// first, and mark neither message as late.
func TestANewTopicIsInOrderFromItsFirstMessage(t *testing.T) {
	fake := backendtest.New()
	makeTopics(t, fake, 1, "a", "c", "d", "e") // one topic in each shard
	s := newTestSession(t, fake)
	sub := newSubscription(s, &wire.Request{Verb: wire.Sub, SID: "s", ByTime: true, MaxDelay: time.Minute,
		Topics: []wire.TopicSelector{{Name: ">", Partition: wire.AnyPartition}}})
	if err := sub.prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	sub.emit(nil)
	for s.pump() {
	}
	makeTopics(t, fake, 1, "b")
	fake.Append("b", 0, oneRecord(t, "older"))
	fake.Append("a", 0, oneRecord(t, "younger"))
	for s.pump() {
	}
	out := string(s.out)
	older, younger := strings.Index(out, "older"), strings.Index(out, "younger")
	if older < 0 || younger < older || strings.Contains(out, "late=1") {
		t.Fatalf("want the older message, then the younger one, and neither marked as late:\n%s", out)
	}
	s.end()
}

// A shard is silent, which means that its closed timestamp does not advance. Messages of other
// shards are then held back, but each for no longer than maxdelay after its own arrival. If the
// silent shard later delivers an older message, that message is marked as late.
func TestOrderByTimeWaitsForMaxDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := backendtest.New()
		makeTopics(t, fake, 1, "a", "b") // a is in group 2, b in group 3
		said := make(chan string, 100)
		conn := pipeStory(t, fake, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(lineWriter(said), nil)) })
		in := bufio.NewReader(conn)
		hear := func(want ...string) {
			t.Helper()
			for _, w := range want {
				if line, err := in.ReadString('\n'); err != nil || !strings.HasPrefix(line, w) {
					t.Fatalf("heard %q, %v; want %q", line, err, w)
				}
			}
		}
		hear("+HELLO")
		go func() { _, _ = io.WriteString(conn, "SUB a,b s order=time maxdelay=200ms\n") }()
		hear("+SUB s")

		fake.Silence(3)
		began := time.Now()
		fake.Append("a", 0, oneRecord(t, "first"))
		second := oneRecord(t, "second")
		time.AfterFunc(150*time.Millisecond, func() { fake.Append("a", 0, second) })
		hear("MSG a s 0", "first")
		if d := time.Since(began); d != 200*time.Millisecond {
			t.Fatalf("the first message waited for %v", d)
		}
		hear("MSG a s 1", "second")
		if d := time.Since(began); d != 350*time.Millisecond {
			t.Fatalf("the second message came after %v", d)
		}
		if len(said) != 1 { // one log line for both messages
			t.Fatalf("%d lines were logged", len(said))
		}
		if line := <-said; !strings.Contains(line, "a shard has not confirmed that it has no older messages") || !strings.Contains(line, "shard=2") {
			t.Fatalf("logged %q", line)
		}

		// The clock of the silent shard is behind: its messages have older timestamps.
		fake.AppendAt("b", 0, oneRecord(t, "old"), backendtest.Start+1)
		line, _ := in.ReadString('\n')
		if want := fmt.Sprintf("MSG b s 0 ts=%d eps=0 lam=3 late=1 3\n", uint64(backendtest.Start+1)); line != want {
			t.Fatalf("heard %q, want %q", line, want)
		}
		hear("old")
		fake.Speak(3)
		fake.Append("b", 0, oneRecord(t, "new"))
		line, _ = in.ReadString('\n')
		if !strings.HasPrefix(line, "MSG b s 1 ") || strings.Contains(line, "late") {
			t.Fatalf("heard %q", line)
		}
		hear("new")
	})
}

// lineWriter sends the logged lines to a channel.
type lineWriter chan string

func (w lineWriter) Write(b []byte) (int, error) {
	w <- string(b)
	return len(b), nil
}

// The topics have partitions on all shards, and the messages together exceed the subscription's
// memory limit. At random times, the closed timestamp of a shard stops advancing for a while. Each
// message must be sent once and in partition order. Messages that are not late must be ordered by
// time, and the memory limit must hold.
func TestOrderByTimeLosesNothing(t *testing.T) {
	for seed := range uint64(6) {
		rng := rand.New(rand.NewPCG(seed, 3))
		fake := backendtest.New()
		makeTopics(t, fake, 3, "a", "b.x", "b.y")
		names := []string{"a", "b.x", "b.y"}
		srv, err := New(Options{Backend: fake, Clock: fakeClock()})
		if err != nil {
			t.Fatal(err)
		}
		ours, theirs := net.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		served := make(chan struct{})
		go func() { srv.serveConn(ctx, ctx, theirs); close(served) }()
		total := 0
		put := func() {
			size := 1
			if rng.IntN(6) == 0 {
				size = 1 + rng.IntN(orderBytes/2)
			}
			fake.Append(names[rng.IntN(3)], uint32(rng.IntN(3)), oneRecord(t, strings.Repeat("x", size)))
			total++
		}
		for range 40 {
			put()
		}
		maxDelay := []string{"1ms", "30ms"}[seed%2]
		go func() { _, _ = io.WriteString(ours, "SUB a,b.> s from=earliest order=time maxdelay="+maxDelay+"\n") }()
		r := wire.NewReplyReader(ours, 0)
		var p wire.Reply
		next := func(kind wire.Kind) {
			t.Helper()
			_ = ours.SetReadDeadline(timesvc.NewSystem(timesvc.Skew{}).Now().Add(20 * time.Second))
			if err := r.Next(&p); err != nil || p.Kind != kind {
				t.Fatalf("seed %d: kind %d, %v, %v", seed, p.Kind, p.Err, err)
			}
		}
		next(wire.KindHello)
		next(wire.KindSub)
		offsets := map[string]uint64{}
		var high uint64
		for got := 0; got < total; got++ {
			next(wire.KindMessage)
			m := &p.Message
			key := fmt.Sprint(m.Topic, m.Partition)
			if m.Offset != offsets[key] || m.Late != (m.TS < high) {
				t.Fatalf("seed %d: %s %d, want %d; ts=%d after %d, late=%v", seed, key, m.Offset, offsets[key], m.TS, high, m.Late)
			}
			offsets[key]++
			high = max(high, m.TS)
			if total < 250 {
				put()
				switch group := 1 + rng.Uint64N(4); rng.IntN(8) {
				case 0:
					fake.Silence(group)
				case 1, 2:
					fake.Speak(group)
				}
			}
		}
		ours.Close()
		cancel()
		<-served
		if n := fake.Watches(); n != 0 {
			t.Errorf("seed %d: %d watches were never stopped", seed, n)
		}
	}
}

// While no shard advances its closed timestamp, every partition has a message waiting to be merged.
// The memory that the subscription holds for these messages must stay within orderBytes. Once the
// timestamps advance again, all messages must be sent in order.
func TestOrderByTimeLimitsMemory(t *testing.T) {
	fake := backendtest.New()
	names := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
	makeTopics(t, fake, 1, names...)
	s := newTestSession(t, fake)
	sub := newSubscription(s, &wire.Request{Verb: wire.Sub, SID: "s", ByTime: true, MaxDelay: time.Minute,
		Topics: []wire.TopicSelector{{Name: ">", Partition: wire.AnyPartition}}})
	if err := sub.prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	sub.emit(nil)
	for group := uint64(1); group <= 4; group++ {
		fake.Silence(group)
	}
	for i := range 3 {
		for _, name := range names {
			fake.Append(name, 0, oneRecord(t, strings.Repeat(name, 400<<10)+fmt.Sprint(i)))
		}
	}
	for range 10 {
		s.pump()
	}
	if len(s.out) > 0 || sub.order.held > orderBytes || sub.order.held == 0 {
		t.Fatalf("%d bytes out, %d held", len(s.out), sub.order.held)
	}
	for group := uint64(1); group <= 4; group++ {
		fake.Speak(group)
	}
	var got strings.Builder
	for s.pump() || len(s.out) > 0 {
		if sub.order.held > orderBytes {
			t.Fatalf("%d held", sub.order.held)
		}
		for line := range strings.Lines(string(s.out)) {
			if !strings.HasPrefix(line, "MSG ") {
				got.WriteString(line[len(line)-3 : len(line)-1])
			}
		}
		s.out = s.out[:0]
	}
	want := ""
	for i := range 3 {
		for _, name := range names {
			want += fmt.Sprint(name, i)
		}
	}
	if got.String() != want || sub.order.held != 0 {
		t.Fatalf("%s, want %s; %d held", got.String(), want, sub.order.held)
	}
	s.end()
}
