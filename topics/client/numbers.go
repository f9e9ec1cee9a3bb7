package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/fifo"
	"github.com/wiber/wiber/topics/wire"
)

// producerTopic is what a Producer knows about a topic.
type producerTopic struct {
	uid        uint64 // 0 matches any topic with this name
	partitions int
	numbers    map[int]*numbers // by partition
	turn       int              // round-robin counter for messages without key and id
}

// numbers is a Producer's sequence number state for one partition.
type numbers struct {
	topic *producerTopic
	begun bool   // if false, the Producer must request an epoch before it assigns a number
	epoch uint64 // 0 if no epoch was requested, which is allowed only for messages that have entry.alone set
	last  uint64 // the last assigned number
	// lost is set when a refusal shows that this state is out of date. The Producer then requests a
	// new epoch, once all sent messages have been answered.
	lost bool
	// restoring is set once a restored message has been sent to the partition.
	restoring bool
}

var (
	// errNoEpoch means that a message cannot get a sequence number yet, because the Producer has no
	// epoch in the message's partition.
	errNoEpoch = errors.New("the producer has no epoch in the partition")
	// errNumbers is the reason given for closing a connection when the Producer needs a new epoch
	// before it can resend its messages.
	errNumbers = errors.New("the messages need new numbers")
)

// ask begins an epoch in a partition, unless the Producer already has one. It returns the last
// sequence number used in the partition.
func (p *Producer) ask(ctx context.Context, t wire.TopicSelector) (last uint64, err error) {
	t.Partition = max(t.Partition, 0)
	ctx, cancel := context.WithTimeoutCause(ctx, p.c.opt.Deadline, ErrDeadline)
	defer cancel()
	select {
	case p.asking <- struct{}{}:
		defer func() { <-p.asking }()
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	q := wire.Request{Verb: wire.Producer, Topic: t, Producer: p.name, Timeout: p.c.patience()}
	p.mu.Lock()
	known := p.topics[t.Name]
	if known != nil {
		if n := known.numbers[t.Partition]; n != nil && n.begun && n.epoch != 0 {
			defer p.mu.Unlock()
			return n.last, nil
		}
		if known.uid != 0 {
			q.UIDs = []uint64{known.uid}
		}
	}
	p.mu.Unlock()

	var e wire.Epoch
	if err := p.c.list(ctx, &q, forever, func() {}, func(r *wire.Reply) { e = r.Epoch }); err != nil {
		return 0, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if known == nil {
		known = p.addTopic(t.Name, e.Partitions)
		if !p.pooled {
			known.uid = e.UID
		}
	}
	p.addNumbers(known, t.Partition, numbers{begun: true, epoch: e.Epoch, last: e.Next - 1})
	return e.Next - 1, nil
}

func (p *Producer) addTopic(name string, partitions int) *producerTopic {
	t := &producerTopic{partitions: partitions, numbers: make(map[int]*numbers), turn: p.first}
	p.topics[name] = t
	return t
}

// addNumbers replaces the sequence number state of a partition. Queued messages keep pointing to
// the previous state.
func (p *Producer) addNumbers(t *producerTopic, partition int, n numbers) *numbers {
	if t.numbers[partition] == nil {
		p.streams++
	}
	n.topic = t
	t.numbers[partition] = &n
	return &n
}

// number assigns a partition and a sequence number to a message. It returns errNoEpoch if the
// Producer must request an epoch first. The caller holds p.mu.
//
// number is also called for a message that was refused, for example because its topic has gained
// partitions. Unless the application named a partition, the partition is then chosen again from the
// key or the id. A message with neither key nor id keeps its partition, so that later messages
// cannot overtake it. The exception is a topic that had only one partition before: there, messages
// without key and id are spread round-robin.
func (p *Producer) number(e *entry, q *wire.Request) error {
	if p.unnumbered {
		return nil
	}
	if e.alone && p.c.opt.Direct {
		// The message needs no sequence number, because the node is in this process and there is no
		// other node to retry on. The node itself may resend the message to a leader, but the
		// leader recognises such duplicates.
		return nil
	}
	t := p.topics[q.Topic.Name]
	switch {
	case t != nil:
	case e.alone: // assume one partition; the node refuses the message if there are more
		t = p.addTopic(q.Topic.Name, 1)
	default:
		return errNoEpoch
	}
	turn, by := t.turn, q.Key
	if by == nil {
		by = q.ID
	}
	if q.Topic.Partition == wire.AnyPartition || q.Partitions != 0 { // the application named no partition
		before := q.Partitions
		q.Partitions = uint32(t.partitions)
		if by != nil {
			q.Topic.Partition = batch.Partition(by, t.partitions)
		} else if q.Topic.Partition == wire.AnyPartition || before == 1 {
			q.Topic.Partition = turn % t.partitions
			turn++
		}
	}
	n := t.numbers[q.Topic.Partition]
	if n == nil && e.alone {
		n = p.addNumbers(t, q.Topic.Partition, numbers{begun: true})
	}
	if n == nil || !n.begun || n.epoch == 0 && !e.alone {
		return errNoEpoch
	}
	t.turn = turn
	if t.uid != 0 {
		q.UIDs = []uint64{t.uid}
	}
	if q.Restored != nil && q.Restored.TS != 0 {
		// The shard orders restored messages by their offsets. A number would only take up space in
		// the log, and count against the topic's retention.
		return nil
	}
	n.last++
	e.numbers, e.seq = n, n.last
	q.Producer = p.name
	q.Epoch = n.epoch
	q.Seq = n.last
	return nil
}

// firstRestored reports whether it is called for the first time for a partition.
func (p *Producer) firstRestored(at wire.TopicSelector) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.topics[at.Name]
	if t == nil || t.numbers[at.Partition] == nil || t.numbers[at.Partition].restoring {
		return false
	}
	t.numbers[at.Partition].restoring = true
	return true
}

// outdated reports whether a message was refused only because the Producer's state was out of date.
// Such a message was certainly not written, and gets a new sequence number. The caller holds p.mu.
func (p *Producer) outdated(e *entry, refused *wire.Error) bool {
	lost := false
	switch {
	case e.numbers == nil:
	case refused.Code == wire.Partitions:
		// This refusal proves that no earlier attempt was written either. Otherwise the shard would
		// have recognised the sequence number and acknowledged the message as a duplicate.
		n, ok := refused.PartitionCount()
		e.numbers.topic.partitions = max(int(n), 1)
		return ok
	case refused.Code == wire.Gap:
		// If an earlier message was refused, the shard is expected to see a gap in the sequence
		// numbers. The Producer then needs a new epoch before it renumbers, so that the shard
		// refuses any attempts with the old numbers that are still in flight.
		lost = len(p.refused) > 0
	case refused.Code == wire.NoProducer:
		// The shard has forgotten this idle producer. Renumber the message only if no earlier attempt
		// has an unknown outcome, because that attempt may have been written.
		lost = !e.doubt
	case refused.Code == wire.Fenced:
		// The shard has a newer epoch for this producer's name. If the name is random, no other
		// program uses it. The newer epoch then comes from a PRODUCER request that this Producer
		// sent itself and that was applied late. As above, renumber the message only if no earlier
		// attempt has an unknown outcome.
		lost = !e.doubt && p.random
	}
	if lost {
		e.numbers.lost = true
	}
	return lost
}

// renumber assigns new sequence numbers to all remaining messages, in order. It may be called only
// when none of them is in flight, and none of them can have been written. If it fails with
// errNoEpoch, it also returns the partition that needs an epoch. The caller holds p.mu.
func (p *Producer) renumber() (wire.TopicSelector, error) {
	p.refused = append(p.refused, p.queue.Items()...)
	p.queue = fifo.Queue[entry]{}
	for i := range p.refused {
		if n := p.refused[i].numbers; n != nil {
			n.last = min(n.last, p.refused[i].seq-1)
			n.begun = n.begun && !n.lost
		}
	}
	var missing wire.TopicSelector
	err := p.change(p.refused, func(e *entry, q *wire.Request) error {
		err := p.number(e, q)
		missing = q.Topic // includes the partition that p.number has chosen
		return err
	})
	if err != nil {
		return missing, err
	}
	p.queue, p.refused = fifo.Of(p.refused), nil
	return missing, nil
}

// change decodes the request of each entry, lets the callback modify it, and encodes it again.
func (p *Producer) change(entries []entry, change func(e *entry, q *wire.Request) error) error {
	var requests []byte
	for i := range entries {
		requests = append(requests, entries[i].request...)
	}
	in := wire.NewReader(bytes.NewReader(requests), len(requests))
	var q wire.Request
	for i := range entries {
		e := &entries[i]
		if err := in.Next(&q); err != nil {
			return fmt.Errorf("read a request again: %w", err)
		}
		if err := change(e, &q); err != nil {
			return err
		}
		p.bytes -= len(e.request)
		e.request = p.encode(&q, e.deadline-p.c.opt.Clock.Mono())
		p.bytes += len(e.request)
	}
	return nil
}

// numberAgain renumbers the refused messages once the outcome of every sent message is known. It
// requests new epochs where necessary.
func (p *Producer) numberAgain(ctx context.Context) error {
	for {
		p.mu.Lock()
		if len(p.refused) == 0 || p.doubtful() > 0 {
			p.mu.Unlock()
			return nil
		}
		left := p.refused[0].deadline + answerGrace - p.c.opt.Clock.Mono()
		missing, err := p.renumber()
		p.mu.Unlock()
		if !errors.Is(err, errNoEpoch) {
			return err
		}
		limited, cancel := context.WithTimeoutCause(ctx, left, ErrDeadline)
		_, err = p.ask(limited, missing)
		cancel()
		var refused *wire.Error
		if errors.As(err, &refused) && !refused.Code.Retryable() {
			p.stop(fmt.Errorf("%w: %w", ErrProducerEnded, refused))
		}
		if err != nil {
			return fmt.Errorf("continue with topic %s: %w", missing.Name, err)
		}
	}
}
