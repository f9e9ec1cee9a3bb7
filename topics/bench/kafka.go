package bench

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/batch"
)

const (
	produceVersion = 8
	produceTimeout = 30 * time.Second
	// The limits of a fetch.
	fetchBytes     = 4 << 20
	partitionBytes = 1 << 20
	fetchWait      = 500 * time.Millisecond
)

// kafkaClient uses Kafka's protocol.
type kafkaClient struct {
	*run
	leaders map[string][]int // by a node's address: the partitions that it leads, as indexes into run.partitions
}

type partitionKey struct {
	topic     string
	partition int32
}

func (k *kafkaClient) key(i int) partitionKey {
	return partitionKey{k.partitions[i].Topic, int32(k.partitions[i].Partition)}
}

// askOnce sends a request on a connection of its own.
func (k *kafkaClient) askOnce(address string, req kmsg.Request, resp kmsg.Response) error {
	c, err := k.dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.ask(req, resp)
}

// askAny sends a request to the first node that responds.
func (k *kafkaClient) askAny(req kmsg.Request, resp kmsg.Response) error {
	err := errors.New("there are no nodes")
	for i := 0; err != nil && i < len(k.KafkaAddresses); i++ {
		err = k.askOnce(k.KafkaAddresses[i], req, resp)
	}
	return err
}

func (k *kafkaClient) prepare() error {
	req := &kmsg.MetadataRequest{Version: 7}
	for _, name := range k.TopicNames() {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	var resp kmsg.MetadataResponse
	if err := k.askAny(req, &resp); err != nil {
		return err
	}
	brokers := map[int32]string{}
	for _, b := range resp.Brokers {
		brokers[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	addresses := map[partitionKey]string{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			addresses[partitionKey{*t.Topic, p.Partition}] = brokers[p.Leader]
		}
	}
	k.leaders = map[string][]int{}
	for i, p := range k.partitions {
		address := addresses[k.key(i)]
		if address == "" {
			return fmt.Errorf("%s/%d has no leader", p.Topic, p.Partition)
		}
		k.leaders[address] = append(k.leaders[address], i)
	}
	for address, partitions := range k.leaders {
		if err := k.confirm(address, partitions); err != nil {
			return err
		}
	}
	return nil
}

// confirm checks that the node at address considers itself the leader of the partitions. It asks
// the node for their latest offsets, a request that only the leader answers without an error.
func (k *kafkaClient) confirm(address string, partitions []int) error {
	req := &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1}
	for _, i := range partitions {
		latest := kmsg.ListOffsetsRequestTopicPartition{Partition: k.key(i).partition, Timestamp: -1}
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: k.key(i).topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{latest}})
	}
	var resp kmsg.ListOffsetsResponse
	if err := k.askOnce(address, req, &resp); err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := codeError(t.Topic, p.Partition, p.ErrorCode, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// kafkaPublisher is an idempotent producer with a connection to each leader.
type kafkaPublisher struct {
	*kafkaClient
	producerID int64
	lanes      []lane // by partition
	keys       *keys
	records    []batch.Record
	batch      batch.Batch
}

// lane is what a publisher needs to send batches to one partition: the connection to the
// partition's leader, and the next sequence number.
type lane struct {
	conn *conn
	// pendingc holds the unanswered batches of conn, and is shared by all lanes that use conn. Its
	// buffer is large enough that sending to it never blocks.
	pendingc chan span
	sequence int32
}

func (k *kafkaClient) publisher(_ int, acked func(span)) (sendFunc, error) {
	var id kmsg.InitProducerIDResponse
	if err := k.askAny(&kmsg.InitProducerIDRequest{Version: 1}, &id); err != nil {
		return nil, err
	}
	if id.ErrorCode != 0 {
		return nil, fmt.Errorf("get a producer id: Kafka error %d", id.ErrorCode)
	}
	p := &kafkaPublisher{kafkaClient: k, producerID: id.ProducerID, keys: k.newKeys(), lanes: make([]lane, len(k.partitions)), records: make([]batch.Record, k.Batch)}
	for address, partitions := range k.leaders {
		c, err := k.dial(address)
		if err != nil {
			return nil, err
		}
		l := lane{conn: c, pendingc: make(chan span, k.Inflight)}
		for _, i := range partitions {
			p.lanes[i] = l
		}
		k.start(func() error { return k.ackLoop(l, acked) })
	}
	return p.send, nil
}

func (p *kafkaPublisher) send(partition int, s span, payloads []byte) (err error) {
	records, now := p.records[:s.count], p.Clock.Now().UnixMilli()
	p.keys.begin()
	for i := range records {
		records[i].Key = p.keys.next(partition)
		records[i].Value = payloads[i*p.Size:][:p.Size]
		records[i].Timestamp = now
	}
	if p.batch, err = batch.Build(p.batch[:0], records); err != nil {
		return err
	}
	l, key := &p.lanes[partition], p.key(partition)
	p.batch.SetProducer(batch.Producer{ID: p.producerID, Sequence: l.sequence})
	l.sequence = (l.sequence + int32(s.count)) & math.MaxInt32
	l.pendingc <- s
	return l.conn.send(&kmsg.ProduceRequest{
		Version: produceVersion, Acks: -1, TimeoutMillis: int32(produceTimeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{Topic: key.topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: key.partition, Records: p.batch}}}},
	})
}

func (k *kafkaClient) ackLoop(l lane, acked func(span)) error {
	resp := kmsg.ProduceResponse{Version: produceVersion}
	for {
		var s span
		select {
		case s = <-l.pendingc:
		case <-k.ctx.Done():
			return nil
		}
		if err := l.conn.receive(&resp); err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return fmt.Errorf("%s sent an invalid response to a publish", l.conn.RemoteAddr())
		}
		p := &resp.Topics[0].Partitions[0]
		if err := codeError(resp.Topics[0].Topic, p.Partition, p.ErrorCode, p.ErrorMessage); err != nil {
			return fmt.Errorf("publish to %w", err)
		}
		acked(s)
	}
}

func (k *kafkaClient) read(m *meter) {
	for address, partitions := range k.leaders {
		k.start(func() error { return k.fetchLoop(address, partitions, m) })
	}
}

func (k *kafkaClient) follow(m *meter) error {
	k.read(m)
	return nil
}

// cursor is the next offset to fetch from a partition.
type cursor struct {
	offset      *int64 // points to the partition's FetchOffset in the fetch request
	first, next int64  // the partition's first and next offset when the measurement began
}

// fetchLoop reads the partitions of one leader, with one request at a time.
func (k *kafkaClient) fetchLoop(address string, partitions []int, m *meter) error {
	c, err := k.dial(address)
	if err != nil {
		return err
	}
	req, cursors := k.fetchRequest(partitions)
	received := receiver{run: k.run, meter: m}
	var resp kmsg.FetchResponse
	for len(cursors) > 0 {
		asked := k.Clock.Mono()
		if err := c.ask(req, &resp); err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := codeError(t.Topic, p.Partition, p.ErrorCode, nil); err != nil {
					return fmt.Errorf("read %w", err)
				}
				at, ok := cursors[partitionKey{t.Topic, p.Partition}]
				if !ok {
					return fmt.Errorf("%s sent an invalid response to a fetch", address)
				}
				if err := received.addBatches(p.RecordBatches, at.offset, asked); err != nil {
					return fmt.Errorf("read %s/%d: %w", t.Topic, p.Partition, err)
				}
				if k.Mode == Sub && *at.offset >= at.next {
					*at.offset = at.first
				}
			}
		}
		received.flush()
	}
	return nil
}

func (k *kafkaClient) fetchRequest(partitions []int) (*kmsg.FetchRequest, map[partitionKey]cursor) {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID = 11, -1
	req.MinBytes, req.MaxBytes = 1, fetchBytes
	req.MaxWaitMillis = int32(fetchWait.Milliseconds())
	cursors := map[partitionKey]cursor{}
	for _, i := range partitions {
		p := k.partitions[i]
		want := []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}
		want[0].Partition, want[0].PartitionMaxBytes = int32(p.Partition), partitionBytes
		switch {
		case k.Mode == EndToEnd:
			want[0].FetchOffset = int64(p.Next)
		case hasMessages(p):
			want[0].FetchOffset = int64(p.First)
		default:
			continue
		}
		req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: p.Topic, Partitions: want})
		cursors[k.key(i)] = cursor{offset: &want[0].FetchOffset, first: int64(p.First), next: int64(p.Next)}
	}
	return req, cursors
}

// addBatches verifies fetched batches, and counts their messages as received. It skips messages
// below *offset, and then moves *offset past the last message. asked is the time at which the fetch
// was sent.
func (c *receiver) addBatches(batches []byte, offset *int64, asked time.Duration) error {
	const prefixBytes = 12 // a batch begins with its first offset (8 bytes) and its length (4 bytes)
	for len(batches) >= prefixBytes {
		base, size := int64(binary.BigEndian.Uint64(batches)), prefixBytes+int(binary.BigEndian.Uint32(batches[8:]))
		if size > len(batches) {
			break // the protocol allows a truncated batch at the end
		}
		b := batch.Batch(batches[:size])
		batches = batches[size:]
		if !b.WholeWithGaps() || !b.Intact() {
			return fmt.Errorf("the batch at offset %d is corrupt", base)
		}
		end, hasGaps := base+int64(b.Offsets()), base > *offset || !b.Whole()
		if end <= *offset || hasGaps && c.Keys == 0 {
			return fmt.Errorf("expected offset %d, but got %d messages from offset %d; for a compacted topic, use --keys", *offset, b.Count(), base)
		}
		it, count := batch.Iterate(b, maxResponseBytes), 0
		for it.Next() {
			switch r := it.Record(); {
			case base+int64(r.OffsetDelta) < *offset:
			case c.Mode == EndToEnd:
				c.add(r.Value)
			default:
				c.bytes += len(r.Value)
				count++
			}
		}
		if it.Err() != nil {
			return it.Err()
		}
		if c.Mode == Sub {
			c.spans = append(c.spans, span{count: count, first: asked})
		}
		*offset = end
	}
	return nil
}
