package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// replica is the final content of one or more nodes. Nodes with equal logs share a replica, so a
// message that all of them have lost is one violation.
type replica struct {
	nodes []string
	logs  []*Log // by partition; nil if it was not read
}

// on returns the words that name the replica's nodes in a sentence.
func (r *replica) on() string {
	if r.nodes[0] == "" {
		return ""
	}
	return " on " + strings.Join(r.nodes, ", ")
}

// replicas sorts the logs by node, and notes those that are missing.
func (c *checker) replicas() []*replica {
	nodes := c.Nodes
	if c.Foreign {
		nodes = []string{""}
	}
	var all []*replica
	for _, node := range nodes {
		r := &replica{nodes: []string{node}, logs: make([]*Log, c.Partitions)}
		for partition := range r.logs {
			i := slices.IndexFunc(c.Logs, func(l Log) bool { return l.Node == node && l.Partition == partition })
			if i >= 0 && c.Logs[i].Err == nil {
				r.logs[partition] = &c.Logs[i]
				continue
			}
			why := fmt.Sprintf("partition %d%s was not read", partition, r.on())
			if i >= 0 {
				why += ": " + c.Logs[i].Err.Error()
			}
			c.result.Unchecked = append(c.result.Unchecked, why)
			c.incomplete = cmp.Or(c.incomplete, why)
		}
		if i := slices.IndexFunc(all, func(o *replica) bool { return slices.EqualFunc(o.logs, r.logs, sameLog) }); i >= 0 {
			all[i].nodes = append(all[i].nodes, node)
		} else {
			all = append(all, r)
		}
	}
	if !slices.ContainsFunc(c.Logs, func(l Log) bool { return l.Err == nil }) {
		c.skip("no final log was read", Lost, Duplicate, Phantom, Order, Diverged)
	}
	return all
}

func sameLog(a, b *Log) bool {
	return a == b || a != nil && b != nil && slices.Equal(a.Messages, b.Messages)
}

// longestLogs returns the log with the most messages for each partition, or nil if none was read.
func longestLogs(replicas []*replica, partitions int) []*Log {
	longest := make([]*Log, partitions)
	for _, r := range replicas {
		for p, l := range r.logs {
			if l != nil && (longest[p] == nil || len(l.Messages) > len(longest[p].Messages)) {
				longest[p] = l
			}
		}
	}
	return longest
}

// logOf returns the log of a partition whose number came from the cluster, and so may be wrong.
func logOf(logs []*Log, partition int) (l *Log, exists bool) {
	if partition < 0 || partition >= len(logs) {
		return nil, false
	}
	return logs[partition], true
}

// at returns the message at an offset, or nil.
func (l *Log) at(offset uint64) *Message {
	if offset < uint64(len(l.Messages)) && l.Messages[offset].Offset == offset {
		return &l.Messages[offset]
	}
	i, ok := slices.BinarySearchFunc(l.Messages, offset, func(m Message, o uint64) int { return cmp.Compare(m.Offset, o) })
	if !ok {
		return nil
	}
	return &l.Messages[i]
}

// next returns the offset after the last message.
func (l *Log) next() uint64 {
	if len(l.Messages) == 0 {
		return 0
	}
	return l.Messages[len(l.Messages)-1].Offset + 1
}

// checkReplica compares a replica's messages with those that were sent.
func (c *checker) checkReplica(r *replica) {
	stored := make([][]*Message, len(c.messages)) // the first copy, by client and number
	for client, list := range c.messages {
		stored[client] = make([]*Message, len(list))
	}
	for _, l := range r.logs {
		if l != nil {
			c.checkPositions(r, l)
			c.checkContents(r, l, stored)
		}
	}
	for client, list := range c.messages {
		for number := range list {
			if s := &list[number]; s.ack != nil {
				c.checkKept(r, s, stored[client][number])
			}
		}
	}
}

// checkPositions checks that a log's offsets have no gaps, and that its stamps increase.
func (c *checker) checkPositions(r *replica, l *Log) {
	var previous *Message
	for i := range l.Messages {
		m, want := &l.Messages[i], uint64(0)
		if previous != nil {
			want = previous.Offset + 1
		}
		switch {
		case m.Offset != want:
			c.report(Order, c.timeOf(m), func() (string, []Operation) {
				return fmt.Sprintf("partition %d%s has offset %d where %d should be", l.Partition, r.on(), m.Offset, want), c.origins(m)
			})
		case previous == nil || c.Foreign || m.Stamp.TS > previous.Stamp.TS:
		case m.Stamp.TS == previous.Stamp.TS && m.Client == previous.Client && c.messages.find(m) != nil && c.Clients[m.Client].Batches:
		default:
			c.report(Order, c.timeOf(m), func() (string, []Operation) {
				return fmt.Sprintf("the stamp %d at %s%s is not above the %d before it", m.Stamp.TS, m.place(), r.on(), previous.Stamp.TS), c.origins(previous, m)
			})
		}
		previous = m
	}
}

// checkContents checks that each message of a log was sent, is stored once, and has not been
// overtaken. It enters the messages in stored.
func (c *checker) checkContents(r *replica, l *Log, stored [][]*Message) {
	type session struct{ client, session int }
	highest := map[session]*Message{}
	var latest *Message // the message that was sent last, among those so far
	var latestStart time.Duration
	for i := range l.Messages {
		m := &l.Messages[i]
		s := c.messages.find(m)
		if s == nil {
			c.report(Phantom, c.End, func() (string, []Operation) {
				return fmt.Sprintf("%s%s has %s, which no client sent", m.place(), r.on(), m.name()), nil
			})
			continue
		}
		if first := stored[m.Client][m.Number]; first != nil {
			c.reportIfIdempotent(Duplicate, s.first.Start, func() (string, []Operation) {
				return fmt.Sprintf("%s is stored at %s and again at %s%s", m.name(), first.place(), m.place(), r.on()), c.origins(m)
			})
			continue
		}
		stored[m.Client][m.Number] = m
		if s.outcome == Refused {
			c.report(Phantom, s.first.Start, func() (string, []Operation) {
				return fmt.Sprintf("%s was refused, but is stored at %s%s", m.name(), m.place(), r.on()), c.origins(m)
			})
		}

		var overtaker *Message
		if s.ack != nil && s.ack.End < latestStart {
			overtaker = latest
		}
		if s.first.Start > latestStart {
			latest, latestStart = m, s.first.Start
		}
		if c.Clients[m.Client].Role == Producer {
			key := session{m.Client, s.first.Session}
			if h := highest[key]; h != nil && h.Number > m.Number {
				overtaker = h
			} else {
				highest[key] = m
			}
		}
		if overtaker != nil {
			c.reportIfIdempotent(Order, s.first.Start, func() (string, []Operation) {
				return fmt.Sprintf("%s is stored at %s%s, after the later %s at %s", m.name(), m.place(), r.on(), overtaker.name(), overtaker.place()), c.origins(m, overtaker)
			})
		}
	}
}

// checkKept checks that a replica has an acknowledged message as its receipt says. first is the
// replica's first copy of the message, or nil.
func (c *checker) checkKept(r *replica, s *sent, first *Message) {
	receipt := &s.ack.Receipt
	l, exists := logOf(r.logs, receipt.Partition)
	if exists && l == nil {
		return
	}
	var m *Message
	if exists && receipt.Topic == c.Topic {
		m = l.at(receipt.Offset)
	}
	var problem string
	switch {
	case m != nil && m.Damage == "" && m.Key == s.ack.Key:
		if receipt.Stamp == (wire.Stamp{}) || receipt.Stamp == m.Stamp {
			return
		}
		problem = fmt.Sprintf("with the stamp %+v, but has %+v", receipt.Stamp, m.Stamp)
	case first == nil:
		problem = "but is missing"
	case receipt.Offset == wire.NoOffset && receipt.Duplicate && !c.Clients[s.ack.Client].IDs:
		return // the cluster remembers the offsets of only about a thousand messages of a producer
	default:
		problem = "but is at " + first.place()
	}
	c.report(Lost, s.ack.End, func() (string, []Operation) {
		return fmt.Sprintf("message %s was acknowledged at %s %s%s", s.ack.Key, c.receiptPlace(receipt), problem, r.on()), c.publishes(s.attempts()...)
	})
}

// checkAgreement reports the first difference between each log and the longest of its partition.
func (c *checker) checkAgreement(replicas []*replica, longest []*Log) {
	for _, r := range replicas {
		for p, l := range r.logs {
			if l == nil || sameLog(l, longest[p]) {
				continue
			}
			i := 0
			for i < len(l.Messages) && l.Messages[i] == longest[p].Messages[i] {
				i++
			}
			theirs := &longest[p].Messages[i]
			c.report(Diverged, c.timeOf(theirs), func() (string, []Operation) {
				text := fmt.Sprintf("%s has %s at %s, but the log%s ", longest[p].Node, theirs.name(), theirs.place(), r.on())
				if i == len(l.Messages) {
					return text + "ends before it", c.origins(theirs)
				}
				ours := &l.Messages[i]
				if ours.name() == theirs.name() && ours.Offset == theirs.Offset {
					return text + fmt.Sprintf("has the stamp %+v instead of %+v", ours.Stamp, theirs.Stamp), c.origins(theirs)
				}
				return text + fmt.Sprintf("has %s at %s", ours.name(), ours.place()), c.origins(theirs, ours)
			})
		}
	}
}
