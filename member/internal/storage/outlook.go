package storage

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

// A replica that is catching up (snapshot.go) applies no entries, so its own state does not show
// which messages have expired or were deleted since. Between two ranges, it therefore asks its
// source for the first offset of every stream of the shard. Reclaim uses the answer to free and
// compact what the replica has fetched. That is safe, because the source would now omit these
// batches too, and the replica installs no snapshot that is older than the answer.
//
// If the disk has no room for the next range, the answer is also used for the replica's old
// messages. This is the one exception to invariant D7: until the replica has caught up, its state
// lists expired messages that it cannot read.

// outlook is what a replica has learned from other nodes about a later state of its shard.
type outlook struct {
	// first has the first offset of each stream. It is never modified, and nil if nothing is known.
	first map[topics.Stream]uint64
	// from and asOf are the lowest and the highest applied index at which the source has read a part
	// of first. asOf never decreases.
	from, asOf uint64
	// floor is the last entry whose batches are judged by this replica's own state.
	floor uint64
}

// covers reports whether the outlook decides which batches of these entries are live.
func (o outlook) covers(r wal.GroupRange) bool {
	return o.first != nil && r.First > o.floor && r.Last <= o.from
}

// firstLive is like topics.Broker.FirstLive. If the outlook covers a batch of a missing stream, its
// topic was deleted, or later passes have replaced it.
func (o outlook) firstLive(s topics.Stream) uint64 {
	if first, ok := o.first[s]; ok {
		return first
	}
	return math.MaxUint64
}

// lookout keeps the outlook of one shard up to date. Only the settle loop uses it.
type lookout struct {
	outlook
	starved bool          // the catch-up has run out of disk space
	due     time.Duration // when to ask again
	asking  *fetcher      // nil unless an answer is being fetched
	next    outlook       // the parts of that answer that have arrived
}

const (
	// outlookEvery is the time between an answer and the next question.
	outlookEvery = time.Second
	// maxOutlookStreams limits the size of an answer.
	maxOutlookStreams = 1 << 21
	// firstOffsetBytes is the encoded size of a stream and its first offset.
	firstOffsetBytes = 20
)

// lookAhead does the next step of updating the outlook of a replica that is catching up. It returns
// true while the next range has to wait for that.
func (k *Keeper) lookAhead(c *catchUp) (asking bool) {
	if c.fetch.ID != 0 || c.fetch.Last != 0 || c.fetch.First == 1 || !c.g.isShard() {
		return false // a range is in progress, or there is nothing to free
	}
	l := &c.g.lookout
	c.fetch.MinIndex = max(c.fetch.MinIndex, l.asOf)
	if l.asking == nil {
		// A newer outlook makes the source take a new snapshot, so a retry does not ask for one.
		if k.c.Mono() < l.due || c.failures > 0 && !k.DiskFull() {
			return false
		}
		l.asking = &fetcher{g: c.g, source: c.source, fetch: c.fetch}
		l.asking.fetch.First, l.asking.fetch.Snapshot = 1, true
		l.next = outlook{first: map[topics.Stream]uint64{}, from: math.MaxUint64, asOf: l.asOf}
	}
	chunk, failed := k.poll(l.asking) // an older program refuses; the catch-up continues without
	if chunk == nil && !failed {
		return true
	}
	if chunk != nil {
		switch err := l.next.add(chunk, &l.asking.fetch); {
		case err != nil:
			k.refuse(l.asking.source, c.g.id, err)
		case chunk.More:
			k.request(l.asking)
			return true
		default:
			l.outlook = l.next
			k.reclaim.outlooks++
			c.fetch.MinIndex = max(c.fetch.MinIndex, l.asOf)
		}
	}
	l.asking, l.next, l.due = nil, outlook{}, k.c.Mono()+outlookEvery
	if !k.mayFetch(c.g) {
		l.due += offerTimeout // this may last, and the source should not take snapshots all the time
	}
	return false
}

// add adds a part of an answer, and makes f the request for the next part.
func (o *outlook) add(c *topics.Chunk, f *topics.Fetch) error {
	if len(c.Data)%firstOffsetBytes != 0 || len(o.first)+len(c.Data)/firstOffsetBytes > maxOutlookStreams || c.AsOf < f.MinIndex {
		return errors.New("a list of first offsets is malformed, too long or outdated")
	}
	le := binary.LittleEndian
	for b := range slices.Chunk(c.Data, firstOffsetBytes) {
		r := topics.StreamRecord{Stream: topics.Stream{UID: le.Uint64(b), Partition: le.Uint32(b[8:])}}
		if r.Compare(f.From) < 0 {
			return errors.New("a list of first offsets is not sorted")
		}
		o.first[r.Stream] = le.Uint64(b[12:])
		f.From = topics.StreamRecord{Stream: r.Stream, Base: math.MaxUint64}
	}
	o.from, o.asOf = min(o.from, c.AsOf), max(o.asOf, c.AsOf)
	return nil
}

// asksForOutlook reports whether a request is for the first offsets: it asks for a snapshot without
// naming an entry.
func (r request) asksForOutlook() bool { return r.Snapshot && r.Last == 0 }

// firstOffsets returns the part of the shard's first offsets that a request asks for.
func (r request) firstOffsets(maxBytes int) topics.Chunk {
	g := r.g
	if !g.isShard() {
		return topics.Chunk{Refused: true}
	}
	list, applied := g.FirstOffsets()
	if applied < max(1, r.MinIndex) {
		return topics.Chunk{Refused: true}
	}
	list = slices.DeleteFunc(list, func(s topics.StreamRecord) bool { return s.Compare(r.From) < 0 })
	slices.SortFunc(list, topics.StreamRecord.Compare)
	n := min(len(list), maxBytes/firstOffsetBytes)
	c, le := topics.Chunk{AsOf: applied, More: n < len(list)}, binary.LittleEndian
	for _, s := range list[:n] {
		c.Data = le.AppendUint64(le.AppendUint32(le.AppendUint64(c.Data, s.UID), s.Partition), s.Base)
	}
	return c
}

// advance must be called with the replica's current progress before the outlook is used.
func (l *lookout) advance(applied uint64, catchingUp bool) {
	l.starved = l.starved && catchingUp
	if l.floor = applied; l.starved {
		l.floor = 0
	}
	if applied >= l.asOf { // the replica's own state knows more
		l.first = nil
	}
}

// explainFreed replaces the error of a read if an outlook has freed the messages.
func (k *Keeper) explainFreed(g *replica, err error) error {
	if !errors.Is(err, topics.ErrNotStored) || g.AppliedIndex() >= k.log.Group(uint64(g.id)).Stored().AsOf {
		return err
	}
	return wire.Errorf(wire.Internal, "node %s is catching up with %s, and has already freed expired or replaced messages: read from another node", k.nodeName(k.c.ID), g.id.Name())
}
