package sim

import (
	"fmt"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// history is the model of a compacted partition: all messages that it ever had. It gets each
// message from the first node that applies it, which is before any cleaner can have read it.
type history struct {
	w      *world
	k      *keyed
	topic  *keyedTopic
	stream topics.Stream // the uid is 0 until a node has the topic

	messages []original        // by offset
	latest   map[string]uint64 // the highest offset of each key

	states map[uint64]topics.Cleaning // by the index of the shard's last applied entry
	index  uint64                     // the highest key of states
	// plainIn, unless 0, is a generation of the topic that has no policy, and that the shard's leader
	// has known since the entry at index or earlier.
	plainIn      uint64
	cutRequested uint64 // the highest offset below which a client has asked to delete messages
}

// original is a message as it was published.
type original struct {
	*batch.Record
	of         *keyedBatch
	replacedAt uint64 // the next offset with the same key, or 0
}

func (m original) tombstone() bool { return m.Key != nil && m.Value == nil }

// replacedBelow reports whether the message's key appears again below an offset.
func (m original) replacedBelow(end uint64) bool { return m.replacedAt != 0 && m.replacedAt < end }

func newHistory(k *keyed, t *keyedTopic, partition uint32) *history {
	return &history{w: k.w, k: k, topic: t, stream: topics.Stream{Partition: partition}, latest: map[string]uint64{}, states: map[uint64]topics.Cleaning{}}
}

func (h *history) String() string { return fmt.Sprintf("%s/%d", h.topic.name, h.stream.Partition) }

func (h *history) fail(n *node, format string, args ...any) {
	h.w.checks.fail("%s: %v: %s", n.name, h, fmt.Sprintf(format, args...))
}

// next returns the partition's next offset.
func (h *history) next() uint64 { return uint64(len(h.messages)) }

// age returns an upper bound for the age of a message, in microseconds. It allows for clock drift.
func (h *history) age(m original) uint64 {
	return uint64((h.w.now - m.of.sent).Microseconds()) * 1001 / 1000
}

// resolve looks the topic up in a node's catalogue.
func (h *history) resolve(n *node) {
	if t, ok := n.engine.Topic(h.topic.name); ok {
		h.stream.UID, h.topic.generation = t.UID, max(h.topic.generation, t.Generation)
	}
}

// observe returns the partition's state on a node, or false if the node cannot serve it. The state
// after an entry must be the same on all nodes, also after a restart or a snapshot.
func (h *history) observe(n *node) (c topics.Cleaning, ok bool) {
	if _, err := n.engine.Extent(h.stream); err != nil {
		return c, false
	}
	c = n.engine.Cleaning(h.stream)
	_, index := n.engine.Chain(h.w.group(h.stream))
	if known, ok := h.states[index]; ok && known != c {
		h.fail(n, "the state of the passes after entry %d is %+v, and was %+v", index, c, known)
	}
	h.states[index] = c
	if index > h.index {
		h.changed(n, h.states[h.index], c)
		h.index = index
	}
	return c, h.learn(n, c.Next)
}

// changed checks and counts a change of the partition's state that no node has applied before.
func (h *history) changed(n *node, was, c topics.Cleaning) {
	w := h.w
	if c.First > was.First {
		h.expired(n, c.First)
		if was.Running() {
			w.count("cuts during a pass")
		}
	}
	if c.Pass == was.Pass && c.Cursor == was.Cursor {
		return
	}
	if c.Pass < was.Pass || c.Pass == was.Pass && c.Cursor < was.Cursor || c.Cursor < c.First {
		h.fail(n, "a copy has replaced offsets that were already copied or removed: the state was %+v, and is %+v", was, c)
	}
	if h.plainIn == h.topic.generation {
		h.fail(n, "pass %d has advanced to offset %d after the policy was removed", c.Pass, c.Cursor)
	}
	if !w.calm && !c.Running() && (was.Running() || c.Pass > was.Pass) {
		w.count("passes during faults")
	}
}

// expired checks that the messages below a new first offset may be removed.
func (h *history) expired(n *node, first uint64) {
	keep := h.topic.spec.Limits(topics.Retention{})
	if first > h.cutRequested && keep.Bytes == 0 && (keep.AgeUS == 0 || h.age(h.messages[first-1]) < keep.AgeUS) {
		h.fail(n, "the messages below %d are removed, but the retention is %+v", first, keep)
	}
}

// learn reads the messages below end that the history lacks. It returns false if it cannot.
func (h *history) learn(n *node, end uint64) bool {
	if h.next() >= end {
		return true
	}
	stored, ok := h.read(n, h.next(), 1<<30)
	for _, s := range stored {
		b := h.k.sent[string(s.Batch)]
		if b == nil || b.to != h || b.stored != nil || s.Base != h.next() {
			h.fail(n, "the new batch at %d was not sent, is stored twice, or does not begin at %d", s.Base, h.next())
			return false
		}
		b.stored, h.plainIn = &s, max(h.plainIn, b.plainIn)
		for i := range b.records {
			h.add(original{Record: &b.records[i], of: b})
		}
	}
	return ok && h.next() >= end
}

func (h *history) add(m original) {
	if m.Key != nil {
		if before, ok := h.latest[string(m.Key)]; ok {
			h.messages[before].replacedAt = h.next()
		}
		h.latest[string(m.Key)] = h.next()
	}
	h.messages = append(h.messages, m)
}

// read reads batches, and returns false after an error.
func (h *history) read(n *node, from uint64, maxBytes int) ([]topics.StoredBatch, bool) {
	stored, err := n.engine.Read(h.stream, from, maxBytes)
	return stored, h.readable(n, from, err)
}

// readable reports whether err is nil. Only an injected fault may cause an error.
func (h *history) readable(n *node, offset uint64, err error) bool {
	if err != nil && !n.unreadable(err) {
		h.fail(n, "live messages cannot be read at %d: %v", offset, err)
	}
	return err == nil
}

// checkReceipts checks that an acknowledged batch was stored, with the offset and stamp of each of
// its receipts. The receipt of a duplicate may lack the stamp, or both.
func (b *keyedBatch) checkReceipts() {
	for _, r := range b.receipts {
		if b.stored == nil || r.Offset != wire.NoOffset && r.Offset != b.stored.Base || r.TS != b.stored.TS && (r.TS != 0 || !r.Duplicate) {
			b.to.w.checks.fail("%v: a batch has the receipt %+v, but was stored as %+v", b.to, r, b.stored)
		}
		if r.Duplicate && r.TS == 0 {
			b.to.w.count("duplicates of removed messages")
		}
	}
}
