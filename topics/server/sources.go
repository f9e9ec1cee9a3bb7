package server

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// selection is one topic, partition or pattern of a SUB, with its start position. If several
// selections match a partition, the first one applies.
type selection struct {
	wire.TopicSelector
	from mark
	uid  uint64 // uid of the topic to which the start position belongs; 0 means any topic
	// used is set once the subscription has started to read a partition at the offset in
	// selection.from. Partitions that are created later have unrelated offsets, so they start at
	// their beginning.
	used bool
}

var earliest = mark{Position: wire.Position{Kind: wire.Earliest}}

// boundTo returns the uid of the topic to which the position belongs, 0 for any.
func (w *selection) boundTo() uint64 {
	if w.from.cursor != nil {
		return w.from.cursor.UID
	}
	return w.uid
}

// start returns the position at which the subscription starts to read a partition of t.
func (w *selection) start(t *topics.Topic) mark {
	if bound := w.boundTo(); bound != 0 && bound != t.UID || w.from.Kind == wire.AtOffset && w.used {
		return earliest
	}
	return w.from
}

// isMissing reports whether the selection names topic t with a partition that t does not have.
func (w *selection) isMissing(t *topics.Topic) bool {
	return w.Name == t.Name && !has(t, w.TopicSelector) && (w.boundTo() == 0 || w.boundTo() == t.UID)
}

// selects returns the selection that applies to a partition, or nil. It also returns nil if the
// selection's position refers to a newer topic with the same name. In that case t has been deleted,
// and this node's catalogue is behind. No selection applies to a topic that the client may not read.
func (sub *subscription) selects(t *topics.Topic, partition uint32) *selection {
	first := len(sub.want)
	for _, indexes := range [][]int{sub.named[t.Name], sub.wild} {
		matches := func(i int) bool { return sub.want[i].Matches(t.Name, int(partition)) }
		if at := slices.IndexFunc(indexes, matches); at >= 0 {
			first = min(first, indexes[at])
		}
	}
	if first == len(sub.want) || t.UID < sub.want[first].boundTo() || !sub.client.MayRead(t.Name) {
		return nil
	}
	return &sub.want[first]
}

// prepare implements job: it finds the partitions and their first offsets.
func (sub *subscription) prepare(ctx context.Context) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, sub.s.srv.opts.ReadTimeout)
	defer cancel()
	if err := sub.s.positions.take(len(sub.want) * selectionBytes); err != nil {
		return sub.s.srv.problem(err, wire.NoQuorum)
	}
	err := sub.parseStarts()
	if err == nil {
		err = sub.catchUp(ctx)
	}
	if err == nil {
		sub.version = sub.s.srv.backend.CatalogueVersion()
		err = sub.eachTopic(func(t *topics.Topic) error { return sub.begin(ctx, t) })
	}
	if err != nil {
		sub.release()
		return sub.s.srv.problem(err, wire.NoQuorum)
	}
	return nil
}

func (sub *subscription) parseStarts() (err error) {
	for i := range sub.want {
		w := &sub.want[i]
		single := !w.IsPattern() && (!sub.sharedFrom || len(sub.want) == 1)
		switch kind := w.from.Kind; {
		case kind == wire.AtOffset && !single:
			return wire.Errorf(wire.Syntax, "from=%d: an offset requires a single partition", w.from.Offset)
		case kind == wire.AtCursor && !single:
			return wire.Errorf(wire.Syntax, "a cursor in from= requires a single topic")
		}
		if w.from, err = newMark(sub.s.srv.backend, w.from.Position); err != nil {
			return err
		}
	}
	return nil
}

// catchUp waits for the latest catalogue if this node seems to be behind. That is the case if a
// topic lacks a selected partition, or if a cursor refers to a newer topic of the same name. A
// topic that does not exist yet is no reason to wait, but its name must be valid.
func (sub *subscription) catchUp(ctx context.Context) error {
	for i := range sub.want {
		w := &sub.want[i]
		if w.IsPattern() {
			continue
		}
		t, ok := sub.s.srv.backend.Topic(w.Name)
		if ok && (w.isMissing(t) || w.from.newer(t)) {
			return sub.s.srv.catchUp(ctx, backend.Catalogue)
		}
		if !ok {
			if err := wire.CheckNewTopicName(w.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// eachTopic calls f for each selected topic that exists, until f returns an error.
func (sub *subscription) eachTopic(f func(*topics.Topic) error) (err error) {
	seen := make(map[string]bool)
	visit := func(t *topics.Topic) bool {
		if !seen[t.Name] {
			seen[t.Name] = true
			err = f(t)
		}
		return err == nil
	}
	for _, w := range sub.want {
		if w.IsPattern() {
			sub.s.srv.eachTopic(func(t *topics.Topic) bool { return !w.MatchesName(t.Name) || visit(t) })
		} else if t, ok := sub.s.srv.backend.Topic(w.Name); ok {
			visit(t)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// begin adds a source to the subscription for each selected partition of a topic.
func (sub *subscription) begin(ctx context.Context, t *topics.Topic) error {
	for _, i := range sub.named[t.Name] {
		w := &sub.want[i]
		if w.from.newer(t) {
			return w.from.check(t, wire.ReadSession)
		}
		if w.isMissing(t) {
			return noPartition(t, w.Partition)
		}
	}
	for p := range t.Partitions {
		w := sub.selects(t, p)
		if w == nil {
			continue
		}
		if err := sub.beginPartition(ctx, w, t, p); err != nil && !errors.Is(err, backend.ErrTopicGone) {
			return err
		}
	}
	return nil
}

func (sub *subscription) beginPartition(ctx context.Context, w *selection, t *topics.Topic, p uint32) error {
	from := w.start(t)
	if from.Kind == wire.AtOffset && t.Partitions > 1 && w.Partition == wire.AnyPartition {
		return severalOffsets(t)
	}
	if len(sub.sources) >= sub.s.srv.opts.MaxSources {
		return sub.tooMany()
	}
	if _, err := sub.s.srv.backend.Barrier(ctx, wire.ReadSession, sub.s.indexes(t, int(p), wire.ReadSession)); err != nil {
		return err
	}
	if err := sub.s.awaitPosition(ctx, wire.ReadSession, t.Stream(p), from); err != nil {
		return err
	}
	src, err := sub.add(w, t, p, from)
	if err != nil {
		return err
	}
	sub.found = append(sub.found, src)
	return nil
}

// join adds a partition that was created after the SUB. The partition is read from its beginning,
// unless the SUB gave a time, a cursor, or an offset that no other partition has used.
func (sub *subscription) join(w *selection, t *topics.Topic, p uint32) error {
	from := w.start(t)
	wanted := from.Position
	if from.Kind != wire.AtTime && from.Kind != wire.AtCursor {
		from = earliest
	}
	src, err := sub.add(w, t, p, from)
	if err != nil {
		return err
	}
	if wanted.Kind == wire.AtOffset {
		w.used = true
		src.r.lo = wanted.Offset
		src.r.exact = true
	}
	sub.s.sources++
	src.follow()
	if sub.order != nil {
		// Make the merge read this partition's first message during the current call of pump. That call
		// has already updated the closed timestamps. Without this step, the merge could send newer
		// messages of other partitions before it has seen the older messages of this one.
		sub.order.news(src)
	}
	return nil
}

// add creates the source of a partition.
func (sub *subscription) add(w *selection, t *topics.Topic, p uint32, from mark) (*source, error) {
	b := sub.s.srv.backend
	stream := t.Stream(p)
	first, next, err := b.Bounds(stream)
	if err != nil {
		return nil, err
	}
	now, _ := b.Now()
	at, err := offsetOf(b, t, p, from, next, first, next, now)
	if err != nil {
		return nil, err
	}
	if err := sub.s.positions.take(positionBytes); err != nil {
		return nil, err
	}
	w.used = w.used || from.Kind == wire.AtOffset
	src := &source{sub: sub, by: w, r: newReader(sub.s, t, p, at, math.MaxUint64, false, turnBytes)}
	src.r.sub, src.r.cut = sub, sub.cut
	src.r.exact = from.Kind == wire.AtOffset || from.Kind == wire.Latest || from.Kind == wire.Unset
	src.r.since, _ = from.Time(now) // if the time is in the future, skip the messages before it
	if from.cursor != nil {
		// This node may not have all messages before the cursor yet. Skip them when they arrive.
		src.r.since = from.cursor.since(b, stream)
	}
	if sub.withUID {
		src.r.msg.UID = t.UID
	}
	sub.sources[stream] = src
	if sub.order != nil {
		sub.order.add(src)
	}
	return src, nil
}

func (sub *subscription) tooMany() *wire.Error {
	return wire.Errorf(wire.Busy, "a connection can follow at most %d partitions: subscribe to fewer, or use several connections", sub.s.srv.opts.MaxSources)
}
