package member

import (
	"testing"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/nodestatus"
)

func TestManyElectionsDoNotDisplaceThoseOfOtherGroups(t *testing.T) {
	t.Parallel()
	var l elections
	l.add(raftnode.Election{Group: raftnode.Catalogue, Term: 1, Cause: raftnode.CauseFirst}, time.Second)
	for term := range uint64(200) {
		l.add(raftnode.Election{Group: raftnode.Shard(0), Term: term + 1, Cause: raftnode.CauseTimeout}, 2*time.Second)
	}
	list := l.list(layout.New(nil, 1), 5*time.Second)
	if len(list) != maxElections {
		t.Fatalf("%d elections are kept", len(list))
	}
	if want := (nodestatus.Election{Group: "catalogue", Term: 1, Cause: nodestatus.CauseFirstElection, AgeMillis: 4000}); list[0] != want {
		t.Errorf("the oldest is %+v, want %+v", list[0], want)
	}
	if from, to := list[1].Term, list[maxElections-1].Term; from != 138 || to != 200 {
		t.Errorf("shard 0 has the terms %d to %d", from, to)
	}
}
