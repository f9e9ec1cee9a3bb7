package topics

import (
	"math"

	"github.com/wiber/wiber/member/sim/planted"
)

// Cleaning is the state of a partition's key compaction. A pass replaces the offsets below its goal
// by copies (see Span), from the first offset upwards. So the messages are in up to three streams:
//
//	below Cursor           the hidden stream of this pass
//	from there to Cleaned  the hidden stream of the previous pass
//	the rest               the partition's own stream
type Cleaning struct {
	Extent
	// Pass is the number of the running or the last pass. Before the first, it is 0, and so are the
	// other fields except Extent and GapsBelow.
	Pass uint32
	// Goal is the offset at which the pass ends, and Cleaned is the goal of the previous pass. Cursor
	// is the offset of the next copy, and never below First.
	Goal, Cursor, Cleaned uint64
	// CopyBytes is the part of Bytes that is in the hidden streams.
	CopyBytes uint64
	// LastTS is the time of the newest copy, in microseconds.
	LastTS uint64
	// TombstoneUS is the highest Span.CopiedUS of this pass's copies with tombstones, or 0.
	TombstoneUS uint64
	// GapsBelow is the end of the highest span. Every offset from there to Next has a message.
	GapsBelow uint64
}

// Running reports whether the pass has yet to reach its goal.
func (c Cleaning) Running() bool { return c.Cursor < c.Goal }

// Uncleaned returns the size of the batches that no pass has copied.
func (c Cleaning) Uncleaned() uint64 { return c.Bytes - min(c.Bytes, c.CopyBytes) }

// FirstUncleaned returns the offset at which these batches begin.
func (c Cleaning) FirstUncleaned() uint64 { return max(c.First, c.Cursor, c.Cleaned) }

// HasGaps reports whether there may be offsets without a message between First and Next.
func (c Cleaning) HasGaps() bool { return c.GapsBelow > c.First }

// Cleaning returns the state of a partition's key compaction.
func (b *Broker) Cleaning(s Stream) Cleaning {
	p := b.partitions[s]
	if p == nil {
		return Cleaning{}
	}
	c := p.passes
	if c == nil {
		return Cleaning{Extent: p.Extent}
	}
	return Cleaning{
		Extent: p.Extent, Pass: c.pass, Goal: c.goal, Cursor: c.cursor, Cleaned: c.cleaned, CopyBytes: c.current.bytes + c.previous.bytes,
		LastTS: c.lastTS, TombstoneUS: c.tombstoneUS, GapsBelow: c.gapsBelow,
	}
}

// passes is the state of a partition that has had a span. Most fields are those of Cleaning.
type passes struct {
	pass                           uint32
	goal, cursor, cleaned          uint64
	current, previous              copies
	lastTS, tombstoneUS, gapsBelow uint64
}

// copies is the hidden stream of one pass.
type copies struct {
	stream *Stream // identifies the stream in the hot index; nil for pass 0
	bytes  uint64  // size of the live copies
	newest uint64  // the original timestamp of the last copy
}

func (c *passes) fields(x *coder) {
	cursor := &c.cursor
	if planted.Bug == planted.CursorNotSaved {
		cursor = new(uint64)
	}
	x.u32(&c.pass)
	x.u64(&c.goal, cursor, &c.cleaned, &c.current.bytes, &c.current.newest, &c.previous.bytes, &c.previous.newest)
	x.u64(&c.lastTS, &c.tombstoneUS, &c.gapsBelow)
	if c.pass > maxPass {
		x.fail()
	}
}

// nameStreams sets the streams of a state that was read from a checkpoint.
func (c *passes) nameStreams(partition Stream) {
	if c.pass > 0 {
		c.current.stream = new(hidden(partition, c.pass))
	}
	if c.pass > 1 {
		c.previous.stream = new(hidden(partition, c.pass-1))
	}
}

// spanned records that a partition has a span that ends at this offset.
func (p *partition) spanned(next uint64) *passes {
	if p.passes == nil {
		p.passes = &passes{}
	}
	p.passes.gapsBelow = max(p.passes.gapsBelow, next)
	return p.passes
}

// replace applies a copy.
func (b *Broker) replace(e *Entry, cmd *Command, pub *Publish, r *Result) {
	s, ts := pub.Span, pub.Restored.TS
	p := b.partitions[stream(pub.UID, pub.Partition)]
	if p == nil || !p.accepts(pub) || ts == 0 || ts >= cmd.Stamp.TS {
		r.Code = Conflict
		return
	}
	c := p.spanned(s.next())
	if s.Pass != c.pass {
		c.previous, c.current = c.current, copies{stream: new(pub.stream())}
		c.pass, c.cleaned, c.goal, c.tombstoneUS = s.Pass, c.goal, s.Goal, 0
	}
	size := uint64(cmd.Len)
	c.previous.bytes -= min(c.previous.bytes, s.Replaced)
	c.current.bytes += size
	c.cursor, c.current.newest, c.lastTS = s.next(), ts, cmd.Stamp.TS
	if s.Tombstones {
		c.tombstoneUS = max(c.tombstoneUS, s.CopiedUS)
	}
	if s.From == p.First {
		p.Oldest = ts
	}
	p.Bytes += size - s.Replaced
	b.bytes += size
	b.remove(s.Replaced)
	b.touch(p)
	b.hot.add(e, cmd, c.current.stream, s.From, s.Count, ts)
	// The result names the hidden stream, so that the partition's subscribers are not woken.
	r.UID, r.Offset = c.current.stream.UID, c.cursor
}

// accepts reports whether a copy continues the current pass, or begins the next one.
func (p *partition) accepts(pub *Publish) bool {
	s := pub.Span
	var c passes
	if p.passes != nil {
		c = *p.passes
	}
	switch {
	case s.Replaced > p.Bytes, pub.Restored.Offset < s.From && s.From != p.First:
		return false
	case s.Pass != c.pass:
		return s.Pass == c.pass+1 && c.cursor >= c.goal && s.From == p.First && max(s.next(), c.goal) <= s.Goal && s.Goal <= p.Next
	case planted.Bug == planted.CopyAtOldCursor:
		return s.next() <= c.goal
	}
	// An index file cannot be written if the timestamps of a stream fall.
	return s.From == c.cursor && s.Goal == c.goal && s.next() <= c.goal && pub.Restored.TS >= c.current.newest
}

// advance makes e the extent of a partition whose oldest messages were removed.
func (p *partition) advance(e Extent) {
	if c := p.passes; c != nil && c.pass > 0 {
		removed := p.Bytes - e.Bytes
		current := min(removed, c.current.bytes)
		c.current.bytes -= current
		c.previous.bytes -= min(removed-current, c.previous.bytes)
		c.cursor = max(c.cursor, e.First)
	}
	p.Extent = e
}

// A leg is the range of a partition's offsets that is read from one stream. It may be empty.
type leg struct {
	stream      *Stream
	first, next uint64
}

// legs returns the legs of a partition in ascending order. The stream of an empty leg may be nil.
func (p *partition) legs() [3]leg {
	cursor, own := p.First, p.First
	var current, previous *Stream
	if c := p.passes; c != nil {
		cursor, own = max(cursor, c.cursor), max(own, c.cursor, c.cleaned)
		current, previous = c.current.stream, c.previous.stream
	}
	return [3]leg{{current, p.First, cursor}, {previous, cursor, own}, {&p.Stream, own, p.Next}}
}

// legAt returns the leg with an offset, which must not be below the first one. For offsets beyond the
// end, it returns the leg of the partition's own stream.
func (p *partition) legAt(offset uint64) leg {
	if p.passes != nil {
		for _, l := range p.legs() {
			if offset < l.next || l.stream == &p.Stream {
				return l
			}
		}
	}
	return leg{&p.Stream, p.First, p.Next}
}

// legOf returns the leg of a stream, or false if the shard does not have the stream.
func (b *Broker) legOf(s Stream) (leg, bool) {
	if p := b.partitions[owner(s)]; p != nil {
		for _, l := range p.legs() {
			if l.stream != nil && *l.stream == s {
				return l, true
			}
		}
	}
	return leg{}, false
}

// FirstLive returns the first offset of a stream that can still be read, or math.MaxUint64 if the
// shard does not have the stream. The result never falls while the shard has the stream.
func (b *Broker) FirstLive(s Stream) uint64 {
	l, ok := b.legOf(s)
	if planted.Bug == planted.PreviousPassFreed && ok && s != owner(s) {
		ok = l.stream != b.partitions[owner(s)].passes.previous.stream
	}
	if !ok {
		return math.MaxUint64
	}
	return l.first
}

// FirstOffsets returns a record for each stream of the shard, also for the hidden ones, in no
// particular order. Only the stream and Base are set; Base is the result of FirstLive.
func (b *Broker) FirstOffsets() []StreamRecord {
	list := make([]StreamRecord, 0, len(b.partitions))
	for _, p := range b.partitions {
		for _, l := range p.legs() {
			if l.stream != nil {
				list = append(list, StreamRecord{Stream: *l.stream, Base: l.first})
			}
		}
	}
	return list
}
