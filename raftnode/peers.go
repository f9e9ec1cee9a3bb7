package raftnode

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// peer is the core's view of one member of the group, which may be this node.
type peer struct {
	id    uint64
	voter bool // false for learners, and for voters that a change in progress is removing

	heard int  // ticks since the member's last message arrived, or since its connection closed
	gone  bool // the member's connection closed, and no message has arrived since
	peerReport

	delayed *raftpb.Message // a MsgApp that carries only a new commit index and is being held back
	aged    bool            // the delayed message has waited through one call of core.release, so the next call sends it
	sent    uint64          // highest commit index that was sent to the member in this term
}

// peerReport is what a member reports in its heartbeat responses and shared heartbeats. It is reset
// when the leader or the term changes.
type peerReport struct {
	linked  uint64 // number of nodes to which the member is connected
	applied uint64 // the member's last applied index
	disk    diskState
	// listedFor is the number of ticks until the member's latest listing of the group expires. It is
	// 0 if there is no valid listing.
	listedFor int
}

// peers are the members of a group's configuration. The voters come first, in the order in which
// the group prefers them as its leader (see Config.Conf). The other members follow.
type peers []peer

// newPeers returns the members of a configuration. Members that are also in the list old keep their
// state.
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

// rank counts the voters that come before id in the order of preference. Voters whose connection
// has closed are not counted.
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
