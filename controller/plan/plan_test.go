package plan

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// spec returns a cluster of n1..nN. The named nodes are stopped.
func spec(n int, stopped ...string) *v1alpha1.ClusterSpec {
	c := v1alpha1.NewCluster()
	c.Spec.Replicas = n
	c.Default()
	for i := range c.Spec.Nodes {
		c.Spec.Nodes[i].Stopped = slices.Contains(stopped, c.Spec.Nodes[i].ID)
	}
	return &c.Spec
}

func up(id string) Node { return Node{ID: id, Alive: true, Ready: true} }

func with(n Node, change func(*Node)) Node {
	change(&n)
	return n
}

func TestCluster(t *testing.T) {
	unready := func(n *Node) { n.Ready = false }
	asked := func(n *Node) { n.Request = Restart }
	forced := func(n *Node) { n.Request = Force }
	coming := func(n *Node) { n.Ready, n.AwaitedUntil = false, 9 }
	outdated := func(n *Node) { n.Outdated = true }
	otherKey := func(n *Node) { n.OtherKey = true }
	far := func(id string) Node { return Node{ID: id, Alive: true, Ready: true, Elsewhere: true} }
	for _, c := range []struct {
		name  string
		spec  *v1alpha1.ClusterSpec
		state State
		// Each expected action is written as "<kind> <node> <part of the reason>". A "!" before the
		// reason means that the action is disruptive.
		want []string
	}{
		{"all is well", spec(3), State{Nodes: []Node{up("n1"), up("n2"), up("n3")}}, nil},
		{"nodes elsewhere are not started or killed", spec(3),
			State{Now: 9, Nodes: []Node{up("n1"), {ID: "n2", Elsewhere: true}, with(far("n3"), func(n *Node) { n.Draining = true })}},
			[]string{"wait n3 draining"}},
		{"new settings wait for an earlier node elsewhere", spec(3),
			State{Nodes: []Node{with(far("n1"), outdated), with(up("n2"), outdated), far("n3")}},
			[]string{"wait n1 waiting for its machine", "wait n2 n1 is the next"}},
		{"a requested restart does not wait for new settings elsewhere", spec(3),
			State{Nodes: []Node{with(far("n1"), outdated), with(far("n2"), asked), far("n3")}},
			[]string{"stop n2 ! restart by user", "wait n1 waiting for its machine"}},
		{"new settings wait for a node elsewhere that has just disappeared", spec(5),
			State{Now: 8, Nodes: []Node{{ID: "n1", Elsewhere: true, AwaitedUntil: 9}, with(up("n2"), outdated), far("n3"), far("n4"), far("n5")}},
			[]string{"wait n2 one node at a time"}},
		{"new settings do not wait for a lost machine", spec(5),
			State{Now: 9, Nodes: []Node{{ID: "n1", Elsewhere: true, AwaitedUntil: 9}, with(up("n2"), outdated), far("n3"), far("n4"), far("n5")}},
			[]string{"stop n2 ! settings"}},
		{"nothing runs yet", spec(3), State{}, []string{
			"start n1 0 of 3 nodes running", "start n2 0 of 3 nodes running", "start n3 0 of 3 nodes running"}},
		{"one is missing", spec(3), State{Nodes: []Node{up("n1"), up("n2")}}, []string{"start n3 2 of 3 nodes running"}},
		{"a node that ended waits for its back-off", spec(3),
			State{Now: 5, Nodes: []Node{up("n1"), up("n2"), {ID: "n3", NotBefore: 9, Why: "exit code 1"}}},
			[]string{"wait n3 exit code 1"}},
		{"and is started when it is over", spec(3),
			State{Now: 9, Nodes: []Node{up("n1"), up("n2"), {ID: "n3", NotBefore: 9, Why: "exit code 1"}}},
			[]string{"start n3 2 of 3 nodes running; previous run: exit code 1"}},
		{"a held node is not started, whatever else is", spec(3),
			State{Now: 5, Nodes: []Node{up("n1"), {ID: "n2", Held: true}, {ID: "n3", Held: true, HeldUntil: 9, NotBefore: 7, Halted: "exit code 78"}}},
			[]string{"wait n2 held", "wait n3 held"}},
		{"before its hold is over", spec(3),
			State{Now: 9, Nodes: []Node{up("n1"), up("n2"), {ID: "n3", Held: true, HeldUntil: 9, NotBefore: 7, Why: "signal SIGKILL"}}},
			[]string{"start n3 signal SIGKILL"}},
		{"and its back-off too", spec(3),
			State{Now: 9, Nodes: []Node{up("n1"), up("n2"), {ID: "n3", Held: true, HeldUntil: 9, NotBefore: 10, Why: "signal SIGKILL"}}},
			[]string{"wait n3 signal SIGKILL"}},
		{"a hold is a quorum's loss like any other", spec(3),
			State{Nodes: []Node{with(up("n1"), asked), up("n2"), {ID: "n3", Held: true}}},
			[]string{"wait n1 quorum would be lost", "wait n3 held"}},
		{"a held node that still runs is not stopped for it", spec(3),
			State{Nodes: []Node{up("n1"), up("n2"), with(up("n3"), func(n *Node) { n.Held = true })}}, nil},
		{"new settings wait while a quorum has another key", spec(3),
			State{Nodes: []Node{with(up("n1"), otherKey), with(up("n2"), otherKey), with(up("n3"), outdated)}},
			[]string{"wait n3 could not connect to the other nodes"}},
		{"a halted node is not started", spec(3),
			State{Nodes: []Node{up("n1"), up("n2"), {ID: "n3", Halted: "exit code 78"}}}, []string{"wait n3 exit code 78"}},
		{"a stopped node is stopped", spec(3, "n2"), State{Nodes: []Node{up("n1"), up("n2"), up("n3")}},
			[]string{"stop n2 ! stopped"}},
		{"a stopped node stays stopped", spec(3, "n2"), State{Nodes: []Node{up("n1"), up("n3")}}, nil},
		{"a stop that loses the quorum is held back", spec(3, "n2"), State{Nodes: []Node{up("n1"), up("n2")}},
			[]string{"start n3 2 of 2 nodes running", "wait n2 without n2 only 1 of 3"}},
		{"a node that is not ready is no quorum to lose", spec(3, "n2"),
			State{Nodes: []Node{up("n1"), with(up("n2"), unready), with(up("n3"), unready)}}, []string{"stop n2 ! stopped"}},
		{"a spec below the quorum is what the user wants", spec(3, "n2", "n3"),
			State{Nodes: []Node{up("n1"), up("n2")}}, []string{"stop n2 ! stopped"}},
		{"but even then one after the other", spec(3, "n2", "n3"), State{Nodes: []Node{up("n1"), up("n2"), up("n3")}},
			[]string{"stop n2 ! stopped", "wait n3 one node at a time"}},
		{"a whole cluster is stopped at once", spec(3, "n1", "n2", "n3"), State{Nodes: []Node{up("n1"), up("n2"), up("n3")}},
			[]string{"stop n1 the cluster is being stopped", "stop n2 the cluster", "stop n3 the cluster"}},
		{"so is one that goes down whatever its spec says", spec(3), State{Down: "deleted", Nodes: []Node{up("n1"), up("n3")}},
			[]string{"stop n1 deleted", "stop n3 deleted"}},
		{"a draining node has its grace period", spec(3),
			State{Now: 5, Nodes: []Node{with(up("n1"), func(n *Node) { n.Draining, n.KillAt = true, 6 }), up("n2"), up("n3")}},
			[]string{"wait n1 draining"}},
		{"and no longer", spec(3),
			State{Now: 6, Nodes: []Node{with(up("n1"), func(n *Node) { n.Draining, n.KillAt = true, 6 }), up("n2"), up("n3")}},
			[]string{"kill n1 grace period"}},
		{"a restart with a quorum left", spec(3), State{Nodes: []Node{with(up("n1"), asked), up("n2"), up("n3")}},
			[]string{"stop n1 ! restart by user"}},
		{"a restart without", spec(3), State{Nodes: []Node{with(up("n1"), asked), up("n2"), with(up("n3"), unready)}},
			[]string{"wait n1 quorum would be lost"}},
		{"a restart of the only node", spec(1), State{Nodes: []Node{with(up("n1"), asked)}}, []string{"wait n1 quorum would be lost"}},
		{"a forced restart", spec(1), State{Nodes: []Node{with(up("n1"), forced)}}, []string{"stop n1 ! forced"}},
		{"new settings, one node at a time", spec(3),
			State{Nodes: []Node{with(up("n1"), outdated), with(up("n2"), outdated), with(up("n3"), outdated)}},
			[]string{"stop n1 ! settings", "wait n2 one node at a time", "wait n3 one node at a time"}},
		{"new settings wait until the node before is ready", spec(5),
			State{Now: 8, Nodes: []Node{with(up("n1"), coming), with(up("n2"), outdated), up("n3"), up("n4"), up("n5")}},
			[]string{"wait n2 one node at a time"}},
		{"however long that takes", spec(5),
			State{Now: 9, Nodes: []Node{with(up("n1"), coming), with(up("n2"), outdated), up("n3"), up("n4"), up("n5")}},
			[]string{"wait n2 n1 must first be ready"}},
		{"and has caught up", spec(3),
			State{Nodes: []Node{with(up("n1"), func(n *Node) { n.Behind = true }), with(up("n2"), outdated), up("n3")}},
			[]string{"wait n2 n1 must first be ready and caught up"}},
		{"but not for a held node", spec(5),
			State{Nodes: []Node{{ID: "n1", Held: true}, with(up("n2"), outdated), up("n3"), up("n4"), up("n5")}},
			[]string{"stop n2 ! settings", "wait n1 held"}},
		{"an outdated node that is not ready goes first", spec(5),
			State{Nodes: []Node{with(up("n1"), outdated), up("n2"), with(with(up("n3"), outdated), unready), up("n4"), up("n5")}},
			[]string{"stop n3 ! settings", "wait n1 one node at a time"}},
		{"a pause keeps outdated nodes, but not failed ones or requests", spec(5),
			State{Paused: true, Nodes: []Node{with(up("n1"), outdated), {ID: "n2"}, with(with(up("n3"), outdated), forced), up("n4"), up("n5")}},
			[]string{"start n2 4 of 5", "stop n3 ! forced", "wait n1 paused"}},
		{"a restart waits for a node that is about to be started", spec(5),
			State{Nodes: []Node{{ID: "n1"}, with(up("n2"), asked), up("n3"), up("n4"), up("n5")}},
			[]string{"start n1 4 of 5", "wait n2 one node at a time"}},
		{"and not for one that cannot be", spec(5),
			State{Nodes: []Node{{ID: "n1", NotBefore: 9, Why: "signal SIGKILL"}, with(up("n2"), asked), up("n3"), up("n4"), up("n5")}},
			[]string{"stop n2 ! restart by user", "wait n1 signal"}},
		{"a node that comes up itself may be restarted", spec(3),
			State{Nodes: []Node{with(with(up("n1"), coming), asked), up("n2"), up("n3")}}, []string{"stop n1 ! restart by user"}},
		{"new settings reach the only node", spec(1), State{Nodes: []Node{with(up("n1"), outdated)}}, []string{"stop n1 ! settings"}},
		{"new settings reach nodes that never got ready", spec(3),
			State{Nodes: []Node{with(with(up("n1"), outdated), unready), with(with(up("n2"), outdated), unready)}},
			[]string{"start n3 2 of 3", "stop n1 ! settings", "wait n2 one node at a time"}},
		{"whatever else comes up", spec(3),
			State{Nodes: []Node{with(up("n1"), coming), with(with(up("n2"), outdated), unready), with(with(up("n3"), outdated), unready)}},
			[]string{"stop n2 ! settings", "wait n3 one node at a time"}},
		{"a node that is not in the spec is stopped last", spec(3), State{Nodes: []Node{up("n9"), up("n1"), up("n2"), up("n3")}},
			[]string{"stop n9 ! removed from"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := Cluster(c.spec, c.state)
			ok := len(got) == len(c.want)
			for i := 0; ok && i < len(got); i++ {
				f := strings.SplitN(c.want[i], " ", 3)
				reason, disruptive := strings.CutPrefix(f[2], "! ")
				ok = string(got[i].Kind) == f[0] && got[i].Node == f[1] && strings.Contains(got[i].Reason, reason) && got[i].Disruptive == disruptive
			}
			if !ok {
				t.Errorf("got %+v\nwant %v", got, c.want)
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	healthy := State{Nodes: []Node{up("n1"), up("n2"), up("n3")}}
	two := State{Nodes: []Node{up("n1"), up("n2"), {ID: "n3", NotBefore: 9}}}
	draining := State{Nodes: []Node{up("n1"), with(up("n2"), func(n *Node) { n.Draining = true }), up("n3")}}
	five := State{Nodes: []Node{up("n1"), up("n2"), up("n3"), up("n4"), {ID: "n5", NotBefore: 9}}}
	for _, c := range []struct {
		name   string
		got    Action
		want   string
		quorum bool
	}{
		{"restart, healthy", RefuseRestart(spec(3), healthy, "n1"), "", false},
		{"restart, two left", RefuseRestart(spec(3), two, "n1"), "without n1 only 1 of 3 nodes would be ready", true},
		{"restart, where the spec has no quorum", RefuseRestart(spec(3, "n2", "n3"), healthy, "n1"), "", false},
		{"restart of a dead node", RefuseRestart(spec(3), two, "n3"), "", false},
		{"restart while another drains", RefuseRestart(spec(3), draining, "n1"), "one node at a time: n2 is", false},
		{"restart of the one that drains", RefuseRestart(spec(3), draining, "n2"), "", false},
		{"stop, healthy", RefuseStop(spec(3), healthy, "n1"), "", false},
		{"stop, two left", RefuseStop(spec(3), two, "n1"), "without n1 only 1 of 3 nodes would be ready", true},
		{"stop of the second", RefuseStop(spec(3, "n3"), two, "n1"), "", false},
		{"stop of the second, which is dead", RefuseStop(spec(3, "n1"), two, "n3"), "", false},
		{"stop of the second, before the first has ended", RefuseStop(spec(3, "n1"), healthy, "n2"), "", false},
		{"stop of the second of five with a dead one, before the first has ended", RefuseStop(spec(5, "n1"), five, "n2"), "only 2 of 5 nodes would be ready", true},
		{"stop of the last", RefuseStop(spec(3, "n2", "n3"), two, "n1"), "", false},
		{"stop of the only one", RefuseStop(spec(1), State{Nodes: []Node{up("n1")}}, "n1"), "", false},
		{"stop of a stopped one", RefuseStop(spec(3, "n1"), two, "n1"), "", false},
	} {
		if c.want == "" && c.got != (Action{}) || !strings.Contains(c.got.Reason, c.want) || c.got.Quorum != c.quorum {
			t.Errorf("%s: %+v, want %q", c.name, c.got, c.want)
		}
	}
}

func TestAfter(t *testing.T) {
	s := spec(3)
	crash := Exit{Known: true, Code: 1, Reason: "exit code 1"}
	for i, want := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60, 60} {
		o := After(s, i, crash, 0)
		if o.Delay != want*time.Second || o.Failures != i+1 || o.Halted != "" {
			t.Errorf("failure %d: %+v, want %ds", i+1, o, want)
		}
	}
	if d := After(s, 99, crash, 1).Delay; d != 66*time.Second {
		t.Errorf("jitter 1: %v", d)
	}
	if d := After(s, 99, crash, -7).Delay; d != 54*time.Second {
		t.Errorf("jitter -7 counts as -1: %v", d)
	}
	long := crash
	long.Ran = 2 * time.Minute
	if o := After(s, 7, long, 0); o.Failures != 1 || o.Delay != time.Second {
		t.Errorf("after a good run: %+v", o)
	}
	long.Ran--
	if o := After(s, 7, long, 0); o.Failures != 8 {
		t.Errorf("after a run that was not long enough: %+v", o)
	}
	if o := After(s, 7, Exit{Requested: true, Known: true, Code: v1alpha1.ExitNoRestart}, 0); o != (Outcome{}) {
		t.Errorf("after an end that was asked for: %+v", o)
	}
	if o := After(s, 0, Exit{Killed: true, Known: true, Code: -1}, 0); o != (Outcome{Delay: time.Second}) {
		t.Errorf("after a kill by user request: %+v", o)
	}
}

func TestRestartPolicy(t *testing.T) {
	ok := Exit{Known: true, Reason: "exit code 0"}
	bad := Exit{Known: true, Code: 1, Reason: "exit code 1"}
	killed := Exit{Known: true, Code: -1, Reason: "signal SIGKILL"}
	unknown := Exit{Code: -1, Reason: "unknown exit code"}
	never := Exit{Known: true, Code: v1alpha1.ExitNoRestart, Reason: "exit code 78"}
	for _, c := range []struct {
		policy v1alpha1.RestartPolicy
		e      Exit
		again  bool
	}{
		{v1alpha1.RestartAlways, ok, true}, {v1alpha1.RestartAlways, bad, true}, {v1alpha1.RestartAlways, killed, true},
		{v1alpha1.RestartAlways, unknown, true}, {v1alpha1.RestartAlways, never, false},
		{v1alpha1.RestartOnFailure, ok, false}, {v1alpha1.RestartOnFailure, bad, true}, {v1alpha1.RestartOnFailure, killed, true},
		{v1alpha1.RestartOnFailure, unknown, true}, {v1alpha1.RestartOnFailure, never, false},
		{v1alpha1.RestartNever, ok, false}, {v1alpha1.RestartNever, bad, false}, {v1alpha1.RestartNever, killed, false},
		{v1alpha1.RestartNever, unknown, false}, {v1alpha1.RestartNever, never, false},
	} {
		s := spec(3)
		s.RestartPolicy = c.policy
		if o := After(s, 0, c.e, 0); (o.Halted == "") != c.again {
			t.Errorf("%s after %s: %+v, want again=%v", c.policy, c.e.Reason, o, c.again)
		}
	}
}

// random returns a cluster in a random state that a controller may observe.
func random(r *rand.Rand) (*v1alpha1.ClusterSpec, State) {
	s := spec(1 + r.IntN(7))
	st := State{Now: time.Duration(r.IntN(100))}
	if r.IntN(10) == 0 {
		st.Down = "the cluster goes down"
	}
	coin := func(p int) bool { return r.IntN(100) < p }
	for i := range s.Nodes {
		s.Nodes[i].Stopped = coin(20)
		if coin(5) {
			continue // leave the node out of the observed state
		}
		n := Node{ID: s.Nodes[i].ID, Alive: coin(75), Outdated: coin(20)}
		n.Ready = n.Alive && coin(80)
		n.Draining = n.Alive && coin(10)
		n.KillAt = time.Duration(r.IntN(200))
		if n.Alive && !n.Ready && coin(50) {
			n.AwaitedUntil = time.Duration(r.IntN(200))
		}
		n.NotBefore = time.Duration(r.IntN(200))
		if n.Alive && coin(10) {
			n.Request = Request(1 + r.IntN(2))
		}
		if !n.Alive && coin(10) {
			n.Halted = "halted"
		}
		if coin(15) {
			n.Held, n.HeldUntil = true, time.Duration(r.IntN(200))
		}
		st.Nodes = append(st.Nodes, n)
	}
	if coin(10) {
		st.Nodes = append(st.Nodes, up("n99"))
	}
	return s, st
}

// simulation is a machine on which all actions succeed: stopped processes exit, and started nodes
// are ready after the next step.
type simulation struct {
	State
	quorum   int
	starting map[string]bool
	// incompatible is set if nodes with the old settings cannot communicate with nodes that have
	// the new ones. A restarted node then becomes ready only when a quorum has the new settings.
	incompatible bool
}

// step carries out the actions.
func (m *simulation) step(actions []Action) {
	m.Now++
	node := func(id string) *Node {
		for i := range m.Nodes {
			if m.Nodes[i].ID == id {
				return &m.Nodes[i]
			}
		}
		m.Nodes = append(m.Nodes, Node{ID: id})
		return &m.Nodes[len(m.Nodes)-1]
	}
	updated := 0
	for _, n := range m.Nodes {
		if n.Alive && !n.Outdated {
			updated++
		}
	}
	for i := range m.Nodes {
		n := &m.Nodes[i]
		if n.Draining || n.Alive && !n.Ready && !m.starting[n.ID] && n.Request == None && !n.Outdated {
			m.starting[n.ID] = true // it is ready, or exits, in the next step
			continue
		}
		if m.starting[n.ID] {
			delete(m.starting, n.ID)
			n.Ready = n.Alive && (!m.incompatible || updated >= m.quorum)
		}
	}
	for _, a := range actions {
		n := node(a.Node)
		switch a.Kind {
		case Start:
			*n = Node{ID: n.ID, Alive: true, AwaitedUntil: m.Now + 20}
		case Stop:
			n.Draining, n.KillAt = true, m.Now+2
		case Kill:
			*n = Node{ID: n.ID}
		}
	}
}

func forEachRandom(t *testing.T, cases int, f func(t *testing.T, s *v1alpha1.ClusterSpec, st State)) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for i := range cases {
		s, st := random(r)
		f(t, s, st)
		if t.Failed() {
			t.Fatalf("seed %d, case %d: %+v\n%+v", seed, i, s.Nodes, st)
		}
	}
}

func TestKeepsQuorum(t *testing.T) {
	checked := 0
	forEachRandom(t, 10000, func(t *testing.T, s *v1alpha1.ClusterSpec, st State) {
		quorum := Quorum(len(s.Nodes))
		wanted, ready := 0, 0
		for _, n := range s.Nodes {
			if !n.Stopped && st.Down == "" {
				wanted++
			}
		}
		byID := map[string]Node{}
		for _, n := range st.Nodes {
			byID[n.ID] = n
			if _, ok := s.Node(n.ID); ok && n.Ready {
				ready++
			}
		}
		for _, a := range Cluster(s, st) {
			n := byID[a.Node]
			_, inSpec := s.Node(a.Node)
			if a.Kind != Stop || n.Request == Force || !n.Ready || !inSpec || wanted < quorum || len(s.Nodes) < 3 {
				continue
			}
			checked++
			if ready-1 < quorum {
				t.Errorf("%+v leaves %d of %d ready", a, ready-1, len(s.Nodes))
			}
		}
	})
	if checked < 100 {
		t.Errorf("only %d stops were judged: the random states do not reach what they should", checked)
	}
}

func TestOneDisruption(t *testing.T) {
	forEachRandom(t, 3000, func(t *testing.T, s *v1alpha1.ClusterSpec, st State) {
		down, up := 0, 0 // nodes that drain or are forced, and nodes that are starting
		byID := map[string]Node{}
		for _, n := range st.Nodes {
			byID[n.ID] = n
			switch {
			case n.Draining || n.Request == Force:
				down++
			case n.Alive && !n.Ready && st.Now < n.AwaitedUntil:
				up++
			}
		}
		wanted, disruptive := 0, 0
		for _, n := range s.Nodes {
			if !n.Stopped {
				wanted++
			}
		}
		actions := Cluster(s, st)
		for _, a := range actions {
			if a.Kind == Start {
				up++
			}
		}
		for _, a := range actions {
			n := byID[a.Node]
			if !a.Disruptive || n.Request == Force {
				continue
			}
			disruptive++
			if n.Ready && up > 0 && wanted >= Quorum(len(s.Nodes)) {
				t.Errorf("%+v while %d nodes come up", a, up)
			}
		}
		if disruptive > 1 || down > 0 && disruptive > 0 {
			t.Errorf("%d disruptive actions without force while %d nodes are on their way down", disruptive, down)
		}
	})
}

func TestConverges(t *testing.T) {
	for _, incompatible := range []bool{false, true} {
		forEachRandom(t, 200, func(t *testing.T, s *v1alpha1.ClusterSpec, st State) {
			for i := range st.Nodes {
				n := &st.Nodes[i]
				if n.Request == Restart {
					n.Request = None // a rejected request is dropped by the caller
				}
				if incompatible && n.Alive {
					n.Outdated, n.Ready = true, false
				}
			}
			m := simulation{State: st, quorum: Quorum(len(s.Nodes)), starting: map[string]bool{}, incompatible: incompatible}
			for range 500 {
				m.step(Cluster(s, m.State))
			}
			for _, a := range Cluster(s, m.State) {
				if a.Reason != "halted" && a.Reason != "it is held down" && !a.Quorum && !awaitsHalted(m.State, a) {
					t.Errorf("after 500 steps there is still %+v", a)
				}
			}
		})
	}
}

// awaitsHalted reports whether a rollout waits for a node that is halted.
func awaitsHalted(st State, a Action) bool {
	return slices.ContainsFunc(st.Nodes, func(n Node) bool { return n.ID == a.Awaits && n.Halted != "" })
}

func TestDeterministic(t *testing.T) {
	forEachRandom(t, 3000, func(t *testing.T, s *v1alpha1.ClusterSpec, st State) {
		first := Cluster(s, st)
		slices.Reverse(st.Nodes) // the order of the nodes has no effect
		if second := Cluster(s, st); !reflect.DeepEqual(first, second) {
			t.Errorf("%s\n%s", fmt.Sprint(first), fmt.Sprint(second))
		}
	})
}

// The test calls Cluster three times, and records its decisions in the state after each call.
// Nothing else happens in between: no node exits or becomes ready. No node may be started or
// stopped more than once.
func TestIdempotent(t *testing.T) {
	forEachRandom(t, 3000, func(t *testing.T, s *v1alpha1.ClusterSpec, st State) {
		decided := map[string]Kind{}
		for range 3 {
			for _, a := range Cluster(s, st) {
				if a.Kind == Wait || a.Kind == Kill { // a second SIGKILL has no effect
					continue
				}
				if _, before := decided[a.Node]; before {
					t.Errorf("%s %s again: %s", a.Kind, a.Node, a.Reason)
				}
				decided[a.Node] = a.Kind
			}
			// Decisions take effect in the observed state at once.
			for i := range st.Nodes {
				switch n := &st.Nodes[i]; decided[n.ID] {
				case Stop:
					if !n.Draining {
						n.Draining, n.KillAt = true, st.Now+10
					}
				case Start:
					*n = Node{ID: n.ID, Alive: true}
				}
			}
			for id, kind := range decided {
				if kind == Start && !slices.ContainsFunc(st.Nodes, func(n Node) bool { return n.ID == id }) {
					st.Nodes = append(st.Nodes, Node{ID: id, Alive: true})
				}
			}
		}
	})
}
