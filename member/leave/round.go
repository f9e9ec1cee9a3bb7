package leave

import (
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

// decide gives a permission to each asking node that can be spared, which means that a majority is
// available without it. If no node wants to stay, all asking nodes get a permission. A node that
// can be spared gets its permission even if some reports are still missing, because further reports
// can only increase the number of available nodes.
func (n *Node) decide(v View) (out []Message) {
	reports := n.round.reports
	complete := len(n.silent(v)) == 0
	all := complete
	for _, r := range reports {
		all = all && r.State != Staying
	}
	for _, node := range n.o.Nodes {
		r := reports[node]
		if r.State != Asking {
			continue
		}
		if available := len(n.o.Nodes) - 1 - len(n.unavailable(v, node)); all || available >= n.majority() {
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
	for _, node := range n.o.Nodes {
		if n.round.reports[node].State == Asking {
			out = append(out, Message{To: node, Kind: verdict, RoundID: n.round.id, Wait: "waiting for " + strings.Join(n.unavailable(v, node), ", ")})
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

// unavailable returns the nodes other than asker that do not count towards a majority, each with
// the reason.
func (n *Node) unavailable(v View, asker string) (nodes []string) {
	var healthy []string
	for _, node := range n.o.Nodes {
		r, reported := n.round.reports[node]
		switch {
		case node == asker:
		case !reported && (node == n.o.Self || slices.Contains(v.Connected, node)):
			nodes = append(nodes, node+" (not responding)")
		case !reported:
			nodes = append(nodes, node+" (not connected)")
		case r.State == Leaving:
			nodes = append(nodes, node+" (leaving)")
		case !r.Joined || n.lags(r.Groups):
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

// lags reports whether one of a node's replicas is too far behind the highest reported commit index.
func (n *Node) lags(groups []Group) bool {
	for _, other := range n.round.reports {
		for i := range min(len(groups), len(other.Groups)) {
			if groups[i].Applied+n.o.MaxLag < other.Groups[i].Commit {
				return true
			}
		}
	}
	return false
}
