package storage

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// valueAt returns the value of a message of the compacted topic.
func valueAt(offset uint64) []byte {
	return append(fmt.Appendf(nil, "<value %d>", offset), make([]byte, 4<<10)...)
}

// newCompacted returns a node whose compacted topic "a" has the given number of messages.
func newCompacted(t *testing.T, messages uint64) *node {
	n := newNode(t)
	n.level = topics.CompactionLevel
	spec := topics.DefaultSpec
	spec.Partitions, spec.Compaction.Policy = 3, topics.Compact
	n.submit(n.cat, topics.NewCreate(topics.TopicChange{Name: "a", Spec: spec}))
	s := n.stream("a")
	for offset := range messages {
		b := batch.AppendRecord(nil, &batch.Record{Value: valueAt(offset)})
		n.submit(n.shard, topics.NewPublish(topics.Publish{UID: s.UID, Partition: s.Partition, Batch: b}, 0, n.catalogue().Version()))
	}
	return n
}

// clean runs a pass over topic "a" until its cursor is at stop. It keeps every nth message.
func (n *node) clean(goal, stop, nth uint64) {
	s := n.stream("a")
	c := n.shard.broker.Cleaning(s)
	if !c.Running() {
		c.Pass, c.Cursor = c.Pass+1, c.First
	}
	for c.Cursor < stop {
		found, err := n.shard.reader.ReadRanges(s, c.Cursor, 1)
		n.must(err)
		b := &found[0]
		_, next := b.Range()
		p := topics.Publish{
			UID: s.UID, Partition: s.Partition, Restored: &wire.Restored{Offset: b.Base, Stamp: b.Stamp},
			Span: &topics.Span{Pass: c.Pass, Goal: goal, From: c.Cursor, Count: uint32(next - c.Cursor), Replaced: uint64(b.Len)},
		}
		if b.Base%nth == 0 {
			p.Batch = b.Batch
		}
		n.submit(n.shard, topics.NewPublish(p, 0, n.catalogue().Version()))
		c.Cursor = next
	}
}

// checkOffsets checks that topic "a" has exactly these messages.
func (n *node) checkOffsets(want ...uint64) {
	n.t.Helper()
	var got []uint64
	for from := uint64(0); ; {
		batches, err := n.shard.reader.Read(n.stream("a"), from, 1<<20)
		if n.must(err); len(batches) == 0 {
			break
		}
		for _, b := range batches {
			if got, from = append(got, b.Base), b.Next(); !bytes.Contains(b.Batch, valueAt(b.Base)) {
				n.t.Errorf("offset %d has another value", b.Base)
			}
		}
	}
	if !slices.Equal(got, want) {
		n.t.Errorf("offsets %v, want %v", got, want)
	}
}

// logFiles returns the contents of all files of the log.
func (n *node) logFiles() (all []byte) {
	names, err := n.disk.ReadDir("log")
	n.must(err)
	for _, name := range names {
		data, err := vfs.ReadFile(n.disk, vfs.Join("log", name), 1<<30)
		n.must(err)
		all = append(all, data...)
	}
	return all
}

// A partition is in three streams, whose segments are freed and compacted. Its messages survive
// that, a restart, and the loss of all index files.
func TestReplacedValuesLeaveTheDisk(t *testing.T) {
	t.Parallel()
	n := newCompacted(t, 123)
	n.clean(120, 120, 20)
	n.clean(122, 61, 40)
	for range 2 { // so that the copies are in segments that are worth compacting
		n.publish("other", 100<<10)
	}
	n.delete("other")
	want := []uint64{0, 40, 80, 100, 120, 121, 122}
	n.run(10)
	n.checkOffsets(want...)
	files := n.logFiles()
	for offset := range uint64(123) {
		// The second pass has removed less than a segment, which is not worth a compaction.
		if found := bytes.Contains(files, valueAt(offset)); found != slices.Contains(want, offset) && offset != 20 && offset != 60 {
			t.Errorf("the value of offset %d is on the disk: %v", offset, found)
		}
	}

	n.must(n.log.Close())
	for _, s := range n.log.Segments() {
		n.must(n.disk.Remove(vfs.Join("log", s.Names()[1])))
	}
	n = startNode(t, n.disk)
	n.c.MemoryBytes = 1 << 30
	n.run(3)
	if n.checkOffsets(want...); len(n.DamagedFiles()) > 0 || n.Counters().Repairs == 0 {
		t.Errorf("%d repairs; still damaged: %v", n.Counters().Repairs, n.DamagedFiles())
	}
	n.clean(122, 122, 40)
	n.checkOffsets(0, 40, 80, 120, 122)
}

// A replica that is catching up frees by the outlook, which must know the hidden streams.
func TestOutlookListsHiddenStreams(t *testing.T) {
	t.Parallel()
	n := newCompacted(t, 6)
	n.clean(2, 2, 1)
	n.clean(4, 4, 1)
	n.clean(5, 1, 1)
	r := request{g: n.byID[uint64(shardID)]}
	chunk, o := r.firstOffsets(1<<20), outlook{first: map[topics.Stream]uint64{}}
	n.must(o.add(&chunk, &r.Fetch))
	var live []uint64
	for _, b := range n.shard.Unindexed(1, n.shard.AppliedIndex()) {
		if b.Next() <= o.firstLive(b.Stream) {
			t.Errorf("the outlook frees offset %d of %v", b.Base, b.Stream)
		}
		live = append(live, b.Base)
	}
	if slices.Sort(live); len(o.first) != 3 || !slices.Equal(live, []uint64{0, 1, 2, 3, 4, 5}) {
		t.Errorf("the outlook is %v, and the live offsets are %v", o.first, live)
	}
}
