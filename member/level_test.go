package member

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

func TestNewClusterGetsTheHighestCommonLevel(t *testing.T) {
	for peer, want := range map[topics.Level]topics.Level{0: 0, 1: 0, 2: 2, topics.HighestLevel() + 1: topics.HighestLevel()} {
		all := []string{"n1", "n2"}
		b := NewBootstrap(BootstrapConfig{Self: Identity{Node: "n1", UID: "a"}, Cluster: "demo", Shards: 1, Forming: all, All: all, NewID: newID})
		b.Handle("n2", PeerInfo{Cluster: "demo", Node: "n2", UID: "b", Forming: all, Level: peer})
		if got := b.Decided().Level; got != want {
			t.Errorf("with a peer of level %d: %d, want %d", peer, got, want)
		}
	}
}

func TestRaiseNeedsAllNodes(t *testing.T) {
	const down = -1
	for name, tc := range map[string]struct {
		n2, n3  int // the levels in their greetings
		without []string
		want    string
	}{
		"all upgraded":         {2, 2, nil, ""},
		"an old program":       {0, 2, nil, "n2 supports only level 1"},
		"down":                 {2, down, nil, "n3 is not connected to n1 (start it, or skip it with --without n3)"},
		"down and skipped":     {2, down, []string{"n3"}, ""},
		"old and skipped":      {2, 0, []string{"n3"}, "n3 supports only level 1"},
		"another node skipped": {down, 2, []string{"n3"}, "n2 is not connected"},
		"an unknown node":      {2, 2, []string{"n4"}, `the cluster has no node "n4"`},
	} {
		e := newLonely(t, 1, quiet)
		r := e.Greetings(transport.Receiver{}, func(err error) { t.Error(err) })
		for peer, level := range map[uint64]int{2: tc.n2, 3: tc.n3} {
			hello := transport.Hello{Level: 2} // a node that is down may return with another program
			if level != down {
				hello.Level = uint16(level)
			}
			if err := r.Accept(peer, hello); err != nil {
				t.Fatal(err)
			}
			if e.PeerUp(peer); level == down {
				e.PeerDown(peer)
			}
		}
		refusal := ""
		e.RequestLevel(topics.Raise{Level: 2, Without: tc.without}, func(_ topics.Result, err error) { refusal = err.Error() })
		if queued := e.unanswered() > 0; !strings.Contains(refusal, tc.want) || queued != (tc.want == "") {
			t.Errorf("%s: queued: %v, error %q, want %q", name, queued, refusal, tc.want)
		}
	}
}

func TestRequestAboveTheLevelNamesTheCommand(t *testing.T) {
	e := newLonely(t, 1, quiet)
	var refusal error
	submit := func() {
		e.Change(topics.Request{Kind: topics.KindLevel}, 0, func(_ topics.Result, err error) { refusal = err })
	}
	if submit(); refusal == nil || !strings.Contains(refusal.Error(), "wiberctl rollout finish") || e.unanswered() > 0 {
		t.Fatalf("at level 1: %v", refusal)
	}
	if err := e.Apply(e.raise()); err != nil {
		t.Fatal(err)
	}
	refusal = nil
	if submit(); refusal != nil || e.unanswered() != 1 {
		t.Errorf("at level 2: %v", refusal)
	}
}

// raise returns the catalogue's next entry, which raises the level to 2.
func (e *lonely) raise() raftnode.Apply {
	entry := e.entry(topics.NewRaise(topics.Raise{Level: 2}))
	entry.Data[0] = topics.Level(2).Formats().Entry
	return raftnode.Apply{Group: raftnode.Catalogue, Entries: []raftnode.Entry{entry}}
}

func TestEntryOfANewLevelWaitsForNodeFile(t *testing.T) {
	e := newLonely(t, 1, quiet)
	e.commit(formed())
	mark, raise := e.levels.mark, e.raise()
	e.levels.mark = func(topics.Level) error { return syscall.ENOSPC }
	if err := e.Apply(raise); !errors.Is(err, syscall.ENOSPC) || e.Level() != 1 {
		t.Fatalf("level %d on a full disk: %v", e.Level(), err)
	}
	e.levels.mark = mark
	if err := e.Apply(raise); err != nil || e.Level() != 2 {
		t.Fatalf("level %d: %v", e.Level(), err)
	}
}
