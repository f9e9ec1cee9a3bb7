package storage

import (
	"hash/crc32"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// A node that has just restarted is the source of a transfer, and decides to take a snapshot.
// Before it takes the snapshot, its apply loop replays entries of segments that already have index
// files. The batches of those entries are not in the hot index, but the offer (the data that the
// source prepares for the transfer) must still include them.
func TestOfferIncludesBatchesOfReplayedEntries(t *testing.T) {
	s := newNode(t)
	s.fillSegments(3)
	_, next := s.shard.broker.Offsets(s.stream("a"))
	g := s.shards[0]
	o := &offer{GroupRange: wal.GroupRange{Group: uint64(g.id), First: 1}}
	if err := s.takeSnapshot(g, o); err != nil || len(o.batches) != int(next) {
		t.Errorf("the offer has %d of %d batches: %v", len(o.batches), next, err)
	}
}

func TestThrottleFollowsTheLog(t *testing.T) {
	const chunk = 512 << 10
	for perSecond, want := range map[uint64]int{0: 10_000 * chunk, 1000: 10 * throttleRate, 50e6: 10*throttleRate + 500e6} {
		var th throttle
		read := 0
		for ms := range uint64(10_000) {
			if th.allows(time.Duration(ms)*time.Millisecond, ms*perSecond/1000) {
				th.credit -= chunk
				read += chunk
			}
		}
		if read < want-chunk || read > want+chunk {
			t.Errorf("with %d bytes appended per second, %d were read in 10 s, want %d", perSecond, read, want)
		}
	}
}

// A snapshot is sent from open files, so it outlives a checkpoint that replaces them. They are
// closed when its offer has not been used for a while.
func TestOfferedSnapshotOutlivesItsStateFiles(t *testing.T) {
	n := newNode(t)
	n.publish("a", 10)
	r := request{from: 2, g: n.shards[0], Fetch: topics.Fetch{First: 1}}
	if _, err := n.chunk(r); err != errNotYet {
		t.Fatalf("before its checkpoint is saved, the snapshot's error is %v", err)
	}
	n.settleAll()
	first, err := n.chunk(r)
	n.must(err)
	n.publish("a", 10)
	n.settling.renew = true
	n.run(1)
	r.Fetch = topics.Fetch{First: 1, Last: first.Last, Snapshot: true}
	for range 2 {
		c, err := n.chunk(r)
		if err != nil || c.Refused || c.More || crc32.Checksum(c.Data, castagnoli) != first.Snapshot.Sum {
			t.Errorf("refused: %v, more: %v, %d bytes, %v", c.Refused, c.More, len(c.Data), err)
		}
	}
	n.now += time.Minute
	n.settleAll()
	if len(n.transfers.offers)+len(n.settling.sending) != 0 {
		t.Errorf("%d offers and %d open snapshots are left", len(n.transfers.offers), len(n.settling.sending))
	}
}
