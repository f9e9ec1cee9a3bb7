package group

import (
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// stamped is a Broker whose last timestamp is set by a test.
type stamped struct {
	*topics.Broker
	last topics.Stamp
}

func (s *stamped) LastStamp() topics.Stamp { return s.last }

// One warning is logged when a group's timestamps get more than 500 ms ahead of the reference time,
// and one info line is logged when the reference time has caught up.
func TestTimestampsAhead(t *testing.T) {
	now := int64(1_795_341_600_000_000)
	sm := &stamped{Broker: topics.NewBroker()}
	n := newNode(t)
	g := n.Get(2)
	g.sm = sm
	for _, step := range []struct {
		passed, ahead int64 // in µs: the time since the last step, and how far the stamp is ahead
		reported      int64
		says          string
	}{
		{0, -1_000_000, 0, ""},
		{1_000, 500_000, 0, ""},
		{1_000, 500_001, 500_001, "level=WARN msg=\"stamps are more than 500 ms ahead"},
		{1_000, 3_000_000, 3_000_000, ""},
		{2_400_000, 600_000, 600_000, ""},
		{100_001, 499_999, 0, "level=INFO msg=\"stamps are no longer ahead"},
		{1_000, -5, 0, ""},
		{1_000, 700_000, 700_000, "level=WARN"},
		{1_000, -5, 0, "level=INFO"},
		// This node's own clock was wrong. After synchronising, the reference time is an hour
		// earlier, but the timestamps are unchanged.
		{-3_600_000_000, 3_600_000_000, 3_600_000_000, "level=WARN"},
	} {
		now += step.passed
		sm.last = topics.Stamp{TS: uint64(now + step.ahead), Lamport: 7}
		n.said.Reset()
		g.mu.Lock()
		g.watchStampsLocked(now)
		g.unlock()
		if got := g.Ahead(); got != step.reported {
			t.Fatalf("%+v: shows %d", step, got)
		}
		if text := n.said.String(); (text == "") != (step.says == "") || !strings.Contains(text, step.says) {
			t.Fatalf("%+v: says %q", step, text)
		}
	}
	if n.Lamport() != 7 {
		t.Fatalf("Lamport %d", n.Lamport())
	}
}

// While a new replica takes the place of an old one, the leader tracks the progress of both. A
// receipt says how many replicas have synced the message. That number must include only voters, and
// so neither the old replica nor a learner.
func TestReceiptsCountOnlyVoters(t *testing.T) {
	next := raftnode.Replacement(3)
	n := newNode(t)
	n.SetStatus([]raftnode.GroupStatus{{
		Voters: []uint64{1, 2, next},
		Peers:  []raftnode.PeerStatus{{ID: 2, Match: 7}, {ID: 3, Match: 7}, {ID: next, Match: 7}, {ID: 4, Match: 7, Learner: true}},
	}})
	if synced, replicas := n.Catalogue().syncedAt(7); synced != 3 || replicas != 3 {
		t.Errorf("synced on %d of %d replicas, want 3 of 3", synced, replicas)
	}
}

// A node that has just been removed may still answer a repeated request.
func TestReceiptCountsOnlyVoters(t *testing.T) {
	n := newNode(t)
	status := slices.Clone(n.Status())
	status[1].Voters, status[1].Peers = []uint64{8, 9}, []raftnode.PeerStatus{{ID: 8, Match: 5}, {ID: 9, Match: 5}}
	n.SetStatus(status)
	if synced, replicas := n.Get(status[1].Group).syncedAt(5); synced != 2 || replicas != 2 {
		t.Errorf("the entry is on %d of %d replicas", synced, replicas)
	}
}
