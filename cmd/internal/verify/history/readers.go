package history

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// witness is an operation that had shown, by the time at, that a partition reaches the offset next.
type witness struct {
	at      time.Duration
	next    uint64
	publish *Publish // either this
	read    *Read    // or this
}

// checkReads checks that no linearizable read ends before a message that an earlier operation had
// seen, or after the end of the final log.
func (c *checker) checkReads(final []*Log) {
	if len(c.Reads) == 0 {
		return
	}
	witnesses := c.witnesses()
	for i := range c.Reads {
		read := &c.Reads[i]
		list := witnesses[read.Partition]
		if n := sort.Search(len(list), func(i int) bool { return list[i].at >= read.Start }); n > 0 && list[n-1].next > read.Next {
			w := list[n-1]
			c.report(Stale, read.End, func() (string, []Operation) {
				text := fmt.Sprintf("a linearizable read on %s saw partition %d end before offset %d, but offset %d had already been ", read.Node, read.Partition, read.Next, w.next-1)
				if w.read != nil {
					return text + "read", []Operation{c.read(w.read), c.read(read)}
				}
				return text + "acknowledged", append(c.publishes(w.publish), c.read(read))
			})
		}
		if l, _ := logOf(final, read.Partition); l != nil && read.Next > l.next() {
			c.report(WrongDelivery, read.End, func() (string, []Operation) {
				return fmt.Sprintf("a read on %s saw offset %d of partition %d, but the final log ends before %d", read.Node, read.Next-1, read.Partition, l.next()), []Operation{c.read(read)}
			})
		}
	}
}

// witnesses returns, for each partition, the operations that raised its known end, in that order.
func (c *checker) witnesses() map[int][]witness {
	all := map[int][]witness{}
	for i := range c.Publishes {
		if p := &c.Publishes[i]; p.Outcome == Acknowledged && p.Receipt.Offset != wire.NoOffset {
			all[p.Receipt.Partition] = append(all[p.Receipt.Partition], witness{at: p.End, next: p.Receipt.Offset + 1, publish: p})
		}
	}
	for i := range c.Reads {
		r := &c.Reads[i]
		all[r.Partition] = append(all[r.Partition], witness{at: r.End, next: r.Next, read: r})
	}
	for partition, list := range all {
		slices.SortFunc(list, func(a, b witness) int { return cmp.Compare(a.at, b.at) })
		rising := list[:1]
		for _, w := range list[1:] {
			if w.next > rising[len(rising)-1].next {
				rising = append(rising, w)
			}
		}
		all[partition] = rising
	}
	return all
}

// checkDeliveries checks that readers got the messages of the final log, in the order that their
// role promises.
func (c *checker) checkDeliveries(final []*Log) {
	type stream struct{ client, partition int }
	furthest := map[stream]*Delivery{}
	for i := range c.Deliveries {
		d := &c.Deliveries[i]
		report := func(problem string, before *Delivery) {
			c.report(WrongDelivery, d.At, func() (string, []Operation) {
				return fmt.Sprintf("%s got %s at %s%s", c.Clients[d.Client].Name, d.name(), d.place(), problem), c.deliveries(before, d)
			})
		}
		switch l, exists := logOf(final, d.Partition); {
		case exists && l == nil:
		case !exists || l.at(d.Offset) == nil:
			report(", but the final log does not have that offset", nil)
		case !d.Message.matches(l.at(d.Offset)):
			if m := l.at(d.Offset); m.name() != d.name() {
				report(", but the final log has "+m.name()+" there", nil)
			} else {
				report(fmt.Sprintf(" with the stamp %+v, but the final log has %+v", d.Stamp, m.Stamp), nil)
			}
		}

		role, s := c.Clients[d.Client].Role, stream{d.Client, d.Partition}
		if role != Subscriber && role != Group {
			continue
		}
		before, want := furthest[s], uint64(0)
		if before != nil {
			want = before.Offset + 1
		}
		switch {
		case d.Offset > want:
			report(fmt.Sprintf(", and skipped %d from offset %d on", d.Offset-want, want), before)
		case d.Offset < want && role == Subscriber:
			report(fmt.Sprintf(", although it had reached offset %d", before.Offset), before)
		}
		if d.Offset >= want {
			furthest[s] = d
		}
	}
}

// matches reports whether a delivered message is the stored one.
func (m *Message) matches(stored *Message) bool {
	if m.Damage != "" || stored.Damage != "" {
		return m.Damage != "" && stored.Damage != "" // reported as a phantom
	}
	return m.Key == stored.Key && (m.Stamp == wire.Stamp{} || m.Stamp == stored.Stamp)
}
