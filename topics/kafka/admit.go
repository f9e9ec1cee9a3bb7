package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/internal/kafkaconfig"
)

const invalidTimestamp code = 32

// admit checks a batch for the topic t, and may correct its header; see batch.Admit.
func (p *publish) admit(ctx context.Context, t *topics.Topic, b batch.Batch) error {
	rules := batch.Rules{RecordBytes: int(t.Spec.MaxMessageBytes), NeedsKey: t.Spec.Compacted()}
	rules.Earliest, rules.Latest = kafkaconfig.TimestampRange(t, p.c.now)
	var err error
	if b.Whole() && b.Compressed() {
		err = p.admitCompressed(ctx, b, rules)
	} else {
		err = batch.Admit(b, rules, nil)
	}
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*batch.TimeError](err); ok {
		p.blame(e.Records)
		return errorf(invalidTimestamp, "%v; see its settings message.timestamp.before.max.ms and message.timestamp.after.max.ms", e)
	}
	if e, ok := errors.AsType[*batch.KeyError](err); ok {
		p.blame(e.Records)
		return errorf(invalidRecord, "topic %s is compacted, so every record needs a key, but %v", t.Name, e)
	}
	// Clients retry after CORRUPT_MESSAGE, which helps only if the batch was damaged on its way.
	switch {
	case !errors.Is(err, batch.ErrCorrupt) && !errors.Is(err, batch.ErrUnsupported):
		return err
	case b.Damaged():
		return errorf(corruptMessage, "%v", err)
	case b.Whole() && b.Transactional():
		return errTransactions
	}
	return errorf(invalidRecord, "%v", err)
}

// blame lists the records because of which the batch is refused.
func (p *publish) blame(records []int32) {
	for _, i := range records {
		p.out.ErrorRecords = append(p.out.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: i})
	}
}

// now returns the cluster's time in microseconds, or the node's own if the backend does not tell it.
func (s *Server) now() uint64 {
	if b, ok := s.backend.(interface{ Now() (uint64, int64) }); ok {
		us, _ := b.Now()
		return us
	}
	return uint64(s.o.Clock.Now().UnixMicro())
}

// admitCompressed waits for its turn and for memory, and calls batch.Admit.
func (p *publish) admitCompressed(ctx context.Context, b batch.Batch, rules batch.Rules) error {
	c := p.c
	// A small request can take minutes to decompress, which must not delay a shutdown.
	if ctx.Err() != nil && c.o.Clock.Mono()-p.reply.since > minProduceTimeout {
		return ctx.Err()
	}
	if _, err := c.unpackers.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.unpackers.Release(1)
	memory := c.sending.NewLease()
	defer memory.Release()
	var waitErr error
	err := batch.Admit(b, rules, func(bytes int) bool {
		if waitErr = memory.Grow(ctx, int64(bytes)); waitErr == nil {
			c.sending.MakeRoom(bytes)
		}
		return waitErr == nil
	})
	if waitErr != nil {
		return waitErr
	}
	return err
}
