package topics

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ChainReport is a replica's chain hash at an index of the log.
type ChainReport struct {
	RaftID uint64
	Index  uint64
	Chain  Chain
}

// DivergedError means that this node's copy of a group differs from that of a majority. The
// process must exit, and the node must not use this copy any more.
type DivergedError struct {
	Group string // name of the group
	Index uint64 // index at which the copies were compared; they may have diverged earlier
	Node  string
	Peers []string // the nodes that are known to belong to that majority
}

// Error implements error.
func (e *DivergedError) Error() string {
	return fmt.Sprintf("%s: the data of %s differs from that of %s, which are a majority, at log entry %d; check the disk and the memory of %s",
		e.Group, e.Node, strings.Join(e.Peers, " and "), e.Index, e.Node)
}

// keptReports is the number of reports that a Comparison remembers per replica.
const keptReports = 8

// Comparison compares the chain hashes that the replicas of a group report. It is not safe for
// concurrent use.
type Comparison struct {
	self   uint64
	voters []uint64
	kept   map[uint64][]ChainReport // the recent reports of each replica by raft id, oldest first
}

// NewComparison returns a Comparison that compares this node's replica with the voters. self is the
// raft id of this node's replica, which may be a learner.
func NewComparison(self uint64, voters []uint64) *Comparison {
	return &Comparison{self: self, voters: voters, kept: map[uint64][]ChainReport{}}
}

// SetVoters replaces the voters when the group's configuration has changed. The reports of replicas
// that are no longer voters are dropped.
func (c *Comparison) SetVoters(voters []uint64) {
	c.voters = voters
	maps.DeleteFunc(c.kept, func(id uint64, _ []ChainReport) bool { return !c.counts(id) })
}

func (c *Comparison) counts(id uint64) bool { return id == c.self || slices.Contains(c.voters, id) }

// Add records a report. It returns false if the report is from neither a voter nor this replica, or
// if the sender has already reported this index.
func (c *Comparison) Add(r ChainReport) bool {
	if _, known := c.at(r.RaftID, r.Index); known || !c.counts(r.RaftID) {
		return false
	}
	kept := c.kept[r.RaftID]
	if len(kept) == keptReports {
		kept = slices.Delete(kept, 0, 1)
	}
	c.kept[r.RaftID] = append(kept, r)
	return true
}

func (c *Comparison) at(id, index uint64) (Chain, bool) {
	for _, r := range c.kept[id] {
		if r.Index == index {
			return r.Chain, true
		}
	}
	return Chain{}, false
}

// Contradicts reports whether this replica has a different chain hash than r at the same index. The
// result "own" is this replica's report for that index.
func (c *Comparison) Contradicts(r ChainReport) (own ChainReport, ok bool) {
	chain, known := c.at(c.self, r.Index)
	return ChainReport{RaftID: c.self, Index: r.Index, Chain: chain}, known && chain != r.Chain
}

// Verdict is the result of a Comparison.
type Verdict struct {
	// Differ has the raft ids of the replicas whose data differs from this one's.
	Differ []uint64
	// Index is the newest index at which a difference was found.
	Index uint64
	// Outvoted is set if a majority agrees on different data, which means that this replica is
	// damaged. Differ then lists that majority.
	Outvoted bool
	// Confirmed is set if some replica differs, but a majority has the same data as this one.
	Confirmed bool
}

// Verdict compares each replica with this one, at the newest index that both have reported.
func (c *Comparison) Verdict() Verdict {
	var v Verdict
	var judged []uint64
	majority := len(c.voters)/2 + 1
	for _, own := range slices.Backward(c.kept[c.self]) {
		same, others := c.sides(own)
		if len(others) >= majority {
			return Verdict{Differ: others, Index: own.Index, Outvoted: true}
		}
		for _, id := range c.voters {
			chain, ok := c.at(id, own.Index)
			if !ok || slices.Contains(judged, id) {
				continue
			}
			judged = append(judged, id)
			if chain != own.Chain {
				v.Differ = append(v.Differ, id)
				v.Index = max(v.Index, own.Index)
				v.Confirmed = v.Confirmed || len(same) >= majority
			}
		}
	}
	slices.Sort(v.Differ)
	return v
}

// sides groups the voters by the chain hash that they reported at own.Index. It returns the voters
// that have the same hash as this replica, and the largest set of voters that agree on another
// hash.
func (c *Comparison) sides(own ChainReport) (same, others []uint64) {
	sides := map[Chain][]uint64{}
	for _, id := range c.voters {
		if chain, ok := c.at(id, own.Index); ok {
			sides[chain] = append(sides[chain], id)
		}
	}
	for chain, ids := range sides {
		if chain != own.Chain && len(ids) > len(others) {
			others = ids
		}
	}
	return sides[own.Chain], others
}
