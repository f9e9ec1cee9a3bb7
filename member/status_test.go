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

// A replica that has returned knows only the commit index of its own log. It must not be ready
// while it lacks what the others have committed, because it cannot acknowledge new entries.
func TestReplicaThatIsCatchingUpIsNotReady(t *testing.T) {
	for _, c := range []struct {
		status   raftnode.GroupStatus
		reported uint64
		want     string
	}{
		{raftnode.GroupStatus{Applied: 10, Commit: 10}, 20, ""},
		{raftnode.GroupStatus{Applied: 10, Commit: 2010}, 0, "catalogue is 2000 entries behind"},
		{raftnode.GroupStatus{Applied: 10, Commit: 10}, 3010, "catalogue is 3000 entries behind"},
		{raftnode.GroupStatus{Applied: 10, Commit: 10, NeedsSnapshot: 20}, 0, "catalogue is fetching a snapshot"},
	} {
		e := &Engine{groups: []*group{{}}}
		e.groups[0].raiseCommitted(c.reported)
		if got := e.behind(c.status); got != c.want {
			t.Errorf("%+v with %d committed elsewhere: %q, want %q", c.status, c.reported, got, c.want)
		}
	}
}
