package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// When a topic is deleted and created again while a connection publishes, the new topic gets the
// remaining messages in the order in which they were sent. A message that is sent after the topic
// was recreated does not overtake them.
func TestPublishOrderInARecreatedTopic(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	_ = st.event([]string{"topic", "a"})
	st.fake.Hold()
	say := func(n int) { st.say("", fmt.Sprintf("PUBN a 1 tag=%d\n%d", n, n)) }
	say(0)
	say(1)
	st.fake.WaitHeld(2)
	_ = st.event([]string{"delete", "a"})
	_ = st.event([]string{"topic", "a"})
	say(2)
	st.say("", "PING")
	st.expect("", "PONG") // proves that the third publish has been read
	st.fake.ReleaseOne(0)
	st.fake.ReleaseOne(0)
	st.fake.WaitHeld(3)
	st.fake.Release()
	st.hear("", 3)
	st.say("", "HISTORY a")
	var order []string
	for i, line := range st.hear("", 7) {
		if i%2 == 1 {
			order = append(order, line)
		}
	}
	if got := strings.Join(order, " "); got != "0 1 2" {
		t.Errorf("sent 0 1 2, the topic has %s", got)
	}
}

// Two publishes wait for the same topic to be created. The first publish has a short timeout and
// fails. The second one must still succeed.
func TestAShortTimeoutEndsOnlyItsOwnPublish(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	st.fake.OnEnsure(func(ctx context.Context, _ string) error {
		if end, _ := ctx.Deadline(); time.Until(end) > time.Second {
			return nil
		}
		<-ctx.Done() // outlast the timeout of the first publish
		return ctx.Err()
	})
	st.say("", "PUBN a 1 timeout=50ms\n0", "PUBN a 1\n1")
	if got := st.hear("", 2); !strings.HasPrefix(got[0], "-ERR NO_QUORUM ") || !strings.HasPrefix(got[1], "+ACK a 0") {
		t.Errorf("heard %q", got)
	}
}

// Before a node refuses a message as too large, it checks with the leader whether the topic's limit
// has been raised.
func TestAHigherLimitHoldsOnEveryNode(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	put := func(most int) {
		topic := v1alpha1.NewTopic()
		topic.Name, topic.Spec.MaxMessageBytes = "a", most
		if _, _, err := st.fake.PutTopic(t.Context(), topic); err != nil {
			t.Error(err)
		}
	}
	put(5)
	st.say("", "PUB a hello!")
	if got := st.hear("", 1); !strings.HasPrefix(got[0], "-ERR TOO_LARGE ") {
		t.Errorf("heard %q", got)
	}
	st.fake.OnBarrier(func(context.Context, wire.Consistency, []backend.MinIndex) error { put(6); return nil })
	st.say("", "PUB a hello!")
	if got := st.hear("", 1); !strings.HasPrefix(got[0], "+ACK a 0") {
		t.Errorf("heard %q", got)
	}
}

// While a connection publishes, its topic is deleted, recreated and given more partitions at random
// moments. The messages in the final topic are in request order, and none is stored twice.
func TestPublishOrderWhileTheTopicChanges(t *testing.T) {
	for seed := range uint64(30) {
		rng := rand.New(rand.NewPCG(seed, 3))
		st := newStory(t)
		st.hear("", 1)
		st.fake.Hold()
		sent, deleted, partitions := 0, 0, 1
		for range 60 {
			switch rng.IntN(8) {
			case 0:
				if _, ok := st.fake.Topic("a"); ok && deleted < maxTries-1 {
					deleted, partitions = deleted+1, 1
					_ = st.event([]string{"delete", "a"})
				}
			case 1:
				partitions++
				_ = st.event([]string{"topic", "a", fmt.Sprint(partitions)})
			case 2, 3, 4:
				if st.fake.Held() > 0 {
					st.fake.ReleaseOne(0)
				}
			default:
				st.say("", fmt.Sprintf("PUBN a 3 key=k\n%03d", sent))
				sent++
			}
		}
		st.fake.Release()
		for range sent {
			if line := st.hear("", 1)[0]; !strings.HasPrefix(line, "+ACK a") {
				t.Fatalf("seed %d: %s", seed, line)
			}
		}
		topic, _ := st.fake.Topic("a")
		for p := range topic.Partitions {
			batches, err := st.fake.Read(topic.Stream(p), 0, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			last := ""
			for _, b := range batches {
				it := batch.Iterate(b.Batch, 1<<20)
				it.Next()
				if value := string(it.Record().Value); value <= last {
					t.Fatalf("seed %d: partition %d has %s after %s", seed, p, value, last)
				} else {
					last = value
				}
			}
		}
	}
}
