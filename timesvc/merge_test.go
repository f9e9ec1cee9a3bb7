package timesvc

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestMergeStory merges three shards, of which one stops closing timestamps for a while.
func TestMergeStory(t *testing.T) {
	const ms = time.Millisecond
	m := NewMerge(200 * ms)
	a, b, c := m.Add(1, "a", 0), m.Add(2, "b", 0), m.Add(3, "c", 0)
	takes := func(now time.Duration, want ...string) {
		t.Helper()
		var got []string
		for {
			r, ok := m.Next(now)
			if !ok {
				break
			}
			s := fmt.Sprint(r.Source.Name, " ", r.Source.ts)
			if r.Late {
				s += " late"
			}
			if r.Forced {
				s += " forced"
			}
			got = append(got, s)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("at %v: %q, want %q", now, got, want)
		}
	}
	missing := func(want string) {
		t.Helper()
		var got []string
		m.Missing(func(origin, closed, ts uint64) { got = append(got, fmt.Sprintf("%d:%d<%d", origin, closed, ts)) })
		slices.Sort(got)
		if s := strings.Join(got, " "); s != want {
			t.Fatalf("missing %q, want %q", s, want)
		}
	}

	// A message waits until all shards have closed its timestamp.
	m.Offer(a, 100, 0)
	m.SetClosed(1, 100)
	takes(0)
	missing("2:0<100 3:0<100")
	m.SetClosed(2, 150)
	missing("3:0<100")
	m.SetClosed(3, 99)
	takes(1 * ms)
	m.SetClosed(3, 100) // shard 3 promises to send no further message at or below 100
	takes(2*ms, "a 100")

	// If an older message arrives while a newer one is waiting, the older one is released first.
	// Messages with equal timestamps are ordered by the name of their source.
	m.Offer(b, 160, 3*ms)
	m.SetClosed(2, 160)
	m.Offer(c, 150, 4*ms)
	m.Offer(a, 160, 4*ms)
	m.SetClosed(1, 160)
	m.SetClosed(3, 155)
	takes(5*ms, "c 150")
	m.SetClosed(3, 170)
	takes(6*ms, "a 160", "b 160")

	// Shard 3 closes no timestamps: messages wait until 200 ms after their arrival.
	m.Offer(a, 300, 1000*ms)
	m.SetClosed(1, 300)
	m.Offer(b, 290, 1100*ms)
	m.SetClosed(2, 310)
	if until, ok := m.Until(); !ok || until != 1200*ms {
		t.Fatal(until, ok)
	}
	takes(1199 * ms)
	takes(1200*ms, "b 290 forced", "a 300 forced")
	m.Offer(a, 305, 1001*ms)
	takes(1201*ms, "a 305 forced")

	// Shard 3 resumes. Its message is older than those already released, so it is released at once
	// and marked as late.
	m.Offer(c, 250, 1300*ms)
	takes(1300*ms, "c 250 late")
	m.Offer(c, 400, 1301*ms)
	takes(1301 * ms)
	m.SetClosed(3, 400)
	m.SetClosed(1, 500)
	missing("2:310<400")

	// A removed source is not waited for.
	m.Remove(b)
	takes(1302*ms, "c 400")
	missing("")
}

// modelMerge is a simple model of Merge that sorts all heads each time.
type modelMerge struct {
	delay  time.Duration
	heads  map[*MergeSource]mergeHead
	closed map[uint64]uint64
	high   uint64
}

type mergeHead struct {
	ts      uint64
	arrived time.Duration
}

func (w *modelMerge) next(now time.Duration) (Released, bool) {
	var sources []*MergeSource
	overdue := false
	for s, h := range w.heads {
		sources = append(sources, s)
		overdue = overdue || now >= h.arrived+w.delay
	}
	if len(sources) == 0 {
		return Released{}, false
	}
	slices.SortFunc(sources, func(a, b *MergeSource) int {
		return cmp.Or(cmp.Compare(w.heads[a].ts, w.heads[b].ts), strings.Compare(a.Name, b.Name), cmp.Compare(a.Part, b.Part))
	})
	first := sources[0]
	ts := w.heads[first].ts
	closed := true
	for _, until := range w.closed {
		closed = closed && until >= ts
	}
	r := Released{Source: first, TS: ts, Late: ts < w.high, Forced: !closed && ts >= w.high}
	if !closed && !overdue && !r.Late {
		return Released{}, false
	}
	delete(w.heads, first)
	w.high = max(w.high, ts)
	return r, true
}

// TestMergeAgainstModel gives the same random messages to Merge and to the model, and compares the
// results. In some runs, the shards (which Merge calls origins) close timestamps rarely or never.
// The test also checks that no message is lost or repeated, that messages are in order unless they
// are marked as late, and that none waits longer than the delay. If timestamps are closed in time,
// no message is late.
func TestMergeAgainstModel(t *testing.T) {
	released, late, forced := 0, 0, 0
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		const delay = 50
		m := NewMerge(delay)
		w := &modelMerge{delay: delay, heads: map[*MergeSource]mergeHead{}, closed: map[uint64]uint64{}}
		origins := 1 + rng.Uint64N(4)
		silence := seed%3 == 0 // if set, shard 0 never closes timestamps, and the others do so rarely
		clock := make([]uint64, origins)
		type queued struct {
			s           *MergeSource
			held, queue []mergeHead // held is still in transit; queue has arrived and waits to be offered
		}
		var all []*queued
		for o := range origins {
			clock[o] = 1 + rng.Uint64N(20)
			w.closed[o] = 0
			for p := range 1 + rng.IntN(3) {
				all = append(all, &queued{s: m.Add(o, fmt.Sprint("t", rng.IntN(3)), p*10+int(o))})
			}
		}
		offered, got, last := 0, 0, mergeHead{}
		var order []uint64
		for now := time.Duration(1); now < 400 || got < offered; now++ {
			// All sources of a shard take their timestamps from one increasing clock, clock[o].
			for o := range origins {
				if now < 400 && rng.IntN(3) == 0 {
					q := all[rng.IntN(len(all))]
					if q.s.origin.id == o {
						clock[o] = max(clock[o]+1, uint64(now)*10)
						q.held = append(q.held, mergeHead{clock[o], now})
						offered++
					}
				}
				if !silence || o > 0 && rng.IntN(60) == 0 {
					clock[o] = max(clock[o], uint64(now)*10-5)
					m.SetClosed(o, clock[o])
					w.closed[o] = max(w.closed[o], clock[o])
				}
			}
			for _, q := range all { // if silence is set, the messages of shard 0 arrive in bursts
				if !silence || q.s.origin.id > 0 || now%97 == 0 {
					for _, h := range q.held {
						q.queue = append(q.queue, mergeHead{h.ts, now})
					}
					q.held = nil
				}
			}
			for {
				for _, q := range all {
					if !q.s.Waiting() && len(q.queue) > 0 {
						m.Offer(q.s, q.queue[0].ts, q.queue[0].arrived)
						w.heads[q.s] = q.queue[0]
						q.queue = q.queue[1:]
					}
				}
				r, ok := m.Next(now)
				want, wok := w.next(now)
				if ok != wok || r != want {
					t.Fatalf("seed %d at %d: %+v %v, the model returns %+v %v", seed, now, r, ok, want, wok)
				}
				if !ok {
					break
				}
				got++
				h := mergeHead{r.Source.ts, r.Source.arrived}
				if (h.ts < last.ts) != r.Late {
					t.Fatalf("seed %d: %d after %d, late=%v", seed, h.ts, last.ts, r.Late)
				}
				if now > h.arrived+delay {
					t.Fatalf("seed %d: the message at %d arrived at %d and was released at %d", seed, h.ts, h.arrived, now)
				}
				if r.Late {
					late++
				} else {
					last = h
				}
				if r.Forced {
					forced++
				}
				order = append(order, h.ts)
			}
			if now > 1000 {
				t.Fatalf("seed %d: %d of %d messages released", seed, got, offered)
			}
		}
		if !silence && !slices.IsSorted(order) {
			t.Fatalf("seed %d: not in order though timestamps were closed in time: %v", seed, order)
		}
		released += got
	}
	if released == 0 || late == 0 || forced == 0 {
		t.Fatalf("the test covers too little: %d released, %d late, %d forced", released, late, forced)
	}
}
