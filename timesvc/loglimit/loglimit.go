// Package loglimit limits how often a log message is written. It is for messages that a client, a
// misbehaving peer or an unknown host can trigger any number of times. Other messages do not need
// this package.
//
// Invariant: a logger writes each message at most once a minute (the constant Every), even if the
// attributes differ. If the message has occurred more than once since it was last written, the new
// line has a "count" attribute that says how often (TestOneLinePerPeriodWithACount). A few bytes
// are kept for each distinct message, so messages must be constants.
//
// The package reads no clock: it uses the times of the records. Start reading at New.
package loglimit

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// Every is the minimum time between two lines with the same message.
const Every = time.Minute

// New returns a rate-limited logger that writes to l. Loggers that are derived from the result, for
// example by With, share its limits.
func New(l *slog.Logger) *slog.Logger {
	return slog.New(&handler{next: l.Handler(), counts: &counts{by: make(map[string]*count)}})
}

// Library returns a handler for the log of a library, whose messages are not constants. The handler
// logs each record to l with the given message, and moves the library's own text to the "reason"
// attribute. So all records share one limit.
func Library(l *slog.Logger, message string) slog.Handler {
	return &library{New(l).Handler(), message}
}

type handler struct {
	next   slog.Handler
	counts *counts
}

// counts has a count for each message. It is safe for concurrent use.
type counts struct {
	mu sync.Mutex // guards the map below and its values
	by map[string]*count
}

type count struct {
	n    int       // how often the message has occurred since it was last written
	next time.Time // earliest time at which the message may be written again
}

// due counts one occurrence of a message. If a line may be written now, it returns true and the
// number of occurrences since the message's previous line.
func (c *counts) due(message string, now time.Time) (n int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.by[message]
	if m == nil {
		m = new(count)
		c.by[message] = m
	}
	m.n++
	if now.Before(m.next) {
		return 0, false
	}
	n, m.n, m.next = m.n, 0, now.Add(Every)
	return n, true
}

// Enabled implements slog.Handler.
func (h *handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	n, ok := h.counts.due(r.Message, r.Time)
	if !ok {
		return nil
	}
	if n > 1 {
		r = r.Clone()
		r.AddAttrs(slog.Int("count", n))
	}
	return h.next.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{h.next.WithAttrs(attrs), h.counts}
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{h.next.WithGroup(name), h.counts}
}

// library replaces the messages of a library by a constant.
type library struct {
	slog.Handler
	message string
}

// Handle implements slog.Handler.
func (l *library) Handle(ctx context.Context, r slog.Record) error {
	named := slog.NewRecord(r.Time, r.Level, l.message, r.PC)
	named.AddAttrs(slog.String("reason", r.Message))
	return l.Handler.Handle(ctx, named)
}
