package member

import (
	"testing"

	"github.com/wiber/wiber/raftnode"
)

// While a new replica takes the place of an old one, the leader tracks the progress of both. A
// receipt says how many replicas have synced the message. That number must include only voters, and
// so neither the old replica nor a learner.
func TestReceiptsCountOnlyVoters(t *testing.T) {
	next := raftnode.Replacement(3)
	e := new(Engine)
	e.status.Store(&[]raftnode.GroupStatus{{
		Voters: []uint64{1, 2, next},
		Peers:  []raftnode.PeerStatus{{ID: 2, Match: 7}, {ID: 3, Match: 7}, {ID: next, Match: 7}, {ID: 4, Match: 7, Learner: true}},
	}})
	if synced, replicas := e.syncedAt(raftnode.Catalogue, 7); synced != 3 || replicas != 3 {
		t.Errorf("synced on %d of %d replicas, want 3 of 3", synced, replicas)
	}
}
