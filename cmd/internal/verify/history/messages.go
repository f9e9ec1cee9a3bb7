package history

import "github.com/wiber/wiber/topics/wire"

// sent is what all attempts together say about a message.
type sent struct {
	first   *Publish // nil if the message was never sent
	ack     *Publish // the earliest acknowledged attempt, or nil
	outcome Outcome
}

// messages has the sent messages by client and number.
type messages [][]sent

func indexMessages(r *Record) messages {
	all := make(messages, len(r.Clients))
	for i := range r.Publishes {
		p := &r.Publishes[i]
		for len(all[p.Client]) <= p.Number {
			all[p.Client] = append(all[p.Client], sent{outcome: Refused})
		}
		s := &all[p.Client][p.Number]
		if s.first == nil {
			s.first = p
		}
		if p.Outcome == Acknowledged && (s.ack == nil || p.End < s.ack.End) {
			s.ack = p
		}
		if p.Outcome != Refused && s.outcome != Acknowledged {
			s.outcome = p.Outcome
		}
	}
	return all
}

// find returns what is known about a message that was read, or nil if no client sent it.
func (all messages) find(m *Message) *sent {
	if m.Damage != "" || m.Client >= len(all) || m.Number >= len(all[m.Client]) || all[m.Client][m.Number].first == nil {
		return nil
	}
	return &all[m.Client][m.Number]
}

// attempts returns the first and the acknowledged attempt.
func (s *sent) attempts() []*Publish {
	if s.ack == nil || s.ack == s.first {
		return []*Publish{s.first}
	}
	return []*Publish{s.first, s.ack}
}

// checkReceipts checks that a message that is sent again gets its first receipt, as a duplicate.
func (c *checker) checkReceipts() {
	for i := range c.Publishes {
		p := &c.Publishes[i]
		first := c.messages[p.Client][p.Number].ack
		if p.Outcome != Acknowledged || p == first {
			continue
		}
		problem := ""
		switch {
		case !sameReceipt(first.Receipt, p.Receipt):
			problem = "its second receipt differs from the first"
		case !p.Receipt.Duplicate && (first.End < p.Start || !first.Receipt.Duplicate):
			problem = "its second receipt does not report a duplicate"
		default:
			continue
		}
		c.report(Duplicate, p.End, func() (string, []Operation) {
			return "message " + p.Key.String() + " was sent again, and " + problem, c.publishes(first, p)
		})
	}
}

// sameReceipt compares the fields that the log decides.
func sameReceipt(a, b wire.Receipt) bool {
	return a.Topic == b.Topic && a.Partition == b.Partition && a.Offset == b.Offset && a.Stamp == b.Stamp && a.Term == b.Term && a.Index == b.Index
}
