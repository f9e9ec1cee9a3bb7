package server

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/wiber/wiber/topics/wire"
)

// resume returns the fields that tell a client how to subscribe again without missing or repeating
// a message. The field next= has one position per topic, in the syntax of from=. If the SUB had a
// pattern, the field topics= lists what to subscribe to: first the topics that the pattern has
// matched, then the pattern itself, to catch topics that are created later.
func (sub *subscription) resume() string {
	var topics, next []string
	add := func(name string, partition int, at wire.Position) {
		topics = append(topics, wire.TopicSelector{Name: name, Partition: partition}.String())
		next = append(next, at.String())
	}
	wild := false
	followed := make(map[*selection]map[string][]*source) // by topic
	for _, src := range sub.sources {
		if followed[src.by] == nil {
			followed[src.by] = make(map[string][]*source)
		}
		followed[src.by][src.r.msg.Topic] = append(followed[src.by][src.r.msg.Topic], src)
	}
	for i := range sub.want {
		w := &sub.want[i]
		wild = wild || w.IsPattern()
		for _, name := range slices.Sorted(maps.Keys(followed[w])) {
			add(name, w.Partition, sub.reached(w, followed[w][name]))
		}
		if w.IsPattern() || len(followed[w]) == 0 {
			add(w.Name, w.Partition, w.next())
		}
	}
	text := "next=" + strings.Join(next, ",")
	if wild {
		text = "topics=" + strings.Join(topics, ",") + " " + text
	}
	return text
}

// reached returns how far the subscription has read one topic. The result is a plain offset if that
// is unambiguous, and otherwise a cursor.
func (sub *subscription) reached(w *selection, partitions []*source) wire.Position {
	b, r := sub.s.srv.backend, partitions[0].r
	if now, _ := b.Now(); r.since > now { // the SUB named a time in the future
		return wire.Position{Kind: wire.AtTime, Micros: r.since}
	}
	single := !r.msg.Partitioned || w.Partition != wire.AnyPartition
	// A plain offset names neither a partition nor a topic uid. So it is enough only if a single
	// partition is read, and the SUB either had no uid= or gave the uid of this topic.
	if single && (!sub.withUID || w.uid == r.stream.UID) {
		return wire.OffsetPosition(partitions[0].position())
	}
	slices.SortFunc(partitions, func(a, b *source) int { return cmp.Compare(a.r.stream.Partition, b.r.stream.Partition) })
	c := wire.Cursor{UID: r.stream.UID}
	for _, src := range partitions {
		c.Partitions = src.r.stream.Partition + 1
		c.Offsets = append(c.Offsets, wire.PartitionOffset{Partition: src.r.stream.Partition, Offset: src.position()})
	}
	// A cursor must have one timestamp per shard. They can all be 0 here, because the cursor has an
	// offset for every partition, and an offset overrides the timestamp.
	c.Stamps = make([]uint64, len(groupsOf(b, c.UID, c.Partitions)))
	return wire.Position{Kind: wire.AtCursor, Cursor: c.String()}
}

// next returns the position at which this selection would start reading a topic that does not exist
// yet (see join). A client passes it as from= when it subscribes again.
func (w *selection) next() wire.Position {
	if kind := w.from.Kind; kind == wire.AtTime || kind == wire.AtCursor || kind == wire.AtOffset && !w.used {
		return w.from.Position
	}
	return earliest.Position
}
