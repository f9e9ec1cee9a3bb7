package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// fading is a workload for topics with a short retention. It checks that no message disappears
// before its retention ends, whatever the clocks show.
type fading struct {
	w      *world
	topics []*fadingTopic
}

type fadingTopic struct {
	name   string
	keep   topics.Retention
	sent   int
	stored []*faded
	first  uint64 // the topic's first unexpired offset; the highest that any node has reported so far
}

// faded is an acknowledged message.
type faded struct {
	of      *fadingTopic
	payload string
	began   time.Duration // when it was sent
	offset  uint64
}

func newFading(w *world) *fading {
	f := &fading{w: w, topics: []*fadingTopic{
		{name: "old", keep: topics.Retention{AgeUS: 4e6}},
		{name: "many", keep: topics.Retention{Messages: 20}},
		{name: "large", keep: topics.Retention{Bytes: 5000, AgeUS: 3600e6}},
	}}
	w.after(time.Second, f.publish)
	w.after(2*time.Second, f.check)
	return f
}

func (f *fading) publish() {
	if f.w.work.stopped {
		return
	}
	f.w.after(f.w.between(5*time.Millisecond, 60*time.Millisecond), f.publish)
	n, t := f.w.work.anyNode(), f.topics[f.w.rnd.IntN(len(f.topics))]
	if n == nil || n.paused {
		return
	}
	topic, ok := n.engine.Topic(t.name)
	if !ok {
		spec := topics.DefaultSpec
		spec.Retention = t.keep
		n.putTopic(t.name, spec)
		return
	}
	t.sent++
	m := &faded{of: t, payload: fmt.Sprintf("%s %d", t.name, t.sent), began: f.w.now}
	if f.w.reclaims { // use large messages, so that much of the log can be freed when they expire
		m.payload += strings.Repeat(".", f.w.rnd.IntN(6000))
	}
	n.publish(&backend.Publish{Topic: topic.Name, UID: topic.UID, Done: m}, m.payload)
}

// Complete implements backend.Completer.
func (m *faded) Complete(r wire.Receipt, err error) {
	if err == nil {
		m.offset = r.Offset
		m.of.stored = append(m.of.stored, m)
	}
}

// check reads the topics on a random node.
func (f *fading) check() {
	f.w.after(f.w.between(10*time.Millisecond, 200*time.Millisecond), f.check)
	if n := f.w.work.anyNode(); n != nil && !n.paused && n.altered == nil {
		for _, t := range f.topics {
			f.checkTopic(n, t)
		}
	}
}

func (f *fading) checkTopic(n *node, t *fadingTopic) {
	topic, ok := n.engine.Topic(t.name)
	if !ok {
		return
	}
	s := topic.Stream(0)
	e, err := n.engine.Extent(s)
	if n.unreadable(err) {
		return
	}
	if err != nil {
		f.w.checks.fail("%s: %s: %v", n.name, t.name, err)
		return
	}
	if e.First > t.first {
		f.w.countReplacing("expired messages", int(e.First-t.first))
		t.first = e.First
	}
	if e.First > 0 && e.Next-e.First < t.keep.Messages {
		f.w.checks.fail("%s has only %d messages of topic %s, whose retention keeps %d", n.name, e.Next-e.First, t.name, t.keep.Messages)
	}
	if e.First > 0 && e.Bytes < t.keep.Bytes {
		f.w.checks.fail("%s has only %d bytes of topic %s, whose retention keeps %d", n.name, e.Bytes, t.name, t.keep.Bytes)
	}
	age := time.Duration(t.keep.AgeUS) * time.Microsecond
	t.stored = slices.DeleteFunc(t.stored, func(m *faded) bool {
		expired := m.offset < t.first
		if expired && t.keep.Bytes == 0 && f.w.now-m.began < age*999/1000 { // allow for clock drift
			f.w.checks.fail("%s has lost %.20q, acknowledged at %d, after %v: the retention of its topic keeps it for %v", n.name, m.payload, m.offset, f.w.now-m.began, age)
		}
		return expired
	})
	for _, m := range t.stored {
		if m.offset < e.First || m.offset >= e.Next || !f.w.chance(0.1) {
			continue // the message has expired, has not reached this node, or was not sampled
		}
		batches, err := n.engine.Read(s, m.offset, 1)
		if errors.Is(err, backend.ErrTopicGone) {
			return
		}
		if n.unreadable(err) {
			continue
		}
		if err != nil || len(batches) == 0 {
			f.w.checks.fail("%s cannot read %.20q at %d: %v", n.name, m.payload, m.offset, err)
			return
		}
		if got, err := value(batches[0].Batch); err != nil || string(got) != m.payload {
			f.w.checks.fail("%s has %.20q at %d of topic %s, and %.20q was acknowledged there: %v", n.name, got, m.offset, t.name, m.payload, err)
		}
	}
}

// checkCheckpoint is called right after a node has started. It checks that the node can read all
// messages in its checkpoint, even those that expired after the checkpoint was written (D7).
func (f *fading) checkCheckpoint(n *node) {
	for _, t := range f.topics {
		if topic, ok := n.engine.Topic(t.name); ok && n.original == nil {
			if _, err := n.engine.Read(topic.Stream(0), 0, 1<<20); err != nil && !n.unreadable(err) {
				f.w.checks.fail("%s cannot read topic %s after its start: %v", n.name, t.name, err)
			}
		}
	}
}
