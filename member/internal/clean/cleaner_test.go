package clean

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

func TestLatestValuesSurvive(t *testing.T) {
	t.Parallel()
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			l := Limits{Keys: 1 + rng.IntN(8), StepBytes: 1 + rng.IntN(500), UnansweredBytes: 1 + rng.IntN(1000)}
			m := newModel(t, l, topics.Compaction{KeepTombstonesUS: us(3 * time.Second), MinLagUS: seed % 2 * 1e6})
			for range 600 {
				m.randomEvent(rng, l)
			}
			m.noSpace = false
			m.put("z")
			m.run(time.Minute)
			m.checkReplay()
			m.checkNothingLeft()
		})
	}
}

func (m *model) randomEvent(rng *rand.Rand, l Limits) {
	switch n := rng.IntN(200); {
	case n < 20:
		records := make([]batch.Record, 1+rng.IntN(6))
		for i := range records {
			if rng.IntN(20) > 0 {
				records[i].Key = []byte("0123456789ab")[:rng.IntN(12)]
			}
			if rng.IntN(4) > 0 {
				records[i].Value = fmt.Appendf(nil, "%030d", len(m.written)+i)
			}
		}
		m.publish(records...)
	case n < 35:
		m.now += time.Duration(rng.IntN(3000)) * time.Millisecond
	case n == 35:
		m.term++
	case n == 36: // the copies of the previous process may still be applied
		m.restart(l)
	case n == 37 && m.state.Next > m.state.First:
		m.trim(m.state.First + rng.Uint64N(m.state.Next-m.state.First)/2)
	case n < 42:
		m.noSpace = n == 41
	case n < 100 && len(m.pending) > 0:
		m.answer(n == 99)
		m.checkReplay()
	default:
		m.cleaner.Step()
	}
}

// checkReplay compares the table that a reader builds with the one from all messages.
func (m *model) checkReplay() {
	got, want := map[string]string{}, map[string]string{}
	replay := func(table map[string]string, offset uint64) {
		switch r := m.written[offset]; {
		case r.Key == nil:
			table[fmt.Sprint("no key at ", offset)] = ""
		case r.Value == nil:
			delete(table, string(r.Key))
		default:
			table[string(r.Key)] = string(r.Value)
		}
	}
	for _, offset := range m.offsets() {
		replay(got, offset)
	}
	for offset := m.state.First; offset < m.state.Next; offset++ {
		replay(want, offset)
	}
	if !maps.Equal(got, want) {
		m.t.Fatalf("a replay gives %v, want %v", got, want)
	}
}

func (m *model) checkNothingLeft() {
	seen := map[string]bool{}
	for _, offset := range m.offsets() {
		if r := m.written[offset]; r.Key != nil {
			if seen[string(r.Key)] || r.Value == nil {
				m.t.Fatalf("offset %d repeats the key %q, or is a tombstone", offset, r.Key)
			}
			seen[string(r.Key)] = true
		}
	}
	if c := m.cleaner; len(c.partitions) > 0 || len(c.alarms) > 0 || c.window != nil || c.Counters().Overdue != 0 {
		m.t.Fatal("the cleaner still has work")
	}
}

func TestWhenAPassIsDue(t *testing.T) {
	t.Parallel()
	const hour = 3600e6
	for name, c := range map[string]struct {
		topics.Compaction
		dirtyBytes int
		after      time.Duration
	}{
		"large":            {topics.Compaction{DirtyPercent: 50, IntervalUS: hour}, 4000, 0},
		"small":            {topics.Compaction{DirtyPercent: 50, IntervalUS: hour}, 8000, time.Hour},
		"maxLag":           {topics.Compaction{DirtyPercent: 50, IntervalUS: 9 * hour, MaxLagUS: 2 * hour}, 8000, 2 * time.Hour},
		"minLag":           {topics.Compaction{DirtyPercent: 50, MinLagUS: 3 * hour}, 4000, 3 * time.Hour},
		"minLag, interval": {topics.Compaction{DirtyPercent: 50, MinLagUS: hour, IntervalUS: 2 * hour}, 8000, 2 * time.Hour},
	} {
		m := newModel(t, Limits{DirtyBytes: c.dirtyBytes}, c.Compaction)
		m.put("abab")
		if c.after > 0 {
			m.run(c.after * 95 / 100)
			m.want(name+", early", 0, 1, 2, 3)
		}
		m.run(c.after / 10)
		m.want(name, 2, 3)
	}
}

func TestAPassWaitsForDirtyPercentUnlessMaxLagIsOver(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{}, topics.Compaction{DirtyPercent: 50})
	m.put("abcde")
	m.run(time.Minute)
	m.put("ab")
	m.run(time.Hour)
	m.want("below half", 0, 1, 2, 3, 4, 5, 6)
	m.put("ab")
	m.run(0)
	m.want("above half", 2, 3, 4, 7, 8)
	m.put("c")
	m.settings.MaxLagUS = us(time.Hour)
	m.run(59 * time.Minute)
	m.want("within maxLag", 2, 3, 4, 7, 8, 9)
	m.run(5 * time.Minute)
	m.want("after maxLag", 3, 4, 7, 8, 9)
}

func TestMessagesWithinMinLagReplaceNothing(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{}, topics.Compaction{MinLagUS: us(time.Hour)})
	m.put("aab")
	m.now += 50 * time.Minute
	m.put("ab")
	m.run(20 * time.Minute)
	m.want("after the first three are old", 1, 2, 3, 4)
	m.run(time.Hour)
	m.want("after all are old", 3, 4)
}

func TestPassesAreFiveSecondsApart(t *testing.T) {
	t.Parallel()
	for terms := range uint64(2) {
		m := newModel(t, Limits{}, topics.Compaction{})
		m.put("aa")
		m.run(0)
		m.term += terms
		m.put("a")
		m.run(3 * time.Second)
		m.want("early", 1, 2)
		m.run(2 * time.Second)
		m.want("after the pause", 2)
	}
}

func TestTombstonesOfAnIdlePartitionGoAfterKeepTombstones(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{}, topics.Compaction{DirtyPercent: 50, KeepTombstonesUS: us(24 * time.Hour)})
	m.put("abAc")
	m.now += 48 * time.Hour // the time counts from the first copy
	m.run(12 * time.Hour)
	m.restart(Limits{})
	m.run(11 * time.Hour)
	m.want("within keepTombstones", 1, 2, 3)
	m.run(2 * time.Hour)
	m.want("later", 1, 3)
	if m.run(100 * time.Hour); m.state.Pass != 2 {
		t.Errorf("%d passes, want 2", m.state.Pass)
	}
}

func TestIdleIsFree(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{}, topics.Compaction{DirtyPercent: 50, IntervalUS: us(time.Hour)})
	m.put("aab")
	if m.run(100 * time.Second); m.accesses > 1 {
		t.Errorf("%d looks at a partition that waits for its interval, want 1", m.accesses)
	}
	m.run(2 * time.Hour)
	m.want("after the interval", 1, 2)
	m.accesses = 0
	m.run(100 * time.Hour)
	m.term = 0
	m.run(0)
	m.put("bb")
	if m.run(100 * time.Hour); m.accesses > 0 {
		t.Errorf("%d looks at a clean partition, or on a follower", m.accesses)
	}
}

func TestUnansweredCopiesAreLimited(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{UnansweredBytes: 4000}, topics.Compaction{})
	woken := false
	m.cleaner.o.Wake = func() { woken = true }
	m.put("abcdefghijklmnop")
	for m.cleaner.Step() {
	}
	if len(m.pending) != 4 {
		t.Fatalf("%d unanswered copies, want 4", len(m.pending))
	}
	for range 3 {
		m.answer(false)
	}
	if m.cleaner.Step(); !woken || len(m.pending) != 4 {
		t.Fatalf("after three answers: woken %v, %d unanswered copies", woken, len(m.pending))
	}
}

func TestAPassCrossesMoreOffsetsThanOneCopyCan(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{}, topics.Compaction{})
	m.put("ab")
	for range 3 { // gaps from a backup
		gap := topics.StoredBatch{Stamp: m.ranges[0].Stamp, Span: &topics.Span{From: m.state.Next, Count: 3 << 30}}
		m.ranges, m.state.Next = append(m.ranges, gap), m.state.Next+3<<30
	}
	m.put("acd")
	m.run(0)
	var got []uint64
	for _, r := range m.ranges {
		if r.Batch != nil {
			got = append(got, r.Base)
		}
	}
	if want := []uint64{1, 9<<30 + 2, 9<<30 + 3, 9<<30 + 4}; !slices.Equal(got, want) || m.state.Cursor != want[3] {
		t.Errorf("the offsets are %v with the cursor at %d, want %v", got, m.state.Cursor, want)
	}
}

func TestAStepCountsDecompressedBytes(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{StepBytes: 20_000}, topics.Compaction{})
	for i := range byte(10) {
		m.publish(batch.Record{Key: []byte{i}, Value: make([]byte, 100_000)}, batch.Record{}, batch.Record{})
	}
	steps := 1
	for ; m.cleaner.Step(); steps++ {
	}
	if m.Cleaning(stream).Bytes > 20_000 || steps < 19 {
		t.Errorf("%d steps, want one for each batch that is decompressed", steps)
	}
}

func TestAPassTakesMoreWhileItsWritersAreAhead(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{StepBytes: 1, DirtyBytes: 5000, UnansweredBytes: 1000, CatchUpBytes: 4000}, topics.Compaction{})
	unanswered := func() int {
		for m.cleaner.Step() {
		}
		return len(m.pending)
	}
	m.put("abcdefghijklmnopqrstuvwxyz")
	unanswered()
	if m.put("aaaa"); unanswered() != 1 {
		t.Fatalf("within the slack: %d unanswered copies, want 1", len(m.pending))
	}
	if m.put("aaaaaaaaaa"); unanswered() != 4 {
		t.Fatalf("behind: %d unanswered copies, want 4", len(m.pending))
	}
	for range 14 {
		m.answer(false)
		unanswered()
	}
	if len(m.pending) != 1 {
		t.Fatalf("after catching up: %d unanswered copies, want 1", len(m.pending))
	}
}

func TestAPassWaitsForDiskSpace(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{}, topics.Compaction{})
	m.noSpace = true
	m.put("aab")
	m.run(time.Minute)
	if n := m.cleaner.Counters(); n.ReadBytes > 0 || n.Overdue < time.Minute {
		t.Errorf("without space: %+v", n)
	}
	m.noSpace = false
	m.run(time.Second)
	m.want("with space", 1, 2)
	if n := m.cleaner.Counters(); n.ReadBytes < 5000 || n.CopiedBytes < 1000 || n.Overdue != 0 {
		t.Errorf("after the pass: %+v", n)
	}
}

func TestAnUnreadableBatchStopsItsPartition(t *testing.T) {
	t.Parallel()
	m := newModel(t, Limits{}, topics.Compaction{})
	m.put("aabbc")
	b := batch.Batch(m.ranges[1].Batch)
	b[22] = 1                             // the codec is gzip, but the records are not
	b.SetProducer(batch.Producer{ID: -1}) // corrects the checksum
	m.run(0)
	read := m.cleaner.Counters().ReadBytes
	m.put("c")
	m.run(time.Hour)
	if got := m.cleaner.Problem(stream); !strings.Contains(got, "the batch at offset 1") || m.state.Pass != 0 || m.cleaner.Counters().ReadBytes != read {
		t.Fatalf("problem %q, pass %d; or the window was read again", got, m.state.Pass)
	}
	m.trim(2)
	m.readErr = errors.New("bad sector")
	if m.run(2 * time.Minute); m.cleaner.Problem(stream) != "bad sector" {
		t.Fatalf("problem %q, want the error of the read", m.cleaner.Problem(stream))
	}
	m.readErr = nil
	m.run(2 * time.Minute)
	m.want("after the repair", 3, 5)
	if got := m.cleaner.Problem(stream); got != "" {
		t.Errorf("the problem %q is still reported", got)
	}
}

func TestTheTableStaysWithinItsMemory(t *testing.T) {
	t.Parallel()
	const bytes = 1 << 20
	table, key := newTable(Keys(bytes)), func(i uint64) keyHash { return hashKey(fmt.Append(nil, i)) }
	n := uint64(0)
	for ; table.put(key(n), n); n++ {
		if size := len(table.slots) * int(unsafe.Sizeof(slot{})); size > bytes || n < 100 && size > bytes/32 {
			t.Fatalf("%d keys take %d bytes", n+1, size)
		}
	}
	table.replace(key(7))
	newest := table.newest()
	for i := range n + 1 {
		if newest.has(i) != (i < n && i != 7) {
			t.Fatalf("key %d of %d has the wrong offset", i, n)
		}
	}
	if int(n) != Keys(bytes) || Keys(32<<20) < 1e6 {
		t.Errorf("%d keys fit, want %d; and a million into 32 MiB", n, Keys(bytes))
	}
}
