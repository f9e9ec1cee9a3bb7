package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/wire"
)

// The test repeatedly subscribes, lets the server send one chunk, and ends the subscription as too
// slow. Each new subscription starts at the position in the next= field of the error that ended the
// previous one. No message is missed, even if messages, partitions and topics are added in between.
func TestASlowSubscriptionContinuesFromNext(t *testing.T) {
	for _, sub := range []struct{ topics, options string }{
		{"one", ""}, {"many", ""}, {"many", "order=time"}, {"many", "uid=0"}, {"many/2", ""},
		{"one,many", ""}, {"one,many", "order=time"}, {"many/1,many,later", ""}, {"one,later", ""},
		{"many.*", ""}, {">", ""}, {">", "order=time"}, {"many/1,many.*,*/0,>", "uid=0"},
	} {
		t.Run(sub.topics+" "+sub.options, func(t *testing.T) {
			fake := backendtest.New()
			makeTopics(t, fake, 1, "one", "many.one")
			makeTopics(t, fake, 4, "many", "many.more")
			published := make(map[string]int) // by partition
			publish := func(topic string, partition, n int) {
				for range n {
					fake.Append(topic, uint32(partition), oneRecord(t, strings.Repeat("x", 5000)))
				}
				published[fmt.Sprintf("%s/%d", topic, partition)] += n
			}
			publish("one", 0, 90)
			publish("many.one", 0, 70)
			for p := range 3 { // the last partition is empty
				publish("many", p, 30+60*p)
				publish("many.more", p, 90-20*p)
			}
			got := make(map[string]int)
			topics, from := sub.topics, "earliest"
			for ends := 0; ; ends++ {
				s := newTestSession(t, fake)
				s.srv.opts.SlowBehind = 1
				line := fmt.Sprintf("SUB %s s from=%s %s", topics, from, sub.options)
				if said := answer(t, s, line); said != "+SUB s\n" {
					t.Fatalf("%s: %s", line, said)
				}
				s.pump()
				if ends == 1 {
					publish("many", 3, 5)
					makeTopics(t, fake, 2, "later")
					publish("later", 1, 80)
				}
				s.endSlow()
				e := take(t, s.out, got)
				s.end()
				if e == nil {
					if ends < 2 {
						t.Fatalf("only %d subscriptions were too slow", ends)
					}
					break
				}
				from, _ = e.Field("next")
				if named, ok := e.Field("topics"); ok {
					topics = named
				}
			}
			asked := strings.Split(sub.topics, ",")
			for name, n := range published {
				topic, _ := wire.ParseTopic(name)
				wanted := false
				for _, arg := range asked {
					w, _ := wire.ParsePattern(arg)
					wanted = wanted || w.Matches(topic.Name, topic.Partition)
				}
				if wanted && got[name] != n || !wanted && got[name] != 0 {
					t.Errorf("%s: got %d of %d messages", name, got[name], n)
				}
			}
		})
	}
}

// When a subscription ends before it has delivered anything, the next= field of the error is still
// correct. If the topic's uid is not the one that the client gave, next= is a cursor, because a
// plain offset would be ambiguous.
func TestNextBeforeTheFirstMessage(t *testing.T) {
	fake := backendtest.New()
	makeTopics(t, fake, 1, "a")
	if err := fake.DeleteTopic(t.Context(), "a", true); err != nil {
		t.Fatal(err)
	}
	makeTopics(t, fake, 1, "a") // with uid 2
	fake.Append("a", 0, oneRecord(t, "x"))
	cursor := wire.Cursor{UID: 2, Partitions: 1, Stamps: []uint64{0}, Offsets: []wire.PartitionOffset{{Partition: 0, Offset: 1}}}
	for _, c := range []struct{ sub, next string }{
		{"b s from=17", "17"}, {"b s from=latest", "earliest"}, {"a,b s from=1,17", "1,17"},
		{"a s from=2100-01-01T00:00:00Z", "2100-01-01T00:00:00Z"},
		{"a s from=1 uid=2", "1"}, {"a s from=1 uid=1", cursor.String()}, {"a s from=1 uid=0", cursor.String()},
	} {
		s := newTestSession(t, fake)
		s.srv.opts.SlowBehind = 0 // every client is too slow
		answer(t, s, "SUB "+c.sub)
		s.pump()
		s.endSlow()
		if e := take(t, s.out, make(map[string]int)); e == nil || e.Text != "sub=s next="+c.next+" behind=0" {
			t.Errorf("SUB %s: %v, want next=%s", c.sub, e, c.next)
		}
		s.end()
	}
}

// take parses a session's output. It counts the messages of each partition in got, and checks that
// none is missing. If an error line follows the messages, take returns that error.
func take(t *testing.T, out []byte, got map[string]int) *wire.Error {
	t.Helper()
	in := wire.NewReplyReader(bytes.NewReader(out), 0)
	for {
		var r wire.Reply
		switch err := in.Next(&r); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			t.Fatal(err)
		case r.Kind == wire.KindError:
			return r.Err
		}
		name := fmt.Sprintf("%s/%d", r.Message.Topic, r.Message.Partition)
		if r.Message.Offset != uint64(got[name]) {
			t.Fatalf("%s: got offset %d, want %d", name, r.Message.Offset, got[name])
		}
		got[name]++
	}
}
