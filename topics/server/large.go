package server

import (
	"context"
	"sync/atomic"

	"github.com/wiber/wiber/topics/web"
)

// largeBatches reserves memory for large batches that a session has read from the log but not yet
// sent. A batch is large if it exceeds largeBytes. Its one goroutine waits for memory only while it
// holds none, so sessions cannot deadlock.
type largeBatches struct {
	budget *web.Budget
	copies int          // how many times the size of a batch is reserved
	bytes  atomic.Int64 // how many bytes are reserved from the budget; any goroutine may read it
	// Flushing the session's output normally releases the reserved memory. But a reader may have
	// sent only part of a large batch, and still need the rest. The field inside then points to
	// that reader, and a flush sets the field kept instead of releasing the memory. If kept is set,
	// the method try releases the memory before it reserves any for the next large batch, so that
	// waiting sessions get their turn.
	inside *reader
	kept   bool
}

const (
	largeBytes = 128 << 10
	// insideCopies is largeBatches.copies for the node's HTTP server. Besides the batch, the message
	// is in the handler's client, in JSON, and in an event.
	insideCopies = 4
)

// try reserves enough memory for a batch of the given size, without waiting. It returns false if
// the memory is not available, in which case the caller must not keep the batch.
func (l *largeBatches) try(bytes int) bool {
	if bytes <= largeBytes {
		return true
	}
	if l.kept {
		l.release()
	}
	missing := min(int64(l.copies*bytes), l.budget.Total()) - l.bytes.Load()
	if missing <= 0 {
		return true
	}
	if !l.budget.Try(missing) {
		return false
	}
	l.bytes.Add(missing)
	return true
}

// wait releases the session's reservation, and then blocks until it can reserve memory for a batch
// of the given size.
func (l *largeBatches) wait(ctx context.Context, bytes int) error {
	l.release()
	n, err := l.budget.Acquire(ctx, int64(l.copies*bytes))
	l.bytes.Add(n)
	return err
}

// excludes reports whether a subscription has to wait for its turn, because another one or a
// HISTORY request is sending a huge batch. The reservation covers only one batch. For HISTORY, sub
// is nil.
func (l *largeBatches) excludes(sub *subscription) bool {
	return l.inside != nil && l.inside.held > mergeBytes && l.inside.sub != sub
}

// leave is called when a reader has dropped its batch.
func (l *largeBatches) leave(r *reader) {
	if l.inside == r {
		l.inside = nil
	}
}

// flushed is called after the session's output was flushed. It releases the reserved memory, unless
// a reader still needs its batch.
func (l *largeBatches) flushed() {
	if l.inside == nil {
		l.release()
	} else {
		l.kept = true
	}
}

func (l *largeBatches) release() {
	l.kept = false
	if n := l.bytes.Swap(0); n > 0 {
		l.budget.Release(n)
	}
}
