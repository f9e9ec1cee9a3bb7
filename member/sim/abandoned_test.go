package sim

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// ledger is a cluster with one shard and no random faults, in which a test writes to one partition.
type ledger struct {
	*world
	t      *testing.T
	stream topics.Stream
}

func newLedger(t *testing.T) *ledger {
	cryptotest.SetGlobalRandom(t, 1)
	l := &ledger{world: newWorld(Options{Seed: 1, Shards: 1}), t: t}
	l.calm, l.work.stopped = true, true
	l.pass(2 * time.Second) // the cluster is formed
	l.leaderExcept(nil).putTopic("ledger", topics.DefaultSpec)
	l.await("the topic", func() bool {
		return !slices.ContainsFunc(l.nodes, func(n *node) bool {
			if n.engine == nil {
				return true
			}
			topic, ok := n.engine.Topic("ledger")
			if ok {
				l.stream = topic.Stream(0)
			}
			return !ok
		})
	})
	return l
}

func (l *ledger) await(what string, done func() bool) {
	l.t.Helper()
	if l.until(l.now+20*time.Second, done); l.checks.violation != nil || !done() {
		l.t.Fatalf("waiting for %s: %v", what, l.checks.violation)
	}
}

func (l *ledger) pass(d time.Duration) { l.until(l.now+d, func() bool { return false }) }

func (l *ledger) leadership(n *node) backend.Leadership {
	return n.engine.Leadership(uint64(raftnode.Shard(0)))
}

// leaderExcept waits until a node other than "not" leads the shard and knows the catalogue's leader.
func (l *ledger) leaderExcept(not *node) *node {
	l.t.Helper()
	i := -1
	l.await("a leader", func() bool {
		i = slices.IndexFunc(l.nodes, func(n *node) bool {
			return n != not && n.engine != nil && l.leadership(n).Serving && n.engine.Leadership(backend.Catalogue).Node != 0
		})
		return i >= 0
	})
	return l.nodes[i]
}

// outcome is the answer to a write.
type outcome struct {
	done bool
	err  error
}

func (o *outcome) Complete(_ wire.Receipt, err error) { o.done, o.err = true, err }

// send publishes a value through a node. The timeout is a minute, unless p has one.
func (l *ledger) send(n *node, value string, p backend.Publish) *outcome {
	o := new(outcome)
	if p.UID, p.Done = l.stream.UID, o; p.Timeout == 0 {
		p.Timeout = time.Minute
	}
	n.publish(&p, value)
	return o
}

// produce sends a value as the Kafka listener does for a producer without idempotence.
func (l *ledger) produce(n *node, value string) *outcome {
	return l.send(n, value, backend.Publish{Term: l.leadership(n).Term})
}

func (l *ledger) reset(n *node, offset uint64) *outcome {
	o := new(outcome)
	n.engine.ChangeGroup(topics.GroupChange{Name: "idle", Offsets: []topics.Committed{{Stream: l.stream, Offset: offset}}},
		func(err error) { o.Complete(wire.Receipt{}, err) })
	n.wake()
	return o
}

func (l *ledger) result(o *outcome) error {
	l.t.Helper()
	l.await("an answer", func() bool { return o.done })
	return o.err
}

func (l *ledger) succeeds(o *outcome) {
	l.t.Helper()
	if err := l.result(o); err != nil {
		l.t.Fatal(err)
	}
}

// wantLog checks the values that a node has in the partition.
func (l *ledger) wantLog(n *node, want string) {
	l.t.Helper()
	batches, err := n.engine.Read(l.stream, 0, 1<<20)
	var got []string
	for _, b := range batches {
		v, _ := value(b.Batch)
		got = append(got, string(v))
	}
	if err != nil || fmt.Sprint(got) != want {
		l.t.Errorf("the log is %v (%v), want %s", got, err, want)
	}
}

// The clients of a leader that is cut off give up, and continue with the new leader. Nothing that
// they have left at the former leader may take effect when it returns.
func TestFormerLeaderDropsAbandonedWrites(t *testing.T) {
	l := newLedger(t)
	old := l.leaderExcept(nil)
	l.succeeds(l.produce(old, "v1"))
	term := l.leadership(old).Term

	l.net.Isolate(old.id)
	batch := l.produce(old, "v2")
	l.send(old, "acks=0", backend.Publish{WhileLed: true})
	l.send(old, "timed-out", backend.Publish{Timeout: time.Second})
	l.send(old, "awaited", backend.Publish{})
	reset := l.reset(old, 1)
	l.await("the former leader to step down", func() bool { return !l.leadership(old).Serving })
	unsent := l.send(old, "unsent", backend.Publish{Term: term})

	next := l.leaderExcept(old)
	for _, v := range []string{"v2", "v3", "v4"} {
		l.succeeds(l.produce(next, v))
	}
	l.succeeds(l.reset(next, 4))
	l.pass(time.Second)
	l.net.HealAll()

	for _, o := range []*outcome{batch, unsent} {
		if err := l.result(o); !errors.Is(err, backend.ErrNotLeader) {
			t.Errorf("a batch of the former leader's term: %v", err)
		}
	}
	if err := l.result(l.send(old, "late", backend.Publish{Term: term})); !errors.Is(err, backend.ErrNotLeader) {
		t.Errorf("a batch that is submitted after its term: %v", err)
	}
	if err, _ := errors.AsType[*wire.Error](l.result(reset)); err == nil || err.Code != wire.NoQuorum {
		t.Errorf("the abandoned reset: %v", err)
	}
	l.succeeds(l.send(old, "v5", backend.Publish{}))
	l.wantLog(next, "[v1 v2 v3 v4 awaited v5]")
	if got := next.engine.Committed("idle")[0].Offset; got != 4 {
		t.Errorf("the group is at offset %d, want 4", got)
	}
}

// The leader loses its term with one batch that the next leader has, and one that it lacks. The
// answers must be exact, so that a producer that repeats only the second neither loses nor
// duplicates. A batch with acks=0 cannot be repeated, so it must follow the leadership.
func TestQuickChangeOfLeaderAnswersEachBatchExactly(t *testing.T) {
	l := newLedger(t)
	old := l.leaderExcept(nil)
	l.succeeds(l.produce(old, "v1"))

	for _, n := range l.nodes {
		l.net.Cut(n.id, old.id) // the leader gets no acknowledgements
	}
	replicated := l.produce(old, "v2")
	l.pass(50 * time.Millisecond)
	l.net.Isolate(old.id)
	lacking := l.produce(old, "v3")
	unanswered := l.send(old, "acks=0", backend.Publish{WhileLed: true})
	l.pass(10 * time.Millisecond)
	old.paused = true // so that it is never without a leader, as in a handover
	next := l.leaderExcept(old)
	l.net.HealAll()
	old.resume()

	l.succeeds(replicated)
	l.succeeds(unanswered)
	if err := l.result(lacking); !errors.Is(err, backend.ErrNotLeader) {
		t.Errorf("the batch that the next leader lacks: %v", err)
	}
	l.succeeds(l.produce(next, "v3"))
	l.wantLog(next, "[v1 v2 acks=0 v3]")
}
