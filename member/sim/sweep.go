package sim

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// sweptTombstones is keepTombstones in the last phase of a run.
const sweptTombstones = 500 * time.Millisecond

// final checks that passes end without faults, and that two of them leave only the latest values on
// all nodes.
func (k *keyed) final() {
	if k == nil {
		return
	}
	if k.w.report.Counts["passes during faults"] < 3 {
		k.w.count("runs with fewer than three passes during faults")
	}
	k.hurry()
	ends := k.sweep()
	k.sweep()
	k.await("all nodes have the passes", k.w.checks.atRest)
	for _, n := range k.w.wanted() {
		for i, h := range k.partitions {
			if k.w.checks.violation == nil {
				h.checkSwept(n, ends[i])
			}
		}
	}
	for _, data := range slices.Sorted(maps.Keys(k.sent)) {
		k.sent[data].checkReceipts()
	}
}

// hurry gives the topics settings with which every few kilobytes begin a pass. It finishes an
// upgrade if necessary.
func (k *keyed) hurry() {
	for _, t := range []*keyedTopic{k.table, k.expiring} {
		c := &t.spec.Compaction
		t.suspended, c.MinLagUS, c.KeepTombstonesUS, c.DirtyPercent = false, 0, uint64(sweptTombstones.Microseconds()), 1
		k.await("topic "+t.name+" has its policy", func() bool {
			n := k.anyNode()
			if n == nil {
				return false
			}
			if n.engine.Level() < topics.CompactionLevel {
				n.engine.RequestLevel(topics.Raise{Level: topics.HighestLevel()}, func(topics.Result, error) {})
			}
			t.put(n)
			have, ok := n.engine.Topic(t.name)
			return ok && have.Spec == t.spec
		})
	}
}

// sweep publishes to each partition, so that a pass is due, and waits until all earlier messages are
// cleaned and their tombstones may be dropped. It returns the offsets at which these messages end.
func (k *keyed) sweep() (ends []uint64) {
	for _, h := range k.partitions {
		ends = append(ends, h.next())
	}
	k.await("the passes end", func() bool {
		done := true
		for i, h := range k.partitions {
			if h.next() < ends[i]+2 { // the last batch is not cleaned
				k.send(k.anyNode(), k.build(h, []batch.Record{{Key: []byte("filler"), Value: bytes.Repeat([]byte("f"), cleanLimits.DirtyBytes)}}))
			}
			c := h.states[h.index]
			done = done && !c.Running() && c.FirstUncleaned() > ends[i]
		}
		return done
	})
	k.w.until(k.w.now+sweptTombstones*11/10, func() bool { return false })
	return ends
}

// await runs the simulation until done returns true. done is called every 100 ms.
func (k *keyed) await(what string, done func() bool) {
	w := k.w
	for end := w.now + restWithin; w.checks.violation == nil && !done(); {
		if w.now > end {
			var states []topics.Cleaning
			for _, h := range k.partitions {
				states = append(states, h.states[h.index])
			}
			w.checks.fail("timed out waiting until %s: %+v; %s", what, states, w.unrest())
		}
		w.until(w.now+100*time.Millisecond, func() bool { return false })
	}
}

// checkSwept checks that a node has no replaced message and no tombstone below an offset.
func (h *history) checkSwept(n *node, end uint64) {
	offsets, ok := h.check(n)
	if !ok {
		h.fail(n, "the partition cannot be read after the faults")
	}
	for _, offset := range offsets {
		if m := h.messages[offset]; offset < end && (m.tombstone() || m.replacedBelow(end)) {
			h.fail(n, "two passes have not removed the old message of key %q at %d", m.Key, offset)
		}
	}
	if problem := n.engine.CleaningProblem(h.stream); problem != "" {
		h.fail(n, "the cleaner reports a problem after the faults: %s", problem)
	}
}
