package catalogue

import (
	"errors"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// At most maxChanges deletions may be in flight. Here that many are sent, and all of them fail
// because a shard has no leader. One more deletion is waiting. It must be sent before the failed
// ones are retried.
func TestFailedChangesAreSentLast(t *testing.T) {
	c := newAlone(t)
	var requests []topics.Request
	for range maxChanges + 1 {
		requests = append(requests, made("a"), topics.NewDelete(topics.Delete{Name: "a"}))
	}
	c.apply(requests...)
	c.g.OnState(raftnode.State{Term: 1, Proposing: true})

	first := c.outgoing.next(c.g)
	for _, p := range first {
		c.outgoing.end(&p, errors.New("no leader"))
	}
	c.outgoing.retry()
	if next := c.outgoing.next(c.g); len(first) != maxChanges || len(next) != 1 || next[0].Index <= first[maxChanges-1].Index {
		t.Fatalf("%d changes failed, and then %d were begun, want the last one", len(first), len(next))
	}
	c.outgoing.retry()
	if next := c.outgoing.next(c.g); len(next) == 0 || next[0].Index != first[0].Index {
		t.Errorf("%d changes were begun then, want the first ones again", len(next))
	}
}
