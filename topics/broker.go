package topics

import "github.com/wiber/wiber/member/sim/planted"

// Broker is the state machine of a data shard: it assigns an offset to each published batch, or
// recognises it as a duplicate. It does not read the catalogue: it knows about topics only from the
// Configure and Drop commands in the shard's own log. It is not safe for concurrent use.
type Broker struct {
	machine
	dedupIDs uint64

	// catalogueIndex is the highest catalogue index in any Configure or Drop of this shard's log. A
	// copy of the catalogue that has not reached this index may still list topics that the shard
	// has dropped.
	catalogueIndex uint64
	drops          drops

	stored     uint64 // number of messages stored since the state was created or restored
	bytes      uint64 // sum of Extent.Bytes over all partitions
	removals   uint64 // how often messages were removed; see Removed
	advanced   uint64 // the elapsed time at which expired rows were last removed
	topics     map[uint64]topicState
	partitions map[Stream]*partition
	recent     *partition // caches the most recently used partition
	ids        idTable
	producers  producerTable // the producers of Wiber's own protocol, which have names
	batchers   producerTable // Kafka's idempotent producers, by id; see idempotence.go
	groups     groupTable
	samples    clockSamples
	hot        hotIndex
	// touched lists the partitions that were written to or trimmed since the last call of
	// takeTouched. Each call of takeTouched increments round.
	touched []Stream
	round   uint64
	// changed lists the topics that have changed since the last checkpoint, and dirty lists the
	// partitions. A topic may be listed more than once.
	changed []topicState
	dirty   []*partition
}

// topicState has the settings of a topic that a shard needs.
type topicState struct {
	uid           uint64
	partitions    uint32
	deleted       bool // marks a deletion in Broker.changed; never set in Broker.topics
	generation    uint64
	dedupWindowUS uint64
}

// partition is the state of one partition. It is created when its first batch is stored.
type partition struct {
	Stream
	Extent
	dirty bool   // set while the partition is listed in Broker.dirty
	round uint64 // the value of Broker.round when the partition was last added to Broker.touched
	// restored is the timestamp of the partition's last message, as long as all its messages came
	// from a backup. Otherwise it is 0.
	restored uint64
	// Clients set the timestamps of records, and the leader stamps each batch. aheadMS is the largest
	// amount by which a record's timestamp has exceeded its batch's stamp, in milliseconds.
	aheadMS uint64
	passes  *passes // nil until the partition has a span
}

// defaultDedupIDs is the number of message ids that a shard remembers by default.
const defaultDedupIDs = 1_000_000

// maxRestoredOffset is the highest offset that a restored message may have. It keeps the offsets of
// later messages from overflowing.
const maxRestoredOffset = 1 << 62

// maxWindowUS caps a dedup window at over 30,000 years, so that its end cannot overflow.
const maxWindowUS = 1 << 60

// NewBroker returns the state of a shard with an empty log.
func NewBroker() *Broker {
	return &Broker{
		machine: newMachine(), dedupIDs: defaultDedupIDs, round: 1, topics: map[uint64]topicState{}, partitions: map[Stream]*partition{},
		producers: newProducerTable(stateProducer), batchers: newProducerTable(stateBatcher), groups: newGroupTable(),
	}
}

// Apply applies a committed entry and returns the results of its requests. Requests that were
// already applied by an earlier entry are left out. The results are valid until the next Apply.
// After an error the process must exit.
func (b *Broker) Apply(e Entry) ([]Outcome, error) {
	outcomes, err := b.apply(&e, b)
	b.samples.add(b.elapsed, b.last.TS)
	return outcomes, err
}

// Bytes returns how many bytes the messages of all partitions take up in the log.
func (b *Broker) Bytes() uint64 { return b.bytes }

// remove records that messages with this total size were removed.
func (b *Broker) remove(bytes uint64) {
	b.bytes -= bytes
	b.removals++
}

// Stored returns the number of messages stored by Apply since the state was created or restored.
// The number differs between replicas, because they restart at different times.
func (b *Broker) Stored() uint64 { return b.stored }

func (b *Broker) execute(e *Entry, c *Command, r *Result) {
	b.advance()
	if execute := kindTable[c.Kind].shard; execute != nil {
		execute(b, e, c, r)
	} else {
		r.Code = Malformed
	}
}

func (b *Broker) refused(_ *Entry, c *Command, r *Result) {
	var f refused
	err := decode(c.Body, &f)
	r.Code, r.UID, r.Partition = f.Code, f.UID, f.Partition
	if err != nil {
		r.Code = Malformed
	}
}

func (b *Broker) limits(_ *Entry, c *Command, r *Result) {
	var f limits
	if c.read(&f, r) {
		b.dedupIDs, r.Offset = f.DedupIDs, f.DedupIDs
	}
}

// message executes a Publish, Producer, Lookup or Skip command.
func (b *Broker) message(e *Entry, c *Command, r *Result) {
	p, err := decodePublish(c.Body)
	if err != nil || !p.valid(c.Kind) || p.Recreated && EntryLevel(e.Data) < KafkaLevel || p.Span != nil && EntryLevel(e.Data) < CompactionLevel {
		r.Code = Malformed
		return
	}
	if c.Kind == KindPublish {
		r.Count = p.records()
	}
	r.UID, r.Partition = p.UID, p.Partition
	t, ok := b.topics[p.UID]
	if !ok {
		r.Code = NoTopic
		return
	}
	if p.Partition >= t.partitions {
		r.Code = OutOfRange
		return
	}
	key := producerKey{p.Producer, stream(p.UID, p.Partition)}
	switch c.Kind {
	case KindPublish:
		if p.Span.isCopy() {
			b.replace(e, c, &p, r)
		} else if id, ok := p.kafkaProducer(); ok {
			b.publishOnce(e, c, &p, id, r)
		} else {
			b.publish(e, c, &p, t, r)
		}
	case KindProducer:
		r.Offset, r.Expected = b.producers.begin(key, b.elapsed, b.dedupIDs)
	case KindLookup:
		r.Offset, r.Duplicate = b.ids.lookup(p.ID)
		r.ByID = r.Duplicate
	case KindSkip:
		v := b.producers.check(key, p.Epoch, p.Seq, 1)
		r.Code, r.Expected = v.code, v.expected
		if m := p.Restored; m != nil && r.Code == OK {
			r.Offset = m.Offset
			if !v.known {
				r.Code, r.Expected = b.begin(key.stream, m.Offset)
			}
		}
		if r.Code == OK && !v.known {
			b.producers.add(key, p.Seq, elsewhere, 1, b.elapsed, b.dedupIDs)
		}
	}
}

// publish checks the sequence number and the id of a batch, and assigns an offset to the batch. It
// does not check that a duplicate has the same content as the original; that is done later, with
// Result.Content.
func (b *Broker) publish(e *Entry, c *Command, p *Publish, t topicState, r *Result) {
	now := b.elapsed
	key := producerKey{p.Producer, stream(p.UID, p.Partition)}
	numbers := max(r.Count, 1) // a span without a batch uses one sequence number
	var v seqVerdict           // the zero value means that the message is new
	if p.HasProducer {
		v = b.producers.check(key, p.Epoch, p.Seq, numbers)
	}
	var first uint64 // offset of the message with this id
	known := false
	if p.HasID {
		first, known = b.ids.lookup(p.ID)
	}
	window := min(t.dedupWindowUS, maxWindowUS)
	if p.Restored != nil {
		window -= min(window, c.Stamp.TS-min(c.Stamp.TS, p.Restored.TS))
	}
	remember := p.HasID && window > 0
	switch {
	case v.known:
		b.producers.touch(b.producers.known[key], now)
		r.Duplicate = true
		r.ByID = known
		r.Offset = first
		if !known {
			r.Offset, r.NoOffset = v.offset, !v.located
		}
		return
	case p.Partitions != 0 && p.Partitions != t.partitions && planted.Bug != planted.PartitionsIgnored:
		r.Code = Repartitioned
		return
	case v.code != OK:
		r.Code, r.Expected = v.code, v.expected
		return
	case p.Restored != nil:
		if !b.accept(e, key.stream, p, c.Stamp.TS, r) {
			if r.Duplicate && p.HasProducer {
				b.producers.add(key, p.Seq, r.Offset, numbers, now, b.dedupIDs)
			}
			return
		}
		// A restored message is stored even if an earlier message has the same id. The original
		// cluster stored both, so the id must have been reused after its dedup window.
		remember = remember && !known && b.ids.makeRoom(now, b.dedupIDs)
	case known:
		r.Duplicate = true
		r.ByID = true
		r.Offset = first
		if p.HasProducer {
			b.producers.add(key, p.Seq, r.Offset, numbers, now, b.dedupIDs)
		}
		return
	case remember && !b.ids.makeRoom(now, b.dedupIDs):
		r.Code = Busy
		return
	}
	b.store(e, c, p, r)
	if remember {
		b.ids.insert(idSlot{p.ID, r.Offset, now + window}, b.dedupIDs)
	}
	if p.HasProducer {
		b.producers.add(key, p.Seq, r.Offset, numbers, now, b.dedupIDs)
	}
}

// store appends a batch to its partition, and sets r.Offset.
func (b *Broker) store(e *Entry, c *Command, p *Publish, r *Result) {
	part := b.partition(stream(p.UID, p.Partition))
	if p.Restored == nil {
		part.restored = 0
	}
	from, offsets := part.Next, p.offsets()
	r.Offset = from
	if p.Span != nil {
		r.Offset = p.Restored.Offset
		part.spanned(p.Span.next())
	}
	if part.First == part.Next {
		part.Oldest = r.Stamp.TS
	}
	part.Next += uint64(offsets)
	part.Bytes += uint64(c.Len)
	b.bytes += uint64(c.Len)
	b.stored += uint64(r.Count)
	if r.Count > 0 {
		if own, stamp := p.Batch.MaxTimestamp(), int64(r.TS/1000); own > stamp && !beforeVersion9(e) {
			part.aheadMS = max(part.aheadMS, uint64(own-stamp))
		}
	}
	b.touch(part)
	b.hot.add(e, c, &part.Stream, from, offsets, r.TS)
}

// begin drops a partition's messages and makes it continue at offset. This is needed to restore a
// backup that lacks messages because they expired while it was being made; the gaps of key
// compaction are restored as spans. begin refuses if the partition is already past offset, or if it
// has messages that did not come from a backup. It then returns NotNext and the partition's next
// offset.
func (b *Broker) begin(s Stream, offset uint64) (code Code, next uint64) {
	p := b.partition(s)
	if offset > p.Next && offset <= maxRestoredOffset && (p.Next == 0 || p.restored != 0) {
		b.remove(p.Bytes)
		p.advance(Extent{First: offset, Next: offset})
		b.touch(p)
	}
	if p.Next != offset {
		return NotNext, p.Next
	}
	return OK, 0
}

// accept prepares a partition for a message or a span that is restored from a backup. It returns false
// if the partition already has its first offset, or if the message is out of order. now is the
// command's timestamp. The restored message must be older than now, so that later messages get
// higher timestamps.
func (b *Broker) accept(e *Entry, s Stream, pub *Publish, now uint64, r *Result) bool {
	m, from := pub.Restored, pub.Restored.Offset
	if pub.Span != nil {
		from = pub.Span.From
	}
	start, next := b.Offsets(s)
	empty, restored := next == 0, uint64(0)
	if !empty {
		restored = b.partition(s).restored
	}
	// The message may have the same timestamp as the previous restored one, because all messages of
	// one batch share their timestamp.
	earliest := max(restored, 1)
	if beforeVersion9(e) {
		earliest = restored + 1
	}
	switch {
	case from >= start && from < next && (pub.Span == nil || pub.Span.next() <= next):
		r.Duplicate, r.Offset = true, m.Offset
		r.NoOffset = r.Count == 0 // there is no message to compare
		return false
	case !empty && (restored == 0 || from != next), m.TS < earliest, m.TS >= now, from > maxRestoredOffset:
		r.Code, r.Expected = NotNext, next
		return false
	}
	p := b.partition(s)
	if empty {
		p.First, p.Next = from, from
	}
	p.restored, r.Stamp = m.TS, m.Stamp
	return true
}

// partition returns the partition of a stream, and creates it if it does not exist.
func (b *Broker) partition(s Stream) *partition {
	if b.recent != nil && b.recent.Stream == s {
		return b.recent // consecutive messages often have the same partition
	}
	p := b.partitions[s]
	if p == nil {
		p = &partition{Stream: s}
		b.partitions[s] = p
	}
	b.recent = p
	return p
}

// touch records that a partition has changed.
func (b *Broker) touch(p *partition) {
	if !p.dirty {
		p.dirty = true
		b.dirty = append(b.dirty, p)
	}
	if p.round != b.round {
		p.round = b.round
		b.touched = append(b.touched, p.Stream)
	}
}

// takeTouched returns the partitions that have changed since the last call. The first call after a
// restart returns all partitions.
func (b *Broker) takeTouched() []Stream {
	touched := b.touched
	b.touched = nil
	b.round++
	return touched
}

func (b *Broker) configure(_ *Entry, c *Command, r *Result) {
	var f configure
	if !c.read(&f, r) {
		return
	}
	r.UID = f.UID
	r.Offset = f.Generation
	r.Count = f.Partitions
	if f.Catalogue < b.catalogueIndex && planted.Bug != planted.OlderCatalogue {
		r.Code = Conflict // the settings are stale: the topic may have been deleted since
		return
	}
	b.catalogueIndex = max(b.catalogueIndex, f.Catalogue)
	if t, ok := b.topics[f.UID]; ok && t.generation >= f.Generation {
		return
	}
	t := topicState{uid: f.UID, partitions: f.Partitions, generation: f.Generation, dedupWindowUS: f.DedupWindowUS}
	b.topics[f.UID] = t
	b.changed = append(b.changed, t)
	r.Effect = Configured
}

func (b *Broker) drop(_ *Entry, c *Command, r *Result) {
	var f drop
	if !c.read(&f, r) {
		return
	}
	uid := f.UID
	r.UID = uid
	b.catalogueIndex = max(b.catalogueIndex, f.Catalogue)
	t, ok := b.topics[uid]
	if !ok {
		return
	}
	if b.level >= LayoutLevel {
		b.drops.add(f)
	}
	for p := range t.partitions {
		if part := b.partitions[stream(uid, p)]; part != nil {
			b.hot.forget(part)
			b.remove(part.Bytes)
			delete(b.partitions, part.Stream)
		}
	}
	b.recent = nil
	delete(b.topics, uid)
	b.changed = append(b.changed, topicState{uid: uid, deleted: true})
	r.Effect = Deleted
}

func (b *Broker) gone(uid uint64) bool {
	_, ok := b.topics[uid]
	return !ok
}

// Generation returns the generation of the topic's settings in this shard. The second result is
// false if the shard does not have the topic.
func (b *Broker) Generation(uid uint64) (uint64, bool) {
	t, ok := b.topics[uid]
	return t.generation, ok
}

// DedupIDs returns how many message ids the shard may remember, and how many it remembers now.
func (b *Broker) DedupIDs() (limit, remembered uint64) { return b.dedupIDs, b.ids.count }

// Offsets returns the first and the next offset of a stream. Both are 0 if the stream never had
// messages.
func (b *Broker) Offsets(s Stream) (first, next uint64) {
	e := b.Extent(s)
	return e.First, e.Next
}

// EarliestStamp helps to search a partition for records whose client timestamp is ms or later. It
// returns the leader's timestamp at which the search should start: batches that the leader stamped
// earlier contain no such record. ms is in milliseconds, and the result is in microseconds.
func (b *Broker) EarliestStamp(s Stream, ms uint64) uint64 {
	if p := b.partitions[s]; p != nil {
		ms -= min(ms, p.aheadMS)
	}
	return min(ms, maxStampTS/1000) * 1000
}
