package group

import (
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

// An entry is committed while this node is a follower, and applied after the node has become the
// leader. The receipt must still say how many replicas have synced the entry.
func TestReceiptOfANewLeaderCountsReplicas(t *testing.T) {
	n := newNode(t)
	g, request := n.Catalogue(), form()
	var got topics.Result
	g.Submit(request, time.Second, func(r topics.Result, err error) { got = r })
	g.OnState(raftnode.State{Leader: 2, Term: 1})
	n.Flush(n)
	g.state.Role = raftnode.Leader
	data := topics.AppendCommand(nil, topics.Command{Kind: request.Kind, Session: n.o.Session, Sequence: 1, Stamp: topics.Stamp{TS: 1, Eps: -1, Lamport: 1}, Body: request.Body})
	// Synced and Replicas are not set, as on a follower.
	if err := g.Apply(raftnode.Apply{Entries: []raftnode.Entry{{Index: 1, Term: 1, Data: data}}}); err != nil {
		t.Fatal(err)
	}
	if got.Synced != 2 || got.Replicas != 3 {
		t.Errorf("sync=%d/%d", got.Synced, got.Replicas)
	}
}

func TestDuplicateOfAnExpiredMessageHasNoOffset(t *testing.T) {
	again := []topics.Result{{UID: 9, Ack: wire.Ack{Offset: 4, Duplicate: true}}}
	if newNode(t).Get(2).firstReceipts(again); !again[0].NoOffset || !again[0].Duplicate {
		t.Errorf("result %+v", again[0])
	}
}
