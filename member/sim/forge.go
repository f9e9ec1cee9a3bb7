package sim

import (
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// forge sends a node messages with impossibly large terms, indexes, start numbers and timestamps,
// as a faulty peer might. The messages must have no effect. If such a number reached the log, it would
// permanently stop a group or block a node.
func (m nemesis) forge(n *node) {
	o := m.anyMachine()
	if o == n || !n.up || n.paused || n.engine == nil || !o.hasData() {
		return
	}
	m.count("impossible numbers")
	group := uint64(m.rnd.IntN(m.o.Shards + 1))
	start := uint64(o.identity().Start) + 1<<62
	if pick := m.rnd.IntN(5); pick == 0 || pick == 4 {
		m.forgeRaft(n) // not every time, because it also makes the node lose a real message
	}
	m.forgeGreeting(n, o, start)
	m.forgeRequests(n, o, start)
	term := n.engine.Status()[group].Term
	n.engine.Receive(o.id, transport.Message{Kind: transport.KindClosed, Group: group,
		Body: topics.EncodeClosed(nil, topics.ClosedTimestamp{Term: term + 1, TS: 1 << 60})})
	n.wake()
}

// forgeGreeting greets node n in the name of node o, with a forged start number.
func (m nemesis) forgeGreeting(n, o *node, start uint64) {
	r := n.engine.Greetings(transport.Receiver{}, func(err error) { m.checks.fail("%s exits: %v", n.name, err) })
	for _, id := range []uint64{n.id, n.id + 1<<62} {
		known := transport.Known{ID: id, Start: uint64(n.identity().Start) + 1<<62, Synced: []uint64{1 << 60}}
		if r.Accept(o.id, transport.Hello{Incarnation: start, Known: known}) == nil {
			m.checks.fail("%s accepts start %d of %s", n.name, member.Start(start).Count(), o.name)
		}
	}
}

// forgeRequests sends node n requests in the name of node o, with a forged start number.
func (m nemesis) forgeRequests(n, o *node, start uint64) {
	request := topics.NewStart()
	request.Sequence = 1
	for group := range uint64(m.o.Shards + 1) { // try all groups, because only a group's leader handles requests
		n.engine.Receive(o.id, transport.Message{Kind: transport.KindRequests, Group: group,
			Body: topics.EncodeRequests(nil, topics.ForwardingSession{RaftID: o.id, Start: start}, []topics.Request{request})})
	}
	m.after(time.Second, func() { m.unknown(o, member.Start(start)) })
}

// unknown checks that no node has recorded start, which is a forged start number of node o.
func (m nemesis) unknown(o *node, start member.Start) {
	for _, n := range m.nodes {
		if n.engine != nil && n.engine.NewestStart(o.id) >= start {
			m.checks.fail("%s knows start %d of %s, which never happened", n.name, start.Count(), o.name)
		}
	}
}

// forgeRaft puts an impossible term or commit index into the next raft message that a node
// receives, and checks that the node refuses the message.
func (m nemesis) forgeRaft(n *node) {
	which := m.rnd.IntN(3)
	n.forge = func(message transport.Message) {
		r := message.Raft
		// Remove the entries. If they contain a publish, a node with a full disk may drop the whole
		// message without checking it.
		r.Entries = nil
		switch which {
		case 0:
			r.Term = new(uint64(1<<64 - 3))
		case 1:
			r.Term = new(r.GetTerm() + 1<<40)
		case 2:
			r.Commit = new(uint64(1 << 60))
		}
		if err := n.engine.Step(message); err == nil {
			m.checks.fail("%s accepts a %v of term %d with commit index %d", n.name, r.GetType(), r.GetTerm(), r.GetCommit())
		}
	}
}
