package topics

import "fmt"

// The checks in this file compare a replica's state with the data of a transfer, and return an
// error if that data cannot have followed the state. They rely on numbers that never fall within
// one history. So they never fail for a replica that is merely behind, but unlike a lineage, they
// can miss a fork. They work at every feature level.

// CheckBatches checks batches that another replica has sent.
func (b *Broker) CheckBatches(batches []StreamRecord) error {
	for _, r := range batches {
		p := b.partitions[r.Stream]
		conflict := r.Term < b.term || p != nil && r.Base < p.Next
		if r.Index <= b.applied {
			conflict = r.Term > b.term || r.TS > b.last.TS || p != nil && r.Next() > p.Next
		}
		if conflict {
			return fmt.Errorf("it has another message at offset %d of partition %d of the topic with uid %d", r.Base, r.Partition, r.UID)
		}
	}
	return nil
}

// CheckSuccessor checks a snapshot that ends after b's last applied entry. self is the raft id of
// b's replica.
func (b *Broker) CheckSuccessor(later *Broker, self uint64) error {
	if later.catalogueIndex < b.catalogueIndex {
		return fmt.Errorf("it lacks entry %d of the catalogue", b.catalogueIndex)
	}
	for s, p := range b.partitions {
		if q := later.partitions[s]; !later.gone(s.UID) && p.Next > 0 && (q == nil || q.Next < p.Next) {
			return fmt.Errorf("it lacks offset %d of partition %d of the topic with uid %d", p.Next-1, s.Partition, s.UID)
		}
	}
	return b.checkSuccessor(&later.machine, self)
}

// CheckSuccessor checks a snapshot; see Broker.CheckSuccessor.
func (c *Catalogue) CheckSuccessor(later *Catalogue, self uint64) error {
	if later.nextUID < c.nextUID {
		return fmt.Errorf("it lacks the topic with uid %d", c.nextUID-1)
	}
	for uid, t := range later.byUID {
		own := c.byUID[uid]
		if uid < c.nextUID && (own == nil || own.created != t.created || own.generation > t.generation || own.deleted && !t.deleted) {
			return fmt.Errorf("it has another version of the topic with uid %d", uid)
		}
	}
	return c.checkSuccessor(&later.machine, self)
}

func (m *machine) checkSuccessor(later *machine, self uint64) error {
	if later.term < m.term || later.last.TS < m.last.TS || later.level < m.level {
		return fmt.Errorf("its entry %d is older than entry %d", later.applied, m.applied)
	}
	// The sessions of other replicas may have been dropped since.
	if own := m.sessions[self]; own != nil {
		if next, current := later.NextSequence(own.ForwardingSession); current && next < own.next {
			return fmt.Errorf("it lacks request %d of this node", own.next-1)
		}
	}
	return nil
}
