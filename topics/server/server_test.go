package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/wire"
)

// say sends lines to the server on the client connection with the name conn.
func (st *story) say(conn string, lines ...string) {
	st.t.Helper()
	for _, line := range lines {
		if _, err := st.step("C" + conn + ": " + line); err != nil {
			st.t.Fatal(err)
		}
	}
}

// hear returns the server's next n lines, each cut off before " ts=".
func (st *story) hear(conn string, n int) []string {
	st.t.Helper()
	var lines []string
	for range n {
		line, err := st.step("S" + conn + ": ?")
		if err != nil {
			st.t.Fatalf("after %q: %v", lines, err)
		}
		_, line, _ = strings.Cut(line, ": ")
		line, _, _ = strings.Cut(line, " ts=")
		lines = append(lines, line)
	}
	return lines
}

func (st *story) expect(conn string, want ...string) {
	st.t.Helper()
	if got := st.hear(conn, len(want)); !slices.Equal(got, want) {
		st.t.Fatalf("heard\n%s, want\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// eventually waits until other goroutines have made cond true. It fails the test if that takes
// longer than deadline.
func eventually(t *testing.T, deadline time.Duration, cond func() bool) {
	t.Helper()
	clock := timesvc.NewSystem(timesvc.Skew{})
	for !cond() {
		if clock.Mono() > deadline {
			t.Fatal("it did not happen")
		}
		runtime.Gosched()
	}
}

func TestPublishesWaitInOrderWhileTheirTopicIsCreated(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	gate := make(chan struct{})
	st.fake.OnEnsure(func(_ context.Context, name string) error {
		if name == "slow" {
			<-gate
		}
		return nil
	})
	st.say("", "PUB slow 0", "PUB slow 1", "PUBN quick 1 tag=q", "x", "PUB slow 2")
	st.expect("", "+ACK quick 0") // does not wait until the topic "slow" is created
	close(gate)
	st.expect("", "+ACK slow 0", "+ACK slow 1", "+ACK slow 2")
	st.say("", "HISTORY slow")
	st.expect("", "MSG slow - 0", "0", "MSG slow - 1", "1", "MSG slow - 2", "2", "+END slow n=3 next=3 as_of=1795341600000004")
}

func TestManyNewTopicsAtOnce(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	const n = 3 * maxRouting
	for i := range n {
		st.say("", fmt.Sprintf("PUB t%d x", i))
	}
	for i := range n {
		st.expect("", fmt.Sprintf("+ACK t%d 0", i))
	}
}

func TestATopicThatCannotBeCreated(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for real timeouts")
	}
	t.Parallel()
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"in time":     {context.DeadlineExceeded, "-ERR NO_QUORUM timed out finding or creating topic a: nothing was written; try again"},
		"by the node": {wire.Errorf(wire.Busy, "the catalogue is full"), "-ERR BUSY the catalogue is full"},
		"or so":       {wire.Errorf(wire.Timeout, "who knows"), "-ERR NO_QUORUM timed out finding or creating topic a: nothing was written; try again"},
		"by surprise": {errors.New("disk of cheese"), "-ERR INTERNAL internal error; see the node's log"},
	} {
		t.Run(name, func(t *testing.T) {
			st := newStory(t)
			st.hear("", 1)
			st.fake.OnEnsure(func(ctx context.Context, _ string) error {
				if c.err == context.DeadlineExceeded {
					<-ctx.Done() // the session retries at once for as long as the publish has time
				}
				return c.err
			})
			st.say("", "PUB a x", "PING")
			st.expect("", c.want, "PONG")
		})
	}
}

func TestPublishToADeletedTopicIsResolvedAgain(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	if err := st.event([]string{"topic", "a"}); err != nil {
		t.Fatal(err)
	}
	st.fake.Hold()
	st.say("", "PUB a 0", "PUB a 1", "PUB a 2")
	st.fake.WaitHeld(3)
	_ = st.event([]string{"delete", "a"})
	_ = st.event([]string{"topic", "a", "2"})
	st.fake.Release()
	got := st.hear("", 3) // the messages go to the two partitions in turn, starting at either one
	if !strings.HasPrefix(got[0], "+ACK a/") || got[0] == got[1] || got[0][:8] != got[2][:8] || got[2] != got[0][:8]+" 1" {
		t.Fatalf("heard %q", got)
	}
	st.fake.NoAutoCreate = true
	st.fake.Hold()
	st.say("", "PUB a/0 x", "PING")
	st.fake.WaitHeld(1)
	_ = st.event([]string{"delete", "a"})
	st.fake.Release()
	st.expect("", "-ERR NO_TOPIC topic a does not exist, and autoCreateTopics is false", "PONG")
}

func TestReadsWaitForTheirConsistency(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	st.say("", "PUB a x", "PUB a y")
	st.hear("", 2)
	group := st.fake.Group(topics.Stream{UID: 1})
	var mu sync.Mutex
	var asked []string
	st.fake.OnBarrier(func(_ context.Context, consistency wire.Consistency, indexes []backend.MinIndex) error {
		mu.Lock()
		defer mu.Unlock()
		asked = append(asked, fmt.Sprint(consistency, indexes))
		return nil
	})
	st.say("", "HISTORY a last=1", "HISTORY a last=1 read=linearizable", "HISTORY a last=1 read=local", "TOPICS")
	st.hear("", 11)
	st.say("2", "HISTORY a last=1")
	st.hear("2", 4)
	want := []string{
		fmt.Sprintf("session [{%d 2}]", group),
		fmt.Sprintf("linearizable [{0 0} {%d 2}]", group),
		fmt.Sprintf("local [{%d 2}]", group),
		"linearizable [{0 0}]", // TOPICS catches up with the catalogue, so that it lists every topic
		fmt.Sprintf("session [{%d 2}]", group),
		fmt.Sprintf("session [{%d 0}]", group), // the second connection has written nothing, so it waits for index 0
	}
	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(asked, want) {
		t.Fatalf("asked\n%s, want\n%s", strings.Join(asked, "\n"), strings.Join(want, "\n"))
	}
}

// A producer asks how many partitions a topic has. A node that has not yet applied the topic's
// creation must not answer that the topic does not exist.
func TestATopicThatThisNodeDoesNotKnowYetIsListed(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	st.fake.OnBarrier(func(ctx context.Context, consistency wire.Consistency, indexes []backend.MinIndex) error {
		if consistency == wire.ReadLinearizable && slices.Equal(indexes, []backend.MinIndex{{Group: backend.Catalogue}}) {
			_, err := st.fake.EnsureTopic(ctx, "new")
			return err
		}
		return nil
	})
	st.say("", "TOPICS new")
	if got := st.hear("", 1); !strings.HasPrefix(got[0], "TOPIC new ") {
		t.Errorf("got %q", got)
	}
}

func TestAReadWithoutAMajority(t *testing.T) {
	st := newStory(t, func(o *Options) { o.ReadTimeout = time.Millisecond })
	st.hear("", 1)
	st.say("", "PUB a x")
	st.hear("", 1)
	st.fake.OnBarrier(func(ctx context.Context, _ wire.Consistency, _ []backend.MinIndex) error {
		<-ctx.Done()
		return ctx.Err()
	})
	want := "-ERR NO_QUORUM timed out waiting for a majority of the nodes: try again, or use read=local"
	st.say("", "HISTORY a read=linearizable", "SUB a", "TOPICS", "PING")
	st.expect("", want, want, want, "PONG")
}

func TestTooManyConnections(t *testing.T) {
	st := newStory(t, func(o *Options) { o.MaxConnections = 1 })
	st.hear("", 1)
	st.say("", "SUB a s") // a subscriber is never evicted as idle
	st.expect("", "+SUB s")
	st.expect("2", "-ERR BUSY too many connections (the maximum is 1): try another node, or later")
	if line, _ := st.step("S2: ?"); line != "S2: <EOF>" {
		t.Fatalf("heard %q", line)
	}
	st.say("", "QUIT")
	st.expect("", "+BYE")
	st.conns[""].Close()
	eventually(t, 10*time.Second, func() bool {
		conn, err := net.Dial("tcp", st.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		line, _ := bufio.NewReader(conn).ReadString('\n')
		return strings.HasPrefix(line, "+HELLO")
	})
}

// When a client sends requests without reading replies, the node stops reading once the session's
// budget is used up.
func TestUnansweredRequestsAreBounded(t *testing.T) {
	const most = 10
	st := newStory(t, func(o *Options) { o.SessionBytes = most * 700 })
	st.hear("", 1)
	_ = st.event([]string{"topic", "a"})
	st.fake.Hold()
	for i := range 5 * most {
		st.say("", fmt.Sprintf("PUB a %d", i))
	}
	st.fake.WaitHeld(most)
	st.say("2", "PING")
	st.expect("2", "+HELLO wiber/1 node=n1 cluster=demo now=1795341600000000 eps=0 max=100", "PONG")
	if held := st.fake.Held(); held > most+2 {
		t.Fatalf("%d publishes are unanswered, the budget is for %d", held, most)
	}
	st.fake.Release()
	for i := range 5 * most {
		st.expect("", fmt.Sprintf("+ACK a %d", i))
	}
}

// Unanswered requests of one session block other sessions only while the node's memory is used up.
func TestTheNodesBudgetIsShared(t *testing.T) {
	// The node's budget is just large enough for four unanswered publishes. With three, there is
	// still memory to answer a PING; with four, there is not.
	inBubble(t, Options{NodeBytes: 4 * 700}, func(t *testing.T, b *bubble) {
		makeTopics(t, b.fake, 1, "a")
		publisher, _ := b.tcp.Dial(t.Context(), "", "")
		defer publisher.Close()
		go func() { _, _ = io.Copy(io.Discard, publisher) }()
		other, _ := b.tcp.Dial(t.Context(), "", "")
		defer other.Close()
		var pongs atomic.Int32
		go func() {
			for in := bufio.NewScanner(other); in.Scan(); {
				if in.Text() == "PONG" {
					pongs.Add(1)
				}
			}
		}()
		send := func(conn net.Conn, text string) {
			go func() { _, _ = io.WriteString(conn, text) }()
			synctest.Wait()
		}

		b.fake.Hold()
		send(publisher, "PUB a 0\nPUB a 1\nPUB a 2\n")
		send(other, "PING\n")
		if pongs.Load() != 1 {
			t.Error("PING is not answered although memory is free")
		}
		send(publisher, "PUB a 3\n")
		if held := b.fake.Held(); held != 4 {
			t.Errorf("%d publishes are unanswered, want 4", held)
		}
		send(other, "PING\n")
		if pongs.Load() > 1 {
			t.Error("PING is answered although the memory is used up")
		}
		b.fake.Release()
		synctest.Wait()
		if pongs.Load() != 2 {
			t.Error("PING is not answered after the memory was released")
		}
	})
}

// pipeStory serves one client over a pipe. A write to a pipe returns only when all of it has been
// read, so the test knows when the server is writing.
func pipeStory(t *testing.T, fake *backendtest.Fake, change ...func(*Options)) net.Conn {
	o := Options{Backend: fake, Clock: timesvc.NewSystem(timesvc.Skew{}), SlowBehind: 100}
	for _, f := range change {
		f(&o)
	}
	srv, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := net.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan struct{})
	go func() { srv.serveConn(ctx, ctx, theirs); close(served) }()
	t.Cleanup(func() { ours.Close(); cancel(); <-served })
	return ours
}

// preload publishes messages of 100 bytes, and waits until they are stored.
func preload(t *testing.T, fake *backendtest.Fake, topic string, n int) {
	t.Helper()
	srv, err := New(Options{Backend: fake, Clock: timesvc.NewSystem(timesvc.Skew{})})
	if err != nil {
		t.Fatal(err)
	}
	s := newSession(srv, nil)
	s.ctx = t.Context()
	q := wire.Request{Verb: wire.Pub, Topic: wire.TopicSelector{Name: topic, Partition: wire.AnyPartition}}
	for i := range n {
		q.Payload = fmt.Appendf(nil, "%0100d", i)
		if err := s.publish(t.Context(), &q); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Wait()
}

func TestASlowSubscriptionEndsWithAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := backendtest.New()
		preload(t, fake, "a", 2000)
		preload(t, fake, "b", 1)
		conn := pipeStory(t, fake)
		in := bufio.NewReaderSize(conn, 16) // a small buffer, so that the client does not read far ahead of the test
		line := func() string {
			s, err := in.ReadString('\n')
			if err != nil {
				t.Fatal(err)
			}
			return strings.TrimSuffix(s, "\n")
		}
		line() // greeting
		go func() { _, _ = io.WriteString(conn, "SUB b keeps\nSUB a slow from=earliest\n") }()
		if got := line(); got != "+SUB keeps" {
			t.Fatal(got)
		}
		if got := line(); got != "+SUB slow" {
			t.Fatal(got)
		}
		line() // part of the first message; the server is now blocked in a write
		<-time.After(11 * time.Second)
		sent := 0
		for {
			got := line()
			if strings.HasPrefix(got, "MSG a slow ") {
				sent++
				continue
			}
			if len(got) == 100 {
				continue
			}
			want := fmt.Sprintf("-ERR BUSY sub=slow next=%d behind=%d", sent+1, 2000-sent-1)
			if got != want || sent < 100 {
				t.Fatalf("heard %q after %d messages, want %q", got, sent, want)
			}
			break
		}
		go func() { _, _ = io.WriteString(conn, "UNSUB slow\nUNSUB keeps\nPING\n") }()
		for _, want := range []string{"-ERR RANGE subscription slow does not exist, or has ended", "+OK", "PONG"} {
			if got := line(); got != want {
				t.Fatalf("heard %q, want %q", got, want)
			}
		}
	})
}

func TestAClientThatDoesNotReadIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := backendtest.New()
		preload(t, fake, "a", 2000)
		conn := pipeStory(t, fake)
		in := bufio.NewReaderSize(conn, 16)
		for _, send := range []string{"", "HISTORY a\n"} {
			go func() { _, _ = io.WriteString(conn, send) }()
			if _, err := in.ReadString('\n'); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(59 * time.Second)
		if _, err := in.ReadString('\n'); err != nil {
			t.Fatalf("cut too soon: %v", err)
		}
		<-time.After(time.Second)
		synctest.Wait()
		if n, err := io.Copy(io.Discard, in); err != nil || n > flushBytes+1000 {
			t.Fatalf("%d bytes more came, %v", n, err)
		}
	})
}

func TestDrainCompletesRequests(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	st.hear("idle", 1)
	st.say("", "PUB a 0", "SUB a s", "PING")
	st.expect("", "+ACK a 0", "+SUB s", "PONG")
	st.fake.Hold()
	st.say("", "PUB a 1", "PUBN a 1 tag=t", "2", "HISTORY a", "PUB a 3")
	st.fake.WaitHeld(3) // so the server has read HISTORY too
	drained := make(chan struct{})
	go func() { st.stop(); close(drained) }()
	if line, _ := st.step("Sidle: ?"); line != "Sidle: <EOF>" {
		t.Fatalf("an idle connection heard %q", line)
	}
	st.conns["idle"].Close()
	st.fake.ReleaseOne(0)
	st.fake.ReleaseOne(0)
	// The subscription may or may not deliver the messages before the drain stops it, so its lines
	// are ignored.
	var got []string
	for !slices.Contains(got, "<EOF>") {
		line := st.hear("", 1)[0]
		if strings.HasPrefix(line, "MSG a s ") {
			st.hear("", 1)
			continue
		}
		if strings.HasPrefix(line, "+END") {
			st.fake.Release()
		}
		got = append(got, line)
	}
	slices.Sort(got[:2])
	want := []string{"+ACK a 1", "+ACK a 2", "MSG a - 0", "0", "MSG a - 1", "1", "MSG a - 2", "2", "+END a n=3 next=3 as_of=1795341600000003", "+ACK a 3", "<EOF>"}
	if !slices.Equal(got, want) {
		t.Fatalf("heard %q", got)
	}
	st.conns[""].Close()
	<-drained
	if conn, err := net.Dial("tcp", st.addr); err == nil {
		conn.Close()
		t.Fatal("the server still listens")
	}
}

func TestDrainHasATimeout(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		b.fake.Hold()
		conn, _ := b.tcp.Dial(t.Context(), "", "")
		defer conn.Close()
		go func() { _, _ = io.WriteString(conn, "PUB a 0\n") }()
		in := bufio.NewReader(conn)
		if _, err := in.ReadString('\n'); err != nil { // the greeting
			t.Fatal(err)
		}
		b.fake.WaitHeld(1)
		begin := time.Now()
		b.end()
		if line, err := in.ReadString('\n'); err != io.EOF || time.Since(begin) != 5*time.Second {
			t.Errorf("heard %q, %v after %v", line, err, time.Since(begin))
		}
		b.fake.Release() // complete the held publish, which frees its memory
	})
}

func TestDrainEndsWhenTheBackendHasStopped(t *testing.T) {
	abort := make(chan struct{})
	close(abort)
	inBubble(t, Options{Abort: abort}, func(t *testing.T, b *bubble) {
		b.fake.Hold()
		conn, _ := b.tcp.Dial(t.Context(), "", "")
		defer conn.Close()
		go func() { _, _ = io.WriteString(conn, "PUB a 0\n") }()
		in := bufio.NewReader(conn)
		if _, err := in.ReadString('\n'); err != nil { // the greeting
			t.Fatal(err)
		}
		b.fake.WaitHeld(1)
		begin := time.Now()
		b.end()
		if line, err := in.ReadString('\n'); err != io.EOF || time.Since(begin) != 0 {
			t.Errorf("heard %q, %v after %v", line, err, time.Since(begin))
		}
		b.fake.Release()
	})
}

func TestACompletionAfterTheClientDisconnected(t *testing.T) {
	st := newStory(t, func(o *Options) { o.DrainTimeout = time.Millisecond })
	st.hear("", 1)
	st.fake.Hold()
	st.say("", "PUB a 0", "PUBN a 1 tag=t", "1")
	st.fake.WaitHeld(2)
	st.conns[""].Close()
	st.stop()
	st.fake.Release()
}
