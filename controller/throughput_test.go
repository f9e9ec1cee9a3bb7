package controller

import (
	"testing"
	"time"
)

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
			w.pass(2 * time.Second) // the latest seconds are left out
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
