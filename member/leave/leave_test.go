package leave

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// world is a cluster whose messages wait until the test delivers them.
type world struct {
	now   time.Duration
	names []string
	nodes map[string]*testNode
	sent  []letter
}

type testNode struct {
	*Node
	view       View
	down, hung bool
}

type letter struct {
	from string
	Message
}

// newWorld returns a healthy cluster in which n1 leads the catalogue.
func newWorld(size int) *world {
	w := &world{nodes: map[string]*testNode{}}
	for i := range size {
		w.names = append(w.names, fmt.Sprint("n", i+1))
	}
	for _, name := range w.names {
		w.start(name)
	}
	w.elect("n1", 1)
	return w
}

// start simulates a start or restart of a node. The node counts as caught up immediately.
func (w *world) start(name string) {
	n := &testNode{Node: New(Options{Self: name, Nodes: w.names, RoundTimeout: time.Second, MaxLag: 1000})}
	if old := w.nodes[name]; old != nil {
		n.view = old.view
	}
	n.view.Progress = Progress{Joined: true, Groups: []Group{{5000, 5000}, {9000, 9000}}}
	w.nodes[name] = n
}

func (w *world) elect(leader string, term uint64) {
	for _, n := range w.nodes {
		n.view.Leader, n.view.Term = leader, term
	}
}

func (w *world) view(name string) View {
	v := w.nodes[name].view
	v.Now = w.now
	for _, other := range w.names {
		if other != name && !w.nodes[other].down {
			v.Connected = append(v.Connected, other)
		}
	}
	return v
}

func (w *world) post(from string, messages []Message) {
	for _, m := range messages {
		w.sent = append(w.sent, letter{from, m})
	}
}

func (w *world) ask(name string) { w.post(name, w.nodes[name].Ask(w.view(name))) }

func (w *world) take(i int) letter {
	l := w.sent[i]
	w.sent = slices.Delete(w.sent, i, i+1)
	return l
}

func (w *world) deliver(l letter) {
	if n := w.nodes[l.To]; !n.down && !n.hung {
		w.post(l.To, n.Receive(w.view(l.To), l.from, l.Message))
	}
}

// run lets each of the askers ask for permission to leave every 50 ms, for the duration d. It
// delivers all messages in order.
func (w *world) run(d time.Duration, askers ...string) {
	for end := w.now + d; w.now <= end; w.now += 50 * time.Millisecond {
		for _, name := range askers {
			w.ask(name)
		}
		for len(w.sent) > 0 {
			w.deliver(w.take(0))
		}
	}
}

// expect checks which of the running nodes want to leave, and what state each of them is in.
func (w *world) expect(t *testing.T, want string) {
	t.Helper()
	var got []string
	for _, name := range w.names {
		if state, wait := w.nodes[name].State(); state != Staying && !w.nodes[name].down {
			got = append(got, strings.TrimSpace(fmt.Sprint(name, " ", state, " ", wait)))
		}
	}
	if got := strings.Join(got, "; "); got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
}

func TestWhoMayLeave(t *testing.T) {
	healthy := func(*testNode) {}
	down := func(n *testNode) { n.down = true }
	hung := func(n *testNode) { n.hung = true }
	cut := func(n *testNode) { n.view.Unreachable = []string{"n2"} }
	learner := func(n *testNode) { n.view.Joined = false }
	behind := func(entries uint64) func(*testNode) {
		return func(n *testNode) { n.view.Groups[1] = Group{9000 - entries, 9000 - entries} }
	}
	for _, c := range []struct {
		name   string
		size   int
		faulty string // the nodes to which fault is applied
		fault  func(*testNode)
		askers string
		after  time.Duration // for how long the askers keep asking; 0 means that each asks once
		want   string
	}{
		{"one of three", 3, "", healthy, "n2", 0, "n2 leaving"},
		{"the leader", 3, "", healthy, "n1", 0, "n1 leaving"},
		{"two of three", 3, "", healthy, "n2 n3", 0, "n2 leaving; n3 asking waiting for n2 (leaving)"},
		{"two of four", 4, "", healthy, "n2 n3", 0, "n2 leaving; n3 asking waiting for n2 (leaving)"},
		{"three of five", 5, "", healthy, "n1 n2 n3", 0, "n1 leaving; n2 leaving; n3 asking waiting for n1 (leaving), n2 (leaving)"},
		{"all", 3, "", healthy, "n1 n2 n3", 0, "n1 leaving; n2 leaving; n3 leaving"},
		{"all that are running", 3, "n3", down, "n1 n2", 0, "n1 leaving; n2 leaving"},
		{"all except a hung node", 3, "n3", hung, "n1 n2", time.Second, "n1 asking waiting for n3 (not responding); n2 asking waiting for n3 (not responding)"},
		{"beside a node that is down", 3, "n3", down, "n2", 0, "n2 asking waiting for n3 (not connected)"},
		{"beside a hung node", 3, "n3", hung, "n2", time.Second, "n2 asking waiting for n3 (not responding)"},
		{"beside a hung node of five", 5, "n5", hung, "n2", 0, "n2 leaving"},
		{"beside a hung leader", 3, "n1", hung, "n2", time.Minute, "n2 asking"},
		{"the others are connected in only one direction", 3, "n3", cut, "n1", 0, "n1 asking waiting for n3 (not connected to n2)"},
		{"one end of a broken link", 3, "n3", cut, "n2", 0, "n2 leaving"},
		{"one of five beside broken links", 5, "n3 n4 n5", cut, "n1", 0, "n1 leaving"},
		{"beside a learner", 3, "n3", learner, "n2", 0, "n2 asking waiting for n3 (catching up)"},
		{"the learner itself", 3, "n3", learner, "n2 n3", 0, "n2 asking waiting for n3 (leaving); n3 leaving"},
		{"beside a node that is far behind", 3, "n3", behind(1001), "n2", 0, "n2 asking waiting for n3 (catching up)"},
		{"beside a node that is slightly behind", 3, "n3", behind(1000), "n2", 0, "n2 leaving"},
		{"the only node", 1, "", healthy, "n1", 0, "n1 leaving"},
		{"one of two", 2, "n1", hung, "n2", 0, "n2 leaving"},
		{"no majority is running", 5, "n1 n2 n3", down, "n4", 0, "n4 leaving"},
		{"no leader can be elected", 3, "n2", func(n *testNode) { n.view.Leaderless = true }, "n2", 0, "n2 leaving"},
		{"during an election", 3, "n2", func(n *testNode) { n.view.Leader = "" }, "n2", time.Second, "n2 asking"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(c.size)
			for _, name := range strings.Fields(c.faulty) {
				c.fault(w.nodes[name])
			}
			w.run(c.after, strings.Fields(c.askers)...)
			w.expect(t, c.want)
		})
	}
}

func TestPermissionOutlastsItsLeaderAndEndsWhenTheNodeIsBack(t *testing.T) {
	w := newWorld(3)
	w.run(0, "n1")
	w.elect("n2", 2)
	w.run(time.Second, "n3")
	w.expect(t, "n1 leaving; n3 asking waiting for n1 (leaving)")
	w.nodes["n1"].down = true
	w.run(time.Second, "n3")
	w.expect(t, "n3 asking waiting for n1 (not connected)")
	w.start("n1")
	w.nodes["n1"].view.Joined = false
	w.run(time.Second, "n3")
	w.expect(t, "n3 asking waiting for n1 (catching up)")
	w.nodes["n1"].view.Joined = true
	w.run(0, "n3")
	w.expect(t, "n3 leaving")
}

func TestDelayedPermissionIsVoid(t *testing.T) {
	w := newWorld(3)
	w.ask("n3")
	for w.sent[0].Kind != verdict {
		w.deliver(w.take(0))
	}
	delayed := w.take(0)
	w.elect("n2", 2)
	w.run(0, "n1")
	w.deliver(delayed)
	w.expect(t, "n1 leaving; n3 asking waiting for n1 (leaving)")
}

func TestOldReportsDoNotCount(t *testing.T) {
	w := newWorld(5)
	w.nodes["n5"].hung = true
	w.run(0, "n2") // the round stays open, because n5 does not report
	w.start("n2")
	w.nodes["n3"].hung, w.nodes["n4"].hung = true, true
	w.now += time.Minute
	w.run(time.Second, "n1")
	w.expect(t, "n1 asking waiting for n3 (not responding), n4 (not responding), n5 (not responding)")
}

func TestRoundEndsWhenTheSilentNodeDisconnects(t *testing.T) {
	w := newWorld(3)
	w.nodes["n3"].hung = true
	w.run(0, "n1", "n2")
	w.nodes["n3"].down = true
	w.run(0, "n1", "n2")
	w.expect(t, "n1 leaving; n2 leaving")
}

// All nodes but the last keep asking for permission to leave. The nodes without a permission must
// always be a majority. Messages are lost, duplicated and reordered. Nodes learn of new terms at
// different times, so that several nodes act as the leader at once.
func TestMajorityRemains(t *testing.T) {
	permissions := 0
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		size := 3 + random.IntN(3)
		w := newWorld(size)
		leaders := []string{1: "n1"} // by term
		left := 0
		for range 300 {
			n := w.nodes[w.names[random.IntN(size)]]
			switch step := random.IntN(40); {
			case step == 0:
				leaders = append(leaders, n.o.Self)
				fallthrough
			case step < 8:
				n.view.Leader, n.view.Term = leaders[len(leaders)-1], uint64(len(leaders)-1)
			case step < 9:
				w.now += time.Second
			case step < 13:
				w.ask(w.names[random.IntN(size-1)])
			case len(w.sent) == 0:
			case step < 15:
				w.take(random.IntN(len(w.sent)))
			case step < 17:
				w.deliver(w.sent[random.IntN(len(w.sent))])
			default:
				w.deliver(w.take(random.IntN(len(w.sent))))
			}
			left = 0
			for _, n := range w.nodes {
				if n.state == Leaving {
					left++
				}
			}
			if size-left <= size/2 {
				t.Fatalf("seed %d: %d of %d nodes may leave", seed, left, size)
			}
		}
		permissions += left
	}
	if permissions < 1000 {
		t.Errorf("only %d permissions were given, so the test shows little", permissions)
	}
}

func TestFormat(t *testing.T) {
	for want, m := range map[string]Message{
		`{"kind":"ask"}`:                     {To: "n1", Kind: ask},
		`{"kind":"poll","term":3,"round":7}`: {Kind: poll, RoundID: RoundID{3, 7}},
		`{"kind":"report","term":3,"round":7,"state":"asking","joined":true,"groups":[{"commit":9,"applied":8}]}`: {
			Kind: report, RoundID: RoundID{3, 7}, State: Asking, Progress: Progress{true, []Group{{9, 8}}}},
		`{"kind":"verdict","term":3,"round":7,"wait":"waiting for n3 (leaving)"}`: {Kind: verdict, RoundID: RoundID{3, 7}, Wait: "waiting for n3 (leaving)"},
	} {
		if got, err := json.Marshal(m); err != nil || string(got) != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}
