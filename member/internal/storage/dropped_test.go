package storage

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/wire"
)

// A replica that needs a snapshot gets no entries, so it drops none.
func TestFullReplicaThatNeedsASnapshotRefusesReads(t *testing.T) {
	t.Parallel()
	n := newStalledNode(t)
	n.publishFor(2)
	n.must(n.c.FS.Hold(0))
	n.disk.SetFree(0)
	if n.run(4); !n.DiskFull() {
		t.Fatal("the disk is not full")
	}
	n.must(n.CheckDropped(followedID, wire.ReadLinearizable, 0))

	base := new(raftnode.RaftMessage)
	n.must(json.Unmarshal([]byte(`{"type": "MsgSnap", "from": 2, "to": 1, "term": 1, "index": 50, "logTerm": 1}`), base))
	n.must(n.host.Receive(followedID, base))
	n.pump()
	if n.followed.Status().NeedsSnapshot == 0 {
		t.Fatal("the replica needs no snapshot")
	}
	for consistency, index := range map[wire.Consistency]uint64{wire.ReadLinearizable: 0, wire.ReadSession: 2} {
		if err := n.CheckDropped(followedID, consistency, index); err == nil || !strings.Contains(err.Error(), "is full") {
			t.Errorf("a %v read got %v", consistency, err)
		}
	}
	n.must(n.CheckDropped(followedID, wire.ReadSession, 1))
}
