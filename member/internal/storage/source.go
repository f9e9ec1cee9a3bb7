package storage

import (
	"cmp"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// request is a Fetch from another node or from this one.
type request struct {
	from uint64
	g    *replica
	topics.Fetch
	ahead *outlook // see span.ahead; set only in requests of this node
}

// offer is the data that this node, as the source of a transfer, has prepared for another node or
// for itself. It covers one range of a group's entries, and all requests for that range are
// answered from it.
type offer struct {
	to uint64
	wal.GroupRange
	batches []topics.Located // sorted by stream and offset
	asOf    uint64
	used    time.Duration // time of the last request

	// snapshot is the group's state after the last entry of the range. It is set only if that entry
	// was the last applied one when the offer was made. While an offer with a snapshot exists,
	// Reclaim does not free the entries of the range, nor any later ones.
	snapshot *offeredSnapshot
}

// isFor reports whether an offer was made for the node and the group of a request.
func (o *offer) isFor(r request) bool { return o.to == r.from && o.Group == uint64(r.g.id) }

// errNotYet means that a request can be answered only after more steps of the settle loop.
var errNotYet = errors.New("the snapshot is not ready")

const (
	// offerTimeout is the time without a request after which an offer is dropped.
	offerTimeout = 5 * time.Second
	// rangeBatches is the number of batches at which a source stops extending a range.
	rangeBatches = 1 << 15
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// storeBytes is the target size of a store segment. Ranges are merged until they reach it.
func (k *Keeper) storeBytes() int64 { return min(k.log.SegmentBytes(), 64<<20) / 2 }

// chunkBytes is the maximum size of a chunk. A chunk exceeds it only if a single batch is larger.
func (k *Keeper) chunkBytes() int { return min(int(k.log.SegmentBytes()/4), 512<<10) }

// enqueue adds a request, replacing any unanswered request from the same node for the same group.
func (t *transfers) enqueue(r request) {
	if i := slices.IndexFunc(t.requests, func(o request) bool { return o.from == r.from && o.g == r.g }); i >= 0 {
		t.requests[i] = r
	} else {
		t.requests = append(t.requests, r)
	}
}

// serve answers the oldest request that need not wait for a snapshot, and reports whether it has
// done any work.
func (k *Keeper) serve() bool {
	t, busy := &k.transfers, k.tendOffers()
	if !t.throttle.allows(k.c.Mono(), k.log.Bytes()) {
		return busy
	}
	for i, r := range t.requests {
		c, err := k.chunk(r)
		if errors.Is(err, errNotYet) {
			continue
		}
		if err != nil {
			k.cannotRead(r.g, err)
			t.dropOffer(r)
			c = topics.Chunk{Refused: true}
		}
		t.requests = slices.Delete(t.requests, i, i+1)
		k.respond(r, c)
		return true
	}
	return busy
}

func (k *Keeper) respond(r request, c topics.Chunk) {
	t := &k.transfers
	c.ID = r.ID
	t.throttle.credit -= int64(len(c.Data))
	if r.from != k.c.ID {
		k.send(r.from, r.g, transport.KindChunk, c.Encode())
	} else if f := k.fetcherOf(r.g, k.c.ID, r.ID); f != nil {
		f.chunk = &c
	}
}

func (t *transfers) dropOffer(r request) {
	t.offers = slices.DeleteFunc(t.offers, func(o *offer) bool { return o.isFor(r) })
}

// chunk returns the response to a request.
func (k *Keeper) chunk(r request) (topics.Chunk, error) {
	if r.Point.Index != 0 && r.g.Descent(r.Point) == topics.Forked {
		return topics.Chunk{Refused: true}, nil
	}
	if r.asksForOutlook() {
		return r.firstOffsets(k.chunkBytes()), nil
	}
	o, err := k.offerFor(r)
	if o == nil {
		return topics.Chunk{Refused: true}, err
	}
	o.used = k.c.Mono()
	c, s := topics.Chunk{Last: o.Last, AsOf: o.asOf}, o.snapshot
	if s != nil && !s.ready {
		return c, errNotYet
	}
	if s != nil {
		c.Snapshot = s.info
	}
	if r.Snapshot {
		if s == nil || r.Offset >= s.size {
			return topics.Chunk{Refused: true}, nil
		}
		c.Data, c.More, err = s.files.Read(r.Offset, k.chunkBytes())
		s.sent = !c.More
		return c, err
	}
	if i, _ := slices.BinarySearchFunc(o.batches, r.From, topics.Located.Compare); i < len(o.batches) {
		err = r.g.Reader().Fill(&c, o.batches[i:], k.chunkBytes())
	}
	return c, err
}

// offerFor returns the offer for a request, or nil if this node does not have the data.
func (k *Keeper) offerFor(r request) (*offer, error) {
	t, wanted := &k.transfers, wal.GroupRange{Group: uint64(r.g.id), First: r.First, Last: r.Last}
	for _, o := range t.offers {
		if o.isFor(r) && (o.GroupRange == wanted || o.resume(r, k.c.Mono())) {
			return o, nil
		}
	}
	applied := r.g.AppliedIndex()
	if r.Snapshot || r.ahead == nil && applied < max(1, r.MinIndex, r.First-1, r.Last) {
		return nil, nil
	}
	o := &offer{to: r.from, GroupRange: wanted}
	var err error
	switch indexed := min(applied, k.log.Group(o.Group).Stored().Through); {
	case r.ahead != nil:
		o.batches, err = k.log.Batches(wanted, r.ahead.firstLive)
	case r.Last != 0:
		err = k.list(r.g, o, wanted)
	case r.First <= indexed:
		err = k.listSegments(r.g, o, indexed)
	case k.settling.taken != nil || k.settling.renew: // checkpoints are saved one at a time
		err = errNotYet
	case !t.roomForSnapshot():
		err = errNotYet
	default:
		err = k.takeSnapshot(r.g, o)
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(o.batches, func(a, b topics.Located) int {
		return cmp.Or(a.Compare(b.StreamRecord), cmp.Compare(b.Pos.Segment, a.Pos.Segment))
	})
	o.batches = slices.CompactFunc(o.batches, func(a, b topics.Located) bool { return a.Compare(b.StreamRecord) == 0 })
	t.dropOffer(r)
	t.offers = append(t.offers, o)
	return o, nil
}

// list adds the live batches of the entries in r to an offer. These entries must be applied.
func (k *Keeper) list(g *replica, o *offer, r wal.GroupRange) error {
	if g.isShard() {
		indexed, err := k.log.Batches(r, g.FirstLive)
		if err != nil {
			return err
		}
		o.batches = append(append(o.batches, indexed...), g.Unindexed(r.First, r.Last)...)
	}
	if o.asOf = g.AppliedIndex(); o.to != k.c.ID {
		o.asOf = max(o.asOf, k.log.Group(r.Group).Stored().AsOf) // batches may have been freed by an outlook
	}
	return nil
}

// listSegments fills in an offer and chooses where its range ends. It adds the live batches of one
// segment at a time, until they are enough to fill a store segment or their number reaches
// rangeBatches. The range ends at entry last at the latest.
func (k *Keeper) listSegments(g *replica, o *offer, last uint64) error {
	ends := []uint64{last}
	for _, s := range k.log.Segments() {
		if r, ok := s.Range(o.Group); ok && r.Last >= o.First && r.Last < last {
			ends = append(ends, r.Last)
		}
	}
	slices.Sort(ends)
	o.Last = o.First - 1
	bytes := int64(0)
	for _, end := range slices.Compact(ends) {
		n := len(o.batches)
		if err := k.list(g, o, wal.GroupRange{Group: o.Group, First: o.Last + 1, Last: end}); err != nil {
			return err
		}
		for _, b := range o.batches[n:] {
			bytes += int64(b.Len)
		}
		if o.Last = end; bytes >= k.storeBytes() || len(o.batches) >= rangeBatches {
			break
		}
	}
	return nil
}

// takeSnapshot fills in the last offer that a replica needs in order to catch up. The offer's range
// consists of the applied entries that are not yet covered by an index file. The offer contains a
// snapshot at the applied index, and those batches of the range that are live in the snapshot.
func (k *Keeper) takeSnapshot(g *replica, o *offer) error {
	s := &offeredSnapshot{taken: k.c.Mono()}
	now, err := g.Snapshot(o.First, k.Checkpointed(g.id))
	k.settling.add(now.Checkpoint)
	o.Last, o.asOf, s.removals = now.Applied, now.Applied, now.Removed
	s.info = topics.SnapshotInfo{Term: max(now.Term, k.log.Group(o.Group).Durable().GetTerm()), Conf: string(now.Conf)}
	if o.First <= min(o.Last, k.log.Group(o.Group).Stored().Through) {
		// After offerFor decided to take a snapshot, the apply loop replayed entries of segments
		// that already have index files. Unindexed does not return the batches of those entries, so
		// use list instead. This offer then has no snapshot. The replica will get one with a later
		// range.
		return k.list(g, o, o.GroupRange)
	}
	o.batches, o.snapshot = now.Unindexed, s
	return err
}

// throttle limits how fast a node reads for transfers while its log is being written. The limit is
// the rate at which the log grows, plus throttleRate, so that a replica catches up under any load.
type throttle struct {
	credit   int64         // how many bytes may still be read; reading pauses while it is negative
	at       time.Duration // time of the last call to allows
	appended uint64        // bytes written to the log as of that call
	busy     time.Duration // the throttle applies until this time
}

const (
	throttleRate  = 16 << 20 // bytes per second
	throttleBurst = 4 << 20
	// throttleFor is how long the throttle applies after an append.
	throttleFor = 20 * time.Millisecond
)

// allows reports whether a chunk may be read now. appended is the number of bytes written to the log.
func (t *throttle) allows(now time.Duration, appended uint64) bool {
	if appended != t.appended {
		t.busy = now + throttleFor
	}
	t.credit = min(t.credit+int64(appended-t.appended)+int64((now-t.at).Seconds()*throttleRate), throttleBurst)
	t.at, t.appended = now, appended
	if now >= t.busy {
		t.credit = max(t.credit, 0)
	}
	return t.credit >= 0
}
