package topics

import (
	"encoding/binary"
	"slices"
)

// sender has the fields of a command by which Apply recognises duplicates.
type sender struct {
	kind        Kind
	hasID       bool
	hasProducer bool
	id          Hash
	producerEpoch
	seq uint64
}

type producerID struct {
	name  Hash
	kafka bool
}

type producerEpoch struct {
	producerID
	epoch uint64
}

func senderOf(kind Kind, p *Publish) *sender {
	s := sender{kind: kind, hasID: p.HasID, id: p.ID, hasProducer: p.HasProducer, seq: p.Seq}
	s.name, s.epoch = p.Producer, p.Epoch
	if kind == KindPublish {
		if id, ok := p.kafkaProducer(); ok {
			binary.BigEndian.PutUint64(s.name[:], uint64(id.ID))
			s.hasProducer, s.kafka, s.epoch, s.seq = true, true, uint64(id.Epoch), uint64(id.Sequence)
		}
	}
	if !s.hasID && !s.hasProducer {
		return nil
	}
	return &s
}

// admission repeats the decisions of Broker.Apply for the commands of a gap (see Reindexer), as far
// as that is possible without the state from before the gap. It follows the ids and the sequence
// numbers of the commands and of the messages that precede them. Where these do not show that a
// publish was rejected, it admits the publish, so the caller must check the number of messages.
type admission struct {
	partition *lostPartition
	gap       gap
	commands  []*logged

	done   int // the number of commands that were followed; the maps are nil before the first
	ids    map[Hash]bool
	next   map[producerEpoch]uint64 // the next sequence number
	lowest map[producerID]uint64    // the lowest epoch that is not fenced
	fenced map[*logged]bool
}

// precedingBytes is how much of the messages before a gap is searched for ids and producers.
const precedingBytes = 4 << 20

// admit returns those of the publishes in list that were stored, at offsets of "from" or above.
// list is a part of a.commands that follows the part of the previous call.
func (a *admission) admit(list []*logged, from uint64) (admitted []*logged) {
	if a.ids == nil {
		a.begin()
	}
	for _, l := range list {
		for ; a.commands[a.done] != l; a.done++ {
			a.follow(a.commands[a.done], true)
		}
		a.done++
		if at, known := a.partition.offsetOfID(l); a.follow(l, !known || at >= from) {
			admitted = append(admitted, l)
		}
	}
	return admitted
}

func (a *admission) begin() {
	a.ids, a.fenced = map[Hash]bool{}, map[*logged]bool{}
	a.next, a.lowest = map[producerEpoch]uint64{}, map[producerID]uint64{}
	// Only a Producer command raises the epoch of a named producer. So a command with a lower epoch
	// than a later one was fenced, unless there is such a command between them.
	later := map[producerID]uint64{}
	for _, l := range slices.Backward(a.commands) {
		s := l.sender
		if s == nil || !s.hasProducer {
			continue
		}
		if s.kind == KindProducer {
			delete(later, s.producerID)
			continue
		}
		if !s.kafka {
			a.fenced[l] = s.epoch < later[s.producerID]
			later[s.producerID] = max(later[s.producerID], s.epoch)
		}
		// Without earlier messages of a producer, its lowest number was the first to be stored.
		if next, ok := a.next[s.producerEpoch]; !ok || s.seq < next {
			a.next[s.producerEpoch] = s.seq
		}
	}
	for _, l := range a.partition.reader.preceding(a.partition.Stream, a.gap.from) {
		a.follow(&l, true)
	}
}

// preceding returns the last publishes before an offset, oldest first, as far as they can be read.
func (r *Reader) preceding(s Stream, offset uint64) (list []logged) {
	r.log.Pin()
	defer r.log.Unpin()
	var found []Located
	for bytes := 0; bytes < precedingBytes; {
		part, _, err := r.scanBack(s, offset, precedingBytes/64)
		if err != nil || len(part) == 0 || part[0].Stream != s { // copies have no ids or producers
			break
		}
		for _, l := range part {
			found, offset, bytes = append(found, l), l.Base, bytes+int(l.Len)
		}
	}
	slices.Reverse(found)
	err := r.each(found, func(_ Located, commands []byte) error {
		for len(commands) > 0 {
			stored, rest, err := nextStored(commands)
			if err != nil {
				return err
			}
			list = append(list, logged{stored: true, count: stored.offsets(), sender: senderOf(KindPublish, &stored.Publish)})
			commands = rest
		}
		return nil
	})
	if err != nil {
		return nil // the older ones alone would give outdated sequence numbers
	}
	return list
}

// offsetOfID returns the offset of the last stored message with the id of a publish, if the shard
// still remembers it.
func (p *lostPartition) offsetOfID(l *logged) (uint64, bool) {
	if l.sender == nil || !l.sender.hasID {
		return 0, false
	}
	p.reader.mu.Lock()
	defer p.reader.mu.Unlock()
	return p.reader.broker.ids.lookup(l.sender.id)
}

// follow applies a command, and reports whether it stores messages. possible is false if it is
// known not to.
func (a *admission) follow(l *logged, possible bool) bool {
	s := l.sender
	if s == nil {
		return l.stored || !l.stale
	}
	if s.kind == KindProducer {
		if lowest, ok := a.lowest[s.producerID]; ok {
			a.lowest[s.producerID] = lowest + 1
		}
		return false
	}
	inOrder := !s.hasProducer || !a.fenced[l] && s.epoch >= a.lowest[s.producerID] && s.seq == a.next[s.producerEpoch]
	if !l.stored && (l.stale || !inOrder) {
		return false
	}
	if s.hasProducer { // a Skip and a message with a known id use up their numbers too
		a.lowest[s.producerID], a.next[s.producerEpoch] = s.epoch, s.seq+uint64(max(l.count, 1))
	}
	stores := l.stored || l.count > 0 && possible && !(s.hasID && a.ids[s.id])
	if stores && s.hasID {
		a.ids[s.id] = true
	}
	return stores
}
