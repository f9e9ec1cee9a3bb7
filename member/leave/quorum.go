package leave

import "slices"

// quorum is a set of voters of which a group needs a majority.
type quorum struct {
	group  int
	voters []string
}

// quorums returns the voters of each group, and the outgoing ones. They are taken from the view or
// report that has applied most of the group, because this node may still be copying it.
func (n *Node) quorums(v View, reports map[string]Message) (all []quorum) {
	for i := range max(len(v.Groups), 1) {
		if i >= len(v.Replicas) || i >= len(v.Groups) {
			all = append(all, quorum{i, n.nodes(v)})
			continue
		}
		newest, applied := v.Replicas[i], v.Groups[i].Applied
		for _, node := range n.nodes(v) {
			if r := reports[node]; i < min(len(r.Replicas), len(r.Groups)) && r.Groups[i].Applied > applied {
				newest, applied = r.Replicas[i], r.Groups[i].Applied
			}
		}
		all = append(all, quorum{i, newest.Voters}, quorum{i, newest.Outgoing})
	}
	return all
}

func (q quorum) majority() int { return len(q.voters)/2 + 1 }

// small reports whether the quorum has no majority without any one of its voters.
func (q quorum) small() bool { return len(q.voters)-1 < q.majority() }

// needs reports whether the quorum can delay a node. A small one does so only if the node is being
// removed, because it would otherwise prevent every restart.
func (q quorum) needs(node string, removing bool) bool {
	return slices.Contains(q.voters, node) && (removing || !q.small())
}

// count returns how many of the voters are among the nodes.
func (q quorum) count(nodes []string) (n int) {
	for _, voter := range q.voters {
		if slices.Contains(nodes, voter) {
			n++
		}
	}
	return n
}
