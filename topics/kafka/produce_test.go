package kafka

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

func produceRequest(topic string, partition int32, b []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: b}}},
	}}
}

// produced reads the next produce response, and returns the result for its first partition.
func (c *client) produced() kmsg.ProduceResponseTopicPartition {
	c.t.Helper()
	return receive[*kmsg.ProduceResponse](c, 9).Topics[0].Partitions[0]
}

// end returns the next offset of a partition of "orders".
func (r *rig) end(partition uint32) uint64 {
	_, next, _ := r.Bounds(topics.Stream{UID: 1, Partition: partition})
	return next
}

func idempotent(id int64, sequence int32) batch.Batch {
	b := records(1, 1000)
	b.SetProducer(batch.Producer{ID: id, Sequence: sequence})
	return b
}

func TestProduceErrors(t *testing.T) {
	good := func() *kmsg.ProduceRequest { return produceRequest("orders", 0, records(1, 1000)) }
	with := func(change func(*kmsg.ProduceRequest)) *kmsg.ProduceRequest {
		req := good()
		change(req)
		return req
	}
	// flipped returns a request whose batch has some bits flipped in one byte. If valid is set, the
	// batch's checksum is recomputed afterwards; SetProducer is called only because it does that.
	flipped := func(at int, bits byte, valid bool) *kmsg.ProduceRequest {
		b := records(1, 1000)
		if b[at] ^= bits; valid {
			b.SetProducer(batch.Producer{ID: -1})
		}
		return produceRequest("orders", 0, b)
	}
	for name, x := range map[string]struct {
		req     *kmsg.ProduceRequest
		refusal error
		want    code
	}{
		"wrong checksum":    {flipped(66, 1, false), nil, 2},
		"wrong count":       {flipped(60, 2, true), nil, 87},
		"no batch":          {produceRequest("orders", 0, nil), nil, 87},
		"two batches":       {produceRequest("orders", 0, append(records(1, 1), records(1, 1)...)), nil, 87},
		"unknown topic":     {produceRequest("missing", 0, records(1, 1)), nil, 3},
		"unknown partition": {produceRequest("orders", 2, records(1, 1)), nil, 3},
		"partition -1":      {produceRequest("orders", -1, records(1, 1)), nil, 3},
		"deleted topic":     {good(), backend.ErrTopicGone, 3},
		"timeout":           {good(), wire.Errorf(wire.Timeout, "late"), 7},
		"large message":     {produceRequest("orders", 0, records(1<<20+1, 1)), nil, 10},
		"internal topic":    {produceRequest("__consumer_offsets", 0, records(1, 1)), nil, 17},
		"no quorum":         {good(), wire.Errorf(wire.NoQuorum, "alone"), 19},
		"acks=2":            {with(func(r *kmsg.ProduceRequest) { r.Acks = 2 }), nil, 21},
		"version 2":         {with(func(r *kmsg.ProduceRequest) { r.Version = 2 }), nil, 35},
		"transactional id":  {with(func(r *kmsg.ProduceRequest) { r.TransactionID = new("t") }), nil, 53},
		"gap":               {good(), wire.GapError(3, 1), 45},
		"old epoch":         {good(), wire.FencedError("p"), 47},
		"disk":              {good(), errors.New("broken"), 56},
		"magic 3":           {flipped(16, 1, true), nil, 2},
		"a tiny length":     {flipped(11, 0x38, true), nil, 2},
		"a long length":     {flipped(10, 1, true), nil, 87},
		"a wrong record":    {flipped(61, 2, true), nil, 87},
		"not gzip":          {flipped(22, 1, true), nil, 87},
		"not snappy":        {flipped(22, 2, true), nil, 87},
		"not lz4":           {flipped(22, 3, true), nil, 87},
		"not zstd":          {flipped(22, 4, true), nil, 87},
		"in a transaction":  {flipped(22, 0x10, true), nil, 53},
		"magic 1":           {flipped(16, 3, true), nil, 87},
		"control batch":     {flipped(22, 0x20, true), nil, 87},
	} {
		serve(t, func(r *rig) {
			r.set(func(s *nodeState) { s.refusal = x.refusal })
			got := ask[*kmsg.ProduceResponse](r.dial(), x.req).Topics[0].Partitions[0]
			r.equal(name+": code, offset, end, refused", []any{got.ErrorCode, got.BaseOffset, r.end(0), r.refused.Load()}, []any{x.want, -1, 0, 1})
		})
	}
}

func TestPartitionsOfAProduceRequestFailIndependently(t *testing.T) {
	serve(t, func(r *rig) {
		req := produceRequest("orders", 7, records(1, 1))
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: 1, Records: records(1, 1, 2)})
		got := ask[*kmsg.ProduceResponse](r.dial(), req).Topics[0].Partitions
		r.equal("codes", []code{got[0].ErrorCode, got[1].ErrorCode}, "[3 0]")
		r.equal("acknowledged", r.acknowledged.Load(), 2)
	})
}

func TestProduceWithoutAcks(t *testing.T) {
	serve(t, func(r *rig) {
		r.set(func(s *nodeState) { s.leader = 2 }) // another node is the leader, so the batch must be forwarded
		c, req := r.dial(), produceRequest("orders", 0, records(1, 1))
		req.Acks = 0
		c.send(req)
		c.received++
		c.alive()
		r.equal("end", r.end(0), 1)
		req.Topics[0].Topic = "missing"
		c.send(req)
		r.equal("closed after", c.closed(), "0s")
	})
}

func TestBatchIsBoundToTheTermOfItsLeader(t *testing.T) {
	serve(t, func(r *rig) {
		r.set(func(s *nodeState) { s.term = 7 })
		c, req := r.dial(), produceRequest("orders", 0, records(1, 1))
		req.Acks = 0
		c.send(req)
		c.received++
		c.alive()
		r.set(func(s *nodeState) { s.refusal = backend.ErrNotLeader })
		c.send(produceRequest("orders", 0, records(1, 1)))
		r.equal("a term that has ended", c.produced().ErrorCode, notLeaderOrFollower)
		r.equal("term and WhileLed, with acks=0 and with acks=all", r.state().limits, "[0 true 7 false]")
	})
}

func TestPipelinedRequestsAreAnsweredInOrder(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.Hold()
		c.send(produceRequest("orders", 0, records(1, 1)))
		c.send(produceRequest("orders", 1, records(1, 1)))
		c.send(produceRequest("missing", 0, records(1, 1)))
		c.send(listOffsetsRequest("orders", latest))
		r.WaitHeld(2)
		r.ReleaseOne(1)
		c.silent()
		r.Release()
		r.equal("codes", []code{c.produced().ErrorCode, c.produced().ErrorCode, c.produced().ErrorCode}, "[0 0 3]")
		r.equal("end", receive[*kmsg.ListOffsetsResponse](c, 6).Topics[0].Partitions[0].Offset, 1)
	})
}

// While a producer's first batch is unacknowledged, the server must set Follows on its second one.
// That flag makes a shard that does not know the producer refuse the second batch.
func TestSecondBatchCannotReplaceARefusedFirstOne(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.set(func(s *nodeState) { s.leader = 2 })
		c.send(produceRequest("orders", 0, idempotent(7, 0)))
		r.equal("at a follower", c.produced().ErrorCode, notLeaderOrFollower)
		r.set(func(s *nodeState) { s.leader, s.refusal = 1, wire.GapError(1, 0) })
		c.send(produceRequest("orders", 0, idempotent(7, 1)))
		c.produced()
		r.set(func(s *nodeState) { s.refusal = nil })
		for sequence := range int32(2) {
			c.send(produceRequest("orders", 0, idempotent(7, sequence)))
			c.produced()
		}
		r.equal("follows", r.state().follows, "[true false false]")
	})
}

func TestProducersThatWaitForMemoryAreNotRead(t *testing.T) {
	serve(t, func(r *rig) {
		r.Hold()
		var clients []*client
		for range testConnections {
			c := r.dial()
			c.send(produceRequest("orders", 0, records(1_000_000, 1)))
			clients = append(clients, c)
		}
		synctest.Wait()
		read := int64(0)
		for _, c := range clients {
			read += c.written.Load()
		}
		r.equal("megabytes in memory, with two budgets of 4 MiB", read, 8)
		r.Release()
		// The clients read concurrently, because the server closes the connection of a client that
		// does not read.
		var readers sync.WaitGroup
		for _, c := range clients {
			readers.Go(func() {
				_, err := c.readFrame()
				r.equal("error", err, nil)
			})
		}
		readers.Wait()
		r.equal("end", r.end(0), testConnections)
	})
}

func TestProducerIDs(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		a, b := ask[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{}), ask[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{})
		if a.ProducerID < 0 || b.ProducerID < 0 || a.ProducerID == b.ProducerID || a.ProducerEpoch != 0 {
			t.Errorf("%s and %s", show(a), show(b))
		}
		r.equal("an empty transactional id", ask[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{TransactionalID: new("")}).ErrorCode, invalidRequest)
		r.equal("transactional id", ask[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{TransactionalID: new("t")}).ErrorCode, transactionalIDRefused)
		r.equal("transaction coordinator", ask[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{CoordinatorType: 1}).ErrorCode, transactionalIDRefused)
	})
}

func TestCompressedBatchWaitsForMemory(t *testing.T) {
	serve(t, func(r *rig) {
		half, _ := r.sending.Acquire(t.Context(), testBudget/2)
		c := r.dial()
		c.send(produceRequest("orders", 0, batch.Compress(records(3<<20, 1))))
		synctest.Wait()
		r.equal("waits for memory", r.sending.Wanted(), true)
		r.sending.Release(half)
		r.equal("code and end", []any{c.produced().ErrorCode, r.end(0)}, "[0 1]")
	})
}

func TestProducerIsSentToTheLeader(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		redirect := func(version int16) string {
			req := produceRequest("orders", 0, records(1, 1))
			req.Version = version
			resp := ask[*kmsg.ProduceResponse](c, req)
			p := resp.Topics[0].Partitions[0]
			return fmt.Sprint(p.ErrorCode, " ", show(p.CurrentLeader), " ", show(resp.Brokers))
		}
		const nowhere = "6 {LeaderID:-1 LeaderEpoch:-1} []"
		r.set(func(s *nodeState) { s.leader, s.term = 2, 7 })
		r.equal("version 10", redirect(10), "6 {LeaderID:2 LeaderEpoch:7} [{NodeID:2 Host:n2 Port:9402}]")
		r.equal("version 9", redirect(9), nowhere)
		r.set(func(s *nodeState) { s.leader = 0 })
		r.equal("no leader", redirect(10), nowhere)
		r.set(func(s *nodeState) { s.leader, s.refusal = 1, backend.ErrNotLeader })
		r.equal("this node in a later term", redirect(10), nowhere)
	})
}

func TestTopicLimitsTheTimestampsOfRecords(t *testing.T) {
	serve(t, func(r *rig) {
		r.create("limited", 1)
		limited, _ := r.Topic("limited")
		limited.Annotations = []topics.Annotation{
			{Key: v1alpha1.AnnotationKafkaPrefix + "message.timestamp.after.max.ms", Value: "1000"},
			{Key: v1alpha1.AnnotationKafkaPrefix + "message.timestamp.before.max.ms", Value: "60000"},
		}
		c := r.dial()
		produce := func(topic string, ahead int64) string {
			us, _ := r.Now()
			c.send(produceRequest(topic, 0, batch.Compress(records(100, int64(us/1000), int64(us/1000)+ahead))))
			p := c.produced()
			return fmt.Sprint(p.ErrorCode, " ", show(p.ErrorRecords))
		}
		const refused = "32 [{RelativeOffset:1}]"
		for ahead, want := range map[int64]string{1000: "0 []", 1001: refused, -60_000: "0 []", -60_001: refused} {
			r.equal(fmt.Sprint(ahead, " ms ahead"), produce("limited", ahead), want)
		}
		r.equal("a day ahead in a topic without limits", produce("orders", 86_400_000), "0 []")
	})
}
