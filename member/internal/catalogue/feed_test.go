package catalogue

import (
	"fmt"
	"slices"
	"testing"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

// A subscriber calls TopicChanges while an entry that creates a topic is half applied. The
// subscriber must get that topic, either from this call or from the next one.
func TestTopicChangesDuringApplyAreReportedLater(t *testing.T) {
	c := newAlone(t)
	c.apply(made("a"))
	_, version := c.TopicChanges(0)

	var outcomes []topics.Outcome
	var err error
	c.g.View(func(v group.View) { outcomes, err = v.Catalogue.Apply(c.entry(made("b"))) }) // the first half of Apply
	if err != nil {
		t.Fatal(err)
	}
	first, version := c.TopicChanges(version)
	c.Applied(outcomes) // the other half
	more, _ := c.TopicChanges(version)
	if !slices.ContainsFunc(append(first, more...), func(c backend.TopicChange) bool { return c.Name == "b" }) {
		t.Errorf("the changes are %v and then %v, without topic b", first, more)
	}
}

// A change wakes only the watchers of that topic. Otherwise each new topic would wake thousands of
// unrelated subscribers.
func TestOnlyWatchesOfAChangedTopicAreCalled(t *testing.T) {
	c := newAlone(t)
	calls := map[string]int{}
	for _, name := range []string{"a", "b"} {
		defer c.WatchTopics(func(changed string) bool { return changed == name }, func() { calls[name]++ })()
	}
	c.apply(made("a"), made("c"))
	if calls["a"] != 1 || calls["b"] != 0 {
		t.Errorf("after topics a and c were created, the calls are %v", calls)
	}

	// There is one exception. The list of recent changes has a limited length, and all watchers are
	// woken before changes that they have not read are dropped from it. Otherwise a watcher's next
	// call of TopicChanges would return all topics.
	_, version := c.TopicChanges(0)
	for i := range 2 * maxTopicChanges {
		c.apply(made(fmt.Sprintf("x%d", i)))
		if calls["b"] > 0 {
			calls["b"] = 0
			if _, _, known := c.since(version); !known {
				t.Fatalf("after %d topics, the changes since the previous call are no longer available", i+1)
			}
			_, version = c.TopicChanges(version)
		}
	}
	if _, _, known := c.since(version); !known {
		t.Error("the watch was not called before the changes since its last call were removed")
	}
}
