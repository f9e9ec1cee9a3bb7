package kafka

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	apis[kmsg.Produce] = api{
		// Versions below 3 are always refused. They are listed because the client library librdkafka
		// silently stops compressing if the server does not offer version 0. Version 13 is left out
		// for the same reason as that of Fetch.
		oldest: 0, newest: 12, need: access.NeedWrite,
		layout:    layout{str.since(3), i16, i32, structs(str, structs(i32, blob))},
		handle:    writes((*conn).produce),
		pipelined: true,
	}
}

// errTransactions refuses a producer that uses transactions. The error code was chosen for two
// reasons: librdkafka does not retry after it, and the code's name,
// TRANSACTIONAL_ID_AUTHORIZATION_FAILED, points the user to the transactional id.
var errTransactions = errorf(transactionalIDRefused, "transactions are not supported: remove transactional.id from the producer's settings")

// The client chooses the timeout of a produce request, and the server clamps it to this range.
const (
	minProduceTimeout = time.Second
	maxProduceTimeout = time.Minute
)

// produceOverhead estimates how much memory a batch needs, in addition to its own bytes, while it
// waits to be stored. topicOverhead is the same for a topic, which may have no batches.
const produceOverhead, topicOverhead = 1 << 10, 128

// produceReply is the response to a produce request whose batches are being stored.
type produceReply struct {
	resp        *kmsg.ProduceResponse
	publishes   []publish
	correlation uint32
	silent      bool          // acks=0: the client wants no response
	since       time.Duration // when the request arrived
	reserved    int64         // bytes that this request has reserved from Server.requests
	pending     atomic.Int32  // number of batches without an outcome, plus 1 until all are submitted
	donec       chan struct{} // closed when pending reaches 0
}

func (r *produceReply) finishOne() {
	if r.pending.Add(-1) == 0 {
		close(r.donec)
	}
}

// produce submits the batches of a request, and queues its response for writeLoop.
func (c *conn) produce(ctx context.Context, h header, req *kmsg.ProduceRequest) error {
	r := &produceReply{
		resp: req.ResponseKind().(*kmsg.ProduceResponse), correlation: h.correlation,
		silent: req.Acks == 0, since: c.o.Clock.Mono(), donec: make(chan struct{}),
	}
	batches := 0
	for i := range req.Topics {
		batches += len(req.Topics[i].Partitions)
	}
	var err error
	if r.reserved, err = c.requests.Acquire(ctx, int64(h.size+len(req.Topics)*topicOverhead+batches*produceOverhead)); err != nil {
		return err
	}
	if c.abandonedProduce(req) {
		c.requests.Release(r.reserved)
		return io.EOF
	}
	c.arrived()
	r.pending.Store(int32(batches) + 1)
	r.resp.Topics = make([]kmsg.ProduceResponseTopic, len(req.Topics))
	r.publishes = make([]publish, batches)
	publishes, refusal := r.publishes, c.faults.refusal(req)
	for i, want := range req.Topics {
		out := &r.resp.Topics[i]
		out.Topic, out.Partitions = want.Topic, make([]kmsg.ProduceResponseTopicPartition, len(want.Partitions))
		t, denied := c.authorizedTopic(want.Topic)
		for j, part := range want.Partitions {
			out.Partitions[j].Default()
			out.Partitions[j].Partition = part.Partition
			p := &publishes[0]
			*p = publish{c: c, reply: r, out: &out.Partitions[j], key: partitionKey{want.Topic, part.Partition}}
			if err := p.submit(ctx, req, t, part.Records, refusal.of(want.Topic)); err != nil {
				p.Complete(wire.Receipt{}, cmp.Or(denied, err))
			}
			publishes = publishes[1:]
		}
	}
	r.finishOne()
	c.producing.Add(1)
	c.producec <- r
	return nil
}

// publish is one batch of a produce request.
type publish struct {
	backend.Publish
	c        *conn
	reply    *produceReply
	out      *kmsg.ProduceResponseTopicPartition
	key      partitionKey
	stream   topics.Stream
	producer batch.Producer
	tracked  bool // true if the batch has a producer id; firstBatches tracks such batches
	messages int
	bytes    int
}

// submit checks a batch and passes it to the backend. t is nil if the topic does not exist. If
// refusal is not nil, the batch fails with it, after firstBatches has recorded the batch.
func (p *publish) submit(ctx context.Context, req *kmsg.ProduceRequest, t *topics.Topic, records batch.Batch, refusal error) error {
	c := p.c
	p.messages = 1
	if records.Whole() {
		p.messages, p.bytes = records.Count(), len(records)
		if p.producer, p.tracked = records.Producer(); p.tracked {
			p.Follows = c.firsts.add(p.key, p.producer)
		}
	}
	stream, err := partition(t, p.key.partition)
	p.stream = stream
	switch {
	case req.Version < 3:
		return errorf(unsupportedVersion, "only record batches of version 2 are supported: use a client for Kafka 0.11 or later")
	case req.Acks < -1 || req.Acks > 1:
		return errorf(invalidRequiredAcks, "acks must be 0, 1 or all")
	case req.TransactionID != nil:
		return errTransactions
	case err != nil:
		return err
	case t == offsetsTopic:
		return errorf(invalidTopic, "%s is an internal topic", t.Name)
	case refusal != nil:
		return refusal
	}
	// If this node is not the leader, refuse the batch, so that the client sends it to the leader.
	// The same applies if the term ends before the batch is in the log: by the time that this node
	// could forward it, the client may have sent later batches to the next leader. A client with
	// acks=0 would not notice a refusal, so its batch is forwarded instead.
	var term uint64
	if req.Acks != 0 {
		l := c.backend.Leadership(c.raftGroup(stream))
		if term = l.Term; !l.Serving {
			return errNotLeader
		}
	}
	if first, _, err := c.backend.Bounds(stream); err == nil {
		p.out.LogStartOffset = int64(first)
	}
	if err := p.admit(ctx, t, records); err != nil {
		return err
	}
	p.Publish = backend.Publish{
		Topic: t.Name, UID: t.UID, Partition: stream.Partition, Batch: records, ClientTime: true, Follows: p.Follows, Done: p,
		Term: term, WhileLed: req.Acks == 0,
		Recreated: t.Recreated && p.tracked && term != 0, // another leader may not have the feature level yet
		Timeout:   min(max(time.Duration(req.TimeoutMillis)*time.Millisecond, minProduceTimeout), maxProduceTimeout),
	}
	c.backend.Publish(&p.Publish)
	return nil
}

// Complete implements backend.Completer.
func (p *publish) Complete(r wire.Receipt, err error) {
	defer p.reply.finishOne()
	c, out := p.c, p.out
	p.Batch = nil
	if err == nil {
		out.BaseOffset = int64(r.Offset)
		if p.tracked {
			c.firsts.stored(p.key, p.producer)
		}
		c.o.Shared.CountAcknowledged(p.messages, p.bytes, r.Duplicate, c.o.Clock.Mono()-p.reply.since)
		return
	}
	out.BaseOffset = -1
	out.ErrorCode, out.ErrorMessage = c.problem(err)
	switch out.ErrorCode {
	case notLeaderOrFollower:
		return // not counted as refused, because the client will send the batch to the leader
	case outOfOrderSequenceNumber:
		out.ErrorMessage = new("the batch does not have the producer's next sequence number")
	case invalidProducerEpoch:
		out.ErrorMessage = new("the producer has already used a later epoch")
	}
	c.o.Shared.CountRefused(p.messages, refusalCode(err))
}

// refusalCode returns the error code under which a refused batch is counted in the metrics.
func refusalCode(err error) wire.Code {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Code
	}
	if e, ok := errors.AsType[injectedError](err); ok {
		return e.counted()
	}
	e, _ := errors.AsType[*codedError](err)
	switch {
	case errors.Is(err, batch.ErrTooLarge):
		return wire.TooLarge
	case errors.Is(err, backend.ErrTopicGone), e != nil && e.code == unknownTopicOrPartition:
		return wire.NoTopic
	case e != nil && e.code == topicAuthorizationFailed:
		return wire.Denied
	}
	return wire.Syntax
}

// writeLoop writes the responses to produce requests, in order, until producec is closed. Responses
// that are ready at the same time are sent with a single write. If a write fails, writeLoop closes
// the connection.
func (c *conn) writeLoop(ctx context.Context) {
	var out []byte
	var reserved int64
	count := 0       // number of replies collected since the last flush
	dropped := false // a fault has closed the connection
	flush := func() {
		if len(out) > 0 && c.write(out, c.requests) != nil {
			c.nc.Close()
		}
		c.requests.Release(reserved)
		c.producing.Add(-count)
		reserved, count = 0, 0
		if out = out[:0]; cap(out) > smallBytes {
			out = nil
		}
	}
	for r := range c.producec {
		select {
		case <-r.donec:
		default:
			flush()
			select {
			case <-r.donec:
			case <-ctx.Done(): // the connection is closed, and r.resp may still be changing
				r = &produceReply{silent: true, reserved: r.reserved, resp: new(kmsg.ProduceResponse)}
			}
		}
		if !r.silent && !dropped {
			if hold := c.faults.beforeResponse(r.resp, r.since); hold != nil {
				flush() // the fault does not affect earlier responses
				if dropped = !hold(ctx); dropped {
					c.nc.Close()
				}
			}
		}
		reserved += r.reserved
		count++
		if !r.silent {
			c.redirectProducer(r)
			out = appendResponse(out, r.correlation, r.resp)
		} else if reason := firstError(r.resp); reason != nil {
			// A batch with acks=0 was refused. Like Kafka, close the connection, because there is
			// no other way to tell the client.
			c.log.Warn("closed the connection of a Kafka client: a batch with acks=0 was refused", "addr", c.nc.RemoteAddr().String(), "reason", *reason)
			flush()
			c.nc.Close()
		}
		if len(c.producec) == 0 || len(out) >= smallBytes {
			flush()
		}
	}
}

// redirectProducer names the leaders of the partitions that this node does not lead.
func (c *conn) redirectProducer(r *produceReply) {
	var to redirects
	for i := range r.publishes {
		if p := &r.publishes[i]; p.out.ErrorCode == notLeaderOrFollower && r.resp.Version >= 10 {
			p.out.CurrentLeader.LeaderID, p.out.CurrentLeader.LeaderEpoch = c.redirect(&to, p.stream)
		}
	}
	r.resp.Brokers = to.named
}

// firstError returns the error message of the first batch that has failed, or nil if none has.
func firstError(resp *kmsg.ProduceResponse) *string {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != none {
				return p.ErrorMessage
			}
		}
	}
	return nil
}

type partitionKey struct {
	topic     string
	partition int32
}

// firstBatches belongs to one connection. For each partition, it remembers the oldest batch that
// the connection's producer has sent and that has not been acknowledged.
//
// It prevents the following loss. A shard may accept a batch from an unknown producer even if its
// sequence number is above 0, because the shard may have forgotten the producer. Suppose that a new
// producer's first batch is refused, for example just before this node becomes the leader. If the
// shard then accepted the second batch, the first could never be stored. So the second batch is
// published with the flag Follows, which makes a shard refuse it if the producer is unknown.
type firstBatches struct {
	mu     sync.Mutex
	oldest map[partitionKey]batch.Producer
}

// maxFirstBatches limits the number of entries in firstBatches.oldest.
const maxFirstBatches = 1 << 14

// add records a batch, and reports whether an earlier batch of its producer is unacknowledged.
func (f *firstBatches) add(k partitionKey, p batch.Producer) (follows bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old, ok := f.oldest[k]; ok && old.ID == p.ID && old.Epoch == p.Epoch {
		return old.Sequence != p.Sequence
	}
	if f.oldest == nil || len(f.oldest) >= maxFirstBatches {
		f.oldest = map[partitionKey]batch.Producer{}
	}
	if wire.CheckTopicName(k.topic) == nil {
		f.oldest[k] = p
	}
	return false
}

// stored is called when a batch was acknowledged. The shard now knows the batch's producer, so the
// entry for the partition is no longer needed.
func (f *firstBatches) stored(k partitionKey, p batch.Producer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old := f.oldest[k]; old.ID == p.ID && old.Epoch == p.Epoch {
		delete(f.oldest, k)
	}
}
