package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/internal/kafkaconfig"
	"github.com/wiber/wiber/topics/wire"
)

// publish is a PUB or PUBN request. It holds both the reply to the client and the request that is
// passed to the backend.
type publish struct {
	reply
	backend.Publish
	s *session

	target
	moved    bool // the shard has refused the publish because the topic's partition count changed
	hashed   bool // Publish.Hash holds the hash of the message's key or id
	withUID  bool // include the topic's uid in the receipt
	noack    bool
	noEpoch  bool          // see withoutEpoch
	deadline time.Duration // on the monotonic clock
	since    time.Duration // when the request arrived, on the monotonic clock
	tries    int
	lane     *lane

	topic   *topics.Topic
	receipt wire.Receipt
}

// target is the topic or the partition of a publish.
type target struct {
	to     wire.TopicSelector
	needs  needs
	chosen uint32 // the partition count that the client assumed; 0 if it gave none
}

// needs is what a publish requires of its topic.
type needs struct {
	uid        uint64 // the uid that the topic must have; 0 if any uid will do
	partitions uint32 // the topic must have at least this many partitions
	bytes      int    // size of the message, as maxMessageBytes counts it
	keyless    bool   // the message is new and has no key
}

func (n needs) metBy(t *topics.Topic) bool {
	return (n.uid == 0 || n.uid == t.UID) && n.partitions <= t.Partitions && n.bytes <= int(t.Spec.MaxMessageBytes) &&
		!(n.keyless && t.Spec.Compacted())
}

const maxTries = 3 // limits the retries of a request whose topic keeps being deleted or changed

// publish submits a message without waiting for the outcome of earlier requests. It blocks only
// while it waits for memory, or while the session is already looking up maxRouting topics.
func (s *session) publish(ctx context.Context, q *wire.Request) error {
	if q.Lamport > timesvc.MaxLamport {
		return s.answer(ctx, &reply{tag: q.Tag, err: wire.Errorf(wire.Range, "lam=%d is above %d", q.Lamport, timesvc.MaxLamport)})
	}
	if q.Batches {
		if err := checkRestoredBatch(q.Payload, q.Gap); err != nil {
			return s.answer(ctx, &reply{tag: q.Tag, err: err})
		}
	}
	p := &publish{
		reply: reply{tag: q.Tag}, s: s, target: newTarget(q), withUID: len(q.UIDs) > 0, noack: q.NoAck, noEpoch: q.NoEpoch,
		Publish: backend.Publish{
			Topic: q.Topic.Name, Session: s.id, ID: string(q.ID), Producer: q.Producer, Seq: q.Seq, Epoch: q.Epoch, Lamport: q.Lamport, Restored: q.Restored,
			Gap: q.Gap, ClientTime: q.HasCreated || q.Batches,
		},
	}
	p.pub, p.Done = p, p
	switch {
	case q.Key != nil:
		p.hashed, p.Hash = true, batch.KeyHash(q.Key)
	case q.ID != nil:
		p.hashed, p.Hash = true, batch.KeyHash(q.ID)
	}
	record := batch.Record{Key: q.Key, ID: q.ID, Headers: q.Headers, Value: q.Payload, Timestamp: s.clusterMillis()}
	switch {
	case q.HasCreated:
		record.Timestamp = q.Created
	case q.Restored != nil:
		record.Timestamp = int64(q.Restored.TS / 1000)
	}
	if q.Null {
		record.Value = nil
	}
	size := batch.HeaderBytes + 32 + 8*len(q.Headers) + p.needs.bytes + len(q.ID) + len(batch.IDHeader)
	if err := s.admit(ctx, &p.reply, size); err != nil {
		return err
	}
	switch {
	case q.Batches:
		p.Batch = bytes.Clone(q.Payload)
	case q.Restored == nil || q.Restored.TS != 0:
		p.Batch = batch.AppendRecord(make([]byte, 0, size), &record)
	}
	p.since = s.srv.clock.Mono()
	p.deadline = p.since + cmp.Or(q.Timeout, s.srv.opts.PublishTimeout)

	s.mu.Lock()
	if p.tag == "" {
		s.pushLocked(&p.reply)
	} else {
		s.expectTaggedLocked(&p.reply)
	}
	s.mu.Unlock()
	s.route(p)
	return nil
}

func newTarget(q *wire.Request) target {
	t := target{to: q.Topic, chosen: q.Partitions, needs: needs{partitions: max(q.Partitions, uint32(q.Topic.Partition+1)), bytes: q.MessageBytes()}}
	t.needs.keyless = q.Key == nil && q.Restored == nil && (q.Verb == wire.Pub || q.Verb == wire.Pubn)
	if len(q.UIDs) > 0 {
		t.needs.uid = q.UIDs[0]
	}
	return t
}

// find returns the target's topic, or an error if that topic does not satisfy p.needs. It creates a
// missing topic, except in two cases: the client named a uid, or the client named a partition above
// 0 and gave no partition count. The client may know of a change to the topic that this node has
// not applied yet, so find catches up with the leader before it refuses.
func (p *target) find(ctx context.Context, b backend.Topics) (*topics.Topic, error) {
	name := p.to.Name
	badName := wire.CheckNewTopicName(name)
	if badName == nil && p.needs.uid == 0 && (p.chosen != 0 || p.to.Partition <= 0) {
		if t, err := b.EnsureTopic(ctx, name); err != nil || p.needs.metBy(t) {
			return t, err
		}
	}
	t, err := b.FindTopic(ctx, name)
	var e *wire.Error
	missing := errors.As(err, &e) && e.Code == wire.NoTopic
	switch {
	case p.needs.uid != 0 && (missing || err == nil && t.UID != p.needs.uid):
		return nil, wire.Errorf(wire.NoTopic, "topic %s was deleted", name)
	case missing && badName != nil:
		return nil, badName
	case missing && p.to.Partition > 0:
		return nil, wire.Errorf(wire.NoTopic, "topic %s does not exist: create it with enough partitions (wiberctl create topic), or publish without a partition", name)
	case err != nil || p.needs.metBy(t):
		return t, err
	case p.needs.bytes > int(t.Spec.MaxMessageBytes):
		return nil, wire.Errorf(wire.TooLarge, "a message of %s has at most %d bytes (payload, key and headers), but this one has %d", t.Name, t.Spec.MaxMessageBytes, p.needs.bytes)
	case p.needs.keyless && t.Spec.Compacted():
		return nil, wire.Errorf(wire.Syntax, "topic %s is compacted, so every message needs a key", t.Name)
	case p.chosen != 0:
		return nil, wire.PartitionsError(t.Name, t.Partitions)
	}
	return nil, noPartition(t, p.to.Partition)
}

// submit gives the publish to the backend.
func (p *publish) submit(t *topics.Topic) {
	p.topic, p.UID = t, t.UID
	p.Timeout = p.deadline - p.s.srv.clock.Mono()
	if p.Timeout <= 0 {
		p.refuse(context.DeadlineExceeded)
		return
	}
	if err := p.choosePartition(t); err != nil {
		p.fail(err)
		return
	}
	if err := p.checkCreated(t); err != nil {
		p.fail(err)
		return
	}
	p.s.srv.backend.Publish(&p.Publish)
}

// checkCreated applies the topic's limits to a time that the client has chosen, except in a restore.
func (p *publish) checkCreated(t *topics.Topic) error {
	if !p.ClientTime || p.Restored != nil {
		return nil
	}
	earliest, latest := kafkaconfig.TimestampRange(t, func() uint64 {
		us, _ := p.s.srv.backend.Now()
		return us
	})
	switch ms := batch.Batch(p.Batch).MaxTimestamp(); {
	case ms > latest:
		return wire.Errorf(wire.Range, "created=%d is after %d, the latest time that message.timestamp.after.max.ms of %s allows", ms, latest, t.Name)
	case ms < earliest && ms != -1: // -1 means that the message has no time
		return wire.Errorf(wire.Range, "created=%d is before %d, the earliest time that message.timestamp.before.max.ms of %s allows", ms, earliest, t.Name)
	}
	return nil
}

func (p *publish) choosePartition(t *topics.Topic) error {
	p.Partition, p.Partitions = 0, p.chosen
	switch {
	case p.moved && p.chosen != 0:
		return wire.PartitionsError(t.Name, t.Partitions)
	case p.to.Partition != wire.AnyPartition:
		p.Partition = uint32(p.to.Partition)
	case p.chosen != 0:
	case p.Producer != "" && t.Partitions > 1:
		return wire.Errorf(wire.Syntax, "%s has %d partitions, and p= requires one: choose it, as in %s/0", t.Name, t.Partitions, t.Name)
	case p.hashed:
		p.Partition, p.Partitions = p.Hash%t.Partitions, t.Partitions
	case t.Partitions > 1:
		p.Partition = p.s.nextPartition(t)
	}
	return nil
}

// nextPartition returns the topic's partitions in turn. Different sessions start at different
// partitions.
func (s *session) nextPartition(t *topics.Topic) uint32 {
	const remembered = 4096
	s.mu.Lock()
	defer s.mu.Unlock()
	turn, ok := s.turn[t.UID]
	if !ok {
		if len(s.turn) >= remembered {
			clear(s.turn)
		}
		turn = s.srv.turn.Add(1) - 1
	}
	s.turn[t.UID] = turn + 1
	return turn % t.Partitions
}

// Complete implements backend.Completer.
func (p *publish) Complete(r wire.Receipt, err error) {
	if err != nil && p.noEpoch {
		r, err = p.withoutEpoch(err)
	}
	if err != nil {
		p.fail(err)
		return
	}
	s := p.s
	group := s.srv.backend.Group(topics.Stream{UID: p.UID, Partition: uint32(r.Partition)})
	s.mu.Lock()
	if p.done {
		s.mu.Unlock()
		s.srv.log.Error("a publish was completed twice", "topic", p.Topic, "offset", r.Offset)
		return
	}
	p.receipt = r
	s.written[group] = max(s.written[group], r.Index)
	s.leaveLocked(p.lane)
	bytes, since := p.needs.bytes, p.since
	wake := s.doneLocked(&p.reply)
	s.mu.Unlock()
	s.srv.CountAcknowledged(1, bytes, r.Duplicate, s.srv.clock.Mono()-since)
	if wake {
		s.wake()
	}
}

// withoutEpoch translates the refusal of a PUBN that has p= and seq= but no epoch=. The shard treats
// it as one with epoch=0, but its client knows only duplicates and GAP, and may resend any number
// of messages.
func (p *publish) withoutEpoch(err error) (wire.Receipt, error) {
	var refused *wire.Error
	if !errors.As(err, &refused) {
		return wire.Receipt{}, err
	}
	if refused.Code == wire.NoProducer {
		return wire.Receipt{}, wire.GapError(p.Seq, 1)
	}
	if next, ok := refused.Expected(); ok && p.Seq < next { // stored, but its offset is forgotten
		return wire.Receipt{Partition: int(p.Partition), Ack: wire.Ack{Offset: wire.NoOffset, Duplicate: true}}, nil
	}
	return wire.Receipt{}, err
}

// fail ends the publish with an error, or routes it again if its topic was deleted or got
// more partitions.
//
// The forwarder cannot retry: the refused request has used its number, and only the session knows
// the topic's name.
func (p *publish) fail(err error) {
	s := p.s
	s.mu.Lock()
	moved := errors.Is(err, backend.ErrPartitions)
	again := (moved || errors.Is(err, backend.ErrTopicGone) && p.tries < maxTries) && !s.ended
	if again {
		// Retries after a change of the partition count do not count towards maxTries.
		if p.moved = p.moved || moved; !moved {
			p.tries++
		}
		p.lane.repeat(p)
	}
	s.leaveLocked(p.lane)
	s.mu.Unlock()
	if again {
		return
	}
	e := s.srv.problem(err, wire.Timeout)
	s.srv.CountRefused(1, e.Code)
	s.finish(&p.reply, e)
}

// refuse fails a publish that never reached the backend, and so was certainly not written.
func (p *publish) refuse(err error) {
	var e *wire.Error
	unknown := errors.As(err, &e) && e.Code.Class() == wire.Unknown
	if unknown || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		err = wire.Errorf(wire.NoQuorum, "timed out finding or creating topic %s: nothing was written; try again", p.Topic)
	}
	p.fail(err)
}

// appendAck appends the receipt, unless the client wants none.
func (p *publish) appendAck(dst []byte) []byte {
	if p.noack {
		return dst
	}
	r := &p.receipt
	r.Topic, r.Partitioned = p.topic.Name, p.topic.Partitions > 1
	if p.withUID {
		r.UID = p.UID
	}
	return wire.AppendAck(dst, r, p.tag)
}

// clusterMillis returns the cluster's time in milliseconds since 1970. It asks the backend at most
// once per millisecond, because that is too slow to do for every message. Only readLoop calls it.
func (s *session) clusterMillis() int64 {
	if mono := s.srv.clock.Mono(); mono >= s.millisUntil {
		us, _ := s.srv.backend.Now()
		s.millis, s.millisUntil = int64(us/1000), mono+time.Millisecond
	}
	return s.millis
}
