package sim

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// overflow is an optional last phase of a run. All nodes share a disk, which fills up while a
// client publishes. After the topic is deleted or its retention is lowered, all nodes must have
// space again.
func overflow(w *world) {
	b := &ballast{w: w, topic: "ballast"}
	b.await("the ballast is stored", func() bool { return b.stored >= ballastMessages })

	size := w.diskBytes() // the disk's capacity; it equals the bytes in use, so the disk is full
	if w.chance(0.5) {
		size += int64(len(w.wanted())) * 256 << 10 // leave some room for the client to fill
	}
	for _, n := range w.wanted() {
		n.space = func() int64 { return size - w.diskBytes() }
		n.limit()
	}
	b.await("publishes are refused on a full disk", func() bool { return b.refused > 0 })
	end := w.now + 2*time.Second
	b.await("another program has taken what the nodes can free", func() bool {
		size = w.diskBytes()
		return w.now >= end
	})

	spec := topics.DefaultSpec
	spec.Retention.Messages = 1
	change := topics.NewPut(topics.TopicChange{Name: b.topic, Spec: spec})
	if w.chance(0.5) {
		change = topics.NewDelete(topics.Delete{Name: b.topic})
	}
	b.topic = ""
	if n := w.work.anyNode(); n != nil {
		n.engine.Change(change, restWithin, func(topics.Result, error) {})
	}
	b.await("all nodes free the ballast", func() bool {
		return size-w.diskBytes() > int64(len(w.wanted()))*ballastMessages*ballastBytes/2 &&
			!slices.ContainsFunc(w.wanted(), func(n *node) bool { return n.engine == nil })
	})

	b = &ballast{w: w, topic: "afterwards"}
	b.await("publishes are accepted again", func() bool { return b.stored > 0 })
	b.topic = ""
	b.await("all nodes catch up", w.checks.atRest)
	if w.checks.violation == nil {
		w.count("recoveries from a shared full disk")
	}
}

const (
	ballastMessages = 96
	ballastBytes    = 8 << 10
)

// ballast is a client that publishes large messages.
type ballast struct {
	w               *world
	topic           string // the topic to publish to; empty to stop publishing
	stored, refused int
}

// await runs the simulation and keeps publishing until done returns true. If that takes too long,
// the run fails with an error that includes the text what.
func (b *ballast) await(what string, done func() bool) {
	w := b.w
	for end := w.now + restWithin; w.checks.violation == nil && !done(); {
		if w.now > end {
			w.checks.fail("timed out waiting until %s: %s", what, w.unrest())
		}
		if n := w.work.anyNode(); n != nil && b.topic != "" {
			if t, ok := n.engine.Topic(b.topic); ok {
				n.publish(&backend.Publish{Topic: t.Name, UID: t.UID, Done: b}, strings.Repeat("b", ballastBytes))
			} else {
				n.putTopic(b.topic, topics.DefaultSpec)
			}
		}
		w.until(w.now+w.between(0, 10*time.Millisecond), func() bool { return false })
	}
}

// Complete implements backend.Completer.
func (b *ballast) Complete(_ wire.Receipt, err error) {
	if err == nil {
		b.stored++
	} else if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.Busy && e.Text == topics.NoSpace.Text(0) {
		b.refused++
	}
}

// diskBytes returns the size of the files of all nodes.
func (w *world) diskBytes() (bytes int64) {
	for _, n := range w.wanted() {
		bytes += n.disk.Bytes()
	}
	return bytes
}
