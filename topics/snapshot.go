package topics

import (
	"bytes"
	"errors"
	"io"
	"sync"
)

// A replica that installs a snapshot still has its previous state. The functions in this file
// restore the snapshot without holding two copies of the parts that take the most memory.

// InSnapshot reports whether the record of a checkpoint with this key is sent to other replicas.
// The positions of batches in a node's log are not.
func InSnapshot(key []byte) bool { return len(key) > 0 && key[0] != stateItem }

// StagedBroker is a shard's snapshot without its ids and producers, which are checked but not
// loaded yet. It must not apply entries before Complete has returned.
type StagedBroker struct {
	*Broker
	remembered int // number of ids
}

// StageBroker reads the records of a snapshot, as Broker.Restore does.
func StageBroker(next func() (key, value []byte, err error)) (*StagedBroker, error) {
	s := &StagedBroker{Broker: NewBroker()}
	return s, s.restore(next, s)
}

func (s *StagedBroker) restoreRecord(r *restoring) {
	switch r.kind {
	case stateID:
		var id idSlot
		if r.read(&id) && !s.ids.forgotten(&id) {
			s.remembered++
		}
	case stateProducer, stateBatcher:
		r.read(new(producer))
	default:
		s.Broker.restoreRecord(r)
	}
}

// Complete reads the same records again, and loads the ids and producers.
func (s *StagedBroker) Complete(next func() (key, value []byte, err error)) error {
	s.ids.reserve(s.remembered, s.dedupIDs)
	for {
		key, value, err := next()
		if errors.Is(err, io.EOF) {
			s.producers.restoreOrder()
			s.batchers.restoreOrder()
			return nil
		}
		if err != nil {
			return err
		}
		r := restoring{key: coder{b: key, decoding: true}, value: coder{b: value, decoding: true}}
		if r.key.u8(&r.kind); r.kind != stateID && r.kind != stateProducer && r.kind != stateBatcher {
			continue
		}
		if s.Broker.restoreRecord(&r); !r.sound() {
			return malformed("a state record of kind %d", r.kind)
		}
	}
}

// ReleaseDedup frees the ids and producers of a state that is about to be replaced. Readers can
// still use it, but it must neither apply entries nor take a checkpoint.
func (b *Broker) ReleaseDedup() {
	b.ids.slots, b.ids.fresh = nil, nil
	b.producers, b.batchers = newProducerTable(stateProducer), newProducerTable(stateBatcher)
}

// Successor reads the records of a snapshot into a new Catalogue, which shares its unchanged topics
// with c. It holds mu whenever it accesses c.
func (c *Catalogue) Successor(next func() (key, value []byte, err error), mu sync.Locker) (*Catalogue, error) {
	s := &sharingCatalogue{Catalogue: NewCatalogue(), previous: c, mu: mu}
	err := s.restore(next, s)
	s.sortPending()
	return s.Catalogue, err
}

type sharingCatalogue struct {
	*Catalogue
	previous *Catalogue
	mu       sync.Locker
	encoded  coder
}

func (s *sharingCatalogue) restoreRecord(r *restoring) {
	key, value := r.key, r.value.b
	if s.Catalogue.restoreRecord(r); !r.sound() {
		return
	}
	var uid uint64
	key.key64(&uid)
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := s.previous.byUID[uid]; old != nil {
		s.encoded.b = s.encoded.b[:0]
		if old.value(&s.encoded); bytes.Equal(s.encoded.b, value) {
			s.insert(old)
		}
	}
}
