package member

import (
	"context"
	"time"

	"github.com/wiber/wiber/member/internal/catalogue"
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// restoredAheadUS is how far the timestamp of a message from a backup may be ahead of the cluster's
// time, in microseconds.
const restoredAheadUS = 3600 * 1_000_000

// publisher checks publishes, and sends them to the leaders of their shards. Any goroutine may call
// its methods.
type publisher struct {
	groups    *group.Set
	cat       *catalogue.Copy
	reference func() (us, eps int64)
	mono      func() time.Duration
	lookups   lookups
}

// Publish implements backend.Publisher.
func (e *Engine) Publish(p *backend.Publish) { e.publisher.publish(p) }

func (pub *publisher) publish(p *backend.Publish) {
	t, ok := pub.cat.Topic(p.UID)
	if !ok {
		p.Done.Complete(wire.Receipt{}, backend.ErrTopicGone)
		return
	}
	if p.Partition >= t.Partitions {
		p.Done.Complete(wire.Receipt{}, wire.Errorf(wire.Range, "topic %s has %d partitions, numbered from 0", t.Name, t.Partitions))
		return
	}
	err := pub.checkLamport(p.Lamport)
	if err == nil {
		err = pub.checkRestored(p.Restored, &t)
	}
	if err == nil && pub.groups.Of(t.Stream(p.Partition)).Status().NoSpace {
		// The shard has no space. Refuse the message here instead of sending it to the leader,
		// because the leader's refusal would itself take up space in the log.
		err = group.ResultError(topics.Result{Code: topics.NoSpace})
	}
	if err != nil {
		p.Done.Complete(wire.Receipt{}, err)
		return
	}
	if p.Timeout <= 0 {
		p.Timeout = group.RequestTimeout
	}
	pub.lookUp(p, earlierPartitions(&t, p))
}

// submitPublish sends a publish to the leader of its shard.
func (pub *publisher) submitPublish(p *backend.Publish) {
	stream := topics.Stream{UID: p.UID, Partition: p.Partition}
	cmd := topics.Publish{UID: p.UID, Partition: p.Partition, Partitions: p.Partitions, Restored: p.Restored,
		ClientTime: p.ClientTime, Follows: p.Follows, Recreated: p.Recreated, Span: restoredSpan(p), Batch: p.Batch}
	if p.ID != "" {
		cmd.HasID, cmd.ID = true, topics.HashID(stream, p.ID)
	}
	if p.Producer != "" {
		cmd.HasProducer = true
		cmd.Producer = topics.HashProducer(p.Producer)
		cmd.Epoch = p.Epoch
		cmd.Seq = p.Seq
	}
	request := topics.NewPublish(cmd, p.Lamport, pub.cat.Version())
	if len(p.Batch) == 0 && cmd.Span == nil {
		request = topics.NewSkip(cmd, pub.cat.Version())
	} else {
		// The request's body ends with a copy of the batch. Let p.Batch point to that copy, so that
		// the message is not in memory twice while the request is pending.
		p.Batch = request.Body[len(request.Body)-len(p.Batch):]
	}
	request.Term, request.WhileLed = p.Term, p.WhileLed
	pub.groups.SenderOf(stream).Submit(request, p.Timeout, func(r topics.Result, err error) {
		if r.Duplicate && hasKafkaProducer(p.Batch) {
			// The sequence number alone identifies the batch, whatever is left of the original.
			r.NoOffset, r.Content = false, 0
		}
		if err == nil {
			err = pub.publishError(p, r)
		}
		p.Done.Complete(receipt(r), err)
	})
}

// restoredSpan returns the offsets that a restored batch and the gap before it cover, or nil if there
// are no gaps among them.
func restoredSpan(p *backend.Publish) *topics.Span {
	if p.Restored == nil {
		return nil
	}
	offsets, thinned := 0, false
	if b := batch.Batch(p.Batch); len(b) > 0 {
		offsets, thinned = b.Offsets(), b.Count() < b.Offsets()
	}
	if p.Gap == 0 && !thinned {
		return nil
	}
	return &topics.Span{From: p.Restored.Offset - p.Gap, Count: uint32(p.Gap) + uint32(offsets)}
}

func hasKafkaProducer(b batch.Batch) bool {
	if len(b) < batch.HeaderBytes {
		return false
	}
	_, ok := b.Producer()
	return ok
}

// publishError is like group.ResultError, but for a publish. It also checks that a duplicate has the same
// content as the stored message. If the result shows that this node's version of the topic is
// outdated, publishError records that in pub.cat.
func (pub *publisher) publishError(p *backend.Publish, r topics.Result) error {
	switch r.Code {
	case topics.NoTopic:
		pub.cat.Refuse(r.UID, catalogue.DeletedTopic)
	case topics.Repartitioned:
		pub.cat.Refuse(r.UID, p.Partitions)
	case topics.Gap:
		return wire.GapError(p.Seq, r.Expected)
	case topics.Fenced:
		return wire.FencedError(p.Producer)
	case topics.NoProducer:
		return wire.NoProducerError(p.Producer)
	}
	if planted.Bug != planted.ReusedAccepted && r.Duplicate && r.Content != 0 && r.Content != group.ContentHash(p.Batch) {
		t, _ := pub.cat.Topic(r.UID)
		return reusedError(p, r, t)
	}
	return group.ResultError(r)
}

// checkLamport refuses a client's Lamport value that is too large.
func (pub *publisher) checkLamport(n uint64) error {
	if n == 0 {
		return nil
	}
	now, _ := pub.reference()
	limit := timesvc.LamportLimit(now, 0)
	if n > limit {
		limit = timesvc.LamportLimit(now, pub.groups.Lamport())
	}
	if n > limit {
		return wire.Errorf(wire.Range, "lam=%d is above %d: send the largest lam that you have received, or at most the time in microseconds", n, limit)
	}
	return nil
}

// checkRestored ensures that a topic that is being restored accepts only restored messages, and
// that other topics accept only new ones. It also refuses timestamps far in the future, because
// such a timestamp would push up the timestamps of all later messages in the shard.
func (pub *publisher) checkRestored(m *wire.Restored, t *topics.Topic) error {
	restoring := isRestoring(t)
	switch {
	case restoring && m == nil:
		return wire.Errorf(wire.Busy, "topic %s is being restored from a backup: try again when the restore is complete", t.Name)
	case m == nil:
		return nil
	case !restoring:
		return wire.Errorf(wire.Range, "topic %s is not being restored: only new topics can take messages of a backup (wiberctl restore)", t.Name)
	}
	now, _ := pub.reference()
	if limit := uint64(max(now, 0)) + restoredAheadUS; max(m.TS, m.Lamport) > limit {
		return wire.Errorf(wire.Range, "restore=: the timestamp %d or the Lamport time %d is more than an hour ahead of the cluster's time: correct the clocks of the nodes, or publish the message as a new one", m.TS, m.Lamport)
	}
	return nil
}

// Change submits a command to the catalogue. done may be called by any goroutine, possibly before
// this node has applied the change.
func (e *Engine) Change(r topics.Request, timeout time.Duration, done func(topics.Result, error)) {
	e.groups.Catalogue().Submit(r, timeout, done)
}

// receipt returns what the client gets for a result.
func receipt(r topics.Result) wire.Receipt {
	if r.NoOffset {
		r.Ack = wire.Ack{Offset: wire.NoOffset, Synced: r.Synced, Replicas: r.Replicas, Duplicate: r.Duplicate}
	}
	return wire.Receipt{Partition: int(r.Partition), Ack: r.Ack}
}

// reusedError returns the error for a message whose id or sequence number was already used by a
// different message.
func reusedError(p *backend.Publish, r topics.Result, t topics.Topic) error {
	at := wire.TopicSelector{Name: t.Name, Partition: wire.AnyPartition}
	if t.Partitions > 1 {
		at.Partition = int(r.Partition)
	}
	if p.Restored != nil {
		return wire.Errorf(wire.Reused, "%v already has a different message at offset %d", at, r.Offset)
	}
	if r.ByID {
		return wire.ReusedIDError(p.ID, at, r.Offset)
	}
	return wire.ReusedSeqError(p.Producer, p.Seq, at, r.Offset)
}

// BeginEpoch implements backend.Publisher.
func (e *Engine) BeginEpoch(ctx context.Context, s topics.Stream, producer string, timeout time.Duration) (epoch, next uint64, err error) {
	r, err := group.Await(ctx, func(done func(topics.Result, error)) { e.RequestEpoch(s, producer, timeout, done) })
	return r.Offset, r.Expected, err
}

// DeleteMessages removes a partition's messages below an offset, which must not be above the
// partition's next offset. It returns when this node has applied the removal.
func (e *Engine) DeleteMessages(ctx context.Context, s topics.Stream, offset uint64) error {
	// One call of RequestCut may not be enough: it removes nothing if retention is removing
	// messages at the same time, and it removes only some of the messages if there are very many.
	for ctx.Err() == nil {
		first, next, err := e.Bounds(s)
		if err != nil || first >= min(offset, next) {
			return err
		}
		_, err = group.Await(ctx, func(done func(topics.Result, error)) { e.RequestCut(s, offset, done) })
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// RequestCut makes one attempt to remove the messages below offset (see DeleteMessages), and does
// not wait for the result. done may be called by any goroutine. In the result, Offset is 0 if
// nothing was removed.
func (e *Engine) RequestCut(s topics.Stream, offset uint64, done func(topics.Result, error)) {
	g := e.groups.Of(s)
	cut, err := g.Reader().CutBefore(s, offset)
	if err != nil {
		done(topics.Result{}, e.keeper.ReadFailed(g.ID(), err))
		return
	}
	g.SubmitAndApply(topics.NewTrim(cut), done)
}

// RequestEpoch is the asynchronous form of BeginEpoch. done may be called by any goroutine. In the
// result, Offset is the epoch and Expected is the next sequence number.
func (e *Engine) RequestEpoch(s topics.Stream, producer string, timeout time.Duration, done func(topics.Result, error)) {
	r := topics.NewProducer(s, topics.HashProducer(producer), e.cat.Version())
	e.groups.SenderOf(s).Submit(r, timeout, func(r topics.Result, err error) {
		if err == nil {
			err = group.ResultError(r)
		}
		if r.Code == topics.NoTopic {
			e.cat.Refuse(r.UID, catalogue.DeletedTopic)
		}
		done(r, err)
	})
}
