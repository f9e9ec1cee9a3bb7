package sim

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// flood is a client that fills the tables in which the shards remember message ids and producers.
// It publishes many ids to a topic with a very short dedupWindow (the time for which ids are
// remembered), and uses ever new producer names. The other clients' ids must still be remembered
// for their whole dedupWindow, and no publish may be refused because a table is full.
type flood struct {
	w    *world
	made int // number of distinct ids used so far
}

const (
	floodTopic = "flood"
	// floodedIDs determines the capacity of a shard's table of ids: the capacity is floodedIDs
	// times the duration of the run in seconds. The other clients use about 23 ids per second, so
	// all their ids fit. Together with the flood, clients use about 100 per second, so the table
	// fills up.
	floodedIDs = 40
	// floodedAtOnce is extra capacity for the ids of a single second. Shards forget ids in whole
	// seconds, and many requests arrive at once after an election.
	floodedAtOnce = 400
	// floodedPace is the factor by which the other clients that use ids are slowed down in a run
	// with a flood. Their ids then fit into a small table, which a small flood can fill.
	floodedPace = 6
)

func (f *flood) run() {
	if f.w.work.stopped {
		return
	}
	defer f.w.after(50*time.Millisecond, f.run)
	n := f.w.work.anyNode()
	if n == nil {
		return
	}
	t, ok := n.engine.Topic(floodTopic)
	if !ok {
		n.putTopic(floodTopic, topics.Spec{Partitions: 2, DedupWindowUS: 1, MaxMessageBytes: 1 << 20})
		return
	}
	for i := range uint32(10) {
		number := f.made
		if f.w.chance(0.2) {
			number = f.w.rnd.IntN(f.made + 1) // repeat an id, which may have been forgotten
		} else {
			f.made++
		}
		id := fmt.Sprintf("flood %d", number)
		p := &backend.Publish{Topic: t.Name, UID: t.UID, Partition: i % 2, ID: id, Timeout: time.Second, Done: f}
		if f.w.chance(0.05) {
			p.Producer, p.Seq = id, 1
		}
		n.do(func() { n.publish(p, id) })()
	}
}

// Complete implements backend.Completer.
func (f *flood) Complete(r wire.Receipt, err error) {
	f.w.note(4, r.Offset, r.TS)
	if err == nil {
		f.w.count("messages that fill the tables of ids")
	}
	f.w.checks.room(err)
}

// room checks that no message is refused because a table is full.
func (c *checks) room(err error) {
	var e *wire.Error
	if errors.As(err, &e) && e.Code == wire.Busy && strings.Contains(e.Text, "dedupIds") {
		c.fail("a message is refused, although expired ids could be forgotten: %v", err)
	}
}
