package kafka

import (
	"slices"
)

// placement says which nodes have the partitions of one raft group.
type placement struct {
	leader, epoch int32 // leader is -1 if there is none
	// Kafka calls the first replica the preferred leader, and tools wait until it leads. So both
	// lists begin with the leader.
	replicas, inSync []int32
}

// placements returns the placement of each raft group.
func (v view) placements() []placement {
	all := make([]placement, len(v.leaders))
	for group, l := range v.leaders {
		p := placement{leader: -1, epoch: int32(l.Term)}
		if l.Node != 0 {
			p.leader = int32(l.Node)
		}
		p.replicas, p.inSync = rotateTo(v.replicas, p.leader), rotateTo(v.online, p.leader)
		all[group] = p
	}
	return all
}

// rotateTo returns a copy of ids that is rotated so that it begins with first, if it has that id.
func rotateTo(ids []int32, first int32) []int32 {
	i := max(slices.Index(ids, first), 0)
	return slices.Concat(ids[i:], ids[:i])
}
