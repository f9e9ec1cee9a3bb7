package topics

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// entryVersion is the newest version of the entry format. oldestEntryVersion is the oldest version
// that can still be read; that version has the same layout, but fewer kinds of commands. Entries
// with a version outside this range are refused.
var entryVersion = HighestLevel().Formats().Entry

const oldestEntryVersion = 7

// beforeVersion9 reports whether an entry has a format older than version 9. The entry must not be
// empty. Version 9 introduced stretches and the batches of Kafka clients. An older entry must still
// be applied by the old rules, because other replicas may have applied it with an older version of
// Wiber.
func beforeVersion9(e *Entry) bool { return e.Data[0] < 9 }

// Sizes and limits of the entry format. Decoders check the limits before they allocate memory.
const (
	// HeaderBytes is the size of a command's header, with checksum and length.
	HeaderBytes = 53
	// MaxCommandBytes limits the size of a command.
	MaxCommandBytes = 64 << 20
	// maxNodeNameBytes limits the length of a node's name.
	maxNodeNameBytes = 253
	// maxNodes limits the number of nodes in a cluster.
	maxNodes = 1024
	// maxShards limits the number of data shards in a cluster.
	maxShards = 4096
	// maxAnnotations limits the number of annotations of a topic.
	maxAnnotations = 64
	// maxAnnotationBytes limits the length of the key and of the value of an annotation.
	maxAnnotationBytes = 4096
	// maxDedupIDs limits the number of ids that a shard remembers.
	maxDedupIDs = 1 << 28

	headBytes = 5 // size of an entry's header, which precedes the first command
)

// ErrMalformed is wrapped by all errors of this package's decoders.
var ErrMalformed = errors.New("topics: malformed")

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}

// Stamp is the timestamp that a leader assigns to a command.
type Stamp = wire.Stamp

// Command is a decoded command of an entry. Body aliases the entry's data.
type Command struct {
	Kind     Kind
	Session  ForwardingSession // zero if the leader wrote the command without a request
	Sequence uint64
	Stamp    Stamp
	Body     []byte
	// Sum is the checksum: see commandSum.
	Sum   uint32
	Delta int // position of the command in the entry's data
	Len   int // length, including the header
}

// read decodes the command's body and reports whether it succeeded. On failure it sets r.Code to
// Malformed.
func (c *Command) read(into fields, r *Result) bool {
	if decode(c.Body, into) != nil {
		r.Code = Malformed
	}
	return r.Code == OK
}

// Publish is the body of a Publish, Producer, Lookup or Skip command. The last three have no
// Batch.
type Publish struct {
	UID       uint64
	Partition uint32
	// Partitions is the partition count that was used to compute Partition from the message's key or
	// id. It is 0 if the partition was chosen in another way.
	Partitions uint32
	// HasID is set if the message has an id. ID is then the hash of that id (see HashID).
	HasID bool
	ID    Hash
	// HasProducer is set if the message comes from a producer. Producer is then the hash of the
	// producer's name (see HashProducer). Seq is the sequence number of the first record; sequence
	// numbers start at 1.
	// The batch's own producer fields are too small for these values.
	HasProducer bool
	Producer    Hash
	Epoch       uint64 // 0 if the producer has not requested an epoch
	Seq         uint64
	// Restored is nil for a new message. For a message from a backup and for a copy, it has the
	// original offset and stamp.
	Restored *wire.Restored
	// ClientTime is set if the timestamps inside the batch were chosen by a client and not by a
	// node.
	ClientTime bool
	// Follows is set if the batch has a Kafka producer id, and an earlier batch of that producer
	// has not been acknowledged yet. If the partition does not know the producer, such a batch is
	// refused unless its sequence number is 0 (see Broker.mayStartLate).
	Follows bool
	// Recreated is Topic.Recreated for a batch with a Kafka producer id. It needs KafkaLevel.
	Recreated bool
	// Span is nil unless the publish is a copy, or restores offsets with gaps. It needs
	// CompactionLevel.
	Span  *Span
	Batch batch.Batch
}

// Hash is a 128-bit hash of an id or of a producer's name.
type Hash [16]byte

const (
	flagID        = 1
	flagProducer  = 2
	flagChosen    = 4
	flagRestored  = 8
	flagTime      = 16
	flagFollows   = 32
	flagRecreated = 64
	flagSpan      = 128

	publishFlagsAt = 12 // position of the flags in the body of a publish
)

// NewPublish returns the request that publishes p. lamport is the client's Lamport time, or 0 if
// the client sent none. catalogue is the applied index that this node's catalogue had when the node
// looked up the topic.
func NewPublish(p Publish, lamport, catalogue uint64) Request {
	x := coder{b: make([]byte, 0, publishOverhead(p.flags())+len(p.Batch))}
	p.fields(&x)
	return Request{Kind: KindPublish, Lamport: lamport, Catalogue: catalogue, Body: x.b}
}

// NewProducer returns the request that begins a new epoch of a producer in a partition. In the
// result, Offset is the new epoch and Expected is the producer's next sequence number.
func NewProducer(s Stream, producer Hash, catalogue uint64) Request {
	p := Publish{UID: s.UID, Partition: s.Partition, HasProducer: true, Producer: producer}
	return Request{Kind: KindProducer, Catalogue: catalogue, Body: encode(&p)}
}

// NewLookup returns the request that looks up a message's id in a partition. If the id is known,
// the result has Duplicate set.
func NewLookup(p Publish, catalogue uint64) Request {
	return Request{Kind: KindLookup, Catalogue: catalogue, Body: encode(&p)}
}

// NewSkip returns the request that consumes a producer's sequence number without storing a message.
// If p.Restored is set, the partition also advances to that offset and drops the messages below it.
// In that case the partition must contain only restored messages.
func NewSkip(p Publish, catalogue uint64) Request {
	return Request{Kind: KindSkip, Catalogue: catalogue, Body: encode(&p)}
}

// publishOverhead is the size of a publish's body without its batch.
func publishOverhead(flags byte) int {
	n := publishFlagsAt + 1
	if flags&flagID != 0 {
		n += 16
	}
	if flags&flagProducer != 0 {
		n += 32
	}
	if flags&flagChosen != 0 {
		n += 4
	}
	if flags&flagRestored != 0 {
		n += 32
	}
	if flags&flagSpan != 0 {
		n += spanBytes
	}
	return n
}

func (p *Publish) flags() (flags byte) {
	if p.HasID {
		flags |= flagID
	}
	if p.HasProducer {
		flags |= flagProducer
	}
	if p.Partitions != 0 {
		flags |= flagChosen
	}
	if p.Restored != nil {
		flags |= flagRestored
	}
	if p.ClientTime {
		flags |= flagTime
	}
	if p.Follows {
		flags |= flagFollows
	}
	if p.Recreated {
		flags |= flagRecreated
	}
	if p.Span != nil {
		flags |= flagSpan
	}
	return flags
}

func (p *Publish) fields(x *coder) {
	flags := p.flags()
	x.u64(&p.UID)
	x.u32(&p.Partition)
	x.u8(&flags)
	p.ClientTime, p.Follows, p.Recreated = flags&flagTime != 0, flags&flagFollows != 0, flags&flagRecreated != 0
	if p.HasID = flags&flagID != 0; p.HasID {
		x.bytes(p.ID[:])
	}
	if p.HasProducer = flags&flagProducer != 0; p.HasProducer {
		x.bytes(p.Producer[:])
		x.u64(&p.Epoch, &p.Seq)
	}
	if flags&flagChosen != 0 {
		if x.u32(&p.Partitions); p.Partitions == 0 {
			x.fail()
		}
	}
	if flags&flagRestored != 0 {
		if x.decoding {
			p.Restored = new(wire.Restored)
		}
		x.u64(&p.Restored.Offset)
		x.stamp(&p.Restored.Stamp)
	}
	if flags&flagSpan != 0 {
		if x.decoding {
			p.Span = new(Span)
		}
		p.Span.fields(x)
	}
	if x.decoding {
		p.Batch = x.take(len(x.b))
	} else {
		x.b = append(x.b, p.Batch...)
	}
}

// valid reports whether the command has the fields that its kind needs.
func (p *Publish) valid(k Kind) bool {
	switch {
	case p.Span != nil:
		return k == KindPublish && p.validSpan()
	case k == KindPublish && !p.Batch.Whole():
		return false
	case k == KindPublish:
		_, kafka := p.Batch.Producer()
		return !kafka || !p.HasID && !p.HasProducer && p.Restored == nil
	case p.Restored != nil && k != KindSkip:
		return false
	case k == KindLookup:
		return p.HasID && len(p.Batch) == 0
	}
	return p.HasProducer && len(p.Batch) == 0
}

func decodePublish(b []byte) (p Publish, err error) {
	x := coder{b: b, decoding: true}
	p.fields(&x)
	return p, x.end("a publish command")
}

// Stored is a publish command that was read from the log.
type Stored struct {
	Session ForwardingSession
	Stamp   Stamp // for a restored message and for a copy, its original stamp
	Publish
}

// DecodeStored decodes a publish command and verifies its checksums. b must be exactly that
// command, as read from the log at the position of a StoredBatch. The Batch of the result aliases
// b.
func DecodeStored(b []byte) (Stored, error) {
	stored, rest, err := nextStored(b)
	if err == nil && len(rest) != 0 {
		return Stored{}, malformed("not one publish command")
	}
	return stored, err
}

// nextStored decodes the publish command at the start of b, and returns the bytes after it.
func nextStored(b []byte) (stored Stored, rest []byte, err error) {
	c, rest, err := decodeCommand(b)
	if err != nil {
		return Stored{}, nil, err
	}
	if c.Kind != KindPublish {
		return Stored{}, nil, malformed("not a publish command")
	}
	p, err := decodePublish(c.Body)
	if err != nil {
		return Stored{}, nil, err
	}
	if whole := p.Span == nil && p.Batch.Whole() || p.Span != nil && p.validSpan(); !whole || len(p.Batch) > 0 && !p.Batch.Intact() {
		return Stored{}, nil, malformed("the checksum of the batch is wrong: the log's file is damaged")
	}
	stored = Stored{Session: c.Session, Stamp: c.Stamp, Publish: p}
	if p.Restored != nil {
		stored.Stamp = p.Restored.Stamp
	}
	return stored, rest, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// commandSum returns the checksum of an encoded command. For a publish, the checksum covers the
// command only up to the end of the record batch's header. The records are left out, because that
// header has its own checksum for them.
func commandSum(b []byte) uint32 {
	if body := b[HeaderBytes:]; Kind(b[8]) == KindPublish && len(body) > publishFlagsAt {
		b = b[:min(len(b), HeaderBytes+publishOverhead(body[publishFlagsAt])+batch.HeaderBytes)]
	}
	return crc32.Checksum(b[4:], castagnoli)
}

// beginEntry appends the header of an entry. passed is the time since the leader's previous entry,
// in microseconds.
func beginEntry(b []byte, level Level, passed uint32) []byte {
	return binary.LittleEndian.AppendUint32(append(b, level.Formats().Entry), passed)
}

func (c *Command) fields(x *coder) {
	eps := uint32(int32(c.Stamp.Eps))
	x.u8((*uint8)(&c.Kind))
	x.u64(&c.Session.RaftID, &c.Session.Start, &c.Sequence, &c.Stamp.TS)
	x.u32(&eps)
	x.u64(&c.Stamp.Lamport)
	if x.decoding {
		c.Stamp.Eps = int64(int32(eps))
	}
}

// AppendCommand appends a command to the entry payload b. If b is empty, it first appends an entry
// header of level 1 with an elapsed time of 0.
func AppendCommand(b []byte, c Command) []byte {
	if len(b) == 0 {
		b = beginEntry(b, 1, 0)
	}
	at := len(b)
	x := coder{b: append(b, 0, 0, 0, 0)}
	n := uint32(HeaderBytes - 8 + len(c.Body))
	x.u32(&n)
	c.fields(&x)
	b = append(x.b, c.Body...)
	binary.LittleEndian.PutUint32(b[at:], commandSum(b[at:]))
	return b
}

func decodeCommand(b []byte) (c Command, rest []byte, err error) {
	if len(b) < HeaderBytes {
		return c, nil, malformed("%d bytes left, too few for a command", len(b))
	}
	n := binary.LittleEndian.Uint32(b[4:])
	if n < HeaderBytes-8 || n > MaxCommandBytes || int(n)+8 > len(b) {
		return c, nil, malformed("a command of %d bytes with %d left", n, len(b))
	}
	c.Len = int(n) + 8
	if c.Sum = binary.LittleEndian.Uint32(b); c.Sum != commandSum(b[:c.Len]) && planted.Bug != planted.UncheckedStamps {
		return c, nil, malformed("the checksum of a command is wrong: the log's file is damaged")
	}
	c.fields(&coder{b: b[8:HeaderBytes], decoding: true})
	c.Body = b[HeaderBytes:c.Len:c.Len]
	return c, b[c.Len:], nil
}

// CommandIterator iterates over the commands of an entry:
//
//	it := Commands(entry.Data)
//	for it.Next() { … it.Command … }
//	if it.Err() != nil { … }
type CommandIterator struct {
	Command Command
	Passed  uint64 // microseconds since the leader's previous entry
	data    []byte
	rest    []byte
	err     error
}

// Commands returns an iterator over the commands of an entry.
func Commands(data []byte) CommandIterator {
	it := CommandIterator{data: data}
	if len(data) == 0 {
		return it
	}
	if data[0] < oldestEntryVersion || data[0] > entryVersion {
		it.err = malformed("an entry of version %d; this version of Wiber supports only %d to %d", data[0], oldestEntryVersion, entryVersion)
		return it
	}
	if len(data) < headBytes {
		it.err = malformed("an entry of %d bytes", len(data))
		return it
	}
	it.Passed, it.rest = uint64(binary.LittleEndian.Uint32(data[1:])), data[headBytes:]
	return it
}

// Next reads the next command. It returns false at the end, and after an error.
func (it *CommandIterator) Next() bool {
	if it.err != nil || len(it.rest) == 0 {
		return false
	}
	delta := len(it.data) - len(it.rest)
	c, rest, err := decodeCommand(it.rest)
	if err != nil {
		it.err = err
		return false
	}
	c.Delta = delta
	it.Command, it.rest = c, rest
	return true
}

// Err returns the error that ended the iteration.
func (it *CommandIterator) Err() error { return it.err }
