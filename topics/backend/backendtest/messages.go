package backendtest

import (
	"context"
	"sort"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// Publish implements backend.Publisher.
func (f *Fake) Publish(p *backend.Publish) {
	f.mu.Lock()
	if f.hold {
		f.held = append(f.held, p)
		f.heldMore.Broadcast()
		f.mu.Unlock()
		return
	}
	f.mu.Unlock()
	f.carryOut(p)
}

func (f *Fake) carryOut(p *backend.Publish) {
	f.mu.Lock()
	r, stored, err := f.publishLocked(p)
	f.mu.Unlock()
	p.Done.Complete(r, err)
	if stored {
		f.notify(topics.Stream{UID: p.UID, Partition: p.Partition})
	}
}

func (f *Fake) publishLocked(p *backend.Publish) (r wire.Receipt, stored bool, err error) {
	s := topics.Stream{UID: p.UID, Partition: p.Partition}
	part := f.parts[s]
	if part == nil {
		return r, false, backend.ErrTopicGone
	}
	if t := f.topics[p.Topic]; p.Partitions != 0 && t != nil && p.Partitions != t.Partitions && (p.Producer == "" || p.Seq > uint64(len(part.producers[p.Producer].receipts))) {
		return r, false, backend.ErrPartitions
	}
	byID, known := part.ids[p.ID]
	of := part.producers[p.Producer]
	if p.Producer != "" {
		switch next := uint64(len(of.receipts)) + 1; {
		case of.epoch == 0 && next == 1 && (p.Epoch != 0 || p.Seq != 1):
			return r, false, wire.NoProducerError(p.Producer)
		case of.epoch != p.Epoch:
			return r, false, wire.FencedError(p.Producer)
		case p.Seq > next || p.Seq <= of.before:
			return r, false, wire.GapError(p.Seq, next)
		case p.Seq < next && !known:
			r := of.receipts[p.Seq-1]
			if !f.holds(part, r.Offset, p.Batch) {
				return r, false, wire.ReusedSeqError(p.Producer, p.Seq, f.place(p), r.Offset)
			}
			r.Duplicate, r.Synced = true, 3
			return r, false, nil
		case p.Seq == next && known: // as in topics.Broker, a duplicate id still uses up the sequence number
			of.receipts = append(of.receipts, byID)
			part.producers[p.Producer] = of
		}
	}
	if known {
		if !f.holds(part, byID.Offset, p.Batch) {
			return r, false, wire.ReusedIDError(p.ID, f.place(p), byID.Offset)
		}
		byID.Duplicate, byID.Synced = true, 3
		return byID, false, nil
	}
	r = f.storeLocked(s, p.Batch, f.now+1)
	part.batches[len(part.batches)-1].ClientTime = p.ClientTime
	if p.ID != "" {
		part.ids[p.ID] = r
	}
	if p.Producer != "" {
		of.receipts = append(of.receipts, r)
		part.producers[p.Producer] = of
	}
	return r, true, nil
}

// BeginEpoch implements backend.Publisher.
func (f *Fake) BeginEpoch(_ context.Context, s topics.Stream, producer string, _ time.Duration) (epoch, next uint64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	part := f.parts[s]
	if part == nil {
		return 0, 0, backend.ErrTopicGone
	}
	of := part.producers[producer]
	f.epochs++
	of.epoch, of.before = f.epochs, uint64(len(of.receipts))
	part.producers[producer] = of
	return of.epoch, of.before + 1, nil
}

// holds reports whether the batch at an offset of p has the same content as b, or was removed.
func (f *Fake) holds(p *partition, offset uint64, b []byte) bool {
	i := sort.Search(len(p.batches), func(i int) bool { return p.batches[i].Base >= offset })
	return i == len(p.batches) || p.batches[i].Base != offset || batch.ContentHash(p.batches[i].Batch, f.Max) == batch.ContentHash(b, f.Max)
}

// place returns the topic and partition of a publish, in the form used in replies.
func (f *Fake) place(p *backend.Publish) wire.TopicSelector {
	if f.topics[p.Topic].Partitions == 1 {
		return wire.TopicSelector{Name: p.Topic, Partition: wire.AnyPartition}
	}
	return wire.TopicSelector{Name: p.Topic, Partition: int(p.Partition)}
}

func (f *Fake) storeLocked(s topics.Stream, b []byte, ts uint64) wire.Receipt {
	part, group := f.parts[s], f.Group(s)
	if f.unannounced == 0 {
		f.announced = f.now
	}
	f.unannounced++
	f.now++
	f.index[group]++
	f.last[group] = ts
	count := batch.Batch(b).Offsets()
	r := wire.Receipt{Partition: int(s.Partition), Ack: wire.Ack{
		Offset: part.next, Stamp: wire.Stamp{TS: ts, Lamport: f.now - Start}, Term: 1, Index: f.index[group], Synced: 2, Replicas: 3,
	}}
	stored := topics.StoredBatch{Stamp: r.Stamp, Batch: b}
	stored.StreamRecord = topics.StreamRecord{Base: r.Offset, Count: uint32(count), Term: r.Term, Index: r.Index}
	part.batches = append(part.batches, stored)
	part.next += uint64(count)
	return r
}

// Barrier implements backend.Reader.
func (f *Fake) Barrier(ctx context.Context, consistency wire.Consistency, indexes []backend.MinIndex) (uint64, error) {
	f.mu.Lock()
	check, now := f.barrier, f.now
	f.mu.Unlock()
	if check != nil {
		if err := check(ctx, consistency, indexes); err != nil {
			return 0, err
		}
	}
	return now, ctx.Err()
}

// Bounds implements backend.Reader.
func (f *Fake) Bounds(s topics.Stream) (first, next uint64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.parts[s]
	if p == nil {
		return 0, 0, backend.ErrTopicGone
	}
	return p.first, p.next, nil
}

// Extent implements backend.Reader.
func (f *Fake) Extent(s topics.Stream) (topics.Extent, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.parts[s]
	if p == nil {
		return topics.Extent{}, backend.ErrTopicGone
	}
	return p.extent(), nil
}

func (p *partition) extent() topics.Extent {
	e := topics.Extent{First: p.first, Next: p.next}
	for i := range p.batches {
		e.Bytes += uint64(len(p.batches[i].Batch))
	}
	if len(p.batches) > 0 {
		e.Oldest = p.batches[0].TS
	}
	return e
}

// Seek implements backend.Reader.
func (f *Fake) Seek(s topics.Stream, ts uint64) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.parts[s]
	if p == nil {
		return 0, backend.ErrTopicGone
	}
	for _, b := range p.batches {
		if b.TS >= ts {
			return max(b.Base, p.first), nil
		}
	}
	return p.next, nil
}

// Read implements backend.Reader.
func (f *Fake) Read(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.parts[s]
	if p == nil {
		return nil, backend.ErrTopicGone
	}
	if max(from, p.first) < p.lostEnd {
		return nil, topics.ErrNotStored
	}
	i := sort.Search(len(p.batches), func(i int) bool {
		return p.batches[i].Base+uint64(p.batches[i].Count) > from
	})
	var out []topics.StoredBatch
	for size := 0; i < len(p.batches); i++ {
		if size += len(p.batches[i].Batch); len(out) > 0 && size > maxBytes {
			break
		}
		out = append(out, p.batches[i])
	}
	return out, nil
}

// ReadBack implements backend.Reader.
func (f *Fake) ReadBack(s topics.Stream, until uint64, maxBytes int) ([]topics.StoredBatch, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.parts[s]
	if p == nil {
		return nil, backend.ErrTopicGone
	}
	i := sort.Search(len(p.batches), func(i int) bool { return p.batches[i].Base >= until })
	if i == 0 && p.first < min(until, p.lostEnd) {
		return nil, topics.ErrNotStored
	}
	var out []topics.StoredBatch
	for size := 0; i > 0; i-- {
		if size += len(p.batches[i-1].Batch); len(out) > 0 && size > maxBytes {
			break
		}
		out = append(out, p.batches[i-1])
	}
	return out, nil
}
