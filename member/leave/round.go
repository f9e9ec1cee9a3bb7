package leave

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// round is one poll of all nodes by the catalogue's leader. The leader decides from the reports of
// the current round alone, so a node that has hung since an earlier round does not count as
// available.
type round struct {
	id    RoundID
	began time.Duration
	// reports has the first report of each node, and is nil when the round has ended. The state in
	// a report changes to Leaving when the node is given its permission.
	reports map[string]Message
}

// isOpen reports whether the round still accepts reports.
func (n *Node) isOpen(v View) bool {
	r := &n.round
	return r.reports != nil && r.id.Term == v.Term && v.Now-r.began < n.o.RoundTimeout
}

// receiveAsk starts a round unless one is open, and polls the nodes that have not reported yet.
func (n *Node) receiveAsk(v View) (out []Message) {
	if !n.isOpen(v) {
		out = n.endRound(v)
		n.round = round{id: RoundID{v.Term, n.round.id.Round + 1}, began: v.Now, reports: make(map[string]Message)}
	}
	silent := n.silent(v)
	if len(silent) == 0 { // all nodes that had not reported have now disconnected
		return n.decide(v)
	}
	for _, node := range silent {
		out = append(out, Message{To: node, Kind: poll, RoundID: n.round.id})
	}
	return out
}

func (n *Node) receiveReport(v View, from string, m Message) []Message {
	if _, repeated := n.round.reports[from]; repeated {
		return nil
	}
	n.round.reports[from] = m
	return n.decide(v)
}

// decide gives a permission to each asking node that can be spared, which means that each group
// that needs it has a majority without it. If no node wants to stay, all asking nodes get a
// permission. A node that can be spared gets its permission even if some reports are still missing,
// because further reports can only increase the number of available nodes.
func (n *Node) decide(v View) (out []Message) {
	reports := n.round.reports
	complete := len(n.silent(v)) == 0
	all := complete
	for _, r := range reports {
		all = all && r.State != Staying
	}
	for _, node := range n.nodes(v) {
		r := reports[node]
		if r.State != Asking {
			continue
		}
		if all || len(n.obstacles(v, node)) == 0 {
			r.State = Leaving
			reports[node] = r
			out = append(out, Message{To: node, Kind: verdict, RoundID: n.round.id})
		}
	}
	if complete {
		out = append(out, n.endRound(v)...)
	}
	return out
}

// endRound ends the round. Each asking node that got no permission is told which nodes it is
// waiting for.
func (n *Node) endRound(v View) (out []Message) {
	for _, node := range n.nodes(v) {
		if n.round.reports[node].State == Asking {
			wait := cmp.Or(strings.Join(n.obstacles(v, node), ", "), "the next round")
			out = append(out, Message{To: node, Kind: verdict, RoundID: n.round.id, Wait: "waiting for " + wait})
		}
	}
	n.round.reports = nil
	return out
}

// silent returns the nodes that are running, but have not reported in this round.
func (n *Node) silent(v View) []string {
	return slices.DeleteFunc(append([]string{n.o.Self}, v.Connected...), func(node string) bool {
		_, reported := n.round.reports[node]
		return reported
	})
}

// obstacles returns what asker has to wait for. It is empty if all groups can spare asker.
func (n *Node) obstacles(v View, asker string) (all []string) {
	for _, q := range n.quorums(v, n.round.reports) {
		if !q.needs(asker, n.round.reports[asker].Removing) {
			continue
		}
		missing := n.unavailable(v, q, asker)
		switch {
		case q.small():
			missing = []string{"the other nodes to take over its replicas"}
		case len(q.voters)-1-len(missing) >= q.majority():
			continue
		}
		for _, what := range missing {
			if !slices.Contains(all, what) {
				all = append(all, what)
			}
		}
	}
	return all
}

// unavailable returns the voters other than asker that do not count towards a majority, each with
// the reason.
func (n *Node) unavailable(v View, q quorum, asker string) (nodes []string) {
	var healthy []string
	for _, node := range q.voters {
		r, reported := n.round.reports[node]
		switch {
		case node == asker:
		case !reported && (node == n.o.Self || slices.Contains(v.Connected, node)):
			nodes = append(nodes, node+" (not responding)")
		case !reported:
			nodes = append(nodes, node+" (not connected)")
		case r.State == Leaving:
			nodes = append(nodes, node+" (leaving)")
		case !r.readyIn(q.group) || n.lags(r.Groups, q.group):
			nodes = append(nodes, node+" (catching up)")
		default:
			healthy = append(healthy, node)
		}
	}
	return append(nodes, n.disconnected(healthy)...)
}

// disconnected assumes that, of the given nodes, the one with the most connections would lead. It
// returns the nodes that lack a connection to or from that leader, each with the reason.
func (n *Node) disconnected(nodes []string) (fewest []string) {
	reports := n.round.reports
	for i, leader := range nodes {
		var cut []string
		for _, node := range nodes {
			if slices.Contains(reports[leader].Unreachable, node) || slices.Contains(reports[node].Unreachable, leader) {
				cut = append(cut, node+" (not connected to "+leader+")")
			}
		}
		if i == 0 || len(cut) < len(fewest) {
			fewest = cut
		}
	}
	return fewest
}

// readyIn reports whether the sender of a report can take part in a group's majority.
func (m *Message) readyIn(group int) bool {
	return m.Joined || group < len(m.Replicas) && m.Replicas[group].Ready
}

// lags reports whether a node's replica of a group is too far behind the highest reported commit
// index.
func (n *Node) lags(groups []Group, i int) bool {
	for _, other := range n.round.reports {
		if i < min(len(groups), len(other.Groups)) && groups[i].Applied+n.o.MaxLag < other.Groups[i].Commit {
			return true
		}
	}
	return false
}
