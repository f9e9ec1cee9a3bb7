// Package batch builds, checks, reads and filters Kafka record batches, version 2.
//
// A batch is the unit that Wiber stores. Readers get the same bytes that were written to the log.
//
// Invariants, each with a test of the same name:
//
//	RoundTrip: Check accepts what Build writes, and the Iterator returns the same records.
//	Bounded:   a length is checked before memory is allocated for it.
//
// Offsets and deduplication are handled in package topics. docs/internals/formats/batch.md describes the
// format. Start reading at Check.
package batch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

const (
	// HeaderBytes is the length of the header, which is followed by the records.
	HeaderBytes = 61
	// IDHeader is the name of the record header with a message's id.
	IDHeader = "wiber.id"
	// MaxIDBytes is the length of the longest id.
	MaxIDBytes = 1024
	// MaxRecordBytes is the size of the largest record, as defined by Record.Bytes. In a compressed
	// batch it limits only the key and the headers.
	MaxRecordBytes = 16 << 20
	// MaxHeaders is the largest number of headers that a record may have. The limit bounds the memory
	// that is needed to read a record.
	MaxHeaders = 10_000

	magic       = 2  // the version of the format
	prefixBytes = 12 // the size of the header up to and including its length field

	// Positions of the header fields; docs/internals/formats/batch.md has the table.
	atLength        = 8
	atLeaderEpoch   = 12
	atMagic         = 16
	atCRC           = 17
	atAttributes    = 21
	atLastDelta     = 23
	atBaseTimestamp = 27
	atMaxTimestamp  = 35
	atProducerID    = 43
	atProducerEpoch = 51
	atBaseSequence  = 53
	atCount         = 57
)

// codec is the compression of a batch's records.
type codec uint8

// The codecs of Kafka.
const (
	uncompressed codec = 0
	codecGzip    codec = 1
	codecSnappy  codec = 2
	codecLZ4     codec = 3
	codecZstd    codec = 4
)

// String returns the codec's name in Kafka's settings.
func (c codec) String() string {
	names := [...]string{"none", "gzip", "snappy", "lz4", "zstd"}
	if int(c) < len(names) {
		return names[c]
	}
	return fmt.Sprintf("codec %d", uint8(c))
}

// All errors about a batch, except TimeError, wrap one of these.
var (
	// ErrCorrupt means that the bytes are not a complete, intact record batch.
	ErrCorrupt = errors.New("batch: corrupt record batch")
	// ErrUnsupported means that Wiber does not support this kind of batch. Examples are another
	// version of the format (the magic byte), a control batch, a transactional batch, and an unknown
	// codec.
	ErrUnsupported = errors.New("batch: unsupported record batch")
	// ErrTooLarge means that a limit is exceeded by the size of the batch, the size of a record, or
	// the number of records.
	ErrTooLarge = errors.New("batch: too large")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch is one complete record batch. Most of its methods read the header, and panic if the batch
// is shorter than HeaderBytes.
type Batch []byte

// Whole reports whether the header is valid and describes exactly the bytes of b. It does not check
// the records. A batch with gaps is not Whole.
func (b Batch) Whole() bool { return b.framed() && b.Count() == b.Offsets() }

// WholeWithGaps is like Whole, but also accepts a batch from which Keep has removed records.
func (b Batch) WholeWithGaps() bool {
	return b.framed() && (b.Count() == b.Offsets() || b.Count() < b.Offsets() && b.Offsets() <= MaxRecords)
}

func (b Batch) framed() bool {
	return len(b) >= HeaderBytes && b[atMagic] == magic && b.size() == len(b) && b.Count() >= 1
}

// Intact reports whether the batch matches the checksum in its header.
func (b Batch) Intact() bool { return b.sum() == b.crc() }

// Count returns the number of records.
func (b Batch) Count() int { return b.int32(atCount) }

// Offsets returns the number of offsets from the batch's base to its last record. It exceeds Count if
// the batch has gaps.
func (b Batch) Offsets() int { return b.lastOffsetDelta() + 1 }

// Compressed reports whether the records are compressed.
func (b Batch) Compressed() bool { return b.codec() != uncompressed }

// Producer identifies a batch of an idempotent Kafka producer (KIP-98).
type Producer struct {
	ID       int64
	Epoch    int16
	Sequence int32 // the first record's sequence number; the numbers start at 0 and wrap at 2^31
}

// Producer returns the producer fields of the header, or false if the batch has no producer id.
func (b Batch) Producer() (Producer, bool) {
	p := Producer{
		ID:       int64(binary.BigEndian.Uint64(b[atProducerID:])),
		Epoch:    int16(binary.BigEndian.Uint16(b[atProducerEpoch:])),
		Sequence: int32(b.int32(atBaseSequence)),
	}
	return p, p.ID >= 0
}

// SetProducer sets the producer fields of the header, and updates the checksum.
func (b Batch) SetProducer(p Producer) {
	binary.BigEndian.PutUint64(b[atProducerID:], uint64(p.ID))
	binary.BigEndian.PutUint16(b[atProducerEpoch:], uint16(p.Epoch))
	binary.BigEndian.PutUint32(b[atBaseSequence:], uint32(p.Sequence))
	binary.BigEndian.PutUint32(b[atCRC:], b.sum())
}

// MaxTimestamp returns the highest timestamp of the records according to the header, in
// milliseconds. Some clients leave that header field at -1. The result is then the header's base
// timestamp, which is that of the first record.
func (b Batch) MaxTimestamp() int64 {
	return max(b.baseTimestamp(), int64(binary.BigEndian.Uint64(b[atMaxTimestamp:])))
}

// Before reports whether the header shows that the timestamps of all records are below ms.
func (b Batch) Before(ms int64) bool {
	return int64(binary.BigEndian.Uint64(b[atMaxTimestamp:])) >= 0 && b.MaxTimestamp() < ms
}

// Place sets the base offset and the leader epoch. The checksum does not cover them.
func (b Batch) Place(offset uint64, leaderEpoch int32) {
	binary.BigEndian.PutUint64(b, offset)
	binary.BigEndian.PutUint32(b[atLeaderEpoch:], uint32(leaderEpoch))
}

// size returns the size of the whole batch, according to its header.
func (b Batch) size() int { return prefixBytes + b.int32(atLength) }

func (b Batch) crc() uint32          { return binary.BigEndian.Uint32(b[atCRC:]) }
func (b Batch) sum() uint32          { return crc32.Checksum(b[atAttributes:], castagnoli) }
func (b Batch) attributes() uint16   { return binary.BigEndian.Uint16(b[atAttributes:]) }
func (b Batch) codec() codec         { return codec(b.attributes() & attrCodec) }
func (b Batch) lastOffsetDelta() int { return b.int32(atLastDelta) }
func (b Batch) baseTimestamp() int64 { return int64(binary.BigEndian.Uint64(b[atBaseTimestamp:])) }
func (b Batch) int32(at int) int     { return int(int32(binary.BigEndian.Uint32(b[at:]))) }

// Header is a named value of a record. A nil Value is Kafka's null, which differs from an
// empty one.
type Header struct {
	Name  []byte
	Value []byte
}

// Record is one message of a batch.
type Record struct {
	Key []byte // nil if there is no key; an empty key is valid
	// ID is the message's id, or nil if it has none. It is the value of the first header that is
	// named IDHeader and has a value of 1 to MaxIDBytes bytes.
	ID      []byte
	Value   []byte   // the payload; nil is Kafka's null
	Headers []Header // all headers except the one that holds ID
	// Timestamp is in milliseconds since 1970.
	Timestamp int64
	// OffsetDelta is the record's offset relative to the batch's base offset. The Iterator sets it.
	// In a batch with gaps, it can be higher than the record's position.
	OffsetDelta int32
}

// Bytes returns the total size of the record's payload, its key, and the names and values of its
// Headers. This is the size that is compared with a topic's maxMessageBytes.
func (r *Record) Bytes() int {
	n := len(r.Key) + len(r.Value)
	for i := range r.Headers {
		n += len(r.Headers[i].Name) + len(r.Headers[i].Value)
	}
	return n
}
