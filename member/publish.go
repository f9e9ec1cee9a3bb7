package member

import (
	"context"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// restoredAheadUS is how far the timestamp of a message from a backup may be ahead of the cluster's
// time, in microseconds.
const restoredAheadUS = 3600 * 1_000_000

// Publish implements backend.Publisher.
func (e *Engine) Publish(p *backend.Publish) {
	t, ok := e.cat.Topic(p.UID)
	if !ok {
		p.Done.Complete(wire.Receipt{}, backend.ErrTopicGone)
		return
	}
	if p.Partition >= t.Partitions {
		p.Done.Complete(wire.Receipt{}, wire.Errorf(wire.Range, "topic %s has %d partitions, numbered from 0", t.Name, t.Partitions))
		return
	}
	err := e.checkLamport(p.Lamport)
	if err == nil {
		err = e.checkRestored(p.Restored, &t)
	}
	if err == nil && e.Status()[e.shard(t.Stream(p.Partition)).id].NoSpace {
		// The shard has no space. Refuse the message here instead of sending it to the leader,
		// because the leader's refusal would itself take up space in the log.
		err = resultError(topics.Result{Code: topics.NoSpace})
	}
	if err != nil {
		p.Done.Complete(wire.Receipt{}, err)
		return
	}
	if p.Timeout <= 0 {
		p.Timeout = requestTimeout
	}
	e.lookUp(p, earlierPartitions(&t, p))
}

// submitPublish sends a publish to the leader of its shard.
func (e *Engine) submitPublish(p *backend.Publish) {
	stream := topics.Stream{UID: p.UID, Partition: p.Partition}
	shard := e.shard(stream).id
	cmd := topics.Publish{UID: p.UID, Partition: p.Partition, Partitions: p.Partitions, Restored: p.Restored,
		ClientTime: p.ClientTime, Follows: p.Follows, Batch: p.Batch}
	if p.ID != "" {
		cmd.HasID, cmd.ID = true, topics.HashID(stream, p.ID)
	}
	if p.Producer != "" {
		cmd.HasProducer = true
		cmd.Producer = topics.HashProducer(p.Producer)
		cmd.Epoch = p.Epoch
		cmd.Seq = p.Seq
	}
	request := topics.NewPublish(cmd, p.Lamport, e.cat.Version())
	if len(p.Batch) == 0 {
		request = topics.NewSkip(cmd, e.cat.Version())
	} else {
		// The request's body ends with a copy of the batch. Let p.Batch point to that copy, so that
		// the message is not in memory twice while the request is pending.
		p.Batch = request.Body[len(request.Body)-len(p.Batch):]
	}
	request.Term, request.WhileLed = p.Term, p.WhileLed
	e.submit(shard, request, p.Timeout, func(r topics.Result, err error) {
		if err == nil {
			err = e.publishError(p, r)
		}
		p.Done.Complete(receipt(r), err)
	})
}

// publishError is like resultError, but for a publish. It also checks that a duplicate has the same
// content as the stored message. If the result shows that this node's version of the topic is
// outdated, publishError records that in e.cat.
func (e *Engine) publishError(p *backend.Publish, r topics.Result) error {
	switch r.Code {
	case topics.NoTopic:
		e.cat.refuse(r.UID, deletedTopic)
	case topics.Repartitioned:
		e.cat.refuse(r.UID, p.Partitions)
	case topics.Gap:
		return wire.GapError(p.Seq, r.Expected)
	case topics.Fenced:
		return wire.FencedError(p.Producer)
	case topics.NoProducer:
		return wire.NoProducerError(p.Producer)
	}
	if planted.Bug != planted.ReusedAccepted && r.Duplicate && r.Content != 0 && r.Content != contentHash(p.Batch) {
		t, _ := e.cat.Topic(r.UID)
		return reusedError(p, r, t)
	}
	return resultError(r)
}

// checkLamport refuses a client's Lamport value that is too large.
func (e *Engine) checkLamport(n uint64) error {
	if n == 0 {
		return nil
	}
	now, _ := e.c.Reference()
	limit := timesvc.LamportLimit(now, 0)
	if n > limit {
		limit = timesvc.LamportLimit(now, e.lamport())
	}
	if n > limit {
		return wire.Errorf(wire.Range, "lam=%d is above %d: send the largest lam that you have received, or at most the time in microseconds", n, limit)
	}
	return nil
}

// checkRestored ensures that a topic that is being restored accepts only restored messages, and
// that other topics accept only new ones. It also refuses timestamps far in the future, because
// such a timestamp would push up the timestamps of all later messages in the shard.
func (e *Engine) checkRestored(m *wire.Restored, t *topics.Topic) error {
	restoring := slices.ContainsFunc(t.Annotations, func(a topics.Annotation) bool { return a.Key == v1alpha1.AnnotationRestoring })
	switch {
	case restoring && m == nil:
		return wire.Errorf(wire.Busy, "topic %s is being restored from a backup: try again when the restore is complete", t.Name)
	case m == nil:
		return nil
	case !restoring:
		return wire.Errorf(wire.Range, "topic %s is not being restored: only new topics can take messages of a backup (wiberctl restore)", t.Name)
	}
	now, _ := e.c.Reference()
	if limit := uint64(max(now, 0)) + restoredAheadUS; max(m.TS, m.Lamport) > limit {
		return wire.Errorf(wire.Range, "restore=: the timestamp %d or the Lamport time %d is more than an hour ahead of the cluster's time: correct the clocks of the nodes, or publish the message as a new one", m.TS, m.Lamport)
	}
	return nil
}

// Change submits a command to the catalogue. done may be called by any goroutine, possibly before
// this node has applied the change.
func (e *Engine) Change(r topics.Request, timeout time.Duration, done func(topics.Result, error)) {
	e.submit(raftnode.Catalogue, r, timeout, done)
}

// submit sends a request to the leader of a group. done is called exactly once, by any
// goroutine, possibly before submit returns. A timeout of 0 means requestTimeout.
func (e *Engine) submit(id raftnode.GroupID, r topics.Request, timeout time.Duration, done func(topics.Result, error)) {
	if err := e.checkLevel(r); err != nil {
		done(topics.Result{}, err)
		return
	}
	e.forward(id, r, timeout, done)
}

// forward is submit without the check of the feature level.
func (e *Engine) forward(id raftnode.GroupID, r topics.Request, timeout time.Duration, done func(topics.Result, error)) {
	if timeout <= 0 {
		timeout = requestTimeout
	}
	g := e.groups[id]
	g.mu.Lock()
	err := g.submitLocked(r, e.c.Mono()+timeout, done)
	g.mu.Unlock()
	if err != nil {
		done(topics.Result{}, err)
		return
	}
	e.c.Wake()
}

// receipt returns what the client gets for a result.
func receipt(r topics.Result) wire.Receipt {
	if r.NoOffset {
		r.Ack = wire.Ack{Offset: wire.NoOffset, Synced: r.Synced, Replicas: r.Replicas, Duplicate: r.Duplicate}
	}
	return wire.Receipt{Partition: int(r.Partition), Ack: r.Ack}
}

// contentHash returns a hash that is the same for a message and its retries.
func contentHash(b []byte) uint64 { return batch.ContentHash(b, topics.MaxCommandBytes) }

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
	r, err := await(ctx, func(done func(topics.Result, error)) { e.RequestEpoch(s, producer, timeout, done) })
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
		_, err = await(ctx, func(done func(topics.Result, error)) { e.RequestCut(s, offset, done) })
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
	g := e.shard(s)
	cut, err := g.reader.CutBefore(s, offset)
	if err != nil {
		done(topics.Result{}, e.keeper.ReadFailed(g.id, err))
		return
	}
	e.submitAndApply(g.id, topics.NewTrim(cut), done)
}

// submitAndApply is like submit, but calls done only when this node has applied the command. If the
// command was refused, done gets the corresponding error.
func (e *Engine) submitAndApply(id raftnode.GroupID, r topics.Request, done func(topics.Result, error)) {
	e.submit(id, r, 0, func(r topics.Result, err error) {
		if err != nil {
			done(r, err)
			return
		}
		e.WhenApplied(id, r.Index, func() { done(r, resultError(r)) })
	})
}

// await starts a request, and returns its result, or ctx.Err() if ctx ends earlier.
func await(ctx context.Context, start func(done func(topics.Result, error))) (topics.Result, error) {
	type answer struct {
		r   topics.Result
		err error
	}
	answers := make(chan answer, 1)
	start(func(r topics.Result, err error) { answers <- answer{r, err} })
	select {
	case a := <-answers:
		return a.r, a.err
	case <-ctx.Done():
		return topics.Result{}, ctx.Err()
	}
}

// RequestEpoch is the asynchronous form of BeginEpoch. done may be called by any goroutine. In the
// result, Offset is the epoch and Expected is the next sequence number.
func (e *Engine) RequestEpoch(s topics.Stream, producer string, timeout time.Duration, done func(topics.Result, error)) {
	r := topics.NewProducer(s, topics.HashProducer(producer), e.cat.Version())
	e.submit(e.shard(s).id, r, timeout, func(r topics.Result, err error) {
		if err == nil {
			err = resultError(r)
		}
		if r.Code == topics.NoTopic {
			e.cat.refuse(r.UID, deletedTopic)
		}
		done(r, err)
	})
}

// resultError returns the error that a client gets for a refused command, or nil.
func resultError(r topics.Result) error {
	switch r.Code {
	case topics.OK:
		return nil
	case topics.NoTopic:
		return backend.ErrTopicGone
	case topics.Repartitioned:
		return backend.ErrPartitions
	case topics.NoGroup:
		return backend.ErrNoGroup
	case topics.GroupInUse:
		return backend.ErrGroupInUse
	case topics.NotCoordinator:
		return backend.ErrNotCoordinator
	}
	return wire.Errorf(wire.Code(r.Code.Word()), "%s", r.Code.Text(r.Expected))
}
