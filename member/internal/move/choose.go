package move

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/topics"
)

// health is what the catalogue's leader knows about a node.
type health struct {
	connected bool
	gone      bool   // it has not been connected for goneTicks
	unfit     string // why it must not become a voter, although it is connected
}

// obstacle returns why a node cannot become a voter now, or "".
func (h health) obstacle(n topics.Node) string {
	switch {
	case !hasFolder(n):
		return "it has not started"
	case !h.connected:
		return "it is not connected"
	}
	return h.unfit
}

// choose returns the voters that all groups should have next, in ascending order. waiting has the
// reason for each node that is delayed.
func choose(l *topics.Layout, of func(topics.Node) health) (voters []uint64, waiting map[string]string) {
	current, waiting := l.Voters(), make(map[string]string)
	var missing []string
	for _, n := range l.Nodes {
		if !n.State.Wanted() {
			continue
		}
		h := of(n)
		if n.State == topics.NodeJoining && h.obstacle(n) != "" && !(h.connected && slices.Contains(current, n.RaftID)) {
			waiting[n.Name] = h.obstacle(n)
		}
		if id, ok := replicaOf(n, h, current); ok {
			voters = append(voters, id)
		} else {
			missing = append(missing, n.Name)
		}
	}
	wanted := len(voters) + len(missing)
	for _, n := range standIns(l, of, len(missing)) {
		id, _ := replicaOf(n, of(n), current)
		voters, waiting[n.Name] = append(voters, id), "it stays until "+list(missing, "has", "have")+" joined"
	}
	// Two voters fail if either does, so they are worse than one.
	if len(voters) == 0 || len(current) == 1 && len(voters) == 2 && wanted > 2 {
		explain(l, waiting, "it needs "+strings.Join(missing, " or ")+" too, because two voters are less available than one")
		return current, waiting
	}
	slices.Sort(voters)
	if down := disconnected(l, voters, of); len(down) >= (len(voters)+1)/2 {
		explain(l, waiting, list(down, "is", "are")+" not connected, so the remaining nodes are no majority")
	}
	return voters, waiting
}

// replicaOf returns the raft id with which a node can be in the target.
func replicaOf(n topics.Node, h health, current []uint64) (id uint64, ok bool) {
	i := slices.IndexFunc(current, n.Is)
	switch {
	case h.obstacle(n) == "":
		return n.RaftID, true
	case i < 0, n.State == topics.NodeJoining && h.gone: // groups would wait for it to catch up
		return 0, false
	}
	return current[i], true
}

// standIns returns up to count leaving nodes that stay in the place of missing ones, so that the
// cluster does not have fewer copies in the meantime.
func standIns(l *topics.Layout, of func(topics.Node) health, count int) []topics.Node {
	var staying, returning, dead []topics.Node
	for _, n := range l.Nodes {
		if n.State != topics.NodeLeaving {
			continue
		}
		switch h, voter := of(n), slices.ContainsFunc(l.Voters(), n.Is); {
		case voter && !h.gone:
			staying = append(staying, n)
		case voter:
			dead = append(dead, n)
		case h.obstacle(n) == "":
			returning = append(returning, n)
		}
	}
	all := slices.Concat(staying, returning, dead)
	return all[:min(count, len(all))]
}

// disconnected returns the names of the voters that are not connected.
func disconnected(l *topics.Layout, voters []uint64, of func(topics.Node) health) (names []string) {
	for _, n := range l.Nodes {
		if slices.ContainsFunc(voters, n.Is) && !(slices.Contains(voters, n.RaftID) && of(n).connected) {
			names = append(names, n.Name)
		}
	}
	return names
}

// explain gives a reason to each joining or leaving node that has none.
func explain(l *topics.Layout, waiting map[string]string, reason string) {
	for _, n := range l.Nodes {
		if (n.State == topics.NodeJoining || n.State == topics.NodeLeaving) && waiting[n.Name] == "" {
			waiting[n.Name] = reason
		}
	}
}

// list returns the names followed by the verb for one or for several.
func list(names []string, one, several string) string {
	if len(names) == 1 {
		return fmt.Sprintf("%s %s", names[0], one)
	}
	return fmt.Sprintf("%s %s", strings.Join(names, ", "), several)
}

// Check returns why a cluster must not get the nodes of a change, or "". New nodes count as
// running, because they are started next.
func Check(l *topics.Layout, change topics.LayoutChange, connected func(raftID uint64) bool) string {
	var down, same []string
	for _, n := range l.With(change) {
		if !n.State.Wanted() {
			continue
		}
		i := slices.IndexFunc(l.Nodes, func(have topics.Node) bool { return have.Name == n.Name })
		if i >= 0 && l.Nodes[i].State.Wanted() {
			same = append(same, n.Name)
		}
		if i >= 0 && slices.ContainsFunc(l.Voters(), n.Is) && !connected(n.RaftID) {
			down = append(down, n.Name)
		}
	}
	unchanged := len(same) == len(change.Nodes) && len(same) == count(l.Nodes, func(n topics.Node) bool { return n.State.Wanted() })
	if unchanged || len(down) < (len(change.Nodes)+1)/2 {
		return ""
	}
	return fmt.Sprintf("the change would lose the majority: %s not connected, which leaves %d of the %d remaining nodes; start %s, or keep other nodes",
		list(down, "is", "are"), len(change.Nodes)-len(down), len(change.Nodes), strings.Join(down, " or "))
}

func count(nodes []topics.Node, match func(topics.Node) bool) (n int) {
	for _, node := range nodes {
		if match(node) {
			n++
		}
	}
	return n
}
