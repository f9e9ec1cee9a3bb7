package history

import (
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// name returns the words for a message in a sentence.
func (m *Message) name() string {
	if m.Damage != "" {
		return "the value " + m.Damage
	}
	return "message " + m.Key.String()
}

// place returns the partition and offset, such as "2@817".
func (m *Message) place() string { return fmt.Sprintf("%d@%d", m.Partition, m.Offset) }

func (c *checker) receiptPlace(r *wire.Receipt) string {
	text := fmt.Sprintf("%d@%d", r.Partition, r.Offset)
	if r.Offset == wire.NoOffset {
		text = fmt.Sprintf("an unknown offset of partition %d", r.Partition)
	}
	if r.Topic != c.Topic {
		text += fmt.Sprintf(" of topic %q", r.Topic)
	}
	return text
}

// timeOf returns when a stored message was first sent, or the end of the run if it never was.
func (c *checker) timeOf(m *Message) time.Duration {
	if s := c.messages.find(m); s != nil {
		return s.first.Start
	}
	return c.End
}

// origins describes the attempts that published stored messages.
func (c *checker) origins(stored ...*Message) (operations []Operation) {
	for _, m := range stored {
		if s := c.messages.find(m); s != nil {
			operations = append(operations, c.publishes(s.attempts()...)...)
		}
	}
	return operations
}

func (c *checker) publishes(list ...*Publish) (operations []Operation) {
	for _, p := range list {
		text, span := fmt.Sprintf("publish %s: %s", p.Key, p.Outcome), p.Span
		switch {
		case p.Outcome == Acknowledged:
			text += " at " + c.receiptPlace(&p.Receipt)
			if p.Receipt.Duplicate {
				text += " as a duplicate"
			}
			if p.Receipt.Index != 0 {
				text += fmt.Sprintf(" (term %d, index %d, ts %d)", p.Receipt.Term, p.Receipt.Index, p.Receipt.TS)
			}
		case p.Err != nil:
			text += fmt.Sprintf(" (%v)", p.Err)
		case p.End == 0:
			text, span.End = text+" (no response)", c.End
		}
		operations = append(operations, Operation{span, c.Clients[p.Client].Name, text})
	}
	return operations
}

func (c *checker) read(r *Read) Operation {
	return Operation{r.Span, c.Clients[r.Client].Name, fmt.Sprintf("read partition %d on %s: the next offset is %d", r.Partition, r.Node, r.Next)}
}

func (c *checker) commit(commit *Commit) Operation {
	return Operation{commit.Span, c.Clients[commit.Client].Name, fmt.Sprintf("commit offset %d of partition %d: %s", commit.Offset, commit.Partition, commit.Outcome)}
}

// deliveries describes the deliveries that are not nil.
func (c *checker) deliveries(list ...*Delivery) (operations []Operation) {
	for _, d := range list {
		if d != nil {
			operations = append(operations, Operation{Span{d.At, d.At}, c.Clients[d.Client].Name, fmt.Sprintf("receive %s at %s", d.name(), d.place())})
		}
	}
	return operations
}

// lastOperation describes the last operation of a client, if it had one.
func (c *checker) lastOperation(client int) []Operation {
	if n := len(c.Table.Replays); n > 0 && c.Clients[client].Role == Cleaner {
		return []Operation{replayed(&c.Table.Replays[n-1])}
	}
	for _, p := range slices.Backward(c.Publishes) {
		if p.Client == client {
			return c.publishes(&p)
		}
	}
	for _, r := range slices.Backward(c.Reads) {
		if r.Client == client {
			return []Operation{c.read(&r)}
		}
	}
	for _, d := range slices.Backward(c.Deliveries) {
		if d.Client == client {
			return c.deliveries(&d)
		}
	}
	return nil
}
