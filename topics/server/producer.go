package server

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// epoch serves a PRODUCER request, which begins an epoch in one partition. It runs after the
// connection's earlier publishes have completed, so the next sequence number in its answer takes
// them into account.
type epoch struct {
	srv      *Server
	target   target
	producer string
	timeout  time.Duration
	answer   wire.Epoch
}

func newEpoch(s *session, q *wire.Request) *epoch {
	return &epoch{srv: s.srv, target: newTarget(q), producer: q.Producer, timeout: cmp.Or(q.Timeout, s.srv.opts.PublishTimeout)}
}

// prepare implements job.
func (e *epoch) prepare(ctx context.Context) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	deadline, partition := e.srv.clock.Mono()+e.timeout, max(e.target.to.Partition, 0)
	for try := 1; ; try++ {
		t, err := e.target.find(ctx, e.srv.backend)
		if err == nil {
			e.answer = wire.Epoch{Topic: t.Name, Partition: partition, UID: t.UID, Partitions: int(t.Partitions)}
			e.answer.Epoch, e.answer.Next, err = e.srv.backend.BeginEpoch(ctx, t.Stream(uint32(partition)), e.producer, max(deadline-e.srv.clock.Mono(), 1))
		}
		if err == nil {
			return nil
		}
		if !errors.Is(err, backend.ErrTopicGone) || try == maxTries {
			return e.srv.problem(err, wire.Timeout)
		}
	}
}

// emit implements job.
func (e *epoch) emit(dst []byte) ([]byte, bool) { return wire.AppendEpoch(dst, &e.answer), false }
