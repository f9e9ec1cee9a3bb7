package client

import (
	"fmt"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// fakeProducer is what the fake cluster knows about one producer in one partition.
type fakeProducer struct {
	epoch, before uint64
	receipts      []wire.Receipt // by sequence number, starting with number 1
}

func (c *fakeCluster) appendLocked(t wire.TopicSelector, q *wire.Request) wire.Receipt {
	if c.topics[t.Name] == nil {
		c.createLocked(t.Name)
	}
	all := c.topics[t.Name]
	p := all[max(t.Partition, 0)]
	m := wire.Message{Topic: t.Name, Partition: max(t.Partition, 0), Partitioned: len(all) > 1, Offset: uint64(len(p.messages)), Key: q.Key, ID: q.ID,
		Headers: q.Headers, Value: q.Payload}
	m = m.Clone()
	m.TS = uint64(c.age + 1000 + len(p.messages))
	p.messages = append(p.messages, m)
	c.grown.Broadcast()
	return wire.Receipt{Topic: m.Topic, Partition: m.Partition, Partitioned: m.Partitioned, Ack: wire.Ack{Offset: m.Offset, Stamp: wire.Stamp{TS: m.TS}, Synced: 2, Replicas: 3}}
}

// apply processes a PUBN.
func (c *fakeCluster) apply(q *wire.Request) (wire.Receipt, *wire.Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.findLocked(q); err != nil {
		return wire.Receipt{}, err
	}
	all := c.topics[q.Topic.Name]
	if q.Topic.Partition >= len(all) {
		return wire.Receipt{}, wire.Errorf(wire.Range, "topic has %d partitions", len(all))
	}
	if q.Producer != "" && len(all) > 1 && q.Topic.Partition == wire.AnyPartition && q.Partitions == 0 {
		return wire.Receipt{}, wire.Errorf(wire.Syntax, "p= needs topic/partition")
	}
	of := c.producer(q.Producer, q.Topic)
	last := uint64(len(of.receipts))
	switch {
	case q.Producer != "" && of.epoch == q.Epoch && q.Seq > of.before && q.Seq <= last:
		return c.againLocked(of.receipts[q.Seq-1], q)
	case q.Partitions != 0 && int(q.Partitions) != len(all) && int(q.Partitions) != all[max(q.Topic.Partition, 0)].of:
		return wire.Receipt{}, wire.PartitionsError(q.Topic.Name, uint32(len(all)))
	case q.Producer == "":
	case of.epoch == 0 && last == 0 && (q.Epoch != 0 || q.Seq != 1):
		return wire.Receipt{}, wire.NoProducerError(q.Producer)
	case of.epoch != q.Epoch:
		return wire.Receipt{}, wire.FencedError(q.Producer)
	case q.Seq != last+1:
		return wire.Receipt{}, wire.GapError(q.Seq, last+1)
	}
	r, known := c.ids[string(q.ID)]
	var refused *wire.Error
	if known {
		r, refused = c.againLocked(r, q)
	} else {
		r = c.appendLocked(q.Topic, q)
	}
	if q.Producer != "" {
		of.receipts = append(of.receipts, r)
	}
	if q.ID != nil && !known && !c.forgets {
		c.ids[string(q.ID)] = r
	}
	return r, refused
}

// findLocked makes sure that the topic of a PUBN or PRODUCER request exists, and creates it if
// necessary. If the request names the uid of a deleted topic, it returns an error instead.
func (c *fakeCluster) findLocked(q *wire.Request) *wire.Error {
	there := c.topics[q.Topic.Name] != nil
	if len(q.UIDs) > 0 && (!there || q.UIDs[0] != c.uids[q.Topic.Name]) {
		return wire.Errorf(wire.NoTopic, "topic %s was deleted", q.Topic.Name)
	}
	if !there {
		c.createLocked(q.Topic.Name)
	}
	return nil
}

// begin answers PRODUCER.
func (c *fakeCluster) begin(q *wire.Request) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.findLocked(q); err != nil {
		return wire.AppendError(nil, err)
	}
	c.epochs++
	of := c.producer(q.Producer, q.Topic)
	of.epoch, of.before = c.epochs, uint64(len(of.receipts))
	return wire.AppendEpoch(nil, &wire.Epoch{Topic: q.Topic.Name, Partition: max(q.Topic.Partition, 0), Epoch: of.epoch, Next: of.before + 1,
		UID: c.uids[q.Topic.Name], Partitions: len(c.topics[q.Topic.Name])})
}

func (c *fakeCluster) producer(name string, t wire.TopicSelector) *fakeProducer {
	key := fmt.Sprintf("%s %s/%d of %d", name, t.Name, max(t.Partition, 0), c.uids[t.Name])
	if c.producers[key] == nil {
		c.producers[key] = &fakeProducer{}
	}
	return c.producers[key]
}

// grow adds partitions to a topic. To imitate shards that apply the change at different times,
// partition i learns of the new partition count only after the time i*step.
func (c *fakeCluster) grow(name string, partitions int, step time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.topics[name]) < partitions {
		c.topics[name] = append(c.topics[name], &fakePartition{of: partitions})
	}
	for i, p := range c.topics[name] {
		if step == 0 {
			p.of = partitions
			continue
		}
		time.AfterFunc(time.Duration(i)*step, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			p.of = max(p.of, partitions)
		})
	}
}

// againLocked answers a message whose id or sequence number was used before. r is the receipt of
// the stored message.
func (c *fakeCluster) againLocked(r wire.Receipt, q *wire.Request) (wire.Receipt, *wire.Error) {
	c.dups++
	r.Duplicate = true
	if all := c.topics[r.Topic]; string(all[r.Partition].messages[r.Offset].Value) != string(q.Payload) {
		return r, wire.ReusedIDError(string(q.ID), q.Topic, r.Offset)
	}
	return r, nil
}
