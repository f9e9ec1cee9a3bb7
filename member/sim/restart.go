package sim

import (
	"errors"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

// restart replaces a publisher with a new one of the same name, while the old one's messages may
// still be in flight. The new publisher asks for a new epoch, and learns from the answer which
// messages are stored. It reuses the sequence numbers of the remaining ones for different messages.
func (p *publisher) restart() {
	defer p.w.after(p.w.between(2*time.Second, 12*time.Second), p.restart)
	if p.w.work.stopped || p.pausing {
		return
	}
	p.pausing = true // send nothing until the new epoch is known
	p.askEpoch()
}

func (p *publisher) askEpoch() {
	answered := false
	end := func(r topics.Result, err error) {
		if answered {
			return
		}
		answered = true
		if err != nil || r.Code != topics.OK {
			p.w.after(p.w.between(20*time.Millisecond, 300*time.Millisecond), p.askEpoch)
			return
		}
		p.begin(r.Offset, r.Expected)
	}
	p.w.after(patience, func() { end(topics.Result{}, errLost) })
	n := p.w.work.anyNode()
	if n == nil {
		return
	}
	if t, ok := n.engine.Topic(p.to.topic); ok {
		n.do(func() {
			n.engine.RequestEpoch(topics.Stream{UID: t.UID, Partition: p.to.partition}, p.name, 0, end)
			n.wake()
		})()
	}
}

// begin starts a new epoch of the publisher. The shard has stored the messages whose numbers are
// below next. The other messages of the previous epoch must never be stored.
func (p *publisher) begin(epoch, next uint64) {
	if next > uint64(len(p.messages))+1 {
		p.w.checks.fail("%s sent %d messages, and the next is %d", p.name, len(p.messages), next)
		return
	}
	for _, m := range p.messages[next-1:] {
		if m.acked {
			p.w.checks.fail("%.20s is acknowledged, but the next number of its publisher is %d", m.payload, next)
		}
		m.dropped = true
	}
	p.messages = p.messages[:next-1]
	for _, m := range p.messages {
		m.stored = true
	}
	p.epoch = epoch
	p.first = len(p.messages)
	p.next = len(p.messages)
	p.pausing = false
	p.w.count("restarts of publishers")
	p.w.note(5, epoch, next)
	p.at = p.w.work.anyNode()
	p.send()
}

// forged checks the answer to a message that reused the id or sequence number of a stored message,
// but had different content. Such a message must be refused. A receipt without an offset is also
// allowed, because a node returns one if it cannot read the stored message to compare the two.
func (c *checks) forged(a *attempt, r wire.Receipt, err error) {
	var e *wire.Error
	switch {
	case err == nil && r.Offset != wire.NoOffset:
		c.fail("a different message with the id or number of %.20s, at offset %d, is acknowledged at %d", a.m.payload, a.m.receipt.Offset, r.Offset)
	case errors.As(err, &e) && (e.Code == wire.Reused || e.Code == wire.Gap || e.Code == wire.Fenced):
		c.w.count("refused messages with a known id or number")
	}
}
