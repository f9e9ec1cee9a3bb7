package timesvc

import (
	"errors"
	"slices"
	"time"
)

// coverFor is how long after a change of voters eps also covers the median of the previous ones.
// Nodes learn of a change at different times, and their error bounds must overlap in between.
const coverFor = int64(30 * time.Second)

// gone is the index of a former voter that is no longer a node.
const gone = -1

// formerVoters are voters that other nodes may still use.
type formerVoters struct {
	voters []int
	until  int64
}

// SetNodes replaces ReferenceOptions.Voters and Others. This node must be in one of the lists. The
// others are probed like voters, so that their offsets are known, but have no effect on the
// reference. A request to a new node is due at once.
//
// If the new voters have another median, the reference is corrected gradually, as after the restart
// of a voter with another clock, and eps includes the remaining difference.
func (r *Reference) SetNodes(voters, others []uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nowLocked(r.localLocked()) // the time until now belongs to the previous voters
	return r.setNodesLocked(voters, others)
}

func (r *Reference) setNodesLocked(voters, others []uint64) error {
	nodes := slices.Concat(voters, others)
	index := make(map[uint64]int)
	for i, node := range nodes {
		index[node] = i
	}
	switch _, listed := index[r.o.Self]; {
	case !listed:
		return errors.New("timesvc: a Reference needs to be one of its voters or of the others")
	case len(voters) == 0 || len(index) != len(nodes):
		return errors.New("timesvc: a Reference needs a voter, and no node may be listed twice")
	}
	peers, moved := make([]prober, len(nodes)), make([]int, len(r.nodes))
	for old, node := range r.nodes {
		moved[old] = gone
		if i, stays := index[node]; stays {
			peers[i], moved[old] = r.peers[old], i
		}
	}
	r.nodes, r.index, r.peers = nodes, index, peers
	r.ens.renumber(moved, len(nodes), index[r.o.Self])
	r.ens.setVoters(len(voters))
	return nil
}

// Fits reports whether a node's clock may become a voter: it was read recently, its readings are
// consistent, and it is within MaxEps of the reference.
func (r *Reference) Fits(node uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nowLocked(r.localLocked())
	i, known := r.index[node]
	if !known || r.ens.peerState(i) != PeerOK {
		return false
	}
	offset := r.ens.offset(i, r.ens.at)
	return offset.known() && offset.lo >= r.ens.corr-maxEpsNS && offset.hi <= r.ens.corr+maxEpsNS
}

// renumber changes the number of nodes. moved has the new index of each previous node, or gone.
func (e *ensemble) renumber(moved []int, nodes, self int) {
	peers := make([]peerClock, nodes)
	for old, i := range moved {
		if i != gone {
			peers[i] = e.peers[old]
		}
	}
	e.peers, e.ahead, e.self = peers, make([]bool, nodes), self
	move := func(voters []int) {
		for i, v := range voters {
			if v != gone {
				voters[i] = moved[v]
			}
		}
	}
	move(e.voters)
	for _, f := range e.former {
		move(f.voters)
	}
}

// setVoters makes the first n nodes the voters.
func (e *ensemble) setVoters(n int) {
	if len(e.voters) == n && !slices.ContainsFunc(e.voters, func(v int) bool { return v == gone || v >= n }) {
		return
	}
	if e.ever {
		e.former = append(e.former, formerVoters{e.voters, e.at + coverFor})
	}
	e.voters = make([]int, n)
	for v := range e.voters {
		e.voters[v] = v
	}
	e.observed, e.fit = unknown, fit{} // they describe the previous median
	e.why = "the voters have changed, and the clocks of too few of them have been read"
}

// coverFormer returns eps, raised to the distance from the medians of recent former voters. It
// skips a median that is unknown or more than MaxEps away, because nodes that use it cannot be
// covered.
func (e *ensemble) coverFormer(eps int64) int64 {
	for len(e.former) > 0 && e.former[0].until <= e.at {
		e.former = e.former[1:]
	}
	for _, f := range e.former {
		if i := e.order(f.voters, e.at); i.known() {
			if d := max(i.hi-e.corr, e.corr-i.lo); d <= maxEpsNS {
				eps = max(eps, d)
			}
		}
	}
	return eps
}
