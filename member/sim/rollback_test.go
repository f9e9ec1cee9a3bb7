package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// rollback is a story in which a majority loses acknowledged entries: n3 is down, n1 and n2
// acknowledge them, n1's folder is put back from an older copy, and n1 and n3 continue without n2.
// The checks of the random runs rightly fail then, so the story ignores them.
type rollback struct {
	*world
	t      *testing.T
	exited map[string]bool // the nodes that stopped because the others have lost entries
}

func newRollback(t *testing.T, level1 bool) *rollback {
	cryptotest.SetGlobalRandom(t, 1)
	r := &rollback{newWorld(Options{Seed: 1, Shards: 1}), t, map[string]bool{}}
	r.calm, r.work.stopped = true, true
	for _, n := range r.nodes {
		if level1 {
			r.upgrade.old[n.name] = true
		}
	}
	r.run(3 * time.Second)
	return r
}

// await runs the world until done returns true, for at most d.
func (r *rollback) await(d time.Duration, done func() bool) bool {
	for end := r.now + d; r.now < end && !done(); {
		r.until(end, done)
		if v := r.checks.violation; v != nil && strings.Contains(v.Error(), raftnode.ErrOthersLost.Error()) {
			name := strings.Split(v.Error(), ": ")[1][:2]
			r.exited[name] = true
			r.byName(name).kill()
		}
		r.checks.violation = nil
	}
	return done()
}

func (r *rollback) run(d time.Duration) { r.await(d, func() bool { return false }) }

func (r *rollback) must(what string, done func() bool) {
	r.t.Helper()
	if !r.await(time.Minute, done) {
		r.t.Fatalf("timed out waiting until %s: %s", what, r.unrest())
	}
}

// restart restarts a node, and waits for the elections that follow.
func (r *rollback) restart(n *node) {
	n.kill()
	n.start()
	r.run(4 * time.Second)
}

func (r *rollback) create(n *node, name string, spec topics.Spec) {
	r.t.Helper()
	n.putTopic(name, spec)
	r.must(name+" exists", func() bool { _, ok := n.engine.Topic(name); return ok })
}

type acknowledgements int

func (a *acknowledgements) Complete(_ wire.Receipt, err error) {
	if err == nil {
		*a++
	}
}

// publish publishes each message in an entry of its own.
func (r *rollback) publish(n *node, topic, value string, count acknowledgements) {
	r.t.Helper()
	to, _ := n.engine.Topic(topic)
	for acked := acknowledgements(0); acked < count; {
		before := acked
		n.publish(&backend.Publish{Topic: topic, UID: to.UID, Done: &acked}, value)
		r.must("a message is acknowledged", func() bool { return acked > before })
	}
}

// holding returns the number of messages with a value that a node can read from the topic "orders".
func (r *rollback) holding(n *node, value string) (count int) {
	topic, _ := n.engine.Topic("orders")
	_, next, _ := n.engine.Bounds(topic.Stream(0))
	for offset := range next {
		if found, _ := n.engine.Read(topic.Stream(0), offset, 1); len(found) > 0 && strings.Contains(string(found[0].Batch), value) {
			count++
		}
	}
	return count
}

// freePast makes n1 and n3 write until they have freed the entries that n2 needs next.
func (r *rollback) freePast(last []raftnode.GroupStatus) {
	r.t.Helper()
	n1, n3 := r.nodes[0], r.nodes[2]
	for range 40 {
		if !slices.ContainsFunc(last, func(s raftnode.GroupStatus) bool {
			return min(n1.log.Group(uint64(s.Group)).Base(), n3.log.Group(uint64(s.Group)).Base()) <= s.Last
		}) {
			return
		}
		for i := range 4 {
			n1.putTopic("filler", shortLived(), topics.Annotation{Key: "round", Value: fmt.Sprint(r.now, i)})
			r.publish(n1, "filler", strings.Repeat(".", 4000), 8)
		}
		r.run(2 * time.Second)
	}
	r.t.Fatal("no segments are freed")
}

func shortLived() topics.Spec {
	spec := topics.DefaultSpec
	spec.Messages = 1
	return spec
}

func TestLastCopyOfAcknowledgedEntriesIsKept(t *testing.T) {
	for _, c := range []struct {
		name     string
		level1   bool // the cluster is at feature level 1
		honest   bool // n1 keeps its folder, so nothing is lost
		topic    bool // the lost entries create a topic instead of publishing messages
		sameTerm bool // n1 and n3 repeat the term of the lost entries
		keepLog  bool // n1 and n3 free no segments
		reuse    bool // n1 and n3 give the offsets of the lost messages to others
	}{
		{name: "messages"},
		{name: "messages whose offsets are reused", reuse: true},
		{name: "messages in a repeated term", sameTerm: true, reuse: true},
		{name: "messages in a repeated term, with the whole log", sameTerm: true, reuse: true, keepLog: true},
		{name: "a topic", topic: true},
		{name: "nothing is lost", honest: true, reuse: true},
		{name: "level 1, messages", level1: true},
		{name: "level 1, messages whose offsets are reused", level1: true, reuse: true},
		{name: "level 1, a topic", level1: true, topic: true},
		{name: "level 1, nothing is lost", level1: true, honest: true, reuse: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRollback(t, c.level1)
			n1, n2, n3 := r.nodes[0], r.nodes[1], r.nodes[2]
			r.reclaims = !c.keepLog
			r.create(n1, "orders", topics.DefaultSpec)
			r.create(n1, "filler", shortLived())
			r.publish(n1, "orders", "early", 3)
			r.run(time.Second)

			n3.kill()
			older := n1.disk.Crash()
			if c.sameTerm {
				r.restart(n2) // the shard's leader
			}
			if c.topic {
				r.create(n1, "precious", topics.DefaultSpec)
			} else {
				r.publish(n1, "orders", "precious", 100)
			}
			r.run(time.Second)
			last := n2.engine.Status()
			n2.kill()
			if n1.kill(); !c.honest {
				n1.disk = older
			}
			n1.start()
			n3.start()
			r.run(4 * time.Second)
			for c.sameTerm && n1.engine.Status()[1].Term != last[1].Term {
				s := n1.engine.Status()[1]
				if s.Term > last[1].Term || s.Leader == 0 {
					t.Fatalf("term %d is not repeated: %+v", last[1].Term, s)
				}
				r.restart(r.nodes[s.Leader-1])
			}
			if c.reuse {
				r.publish(n1, "orders", "later", 120)
			}
			if !c.keepLog {
				r.freePast(last)
			}

			for range 2 { // a restart changes nothing
				delete(r.exited, "n2")
				n2.start()
				r.await(10*time.Second, func() bool { return r.exited["n2"] })
				if r.exited["n2"] == c.honest || r.exited["n1"] || r.exited["n3"] {
					t.Fatalf("exited: %v; n2 has %d of the messages", r.exited, r.holding(n2, "precious"))
				}
				if c.honest {
					if got := r.holding(n2, "later"); got != 120 || n2.engine.Storage().Snapshots != 2 {
						t.Fatalf("n2 has %d new messages after %d snapshots", got, n2.engine.Storage().Snapshots)
					}
					return
				}
			}

			n1.kill()
			n3.kill()
			n2.start()
			r.run(time.Second)
			if _, ok := n2.engine.Topic("precious"); c.topic && !ok {
				t.Error("n2 has lost the topic")
			}
			if got := r.holding(n2, "precious"); !c.topic && got != 100 {
				t.Errorf("n2 has %d of 100 messages", got)
			}
		})
	}
}
