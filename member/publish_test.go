package member

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
)

// A client must not be able to push a Lamport clock to its maximum. So a Lamport value that is too
// high is refused, and does not affect the next message. A value as high as the current time in
// microseconds is accepted, and the receipt then has a higher value.
func TestClientCannotStopALamportClock(t *testing.T) {
	parallel(t)
	c := testCluster(t, 1)
	n := startNode(t, c, "n1")
	v := dialNode(t, c, "n1")
	publish := func(lam uint64) string {
		v.say(fmt.Sprintf("PUBN orders 1 lam=%d", lam))
		return v.ask("x")
	}
	if got := publish(timesvc.MaxLamport); !strings.HasPrefix(got, "-ERR RANGE lam=9007199254740992 is above ") {
		t.Error(got)
	}
	if got := publish(7); !strings.Contains(got, " lam=8 ") {
		t.Error(got)
	}
	now := uint64(timesvc.NewSystem(timesvc.Skew{}).Now().UnixMicro())
	if got := publish(now); !strings.Contains(got, " lam="+strconv.FormatUint(now+1, 10)+" ") {
		t.Errorf("lam=%d: %s", now, got)
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
}

// A message with a known id or sequence number is a duplicate only if its content is the same. With
// different content, it is refused.
func TestReusedIDsAndNumbersAreRefused(t *testing.T) {
	parallel(t)
	c := testCluster(t, 1)
	n := startNode(t, c, "n1")
	v := dialNode(t, c, "n1")
	for _, step := range []struct{ options, text, want string }{
		{"id=7", "pay 10", "+ACK pay 0 "},
		{"id=7", "pay 10", "+ACK pay 0 "},
		{"id=7", "pay 99", "-ERR REUSED id 7 was already used for a different message (pay@0)"},
		{"id=7 key=k", "pay 10", "-ERR REUSED id 7 was "},
		{"id=7 hdr.a=b", "pay 10", "-ERR REUSED id 7 was "},
		{"p=till seq=1 epoch=0", "a", "+ACK pay 1 "},
		{"p=till seq=1 epoch=0", "a", "+ACK pay 1 "},
		{"p=till seq=1 epoch=0", "b", "-ERR REUSED number 1 of producer till was already used for a different message (pay@1)"},
		// These messages have both a known id and a new sequence number. The id decides the answer.
		// Nothing is stored, but the sequence number still counts as used.
		{"p=till seq=2 epoch=0 id=7", "pay 99", "-ERR REUSED id 7 was "},
		{"p=till seq=2 epoch=0 id=7", "pay 99", "-ERR REUSED id 7 was "},
		{"p=till seq=3 epoch=0 id=7", "pay 10", "+ACK pay 0 "},
		{"p=till seq=4 epoch=0 id=8", "c", "+ACK pay 2 "},
		{"p=till seq=4 epoch=0 id=9", "c", "-ERR REUSED number 4 of producer till was "},
	} {
		v.say(fmt.Sprintf("PUBN pay %d %s", len(step.text), step.options))
		if got := v.ask(step.text); !strings.HasPrefix(got, step.want) {
			t.Errorf("%s %q: %s", step.options, step.text, got)
		}
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
}

// After a restart, a producer learns which of its messages are stored, and the producer's previous
// process can no longer publish.
func TestRestartedProducerContinues(t *testing.T) {
	parallel(t)
	c := testCluster(t, 1)
	n := startNode(t, c, "n1")
	v := dialNode(t, c, "n1")
	begin := func(next int) (epoch string) {
		t.Helper()
		answer := v.ask("PRODUCER pay till")
		if !strings.Contains(answer, fmt.Sprintf(" next=%d uid=1 partitions=1", next)) {
			t.Fatal(answer)
		}
		_, epoch, _ = strings.Cut(answer, " epoch=")
		epoch, _, _ = strings.Cut(epoch, " ")
		return epoch
	}
	publish := func(seq int, epoch, text, want string) {
		t.Helper()
		v.say(fmt.Sprintf("PUBN pay %d p=till seq=%d epoch=%s", len(text), seq, epoch))
		if got := v.ask(text); !strings.HasPrefix(got, want) {
			t.Errorf("seq=%d epoch=%s: %s", seq, epoch, got)
		}
	}
	first := begin(1)
	publish(1, first, "pay 10", "+ACK pay 0 ")
	second := begin(2)
	publish(1, second, "pay 20", "-ERR GAP number 1 is already used: expected=2")
	publish(2, first, "pay 30", "-ERR FENCED producer till has begun a later epoch")
	publish(2, second, "pay 20", "+ACK pay 1 ")
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
}

// A pending message is kept in memory only once, because pending requests use most of a node's
// memory under load.
func TestWaitingMessageIsKeptOnce(t *testing.T) {
	e := newLonely(t, 1, quiet)
	e.commit(formed(), made("a"))
	a, _ := e.Topic("a")
	message := batch.AppendRecord(nil, &batch.Record{Value: []byte("hello")})
	p := &backend.Publish{Topic: "a", UID: a.UID, ID: "x", Batch: message, Done: &answered{}}
	e.Publish(p)
	if &p.Batch[0] == &message[0] {
		t.Error("the publish keeps its batch beside the copy in the request")
	}
	if !bytes.Equal(p.Batch, message) {
		t.Errorf("the batch was changed from %x to %x", message, p.Batch)
	}
}
