package group

import (
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode"
)

// A replica is reported as stalled if it responds and is behind, but stores nothing for
// stalledAfter. A slow replica is not reported as stalled. Neither is a replica that is down,
// because other checks report that.
func TestStalledReplicaIsReported(t *testing.T) {
	f := followers{}
	at := time.Duration(0)
	look := func(role raftnode.Role, match uint64, active bool) bool {
		t.Helper()
		at += time.Second
		s := raftnode.GroupStatus{Role: role, Commit: 100, Peers: []raftnode.PeerStatus{{ID: 2, Match: match, Active: active}, {ID: 3, Match: 100, Active: true}}}
		stalled := f.update(&s, at)
		if len(stalled) > 1 || len(stalled) == 1 && stalled[0].ID != 2 {
			t.Fatalf("at %v: %+v", at, stalled)
		}
		return len(stalled) == 1
	}
	for i := range uint64(30) {
		if look(raftnode.Leader, i, true) {
			t.Fatal("it made progress")
		}
	}
	for range 9 {
		if look(raftnode.Leader, 29, true) {
			t.Fatal("too early")
		}
	}
	for range 2 {
		if !look(raftnode.Leader, 29, true) {
			t.Fatal("it is not noticed")
		}
	}
	if look(raftnode.Leader, 30, true) {
		t.Fatal("it follows again")
	}
	for range 20 {
		if look(raftnode.Leader, 30, false) {
			t.Fatal("it is down")
		}
	}
	for range 20 {
		if look(raftnode.Follower, 30, true) {
			t.Fatal("a follower cannot tell")
		}
	}
}
