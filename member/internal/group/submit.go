package group

import (
	"context"
	"fmt"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// Submit sends a request to the leader of the group. done is called exactly once, by any
// goroutine, possibly before Submit returns. A timeout of 0 means RequestTimeout.
func (g *Sender) Submit(r topics.Request, timeout time.Duration, done func(topics.Result, error)) {
	if err := g.set.checkLevel(r); err != nil {
		done(topics.Result{}, err)
		return
	}
	g.SubmitUnchecked(r, timeout, done)
}

// SubmitUnchecked is Submit without the check of the feature level.
func (g *Sender) SubmitUnchecked(r topics.Request, timeout time.Duration, done func(topics.Result, error)) {
	if timeout <= 0 {
		timeout = RequestTimeout
	}
	g.mu.Lock()
	err := g.submitLocked(r, g.o.Mono()+timeout, done)
	g.mu.Unlock()
	if err != nil {
		done(topics.Result{}, err)
		return
	}
	g.o.Wake()
}

// SubmitAndApply is like Submit, but calls done only when this node has applied the command. If the
// command was refused, done gets the corresponding error.
func (g *Replica) SubmitAndApply(r topics.Request, done func(topics.Result, error)) {
	g.Submit(r, 0, func(r topics.Result, err error) {
		if err != nil {
			done(r, err)
			return
		}
		g.WhenApplied(r.Index, func() { done(r, ResultError(r)) })
	})
}

// checkLevel returns an error if a request needs a higher level than the cluster has.
func (s *Set) checkLevel(r topics.Request) error {
	return s.CheckLevel("this", r.Level())
}

// CheckLevel returns an error if a feature needs a higher level than the cluster has.
func (s *Set) CheckLevel(feature string, need topics.Level) error {
	if need > 1 && need > s.Level() {
		return &backend.RefusedError{Reason: fmt.Sprintf(
			`%s needs feature level %d, but the cluster is at level %d: upgrade all nodes, then run "wiberctl rollout finish"`, feature, need, s.Level())}
	}
	return nil
}

// Await starts a request, and returns its result, or ctx.Err() if ctx ends earlier.
func Await(ctx context.Context, start func(done func(topics.Result, error))) (topics.Result, error) {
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

// ResultError returns the error that a client gets for a refused command, or nil.
func ResultError(r topics.Result) error {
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

// ContentHash returns a hash that is the same for a message and its retries.
func ContentHash(b []byte) uint64 { return batch.ContentHash(b, topics.MaxCommandBytes) }
