package controller

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/topics/nodestatus"
)

// says returns the status of a node with one shard. The node has the given role in that shard, and
// has stored the given number of messages there.
func says(role string, incarnation, messages uint64) *nodestatus.Status {
	return &nodestatus.Status{Incarnation: incarnation, Groups: []nodestatus.Group{{ID: catalogue, Role: role}, {ID: "0", Role: role, Messages: &messages}}}
}

func (t *throughput) text(from, now time.Time) string {
	return text(t.since("demo", from, now))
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
	n1, n2 := key{"demo", "n1"}, key{"demo", "n2"}
	var rates throughput
	if got := rates.text(at(0), at(9)); got != "1009:" {
		t.Errorf("of a cluster without requests: %s", got)
	}
	rates.take(n1, says("leader", 1, 5000), at(0)) // messages before the first report do not count
	rates.take(n2, says("follower", 1, 70), at(0))
	rates.take(n1, says("leader", 1, 5010), at(1))
	rates.take(n2, says("follower", 1, 80), at(1)) // not counted: these are the 10 that n1 reported
	rates.take(n1, says("leader", 1, 5040), at(2.5))
	if got := rates.text(at(-9), at(9)); got != "1000: 10 20 10" {
		t.Errorf("with one leader: %s", got)
	}
	if got := rates.text(at(1), at(3.5)); got != "1001: 20" {
		t.Errorf("an incomplete second is included: %s", got)
	}

	// n1 exits and n2 becomes the leader. n1 restarts and counts from 0. The messages that it
	// replays from its log are not counted again.
	rates.take(n2, says("leader", 1, 115), at(4))
	rates.take(n2, says("leader", 1, 120), at(5))
	rates.take(n1, says("follower", 2, 0), at(7))
	rates.take(n1, says("leader", 2, 5000), at(8))
	rates.take(n1, says("leader", 2, 5001), at(9))
	if got := rates.text(at(0), at(99)); got != "1000: 10 20 10 0 5 - - 0 1" {
		t.Errorf("after an election: %s", got)
	}

	// Only the last six hours are kept, so the earlier counts are gone. The long time without
	// reports has no counts either.
	late := at(10 * 3600)
	rates.take(n1, says("leader", 2, 9000), late)
	rates.take(n1, says("leader", 2, 9007), late.Add(time.Second))
	if got, want := rates.text(at(0), late.Add(time.Minute)), "37000: 7"; got != want {
		t.Errorf("hours later: %s, want %s", got, want)
	}
	rates.forget("demo")
	if got := rates.text(at(0), at(9)); got != "1009:" {
		t.Errorf("of a cluster that was deleted: %s", got)
	}
}

// publish lets the given number of seconds pass, and makes the cluster store perSecond messages in
// each second.
func (w *world) publish(seconds int, perSecond uint64) {
	for range seconds {
		w.pass(time.Second)
		w.nodes.set(func() { w.nodes.stored += perSecond })
	}
}

// history returns how many messages were stored since the given time. It also returns how many of
// the seconds since then had messages (busy), had no messages (idle), or have no count (unknown).
func (w *world) history(since time.Time) (messages float64, busy, idle, unknown int) {
	w.t.Helper()
	out, err := w.Throughput("demo", since)
	must(w.t, err)
	for _, v := range out.Messages {
		switch {
		case v == nil:
			unknown++
		case *v == 0:
			idle++
		default:
			busy++
			messages += *v
		}
	}
	return messages, busy, idle, unknown
}

func TestThroughputSurvivesRestart(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		begin := time.Now()
		// expect checks the number of busy, idle and unknown seconds, and that there are 10
		// messages for each busy second. The check is approximate, because up to ten seconds that
		// had not been written to the store yet may be missing.
		expect := func(when string, busy, idle, unknown int) {
			t.Helper()
			w.pass(throughputLate)
			messages, b, i, u := w.history(begin)
			off := func(got, want int) bool { return got < want-14 || got > want+14 }
			if off(int(messages/10), busy) || off(b, busy) || off(i, idle) || off(u, unknown) {
				t.Errorf("%s: %g messages in %d s, none in %d s, unknown in %d s; want %d in %d s, %d s, %d s", when, messages, b, i, u, 10*busy, busy, idle, unknown)
			}
		}

		// Messages stored during a short controller outage are spread over that time.
		w.publish(35, 10)
		w.stop()
		w.publish(30, 10)
		w.begin()
		w.publish(15, 10)
		expect("after a short time", 80, 0, 0)

		// After a long time without a controller, the seconds in between are unknown.
		w.stop()
		w.publish(200, 10)
		w.begin()
		w.publish(20, 10)
		expect("after a long time", 100, 0, 200)

		// If nothing was stored during the outage, its seconds count as idle, not unknown.
		w.pass(5 * time.Minute)
		w.stop()
		w.pass(10 * time.Minute)
		w.begin()
		expect("after a quiet time", 100, 900, 200)

		must(t, w.delete("demo", false, false))
		w.running(nil)
		w.stop()
		w.begin()
		if m, busy, _, _ := w.history(begin); m != 0 || busy != 0 {
			t.Errorf("a new cluster of the same name has the history of the deleted one: %g messages", m)
		}
	})
}

// Each write to the store contains only the minutes that have changed. The periodic write is
// skipped if no messages were stored and no leader changed.
func TestThroughputIsWrittenOnlyWithMessages(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(6000+int64(seconds), 0) }
	n1 := key{"demo", "n1"}
	var rates throughput
	rates.take(n1, says("leader", 1, 5000), at(-1))
	rates.take(n1, says("leader", 1, 5000), at(0))
	// The first report of a leader counts as a change of leader, which would cause a write. Mark
	// that change as saved, so that the loop below starts with nothing to write.
	rates.changes(false)
	for i := range 100 {
		rates.take(n1, says("leader", 1, 5000), at(i+1))
		if got := rates.changes(false); len(got) != 0 {
			t.Fatalf("without a message %v is written", got)
		}
	}
	rates.take(n1, says("leader", 1, 5010), at(101))
	got := rates.changes(false)
	if len(got) != 1 || len(got[0].Minutes) != 2 || got[0].Minutes[0].Begin != 6000 || got[0].Minutes[1].Messages[40] != 10 || got[0].Nodes["n1"].Stored != 5010 {
		t.Errorf("with messages: %+v", got)
	}
	rates.take(n1, says("leader", 1, 5020), at(102))
	if got := rates.changes(false); len(got) != 1 || len(got[0].Minutes) != 1 {
		t.Errorf("a second later: %+v", got)
	}
	rates.take(n1, says("leader", 1, 5020), at(103))
	if got := rates.changes(true); len(got) != 1 {
		t.Errorf("at the end of the controller: %+v", got)
	}
}
