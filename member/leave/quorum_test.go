package leave

import (
	"strings"
	"testing"
)

// configure gives a node's view the voters of two groups. "n1 n2/n3" means that n3 is outgoing.
func (n *testNode) configure(groups [2]string) {
	n.view.Replicas, n.view.Joined = nil, true
	for _, g := range groups {
		voters, outgoing, _ := strings.Cut(g, "/")
		ready := strings.Contains(g, n.o.Self)
		n.view.Replicas = append(n.view.Replicas, Replica{strings.Fields(voters), strings.Fields(outgoing), ready})
		n.view.Joined = n.view.Joined && ready
	}
}

func TestEachGroupDecidesFromItsVoters(t *testing.T) {
	t.Parallel()
	const three, five, takeOver = "n1 n2 n3", "n1 n2 n3 n4 n5", " asking waiting for the other nodes to take over its replicas"
	for _, c := range []struct {
		name                   string
		groups                 [2]string
		down, removing, askers string
		want                   string
	}{
		{"learners are no majority", [2]string{three, three}, "n3", "", "n2", "n2 asking waiting for n3 (not connected)"},
		{"missing learners delay nobody", [2]string{three, three}, "n4 n5", "", "n2", "n2 leaving"},
		{"a learner, beside a voter that is down", [2]string{three, three}, "n3", "", "n4", "n4 leaving"},
		{"nodes that have left", [2]string{three, three}, "n3", "n4 n5", "n4 n5", "n4 leaving; n5 leaving"},
		{"one group has not grown yet", [2]string{five, three}, "n3", "", "n2", "n2 asking waiting for n3 (not connected)"},
		{"nodes count where they vote", [2]string{five, "n1 n4 n5"}, "n3", "", "n2", "n2 leaving"},
		{"outgoing voters", [2]string{"n1", "n1/" + three}, "", "n2 n3", "n2 n3", "n2 leaving; n3 asking waiting for n2 (leaving)"},
		{"incoming voters", [2]string{"n1", three + "/n1"}, "n3", "", "n1", "n1 asking waiting for n3 (not connected)"},
		{"the only voter restarts", [2]string{"n1", "n1"}, "", "", "n1", "n1 leaving"},
		{"one of two restarts", [2]string{"n1 n2", "n1 n2"}, "", "n2", "n1", "n1 leaving"},
		{"the only voter is removed", [2]string{"n1", "n2"}, "", "n2", "n2", "n2" + takeOver},
		{"one of two is removed", [2]string{"n1", "n1/n1 n2"}, "", "n2", "n2", "n2" + takeOver},
		{"the other of two is down", [2]string{"n1", "n2 n3"}, "n3", "n2", "n2", "n2 leaving"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(5)
			for name, n := range w.nodes {
				n.configure(c.groups)
				n.down, n.view.Removing = strings.Contains(c.down, name), strings.Contains(c.removing, name)
			}
			w.run(0, strings.Fields(c.askers)...)
			w.expect(t, c.want)
		})
	}
}

func TestLeaderThatIsStillCopyingUsesTheReportedVoters(t *testing.T) {
	t.Parallel()
	w := newWorld(4)
	for _, n := range w.nodes {
		n.configure([2]string{"n1", "n2 n3 n4"})
	}
	leader := w.nodes["n1"]
	leader.configure([2]string{"n1", "n3"})
	leader.view.Groups[1] = Group{}
	w.nodes["n4"].down = true
	w.run(0, "n2")
	w.expect(t, "n2 asking waiting for n4 (not connected)")
}

func TestNodesOfTheViewReplaceThoseOfTheStart(t *testing.T) {
	t.Parallel()
	w := newWorld(3)
	for _, n := range w.nodes {
		n.o.Nodes, n.view.Nodes = []string{n.o.Self}, w.names
	}
	w.run(0, "n2", "n3")
	w.expect(t, "n2 leaving; n3 asking waiting for n2 (leaving)")
}
