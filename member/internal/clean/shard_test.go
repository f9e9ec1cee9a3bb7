package clean

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

var stream = topics.Stream{UID: 7}

// model is a Shard with one partition, which is a list of ranges. It checks the copies that it applies.
type model struct {
	t        *testing.T
	cleaner  *Cleaner
	settings topics.Compaction
	now      time.Duration // of all clocks
	term     uint64
	noSpace  bool
	readErr  error

	state    topics.Cleaning
	ranges   []topics.StoredBatch
	pending  []submitted
	written  []batch.Record // by offset
	accesses int            // calls of Cleaning
}

type submitted struct {
	topics.Publish
	term uint64
	done func(bool)
}

func newModel(t *testing.T, l Limits, settings topics.Compaction) *model {
	settings.Policy = topics.Compact
	m := &model{t: t, settings: settings, now: 1000 * time.Hour, term: 1}
	m.restart(l)
	return m
}

func (m *model) restart(l Limits) {
	m.cleaner = New(Options{
		Limits: l, Shards: []Shard{m}, ShardOf: func(topics.Stream) Shard { return m },
		Settings:  func(uint64) (string, topics.Compaction) { return "t", m.settings },
		Compacted: slices.Values([]topics.Stream{stream}),
		Mono:      func() time.Duration { return m.now }, Reference: func() (int64, int64) { return m.now.Microseconds(), 0 },
		Wake: func() {}, Logger: slog.New(slog.DiscardHandler),
	})
}

func us(d time.Duration) uint64 { return uint64(d.Microseconds()) }

func (m *model) Term() uint64  { return m.term }
func (m *model) NoSpace() bool { return m.noSpace }

func (m *model) Cleaning(topics.Stream) topics.Cleaning {
	m.accesses++
	c := m.state
	for _, r := range m.ranges {
		if c.Bytes += uint64(r.Len); r.Span != nil {
			c.CopyBytes += uint64(r.Len)
		}
	}
	return c
}

func (m *model) Ages(ageUS uint64) (ts, elapsedUS uint64) { return us(m.now) - ageUS, us(m.now) }

// at returns the index of the range with an offset.
func (m *model) at(offset uint64) int {
	i, _ := slices.BinarySearchFunc(m.ranges, offset, func(r topics.StoredBatch, offset uint64) int {
		if _, next := r.Range(); next <= offset {
			return -1
		}
		return 1
	})
	return i
}

func (m *model) ReadRanges(_ topics.Stream, from uint64, maxBytes int) (list []topics.StoredBatch, _ error) {
	if m.readErr != nil {
		return nil, m.readErr
	}
	for i := m.at(from); i < len(m.ranges) && maxBytes > 0; i++ {
		list, maxBytes = append(list, m.ranges[i]), maxBytes-int(m.ranges[i].Len)
	}
	return list, nil
}

func (m *model) ReadBack(_ topics.Stream, before uint64, _ int) ([]topics.StoredBatch, error) {
	for _, r := range slices.Backward(m.ranges) {
		if r.Batch != nil && r.Base < before {
			return []topics.StoredBatch{r}, nil
		}
	}
	return nil, nil
}

func (m *model) OffsetAt(_ topics.Stream, ts uint64) (uint64, error) {
	for _, r := range m.ranges {
		if from, _ := r.Range(); r.Stamp.TS >= ts {
			return max(from, m.state.First), nil
		}
	}
	return m.state.Next, nil
}

func (m *model) Submit(p topics.Publish, term uint64, done func(bool)) {
	m.pending = append(m.pending, submitted{p, term, done})
}

// answer applies or refuses the oldest unanswered copy.
func (m *model) answer(lost bool) {
	c := m.pending[0]
	m.pending = m.pending[1:]
	c.done(!lost && c.term == m.term && !m.noSpace && m.apply(c.Publish))
}

func (m *model) apply(p topics.Publish) bool {
	s, c, next := p.Span, &m.state, p.Span.From+uint64(p.Span.Count)
	switch {
	case s.Pass == c.Pass && s.From == c.Cursor && next <= c.Goal:
	case s.Pass == c.Pass+1 && !c.Running() && s.From == c.First && max(next, c.Goal) <= s.Goal:
		c.Pass, c.Cleaned, c.Goal, c.TombstoneUS = s.Pass, c.Goal, s.Goal, 0
	default:
		return false
	}
	lo, hi, replaced := m.at(s.From), m.at(next-1)+1, uint64(0)
	for _, r := range m.ranges[lo:hi] {
		replaced += uint64(r.Len)
	}
	last := m.ranges[hi-1]
	if _, end := last.Range(); end != next || replaced != s.Replaced || p.Restored.Stamp != last.Stamp || hi == len(m.ranges) {
		m.t.Fatalf("the copy %+v does not replace whole ranges of %d bytes, has another stamp, or replaces the last batch", *s, replaced)
	}
	r := topics.StoredBatch{Stamp: last.Stamp, Span: s, Batch: p.Batch}
	r.Base, r.Len = p.Restored.Offset, uint32(len(p.Batch)+copyOverhead)
	m.ranges, c.Cursor = slices.Replace(m.ranges, lo, hi, r), next
	if s.Tombstones {
		c.TombstoneUS = max(c.TombstoneUS, s.CopiedUS)
	}
	return true
}

func (m *model) publish(records ...batch.Record) {
	b, _ := batch.Build(nil, records)
	if len(records) == 3 {
		b = batch.Compress(b)
	}
	m.now += time.Microsecond
	r := topics.StoredBatch{Stamp: topics.Stamp{TS: us(m.now)}, Batch: b}
	r.Base, r.Count, r.Len = m.state.Next, uint32(len(records)), uint32(len(b))
	m.ranges, m.written, m.state.Next = append(m.ranges, r), append(m.written, records...), r.Next()
	m.cleaner.Changed(stream)
}

func (m *model) trim(first uint64) {
	m.ranges, m.state.First = m.ranges[m.at(first):], first
	if m.state.Pass > 0 {
		m.state.Cursor = max(m.state.Cursor, first)
	}
	m.cleaner.Changed(stream)
}

// run lets time pass, and calls Step as the settle loop does.
func (m *model) run(d time.Duration) {
	for end := m.now + d; m.now <= end; m.now += max(time.Second, d/100) {
		for m.cleaner.Step() || len(m.pending) > 0 {
			for len(m.pending) > 0 {
				m.answer(false)
			}
		}
	}
}

// offsets returns the offsets that have a message, and checks that these are unchanged.
func (m *model) offsets() (list []uint64) {
	for _, r := range m.ranges {
		if r.Batch == nil {
			continue
		}
		for it := batch.Iterate(r.Batch, 1<<20); it.Next(); {
			got, offset := it.Record(), r.Base+uint64(it.Record().OffsetDelta)
			if want := m.written[offset]; string(got.Key) != string(want.Key) || string(got.Value) != string(want.Value) {
				m.t.Fatalf("offset %d has %+v, want %+v", offset, got, want)
			}
			if offset >= m.state.First {
				list = append(list, offset)
			}
		}
	}
	return list
}

func (m *model) want(when string, offsets ...uint64) {
	m.t.Helper()
	if got := m.offsets(); !slices.Equal(got, offsets) {
		m.t.Fatalf("%s: the partition has the offsets %v, want %v", when, got, offsets)
	}
}

// put publishes a batch for each key. An upper-case key is a tombstone of the lower-case one.
func (m *model) put(keys string) {
	for _, k := range []byte(keys) {
		r := batch.Record{Key: []byte{k | 0x20}}
		if k == r.Key[0] {
			r.Value = make([]byte, 1000)
		}
		m.publish(r)
	}
}
