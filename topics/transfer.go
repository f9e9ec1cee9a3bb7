package topics

import (
	"io"
	"math"
	"slices"
)

// Fetch asks a replica for the live batches of a range of entries, or for its snapshot. See
// docs/internals/formats/transfer.md.
type Fetch struct {
	ID uint64 // identifies the request; the Chunk that answers it has the same ID
	// First and Last are the indexes of the first and the last entry of the range. If Last is 0, the
	// replica chooses the end of the range.
	First, Last uint64
	// MinIndex is the index up to which the replica must have applied the log in order to answer.
	MinIndex uint64
	// From says where to continue, so that a range can be fetched in several chunks. It holds the
	// stream and the offset (From.Base) of the first batch to send. The other fields of From are not
	// used.
	From StreamRecord
	// Snapshot is set to request the snapshot of the state after entry Last, instead of batches.
	// Offset is then the position in the snapshot of the first byte to send.
	Snapshot bool
	Offset   uint64
	// Point is an entry that the asking replica has applied. A replica with another history refuses
	// the request. It is zero below LineageLevel.
	Point Point
}

// Chunk is the response to a Fetch.
type Chunk struct {
	ID      uint64
	Refused bool   // set if the replica does not have the data, or if its copy is damaged
	Last    uint64 // last entry of the range
	// AsOf is the index that the replica had applied when it chose the batches. The chunk omits the
	// batches that had expired or had been deleted by that index.
	AsOf uint64
	More bool // set if further chunks of the range or of the snapshot follow
	// Snapshot is set if the replica has kept a snapshot of its state after entry Last. It describes
	// that snapshot, which the caller can then fetch.
	Snapshot SnapshotInfo
	// Batches are sorted by stream, then by the offset of their first message (Base).
	// StreamRecord.Offset is not sent, because it is a position in the source's own segment file.
	Batches []StreamRecord
	// Data holds either the log commands that contain the batches, or a part of the snapshot.
	Data []byte
}

// SnapshotInfo describes a snapshot. It is zero if there is none.
type SnapshotInfo struct {
	Term uint64 // the replica's current term when it took the snapshot
	Sum  uint32 // CRC32C of the snapshot
	Conf string // the encoded configuration of the group
}

// MaxChunkBatches is the maximum number of batches in a Chunk.
const MaxChunkBatches = 8192

// Encode returns the bytes to send to the other node.
func (f *Fetch) Encode() []byte { return encode(f) }

// DecodeFetch decodes the bytes that Fetch.Encode returns.
func DecodeFetch(b []byte) (f Fetch, err error) {
	x := coder{b: b, decoding: true}
	if f.fields(&x); f.First == 0 {
		x.fail()
	}
	return f, x.end("fetch")
}

func (f *Fetch) fields(x *coder) {
	x.version()
	x.u64(&f.ID, &f.First, &f.Last, &f.MinIndex, &f.From.UID)
	x.u32(&f.From.Partition)
	x.u64(&f.From.Base)
	x.bool(&f.Snapshot)
	x.u64(&f.Offset)
	if x.optional(f.Point != Point{}) {
		f.Point.fields(x)
	}
}

// Encode returns the bytes to send to the other node.
func (c *Chunk) Encode() []byte { return append(encode(c), c.Data...) }

// DecodeChunk decodes the bytes that Chunk.Encode returns. The chunk's Data points into b.
func DecodeChunk(b []byte) (c Chunk, err error) {
	x := coder{b: b, decoding: true}
	c.fields(&x)
	c.Data = x.take(len(x.b))
	return c, x.end("chunk")
}

func (c *Chunk) fields(x *coder) {
	x.version()
	x.u64(&c.ID)
	x.bool(&c.Refused)
	x.u64(&c.Last, &c.AsOf)
	x.bool(&c.More)
	x.u64(&c.Snapshot.Term)
	x.u32(&c.Snapshot.Sum)
	x.str(&c.Snapshot.Conf, math.MaxUint16)
	repeated(x, &c.Batches, MaxChunkBatches, func(r *StreamRecord, x *coder) {
		x.u64(&r.UID, &r.Base, &r.TS, &r.Term, &r.Index)
		x.u32(&r.Partition, &r.Count, &r.Len)
	})
}

// Check returns an error unless the chunk's batches are intact, in order, and within the range that
// f requested.
func (c *Chunk) Check(f *Fetch) error {
	if f.Last != 0 && c.Last != f.Last || c.Last+1 < f.First || c.AsOf < c.Last || c.More && len(c.Data) == 0 {
		return malformed("a chunk of another range")
	}
	from, data := f.From, c.Data
	for _, r := range c.Batches {
		if r.Compare(from) < 0 || r.Index < f.First || r.Index > c.Last || int(r.Len) > len(data) {
			return malformed("a chunk with a batch that was not requested")
		}
		if err := decodeStretch(data[:r.Len], Located{StreamRecord: r}, func(StoredBatch) {}); err != nil {
			return err
		}
		from, data = StreamRecord{Stream: r.Stream, Base: r.Next()}, data[r.Len:]
	}
	if len(data) > 0 && !f.Snapshot {
		return malformed("a chunk with %d extra bytes", len(data))
	}
	return nil
}

// Removed returns a number that changes when messages expire, are replaced by copies, or are deleted.
func (b *Broker) Removed() uint64 { return b.removals }

// Unindexed finds the live batches that are not in an index file yet, in the entries with indexes
// from first to last. It only captures the current state, and returns a function that lists the
// batches. That function can be called without the shard's lock.
func (b *Broker) Unindexed(first, last uint64) func() []Located {
	type liveStream struct {
		sealedStream
		segment *hotSegment
		first   uint64
	}
	var streams []liveStream
	for _, g := range b.hot.segments {
		if !slices.ContainsFunc(g.entries, func(e hotEntry) bool { return e.index >= first && e.index <= last }) {
			continue
		}
		fixed := &hotSegment{number: g.number, entries: g.entries}
		for name, s := range g.streams {
			streams = append(streams, liveStream{sealedStream{*name, s.items}, fixed, b.FirstLive(*name)})
		}
	}
	return func() (found []Located) {
		for _, s := range streams {
			for i := range s.items {
				if l := s.segment.located(s.Stream, &s.items[i]); l.Next() > s.first && l.Index >= first && l.Index <= last {
					found = append(found, l)
				}
			}
		}
		return found
	}
}

// Fill reads batches into c, in order, until c holds maxBytes. It stops before a damaged batch, and
// returns an error only if it could not read any batch.
func (r *Reader) Fill(c *Chunk, batches []Located, maxBytes int) error {
	n, bytes := 0, 0
	for ; n < min(len(batches), MaxChunkBatches) && bytes < maxBytes; n++ {
		bytes += int(batches[n].Len)
	}
	c.Batches, c.Data = make([]StreamRecord, 0, n), make([]byte, 0, bytes)
	err := r.each(batches[:n], func(l Located, commands []byte) error {
		err := decodeStretch(commands, l, func(StoredBatch) {})
		if err == nil {
			c.Batches, c.Data = append(c.Batches, l.StreamRecord), append(c.Data, commands...)
		}
		return err
	})
	if c.More = len(c.Batches) < len(batches); len(c.Batches) > 0 {
		return nil
	}
	return err
}

// Snapshot encodes a checkpoint of the whole state, to be sent to another replica. It leaves out
// the positions of batches in this node's log, because they are not valid on other nodes.
func (c *Checkpoint) Snapshot() []byte {
	c.Sort()
	var x coder
	for i := range c.Len() {
		if key, value, deleted := c.Record(i); !deleted && key[0] != stateItem {
			x.u32(new(uint32(len(key))), new(uint32(len(value))))
			x.bytes(key)
			x.bytes(value)
		}
	}
	return x.b
}

// SnapshotRecords returns a function that yields the records of a snapshot one by one. The function
// can be passed to Restore.
func SnapshotRecords(snapshot []byte) func() (key, value []byte, err error) {
	x := coder{b: snapshot, decoding: true}
	return func() (key, value []byte, err error) {
		if len(x.b) == 0 {
			return nil, nil, io.EOF
		}
		var k, v uint32
		x.u32(&k, &v)
		key, value = x.take(int(k)), x.take(int(v))
		return key, value, x.err
	}
}

// Replace replaces b's state with the state of another Broker, which was restored from a snapshot.
// The caller must not use that other Broker afterwards.
func (b *Broker) Replace(restored *Broker) {
	restored.stored, restored.removals = b.stored, b.removals+1
	restored.hot = hotIndex{unloaded: b.hot.unloaded, indexed: b.hot.indexed}
	*b = *restored
}

// Replace replaces the state; see Broker.Replace.
func (c *Catalogue) Replace(restored *Catalogue) { *c = *restored }
