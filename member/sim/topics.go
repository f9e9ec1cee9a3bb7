package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// churn simulates clients that keep deleting topics and publishing to the same names, which creates
// the topics again. A message that is published after a deletion was confirmed must not be stored
// in the deleted topic.
type churn struct {
	w       *world
	names   []string
	deleted map[uint64]time.Duration // when each topic's deletion was confirmed, by topic uid
	stored  map[uint64][]*letter     // the acknowledged messages, by topic uid
	sent    int
}

// letter is a message that is addressed by topic name rather than by uid. If the topic is deleted,
// a retry may therefore reach a new topic with the same name.
type letter struct {
	c       *churn
	n       *node
	topic   string
	payload string
	began   time.Duration
	uid     uint64 // the uid of the topic to which the last attempt was sent
	gone    bool   // true if the last attempt failed because its topic had been deleted
	tries   int
	receipt wire.Receipt
}

func newChurn(w *world) *churn {
	c := &churn{w: w, names: []string{"short", "brief"}, deleted: map[uint64]time.Duration{}, stored: map[uint64][]*letter{}}
	w.after(2*time.Second, c.publish)
	w.after(3*time.Second, c.delete)
	return c
}

func (c *churn) publish() {
	if c.w.work.stopped {
		return
	}
	if n := c.w.work.anyNode(); n != nil {
		c.send(n, c.names[c.w.rnd.IntN(len(c.names))])
	}
	c.w.after(c.w.between(20*time.Millisecond, 300*time.Millisecond), c.publish)
}

func (c *churn) send(n *node, topic string) {
	c.sent++
	l := &letter{c: c, n: n, topic: topic, payload: fmt.Sprintf("letter %d", c.sent), began: c.w.now}
	n.do(l.route)()
}

// route publishes the message as a client's session does, and first creates the topic if it does
// not exist.
func (l *letter) route() {
	const maxTries = 4
	if l.tries++; l.tries > maxTries {
		return
	}
	t, ok := l.n.engine.Topic(l.topic)
	if !ok || l.gone && t.UID == l.uid {
		create := topics.NewCreate(topics.TopicChange{Name: l.topic, Spec: topics.DefaultSpec})
		l.n.engine.Change(create, 0, func(r topics.Result, err error) {
			if err == nil && r.Code == topics.OK {
				l.n.engine.WhenApplied(raftnode.Catalogue, r.Index, l.n.do(l.route))
			}
		})
		return
	}
	l.uid, l.gone = t.UID, false
	l.n.publish(&backend.Publish{Topic: l.topic, UID: t.UID, Done: l}, l.payload)
}

// Complete implements backend.Completer.
func (l *letter) Complete(r wire.Receipt, err error) {
	if errors.Is(err, backend.ErrTopicGone) {
		l.gone = true
		l.n.after(0, l.route)
		return
	}
	if err != nil {
		return
	}
	l.receipt = r
	c := l.c
	c.stored[l.uid] = append(c.stored[l.uid], l)
	if at, ok := c.deleted[l.uid]; ok && at < l.began {
		c.w.checks.fail("%s: %q was published at %v and is stored in topic %s with uid %d, whose deletion was confirmed at %v", l.n.name, l.payload, l.began, l.topic, l.uid, at)
	}
}

// delete deletes a topic through one node, and then publishes to its name through all nodes.
func (c *churn) delete() {
	if c.w.work.stopped {
		return
	}
	c.w.after(c.w.between(200*time.Millisecond, 3*time.Second), c.delete)
	n, name := c.w.work.anyNode(), c.names[c.w.rnd.IntN(len(c.names))]
	if n == nil {
		return
	}
	n.do(func() {
		t, ok := n.engine.Topic(name)
		if !ok {
			return
		}
		n.engine.Change(topics.NewDelete(topics.Delete{Name: name, UID: t.UID}), 0, func(r topics.Result, err error) {
			if err == nil && r.Code == topics.OK {
				n.engine.WhenApplied(raftnode.Catalogue, r.Index, n.do(func() { c.confirmed(n, r.UID, name) }))
			}
		})
		n.wake()
	})()
}

// confirmed waits until the deletion is confirmed, and then publishes through all nodes.
func (c *churn) confirmed(n *node, uid uint64, name string) {
	if !n.engine.Confirmed(uid) {
		n.after(time.Millisecond, func() { c.confirmed(n, uid, name) })
		return
	}
	c.deleted[uid] = c.w.now
	c.w.count("deleted topics")
	for _, n := range c.w.nodes {
		if n.up && !n.paused && n.engine != nil {
			c.w.after(c.w.between(time.Microsecond, 2*time.Millisecond), func() {
				if n.up && n.engine != nil {
					c.send(n, name)
				}
			})
		}
	}
}

// final checks that the remaining topics contain their acknowledged messages.
func (c *churn) final(n *node) {
	for _, name := range c.names {
		t, ok := n.engine.Topic(name)
		if !ok {
			continue
		}
		for _, l := range c.stored[t.UID] {
			batches, err := n.engine.Read(topics.Stream{UID: t.UID}, l.receipt.Offset, 1)
			if err != nil || len(batches) == 0 {
				c.w.checks.fail("%s has lost %q, acknowledged at %s@%d: %v", n.name, l.payload, name, l.receipt.Offset, err)
				return
			}
			if got, err := value(batches[0].Batch); err != nil || string(got) != l.payload {
				c.w.checks.fail("%s has %.20q at %s@%d, but %q was acknowledged there: %v", n.name, got, name, l.receipt.Offset, l.payload, err)
			}
		}
	}
}
