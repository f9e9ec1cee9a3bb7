package group

import (
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// The leader never answers, so the node sends as many requests as fit into the window.
func TestWindowCanShrinkAndGrow(t *testing.T) {
	const size = 100_000
	n := newNode(t)
	g := n.Sender(raftnode.Shard(0))
	g.OnState(raftnode.State{Group: g.ID(), Term: 1, Leader: 2})
	n.SetWindowBytes(2*size + size/2)
	for range 9 {
		g.Submit(topics.NewPublish(topics.Publish{UID: 1, Batch: make([]byte, size)}, 0, 1), 0, func(topics.Result, error) {})
	}
	check := func(want int) {
		t.Helper()
		n.Tick(0, false)
		n.Flush(n)
		bytes := 0
		for _, m := range n.sent {
			bytes += len(m.Body)
		}
		if bytes/size != want {
			t.Errorf("%d requests were sent, want %d", bytes/size, want)
		}
	}
	check(2)
	n.SetWindowBytes(size / 2)
	check(2)
	n.SetWindowBytes(1 << 20)
	check(9)
}
