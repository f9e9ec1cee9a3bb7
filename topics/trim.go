package topics

import (
	"slices"
	"sort"

	"github.com/wiber/wiber/member/sim/planted"
)

// Extent describes the messages that are currently stored in a partition.
type Extent struct {
	First, Next uint64 // offsets of the oldest message and of the next one to be written
	Bytes       uint64 // size of the messages in the log
	Oldest      uint64 // timestamp of the first message, 0 if there is none
}

// Extent returns the extent of a stream, or the zero Extent if the stream never had messages.
func (b *Broker) Extent(s Stream) Extent {
	if p := b.partitions[s]; p != nil {
		return p.Extent
	}
	return Extent{}
}

// Cut removes the oldest messages of a partition. It has no effect unless the partition's first
// offset is still From when the cut is applied, and no copy has replaced its offsets since it was
// computed.
type Cut struct {
	Stream
	From, First uint64 // the first offset before and after the cut
	Bytes       uint64 // size of the removed batches
	Oldest      uint64 // timestamp of the message at First, 0 if no message is left

	seen progress  // the partition's pass and cursor when the cut was computed
	keep Retention // the retention limits that led to this cut; not written to the log
}

// progress is how far the key compaction of a partition has come; see Cleaning.
type progress struct {
	pass   uint32
	cursor uint64
}

func (c *Cut) fields(x *coder) {
	x.u64(&c.UID)
	x.u32(&c.Partition)
	x.u64(&c.From, &c.First, &c.Bytes, &c.Oldest)
}

// maxCuts is the maximum number of cuts in a Trim command.
const maxCuts = 1024

// trim is the body of a Trim command.
type trim struct{ Cuts []Cut }

func (c *trim) fields(x *coder) {
	repeated(x, &c.Cuts, maxCuts, (*Cut).fields)
	if !x.optional(c.namesPasses()) {
		return
	}
	for i := range c.Cuts {
		x.u32(&c.Cuts[i].seen.pass)
		x.u64(&c.Cuts[i].seen.cursor)
	}
	if !c.namesPasses() {
		x.fail()
	}
}

func (c *trim) namesPasses() bool {
	return slices.ContainsFunc(c.Cuts, func(c Cut) bool { return c.seen.pass != 0 })
}

// NewTrim returns the request that applies a cut. In the request's Result, Offset is the number of
// cuts that took effect, so it is 0 if the cut was no longer valid.
func NewTrim(c Cut) Request { return Request{Kind: KindTrim, Body: encode(&trim{[]Cut{c}})} }

// trim advances the first offsets of partitions. A first offset never decreases and never exceeds
// the next offset.
func (b *Broker) trim(e *Entry, c *Command, r *Result) {
	var f trim
	if !c.read(&f, r) {
		return
	}
	if f.namesPasses() && EntryLevel(e.Data) < CompactionLevel {
		r.Code = Malformed
		return
	}
	for i := range f.Cuts {
		cut := &f.Cuts[i]
		if p := b.partitions[cut.Stream]; p != nil && cut.fits(&p.Extent) && !cut.copiedSince(p.passes) {
			p.advance(Extent{First: cut.First, Next: p.Next, Bytes: p.Bytes - cut.Bytes, Oldest: cut.Oldest})
			b.remove(cut.Bytes)
			b.touch(p)
			r.Offset++
		}
	}
}

// fits reports whether the cut is still valid for a partition with extent e. A cut normally stays
// valid when messages are appended. The exception is a cut that was meant to empty the partition:
// its Oldest is 0, which is wrong if the new messages remain.
func (c *Cut) fits(e *Extent) bool {
	return c.From == e.First && c.First > e.First && c.First <= e.Next && c.Bytes <= e.Bytes && (c.First == e.Next) == (c.Oldest == 0)
}

// copiedSince reports whether copies have replaced the batches from which Bytes and Oldest were
// computed. Oldest comes from the batch at First.
func (c *Cut) copiedSince(now *passes) bool {
	if now == nil || planted.Bug == planted.StaleCut {
		return false
	}
	return now.pass != c.seen.pass || now.cursor != c.seen.cursor && c.First >= c.seen.cursor
}

const (
	// maxScanned limits the number of stretches that one cut removes.
	maxScanned = 1 << 20
	// locatedAtOnce is the number of stretches whose positions Reader.cut looks up in one call. It is
	// large, because each call is slow if the log has many files.
	locatedAtOnce = 1024
)

// CutBefore returns the cut that removes a partition's messages below an offset. The offset may be
// inside a batch. If there are very many messages to remove, the cut removes only some of them. The
// cut is empty (First == From) if there is nothing to remove, or if the partition was trimmed
// during the call.
func (r *Reader) CutBefore(s Stream, offset uint64) (Cut, error) {
	r.mu.Lock()
	e := r.broker.Cleaning(s)
	r.mu.Unlock()
	c, err := r.cut(s, e, func(b *Located, _ uint64) bool { return b.Next() <= offset })
	if err != nil || c.Oldest == 0 || c.First >= offset {
		return c, err
	}
	// The cut so far ends at a batch boundary. Read the next batch to see whether offset is inside
	// it. If the cut stopped early because a stretch is damaged, this read reports the damage.
	kept, err := r.ReadRanges(s, c.First, 1)
	if err != nil || len(kept) == 0 {
		return Cut{}, err
	}
	if _, next := kept[0].Range(); offset < next {
		c.First = offset
	}
	return c, nil
}

// cut returns a Cut for a partition whose state is e. It goes through the batches from the oldest,
// and includes them in the Cut until remove returns false. remove is called with b, which is either
// one range or a whole stretch, and with bytesAfter, which is the size that the partition would
// have without b and all older batches.
func (r *Reader) cut(s Stream, e Cleaning, remove func(b *Located, bytesAfter uint64) bool) (Cut, error) {
	r.log.Pin()
	defer r.log.Unpin()
	c := Cut{Stream: s, From: e.First, First: e.First, seen: progress{e.Pass, e.Cursor}}
	after := func(b *Located) uint64 { return e.Bytes - min(e.Bytes, c.Bytes+uint64(b.Len)) }
	for scanned := 0; c.First < e.Next; {
		found, _, err := r.locate(s, c.First, locatedAtOnce)
		if err != nil || len(found) == 0 || found[0].Base > c.First {
			// If err is nil, the partition was trimmed or deleted during this call. The empty Cut
			// removes nothing.
			return Cut{}, err
		}
		for i := 0; i < len(found) && found[i].Base <= c.First && c.First < e.Next; i++ {
			batches := found[i : i+1]
			if scanned++; found[i].Base < c.First || scanned > maxScanned || !remove(&found[i], after(&found[i])) {
				// A stretch that cannot be read is treated as one batch, so that damage does not stop
				// retention.
				if split, err := r.split(found[i]); err == nil {
					batches = split
				}
			}
			for j := range batches {
				b := &batches[j]
				if b.Next() <= c.First {
					continue
				}
				if !remove(b, after(b)) || scanned > maxScanned {
					c.Oldest = b.TS
					return c, nil
				}
				c.First, c.Bytes = b.Next(), e.Bytes-after(b)
			}
		}
	}
	c.Bytes = e.Bytes
	return c, nil
}

// clockSample records what a shard's last timestamp (ts) was when the shard's elapsed time had a
// certain value (elapsed).
type clockSample struct{ elapsed, ts uint64 }

func (s *clockSample) fields(x *coder) { x.u64(&s.elapsed, &s.ts) }

// clockSamples maps the elapsed time of a shard to its timestamps, in ascending order. Recent
// samples are a second apart. Older samples are thinned out: the gap between two of them may grow
// to their age divided by sampleSpacing.
type clockSamples []clockSample

// maxSamples is the maximum number of samples in a state file.
const maxSamples = 1 << 14

// sampleSpacing limits the gap between two old samples to 1/32 of their age, which is about 3%. So
// a shard that is ten years old has fewer than a thousand samples.
const sampleSpacing = 32

// add adds a sample if the last one is at least a second old, and removes samples that are too
// close to their neighbours.
func (l *clockSamples) add(elapsed, ts uint64) {
	all := *l
	if n := len(all); n > 0 && elapsed < all[n-1].elapsed+second {
		return
	}
	all = append(all, clockSample{elapsed, ts})
	kept := 1
	for i := 1; i < len(all); i++ {
		if i+1 < len(all) && all[i+1].elapsed-all[kept-1].elapsed <= (elapsed-all[i+1].elapsed)/sampleSpacing {
			continue
		}
		all[kept] = all[i]
		kept++
	}
	*l = all[:kept]
}

// before returns the timestamp of the newest sample at or before the given elapsed time, or 0 if
// there is none. All messages up to that timestamp had been written by then.
func (l clockSamples) before(elapsed uint64) uint64 {
	i := sort.Search(len(l), func(i int) bool { return l[i].elapsed > elapsed })
	if i == 0 {
		return 0
	}
	return l[i-1].ts
}
