package member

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
	e := newLonely(t, 1, quiet)
	requests := []topics.Request{formed()}
	for range maxChanges + 1 {
		requests = append(requests, made("a"), topics.NewDelete(topics.Delete{Name: "a"}))
	}
	e.commit(requests...)
	e.cat.g.state = raftnode.State{Term: 1, Proposing: true}

	first := e.changes.next(e.cat)
	for _, p := range first {
		e.changes.end(&p, errors.New("no leader"))
	}
	e.changes.retry()
	if next := e.changes.next(e.cat); len(first) != maxChanges || len(next) != 1 || next[0].Index <= first[maxChanges-1].Index {
		t.Fatalf("%d changes failed, and then %d were begun, want the last one", len(first), len(next))
	}
	e.changes.retry()
	if next := e.changes.next(e.cat); len(next) == 0 || next[0].Index != first[0].Index {
		t.Errorf("%d changes were begun then, want the first ones again", len(next))
	}
}
