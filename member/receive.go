package member

import (
	"errors"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// Receive processes a non-raft message from another node. Malformed messages are logged and
// ignored, which is safe because requests are resent until they are answered.
func (e *Engine) Receive(from uint64, m transport.Message) {
	if m.Group >= uint64(len(e.groups)) {
		return
	}
	g := e.groups[m.Group]
	var err error
	switch m.Kind {
	case transport.KindRequests:
		err = e.receiveRequests(g, from, m.Body)
	case transport.KindResults:
		var to topics.ForwardingSession
		var results []topics.Result
		if to, results, err = topics.DecodeResults(m.Body); err == nil {
			e.complete(g, to, results)
		}
	case transport.KindNack:
		var to topics.ForwardingSession
		var nack topics.Nack
		if to, nack, err = topics.DecodeNack(m.Body); err == nil {
			g.mu.Lock()
			g.forward.Nack(to, nack)
			g.mu.Unlock()
			e.wake(g)
		}
	case transport.KindClosedRequest:
		err = e.receiveClosedRequest(g, from, m.Body)
	case transport.KindClosed:
		err = e.receiveClosed(g, m.Body)
	case transport.KindFetch, transport.KindChunk:
		e.keeper.Receive(from, m)
	case transport.KindConfirm:
		err = e.receiveConfirm(from, m.Body)
	case transport.KindLineage:
		err = e.receiveLineage(g, from, m.Body)
	case transport.KindChain:
		err = e.receiveChain(g, from, m.Body)
	}
	if err != nil {
		e.refuse(from, g.id, err)
	}
}

// send sends a message about a group to another node.
func (e *Engine) send(to uint64, g *group, kind transport.Kind, body []byte) {
	e.c.Transport.Send(to, transport.Message{Kind: kind, Group: uint64(g.id), Body: body})
}

// wake tells the raft loop that a group may have something to send or propose.
func (e *Engine) wake(g *group) {
	g.dirty.Store(true)
	e.c.Wake()
}

// receiveRequests processes requests that another node has forwarded to this node as the group's
// leader.
func (e *Engine) receiveRequests(g *group, from uint64, body []byte) error {
	session, requests, err := topics.DecodeRequests(body)
	if err == nil {
		err = e.checkSession(from, session)
	}
	if err != nil {
		return err
	}
	g.mu.Lock()
	switch {
	case g.state.Proposing:
		e.receiveLocked(g, session, requests)
	case g.state.Role == raftnode.Leader && g.earlyRequests+len(requests) <= maxEarlyRequests:
		g.early = append(g.early, earlyRequests{session, requests})
		g.earlyRequests += len(requests)
	}
	g.unlock()
	e.wake(g)
	return nil
}

func (e *Engine) receiveLocked(g *group, from topics.ForwardingSession, requests []topics.Request) {
	answers, nack := g.leader.Receive(from, requests)
	if nack != nil {
		e.send(from.RaftID, g, transport.KindNack, topics.EncodeNack(nil, from, *nack))
	}
	e.answerLocked(g, from, answers)
}

// answerLocked answers repeated requests, whose commands were already applied.
func (e *Engine) answerLocked(g *group, to topics.ForwardingSession, answers []topics.Result) {
	if len(answers) == 0 {
		return
	}
	g.laterLocked(func() {
		for i := range answers {
			answers[i].Synced, answers[i].Replicas = e.syncedAt(g.id, answers[i].Index)
		}
		e.deliver(g, to, answers)
	})
}

// deliver sends results to the node that submitted the requests.
func (e *Engine) deliver(g *group, to topics.ForwardingSession, results []topics.Result) {
	e.firstReceipts(g, results)
	if to != e.session {
		e.send(to.RaftID, g, transport.KindResults, topics.EncodeResults(nil, to, results))
		return
	}
	e.complete(g, to, results)
}

// complete passes results to this node's pending requests.
func (e *Engine) complete(g *group, to topics.ForwardingSession, results []topics.Result) {
	g.mu.Lock()
	g.completeLocked(g.forward.Results(to, results))
	g.unlock()
	e.wake(g) // with fewer requests unanswered, the node may be able to send more
}

// refuse logs that an invalid message was ignored.
func (e *Engine) refuse(from uint64, g raftnode.GroupID, err error) {
	e.limited.Warn("a message was refused", "peer", e.nodeName(from), g.Attr(), "err", err)
}

// firstReceipts fills in each result that reports a duplicate. For such a result, it reads the
// original message from the log, and copies that message's receipt and content hash into the
// result. firstReceipts runs on the goroutine that delivers the results: an apply loop, the
// goroutine that reads from a peer's connection, or the raft loop.
func (e *Engine) firstReceipts(g *group, results []topics.Result) {
	for i := range results {
		r := &results[i]
		if !r.Duplicate || r.NoOffset || g.reader == nil {
			continue
		}
		first, err := g.reader.At(topics.Stream{UID: r.UID, Partition: r.Partition}, r.Offset)
		if errors.Is(err, topics.ErrNoBatch) {
			r.NoOffset = true // the message has expired
			continue
		}
		if err != nil {
			e.limited.Error("cannot read the first receipt of a duplicate", g.id.Attr(), "offset", r.Offset, "err", e.keeper.ReadFailed(g.id, err))
			r.Code, r.Duplicate = topics.Unreadable, false
			continue
		}
		r.Stamp = first.Stamp
		r.Term = first.Term
		r.Index = first.Index
		// A retry from a Kafka producer is recognised by its sequence number alone, so its content
		// is not compared. Nor is that of a restored batch that would have to be decompressed.
		if _, kafka := batch.Batch(first.Batch).Producer(); !kafka && !batch.Batch(first.Batch).Compressed() {
			r.Content = contentHash(first.Batch)
		}
		r.Synced, r.Replicas = e.syncedAt(g.id, r.Index)
	}
}
