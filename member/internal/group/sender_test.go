package group

import (
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode"
)

// Every leadership transfer and every election leaves a group without a leader for a moment. The
// node warns only if the group stays without a leader for longer than that, and it warns only once
// for each such gap.
func TestOnlyLongGapsWithoutALeaderAreLogged(t *testing.T) {
	n := newNode(t)
	shard := raftnode.Shard(0)
	term := uint64(1)
	leads := func(g raftnode.GroupID, id uint64) {
		n.Sender(g).OnState(raftnode.State{Group: g, Term: term, Leader: id})
	}
	for _, other := range []raftnode.GroupID{0, 2, 3} {
		leads(other, 2)
	}
	n.said.Reset()
	for _, step := range []struct {
		what   string
		leader uint64
		ticks  int // ticks without a leader before the new one takes over
		want   string
	}{
		{"the first leader", 2, 0, "level=INFO msg=\"leader changed\" shard=0 leader=n2 term=2\n"},
		{"a transfer", 3, 0, "level=INFO msg=\"leader changed\" shard=0 leader=n3 before=n2 term=3\n"},
		{"an election with a split vote", 2, 2 * 10, "level=INFO msg=\"leader changed\" shard=0 leader=n2 before=n3 term=4\n"},
		{"the same leader again", 2, 10, ""},
		{"a majority that was away", 2, 100, "level=WARN msg=\"no leader: nothing can be written until a majority of the nodes is connected; if it is lost for good, see wiberctl recover --help\" shard=0 before=n2\n" +
			"level=INFO msg=\"leader is back\" shard=0 leader=n2 term=6\n"},
	} {
		leads(shard, 0)
		for range step.ticks {
			n.Tick(0, false)
		}
		term++
		leads(shard, step.leader)
		if got := n.said.String(); got != step.want {
			t.Errorf("%s: logs\n%swant\n%s", step.what, got, step.want)
		}
		n.said.Reset()
	}
}

func TestANodeThatIsNoVoterDoesNotSuggestARecovery(t *testing.T) {
	n := newNode(t)
	for _, other := range []raftnode.GroupID{1, 2, 3} {
		n.Sender(other).OnState(raftnode.State{Group: other, Term: 1, Leader: 2})
	}
	n.Catalogue().conf = &raftnode.ConfState{Voters: []uint64{2, 3}}
	n.said.Reset()
	for range LeaderlessTicks {
		n.Tick(0, false)
	}
	if got := n.said.String(); !strings.HasPrefix(got, `level=INFO msg="no leader has contacted`) || strings.Contains(got, "recover") {
		t.Errorf("logs %q", got)
	}
}
