package bench

import (
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

const ms = time.Millisecond

func TestPace(t *testing.T) {
	type step struct {
		now   time.Duration
		count int
		first time.Duration
		wait  time.Duration
	}
	for name, c := range map[string]struct {
		rate, publishers, publisher, limit int
		steps                              []step
	}{
		"no rate":          {0, 1, 0, 99, []step{{0, 10, 0, 0}, {5 * ms, 10, 5 * ms, 0}, {time.Second, 0, 0, 0}}},
		"limit":            {0, 1, 0, 13, []step{{0, 10, 0, 0}, {ms, 3, ms, 0}, {ms, 0, ms, 0}}},
		"on time":          {100, 1, 0, 99, []step{{0, 1, 0, 0}, {ms, 0, 0, 9 * ms}, {10 * ms, 1, 10 * ms, 0}}},
		"late":             {100, 1, 0, 99, []step{{125 * ms, 10, 0, 0}, {125 * ms, 3, 100 * ms, 0}, {125 * ms, 0, 0, 5 * ms}}},
		"second publisher": {100, 2, 1, 99, []step{{0, 0, 0, 10 * ms}, {35 * ms, 2, 10 * ms, 0}}},
		"end":              {3, 1, 0, 99, []step{{1100 * ms, 3, 0, 0}, {1100 * ms, 0, 0, 0}}},
		"too slow":         {100, 1, 0, 99, []step{{0, 1, 0, 0}, {2 * time.Second, 0, 0, 0}}},
	} {
		p := pace{rate: c.rate, publishers: c.publishers, publisher: c.publisher, limit: c.limit, batch: 10, duration: time.Second}
		for i, want := range c.steps {
			s, wait := p.next(want.now)
			if got := (step{want.now, s.count, s.first, wait}); got != want {
				t.Errorf("%s, step %d: got %v, want %v", name, i, got, want)
			}
		}
	}
}

func TestStallCountsForEveryMessage(t *testing.T) {
	p := pace{rate: 1000, publishers: 1, batch: 100, duration: time.Second, limit: math.MaxInt}
	m := newMeter()
	for s, _ := p.next(time.Second); s.count > 0; s, _ = p.next(time.Second) {
		m.add(time.Second, s.count*500, s)
	}
	r := m.result(time.Second)
	if r.Messages != 1000 || r.MBPerSecond != 0.5 || math.Abs(r.LatencyMs.P50-500) > 2 || math.Abs(r.LatencyMs.Max-1000) > 2 {
		t.Errorf("got %+v", r)
	}
}

func TestEachKeyHasOnePartition(t *testing.T) {
	k, owners := keys{count: 7, partitions: 3}, map[string]int{}
	for i := range 3000 {
		key := string(k.next(i % 3))
		if owner, ok := owners[key]; ok && owner != i%3 {
			t.Fatalf("key %s is in partitions %d and %d", key, owner, i%3)
		}
		owners[key] = i % 3
	}
	if got := strings.Join(slices.Sorted(maps.Keys(owners)), " "); got != "0 1 2 3 4 5 6" {
		t.Errorf("the keys are %s", got)
	}
	if key := (&keys{count: 1, partitions: 3}).next(2); string(key) != "0" {
		t.Errorf("the only key is %q", key)
	}
}

func TestCheck(t *testing.T) {
	for want, change := range map[string]func(*Options){
		"":                        func(*Options) {},
		"unknown benchmark":       func(o *Options) { o.Mode = "get" },
		"--protocol http":         func(o *Options) { o.Protocol = "http" },
		"--size must be between":  func(o *Options) { o.Size = -1 },
		"--size must be at least": func(o *Options) { o.Mode, o.Size = EndToEnd, 15 },
		"--batch must":            func(o *Options) { o.Batch = 0 },
		"--batch times":           func(o *Options) { o.Size = 1 << 20 },
		"--inflight":              func(o *Options) { o.Inflight = 0 },
		"--publishers":            func(o *Options) { o.Publishers = -1 },
		"--topics":                func(o *Options) { o.Topics = 0 },
		"--rate must":             func(o *Options) { o.Rate = -1 },
		"--rate applies":          func(o *Options) { o.Mode, o.Rate = Sub, 1 },
		"--keys":                  func(o *Options) { o.Keys = -1 },
		"--duration":              func(o *Options) { o.Duration = 0 },
	} {
		o := Options{Mode: Pub, Protocol: Kafka, Size: 128, Batch: 100, Inflight: 1, Publishers: 1, Topics: 1, Duration: ms}
		change(&o)
		if err := o.Check(); (err == nil) != (want == "") || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
