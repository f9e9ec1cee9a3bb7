package storage

import (
	"bytes"
	"encoding/json"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// followedID is a shard whose leader, node 2, is played by the tests.
var followedID = raftnode.Shard(2)

func (n *node) followedLog() *wal.Group { return n.log.Group(uint64(followedID)) }

// entries returns entries of the followed shard that publish one value each to the topic "tail".
func (n *node) entries(term uint64, values ...[]byte) (data [][]byte) {
	s, remote := n.streamIn(followedID, "tail"), newFake(n, followedID, topics.NewBroker())
	remote.ahead = 1000 * int64(term)
	_, err := remote.sm.Apply(topics.Entry{Index: 1, Term: term})
	n.must(err)
	session := topics.ForwardingSession{RaftID: 2, Start: term}
	remote.leader.Reset(term)
	for i, v := range values {
		r := topics.NewPublish(topics.Publish{UID: s.UID, Partition: s.Partition, Batch: batch.AppendRecord(nil, &batch.Record{Value: v})}, 0, n.catalogue().Version())
		r.Sequence = 1 + uint64(i)
		remote.leader.Receive(session, []topics.Request{r})
		data = append(data, bytes.Clone(remote.leader.NextEntry(term)))
	}
	return data
}

// replicate delivers a leader's message with the entries that follow the index prev.
func (n *node) replicate(term, prev, commit uint64, data ...[]byte) {
	n.t.Helper()
	prevTerm, err := n.followedLog().Term(prev)
	n.must(err)
	type fields = map[string]any // only raftnode may import the types of raft's messages
	var entries []fields
	for i, d := range data {
		entries = append(entries, fields{"term": term, "index": prev + 1 + uint64(i), "data": d})
	}
	text, err := json.Marshal(fields{"type": "MsgApp", "from": 2, "to": 1, "term": term, "index": prev, "logTerm": prevTerm, "commit": commit, "entries": entries})
	n.must(err)
	m := new(raftnode.RaftMessage)
	n.must(json.Unmarshal(text, m))
	n.must(n.host.Receive(followedID, m))
	n.pump()
}

// checkFollowed checks the values of the topic "tail".
func (n *node) checkFollowed(want ...[]byte) {
	n.t.Helper()
	got, err := n.followed.reader.Read(n.streamIn(followedID, "tail"), 0, 1<<30)
	if err != nil || len(got) != len(want) {
		n.t.Fatalf("the followed shard has %d messages, want %d: %v", len(got), len(want), err)
	}
	for i, b := range got {
		if !bytes.Contains(b.Batch, want[i]) {
			n.t.Errorf("message %d is not %.20q", i, want[i])
		}
	}
}

var committed, pending, other = []byte("committed"), []byte("pending"), []byte("other")

// newStalledNode returns a node whose followed shard has committed entry 1, and has lost its leader
// after one more entry for each value of the tail.
func newStalledNode(t *testing.T, tail ...[]byte) *node {
	n := newNode(t, followedID)
	n.replicate(1, 0, 1, n.entries(1, append([][]byte{committed}, tail...)...)...)
	return n
}

// publishFor seals one segment a second with messages of the topic "a".
func (n *node) publishFor(seconds int) {
	for range seconds {
		for sealed := len(n.log.Sealed()); len(n.log.Sealed()) == sealed; {
			n.publish("a", 10<<10)
		}
		n.run(1)
	}
}

// segmentOf returns the segment with an entry of the followed shard.
func (n *node) segmentOf(index uint64) uint64 {
	n.t.Helper()
	pos, err := n.followedLog().Pos(index)
	n.must(err)
	return pos.Segment
}

func (n *node) checkSettled() {
	n.t.Helper()
	if sealed := n.log.Sealed(); len(sealed) > 0 {
		n.t.Fatalf("%d segments have no index file", len(sealed))
	}
}

func TestLeaderlessGroupStopsNoCheckpoint(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*node) [][]byte{
		"the tail is committed": func(n *node) [][]byte {
			n.replicate(2, 3, 3)
			return [][]byte{committed, pending, pending}
		},
		"a part is committed": func(n *node) [][]byte {
			n.replicate(2, 2, 2)
			return [][]byte{committed, pending}
		},
		"the tail is replaced": func(n *node) [][]byte {
			n.replicate(2, 1, 2, n.entries(2, other)...)
			return [][]byte{committed, other}
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newStalledNode(t, pending, pending)
			n.publishFor(6)
			n.checkSettled()
			if got := n.Checkpointed(shardID); got != n.shard.AppliedIndex() {
				t.Errorf("the checkpoint of the other shard is at entry %d of %d", got, n.shard.AppliedIndex())
			}
			n.delete("a")
			n.run(4)
			if freed := n.Counters().FreedBytes; freed < 250_000 {
				t.Errorf("only %d bytes of the deleted topic were freed", freed)
			}
			n.checkFollowed(committed)

			for _, n := range []*node{startNode(t, n.disk.Crash(), followedID), n} {
				want := end(n)
				n.checkFollowed(want...)
				n.publishFor(4)
				n.checkSettled()
				n.checkFollowed(want...)
				startNode(t, n.disk.Crash(), followedID).checkFollowed(want...)
			}
		})
	}
}

// The power fails at each write of a rewrite, and of the index files and the checkpoint that follow.
func TestTailSurvivesPowerFailures(t *testing.T) {
	t.Parallel()
	large := bytes.Repeat(pending, 600) // more than a block of the disk
	for writes := 0; ; writes++ {
		n := newStalledNode(t, large, pending)
		n.publishFor(2)
		before := n.segmentOf(2)
		n.disk.PowerOffAfter(writes)
		for i := 0; i < 10 && !n.disk.Off(); i++ {
			if _, err := n.Settle(); err != nil {
				break
			}
			if out, _ := n.host.Next(); out.Append != nil && n.Append(out.Append) == nil {
				n.host.Appended()
			}
			n.now += time.Second
		}
		restarted := startNode(t, n.disk.Crash(), followedID)
		restarted.publishFor(3)
		restarted.checkSettled()
		restarted.replicate(2, 3, 3)
		restarted.checkFollowed(committed, large, pending)
		if !n.disk.Off() {
			if n.segmentOf(2) == before || n.Checkpointed(followedID) != 1 {
				t.Error("the steps ended before the tail was rewritten and the checkpoint was saved")
			}
			return
		}
	}
}

// An entry must not be applied with the position of its old copy, whose segment will not list it.
func TestTailIsCommittedWhileItIsRewritten(t *testing.T) {
	t.Parallel()
	n := newStalledNode(t, pending)
	n.publishFor(1)
	n.followed.Rewrite(1, n.segmentOf(2))
	out, _ := n.host.Next()
	n.replicate(1, 2, 2)
	n.checkFollowed(committed)
	n.must(n.Append(out.Append))
	n.host.Appended()
	n.publishFor(2)
	n.checkSettled()
	startNode(t, n.disk.Crash(), followedID).checkFollowed(committed, pending)
}

// A request that arrives after the tail has moved is ignored.
func TestTailIsRewrittenOncePerSegment(t *testing.T) {
	t.Parallel()
	n := newStalledNode(t, pending)
	n.publishFor(1)
	segment := n.segmentOf(2)
	for i, want := range []uint64{1, 0} {
		frames := n.log.Frames()
		n.followed.Rewrite(1, segment)
		if n.pump(); n.log.Frames()-frames != want {
			t.Errorf("request %d wrote %d frames, want %d", i+1, n.log.Frames()-frames, want)
		}
	}
}

func TestLargeTailIsRewrittenRarely(t *testing.T) {
	t.Parallel()
	const seconds, size = 40, 100_000 // the tail is larger than a segment
	n := newStalledNode(t, make([]byte, size/2), make([]byte, size/2))
	rewrites := uint64(0)
	for range seconds {
		before := n.segmentOf(2)
		if n.publishFor(1); n.segmentOf(2) != before {
			rewrites++
		}
	}
	if rewrites < 2 || rewrites*size > n.log.Bytes()/rewriteGain {
		t.Errorf("a tail of %d bytes was rewritten %d times in a log of %d bytes", size, rewrites, n.log.Bytes())
	}
	written := n.log.Bytes()
	if n.run(10); n.log.Bytes() != written {
		t.Errorf("an idle node wrote %d bytes", n.log.Bytes()-written)
	}
}

func TestTailIsRewrittenOnAFullDiskIfItFits(t *testing.T) {
	t.Parallel()
	n := newStalledNode(t, make([]byte, 30_000))
	n.publishFor(2)
	before := n.segmentOf(2)
	if n.run(4); n.segmentOf(2) != before {
		t.Fatal("the tail was rewritten although little waits for it")
	}
	n.must(n.c.FS.Hold(0))
	n.disk.SetFree(0)
	if n.run(4); !n.DiskFull() || n.segmentOf(2) != before {
		t.Fatalf("without any space, the tail is in segment %d, want %d; full: %v", n.segmentOf(2), before, n.DiskFull())
	}
	n.disk.SetFree(150_000)
	if n.run(2); !n.DiskFull() {
		t.Fatal("the disk is not full")
	}
	n.checkSettled()
}

// The group always has an uncommitted entry in the oldest segment, but its commit index advances.
func TestHealthyGroupRewritesNothing(t *testing.T) {
	t.Parallel()
	n := newStalledNode(t, nil)
	for last := uint64(2); last < 10; last++ {
		before := n.segmentOf(last)
		if n.publishFor(1); n.segmentOf(last) != before {
			t.Fatalf("entry %d was rewritten", last)
		}
		n.replicate(1, last, last, nil)
	}
}
