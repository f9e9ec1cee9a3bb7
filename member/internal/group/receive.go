package group

import (
	"errors"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// earlyRequests are requests of a forwarding session that this node cannot propose yet.
type earlyRequests struct {
	from     topics.ForwardingSession
	requests []topics.Request
}

const maxEarlyRequests = 4 * 4096

// Receive processes a message about the group from another node, and returns an error if it is
// malformed. It ignores unknown kinds, and messages for a replica if this node has none.
func (g *Sender) Receive(from uint64, m transport.Message) error {
	switch m.Kind {
	case transport.KindResults:
		to, results, err := topics.DecodeResults(m.Body)
		if err == nil {
			g.complete(to, results)
		}
		return err
	case transport.KindNack:
		to, nack, err := topics.DecodeNack(m.Body)
		if err == nil {
			g.mu.Lock()
			g.forward.Nack(to, nack)
			g.mu.Unlock()
			g.wake()
		}
		return err
	}
	if g.replica == nil {
		return nil
	}
	return g.replica.receive(from, m)
}

func (g *Replica) receive(from uint64, m transport.Message) error {
	switch m.Kind {
	case transport.KindRequests:
		return g.receiveRequests(from, m.Body)
	case transport.KindClosedRequest:
		return g.receiveClosedRequest(from, m.Body)
	case transport.KindClosed:
		return g.receiveClosed(m.Body)
	case transport.KindLineage:
		return g.receiveLineage(from, m.Body)
	case transport.KindChain:
		return g.receiveChain(from, m.Body)
	}
	return nil
}

// receiveRequests processes requests that another node has forwarded to this node as the group's
// leader.
func (g *Replica) receiveRequests(from uint64, body []byte) error {
	session, requests, err := topics.DecodeRequests(body)
	if err == nil {
		err = g.o.CheckSession(from, session)
	}
	if err != nil {
		return err
	}
	g.mu.Lock()
	switch {
	case g.state.Proposing:
		g.receiveLocked(session, requests)
	case g.state.Role == raftnode.Leader && g.earlyRequests+len(requests) <= maxEarlyRequests:
		g.early = append(g.early, earlyRequests{session, requests})
		g.earlyRequests += len(requests)
	}
	g.unlock()
	g.wake()
	return nil
}

func (g *Replica) receiveLocked(from topics.ForwardingSession, requests []topics.Request) {
	answers, nack := g.leader.Receive(from, requests)
	if nack != nil {
		g.Send(from.RaftID, transport.KindNack, topics.EncodeNack(nil, from, *nack))
	}
	g.answerLocked(from, answers)
}

// answerLocked answers repeated requests, whose commands were already applied.
func (g *Replica) answerLocked(to topics.ForwardingSession, answers []topics.Result) {
	if len(answers) == 0 {
		return
	}
	g.laterLocked(func() {
		for i := range answers {
			answers[i].Synced, answers[i].Replicas = g.syncedAt(answers[i].Index)
		}
		g.deliver(to, answers)
	})
}

// deliver sends results to the node that submitted the requests.
func (g *Replica) deliver(to topics.ForwardingSession, results []topics.Result) {
	g.firstReceipts(results)
	if to != g.o.Session {
		g.Send(to.RaftID, transport.KindResults, topics.EncodeResults(nil, to, results))
		return
	}
	g.complete(to, results)
}

// complete passes results to this node's pending requests.
func (g *Sender) complete(to topics.ForwardingSession, results []topics.Result) {
	g.mu.Lock()
	g.completeLocked(g.forward.Results(to, results))
	g.unlock()
	g.wake() // with fewer requests unanswered, the node may be able to send more
}

// firstReceipts fills in each result that reports a duplicate. For such a result, it reads the
// original message from the log, and copies that message's receipt and content hash into the
// result. firstReceipts runs on the goroutine that delivers the results: an apply loop, the
// goroutine that reads from a peer's connection, or the raft loop.
func (g *Replica) firstReceipts(results []topics.Result) {
	for i := range results {
		r := &results[i]
		if !r.Duplicate || r.NoOffset || g.reader == nil {
			continue
		}
		first, err := g.reader.At(topics.Stream{UID: r.UID, Partition: r.Partition}, r.Offset)
		if errors.Is(err, topics.ErrNoBatch) || err == nil && first.Span != nil && first.Span.Thinned {
			r.NoOffset = true // the message has expired, or compaction has removed all or part of its batch
			continue
		}
		if err != nil {
			g.o.Limited.Error("cannot read the first receipt of a duplicate", g.id.Attr(), "offset", r.Offset, "err", g.o.ReadFailed(g.id, err))
			r.Code, r.Duplicate = topics.Unreadable, false
			continue
		}
		r.Stamp = first.Stamp
		r.Term = first.Term
		r.Index = first.Index
		// A retry from a Kafka producer is recognised by its sequence number alone, so its content
		// is not compared. Nor is that of a restored batch that would have to be decompressed.
		if _, kafka := batch.Batch(first.Batch).Producer(); !kafka && !batch.Batch(first.Batch).Compressed() {
			r.Content = ContentHash(first.Batch)
		}
		r.Synced, r.Replicas = g.syncedAt(r.Index)
	}
}
