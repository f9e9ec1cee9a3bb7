package bench

import (
	"math"
	"time"
)

// catchUp is how long after the end of a run a publisher may still send overdue messages.
const catchUp = time.Second

// pace decides when one publisher sends. All its times are measured from the start of the run.
type pace struct {
	rate       int // messages per second of all publishers together; 0 means no limit
	publishers int
	publisher  int // the number of this publisher, counted from 0
	batch      int
	duration   time.Duration
	limit      int // the most messages that this publisher sends in total
	sent       int
}

// span describes when the messages of a batch are due to be sent: there are count messages, the
// first is due at the time first, and the others follow at equal intervals.
type span struct {
	count int
	first time.Duration
	step  float64 // nanoseconds from one message to the next
}

func (s span) at(i int) time.Duration { return s.first + time.Duration(float64(i)*s.step) }

// next returns the messages to send now. If there are none, wait says how long to wait for the next
// one, and is 0 if the publisher has finished. With a rate, each message is due at a fixed time,
// and its latency is measured from that time. So if the publisher is held up, the delay counts
// towards the latency of every message that is sent late.
func (p *pace) next(now time.Duration) (s span, wait time.Duration) {
	most := min(p.batch, p.limit-p.sent)
	if p.rate == 0 {
		if now < p.duration || p.sent == 0 {
			s = span{count: most, first: now}
		}
		p.sent += s.count
		return s, 0
	}
	interval := float64(time.Second) / float64(p.rate)
	s.first = time.Duration(math.Round(float64(p.sent*p.publishers+p.publisher) * interval))
	s.step = interval * float64(p.publishers)
	switch {
	case s.first >= p.duration, now >= p.duration+catchUp && p.sent > 0:
		return span{}, 0
	case s.first > now:
		return span{}, s.first - now
	}
	// A message that is due exactly at the end of the run must not be sent. Without the margin, a
	// rounding error could make that message seem due just before the end.
	const margin = 2 * time.Nanosecond
	last := max(min(now, p.duration-margin), s.first)
	s.count = min(most, int(float64(last-s.first)/s.step)+1)
	p.sent += s.count
	return s, 0
}
