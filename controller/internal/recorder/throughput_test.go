package recorder

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// says returns the status of a node with one shard. The node has the given role in that shard, and
// has stored the given number of messages there.
func says(role string, incarnation, messages uint64) *nodestatus.Status {
	return &nodestatus.Status{Incarnation: incarnation, Groups: []nodestatus.Group{{ID: v1alpha1.GroupCatalogue, Role: role}, {ID: "0", Role: role, Messages: &messages}}}
}

func (t *Throughput) text(from, now time.Time) string {
	return text(t.Since("demo", from, now))
}

func text(out apiserver.Throughput) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d:", out.From)
	for _, v := range out.Messages {
		if v == nil {
			b.WriteString(" -")
		} else {
			fmt.Fprintf(&b, " %g", *v)
		}
	}
	return b.String()
}

// Each message is counted once, although several nodes report it. The controller knows how many
// messages were stored between two reports, but not exactly when. So it spreads them evenly over
// the time between the reports.
func TestThroughput(t *testing.T) {
	at := func(seconds float64) time.Time {
		return time.Unix(1000, 0).Add(time.Duration(seconds * float64(time.Second)))
	}
	var rates Throughput
	if got := rates.text(at(0), at(9)); got != "1009:" {
		t.Errorf("of a cluster without requests: %s", got)
	}
	rates.Take("demo", "n1", says("leader", 1, 5000), at(0)) // messages before the first report do not count
	rates.Take("demo", "n2", says("follower", 1, 70), at(0))
	rates.Take("demo", "n1", says("leader", 1, 5010), at(1))
	rates.Take("demo", "n2", says("follower", 1, 80), at(1)) // not counted: these are the 10 that n1 reported
	rates.Take("demo", "n1", says("leader", 1, 5040), at(2.5))
	if got := rates.text(at(-9), at(9)); got != "1000: 10 20 10" {
		t.Errorf("with one leader: %s", got)
	}
	if got := rates.text(at(1), at(3.5)); got != "1001: 20" {
		t.Errorf("an incomplete second is included: %s", got)
	}

	// n1 exits and n2 becomes the leader. n1 restarts and counts from 0. The messages that it
	// replays from its log are not counted again.
	rates.Take("demo", "n2", says("leader", 1, 115), at(4))
	rates.Take("demo", "n2", says("leader", 1, 120), at(5))
	rates.Take("demo", "n1", says("follower", 2, 0), at(7))
	rates.Take("demo", "n1", says("leader", 2, 5000), at(8))
	rates.Take("demo", "n1", says("leader", 2, 5001), at(9))
	if got := rates.text(at(0), at(99)); got != "1000: 10 20 10 0 5 - - 0 1" {
		t.Errorf("after an election: %s", got)
	}

	// Only the last six hours are kept, so the earlier counts are gone. The long time without
	// reports has no counts either.
	late := at(10 * 3600)
	rates.Take("demo", "n1", says("leader", 2, 9000), late)
	rates.Take("demo", "n1", says("leader", 2, 9007), late.Add(time.Second))
	if got, want := rates.text(at(0), late.Add(time.Minute)), "37000: 7"; got != want {
		t.Errorf("hours later: %s, want %s", got, want)
	}
	rates.Forget("demo")
	if got := rates.text(at(0), at(9)); got != "1009:" {
		t.Errorf("of a cluster that was deleted: %s", got)
	}
}

// Each write to the store contains only the minutes that have changed. The periodic write is
// skipped if no messages were stored and no leader changed.
func TestThroughputIsWrittenOnlyWithMessages(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(6000+int64(seconds), 0) }
	var rates Throughput
	rates.Take("demo", "n1", says("leader", 1, 5000), at(-1))
	rates.Take("demo", "n1", says("leader", 1, 5000), at(0))
	// The first report of a leader counts as a change of leader, which would cause a write. Mark
	// that change as saved, so that the loop below starts with nothing to write.
	rates.changes(false)
	for i := range 100 {
		rates.Take("demo", "n1", says("leader", 1, 5000), at(i+1))
		if got := rates.changes(false); len(got) != 0 {
			t.Fatalf("without a message %v is written", got)
		}
	}
	rates.Take("demo", "n1", says("leader", 1, 5010), at(101))
	got := rates.changes(false)
	if len(got) != 1 || len(got[0].Minutes) != 2 || got[0].Minutes[0].Begin != 6000 || got[0].Minutes[1].Messages[40] != 10 || got[0].Nodes["n1"].Stored != 5010 {
		t.Errorf("with messages: %+v", got)
	}
	rates.Take("demo", "n1", says("leader", 1, 5020), at(102))
	if got := rates.changes(false); len(got) != 1 || len(got[0].Minutes) != 1 {
		t.Errorf("a second later: %+v", got)
	}
	rates.Take("demo", "n1", says("leader", 1, 5020), at(103))
	if got := rates.changes(true); len(got) != 1 {
		t.Errorf("at the end of the controller: %+v", got)
	}
}
