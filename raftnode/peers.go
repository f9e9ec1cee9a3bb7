package raftnode

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// peer is the core's view of one member of the group, which may be this node.
type peer struct {
	id    uint64
	voter bool // a voter in the newest configuration; false for learners and outgoing voters

	heard int  // ticks since its last message, or since its connection closed
	gone  bool // its connection closed, and no message has arrived since
	peerReport

	delayed *raftpb.Message // a MsgApp without entries that was not sent yet
	aged    bool            // the delayed message was already waiting at the last call of release; the next call sends it
	sent    uint64          // highest commit index sent in this term
}

// peerReport is what a member reports in its heartbeat responses. It is reset when the leader or
// the term changes.
type peerReport struct {
	linked  uint64 // number of nodes to which the member is connected
	applied uint64 // its last applied index
	disk    diskState
}

// peers are the members of a group's configuration: the voters in order of preference for this
// group, then the others.
type peers []peer

// newPeers returns the members of a configuration. Those that are also in old keep their state.
func newPeers(g GroupID, c *ConfState, old peers) peers {
	voters := slices.SortedFunc(slices.Values(c.Voters), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(NodeOf(a), NodeOf(b)), cmp.Compare(a, b))
	})
	first := int(uint64(g) % uint64(len(voters)))
	var p peers
	for _, id := range slices.Concat(voters[first:], voters[:first], c.VotersOutgoing, c.Learners) {
		if p.find(id) != nil {
			continue
		}
		n := peer{id: id}
		if o := old.find(id); o != nil {
			n = *o
		}
		n.voter = slices.Contains(voters, id)
		p = append(p, n)
	}
	return p
}

func (p peers) find(id uint64) *peer {
	for i := range p {
		if p[i].id == id {
			return &p[i]
		}
	}
	return nil
}

// voters returns the voters in order of preference.
func (p peers) voters() peers {
	n := 0
	for n < len(p) && p[n].voter {
		n++
	}
	return p[:n]
}

// rank counts the available voters that are preferred to id.
func (p peers) rank(id uint64) int {
	n := 0
	for _, v := range p.voters() {
		if v.id == id {
			break
		}
		if !v.gone {
			n++
		}
	}
	return n
}

// markActive records that a message from a member has arrived.
func (p peers) markActive(id uint64) {
	if m := p.find(id); m != nil {
		m.heard, m.gone = 0, false
	}
}

// maybeStale reports whether the member's connection has just closed. A message from it that
// arrives now may have been sent before it failed, so it does not prove that the member is alive.
func (p peers) maybeStale(id uint64) bool {
	m := p.find(id)
	return m != nil && m.gone && m.heard < rankTicks
}

// active reports whether a member has sent a message recently.
func (p *peer) active() bool { return !p.gone && p.heard <= activeTicks }
