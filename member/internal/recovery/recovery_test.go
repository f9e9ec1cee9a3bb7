package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
)

// fakeNode is a node with a fixed report.
type fakeNode struct {
	*Survivor
	name   string
	report Report
	id     ID
	plan   *Plan
}

func (n *fakeNode) StorePlan(p *Plan) error    { n.plan = p; return nil }
func (n *fakeNode) StoreID(id ID) error        { n.id = id; return nil }
func (n *fakeNode) Describe() (*Report, error) { return new(n.report), nil }

func (n *fakeNode) start() { n.Survivor = NewSurvivor(n, Self{Name: n.name}, n.id, n.plan) }

// cluster has five nodes and two shards. n3, n4 and n5 are down.
type cluster struct {
	nodes    map[string]*fakeNode
	requests int // further requests fail when this has reached 0
}

func newCluster() *cluster {
	c := &cluster{nodes: map[string]*fakeNode{}, requests: -1}
	var nodes []topics.Node
	for i := range uint64(5) {
		nodes = append(nodes, topics.Node{Name: fmt.Sprint("n", i+1), RaftID: i + 1, UID: [16]byte{byte(i + 1)}})
	}
	for _, self := range nodes[:2] {
		log := Log{Term: 3, Last: 10, LastTerm: 3, CommitTS: 1e6, Voters: []uint64{1, 2, 3, 4, 5}}
		n := &fakeNode{name: self.Name, report: Report{RaftID: self.RaftID, UID: self.UID, Formed: true, Level: topics.LayoutLevel,
			Nodes: slices.Clone(nodes), Groups: []Log{log, log, log}}}
		n.start()
		c.nodes[n.name] = n
	}
	return c
}

func (c *cluster) report(name string) *Report { return &c.nodes[name].report }

func (c *cluster) run(accept bool, lost ...string) (nodestatus.Recovery, error) {
	if lost == nil {
		lost = []string{"n5", "n3", "n4"}
	}
	return c.nodes["n1"].Coordinate(lost, accept, func(to topics.Node, q Request) (Response, error) {
		n := c.nodes[to.Name]
		if n == nil || c.requests == 0 {
			return Response{}, errors.New("connection refused")
		}
		c.requests--
		a, restart := n.Handle(q)
		if restart {
			n.start()
			for _, t := range n.plan.Takeovers {
				n.report.Groups[t.Group].Voters = []uint64{t.RaftID}
			}
		}
		return a, nil
	})
}

func TestMostRecentLogIsChosen(t *testing.T) {
	c := newCluster()
	n1, n2 := c.report("n1").Groups, c.report("n2").Groups
	n2[0].Last, n2[1].TopicCount = 11, 7
	n1[1].Last, n2[1].LastTerm, n2[1].Term = 20, 4, 5
	n1[2].Stateless, n1[2].CommitTS, n2[2].CommitTS = true, 0, 0
	r, err := c.run(false)
	if got := fmt.Sprint(r.Number, r.Lost, r.Started); err != nil || got != "1 [n3 n4 n5] false" || c.nodes["n1"].plan != nil {
		t.Fatal(got, err)
	}
	if g := r.Groups; g[0].Last.Unix() != 1 || g[1].TopicCount != 7 || !g[2].Last.IsZero() {
		t.Errorf("%+v", g)
	}
	if _, err := c.run(true); err != nil {
		t.Fatal(err)
	}
	if got, want := c.nodes["n1"].plan.Takeovers, []Takeover{{0, 2, 1003}, {1, 2, 1005}, {2, 2, 1003}}; !slices.Equal(got, want) {
		t.Errorf("the takeovers are %v, want %v", got, want)
	}
}

func TestGroupsWithAMajorityLoseNothing(t *testing.T) {
	c := newCluster()
	for _, n := range c.nodes {
		g := n.report.Groups
		g[0].Voters = []uint64{1, 2, 3}
		g[1].Voters, g[1].Outgoing = []uint64{1, 2, 3}, g[1].Voters
		g[2].Voters = []uint64{1}
	}
	if r, err := c.run(true); err != nil || len(r.Groups) != 1 || r.Groups[0].Group != "shard 0" || len(c.nodes["n2"].plan.Takeovers) != 1 {
		t.Fatalf("%+v, %v", r, err)
	}
	var sent []topics.Request
	for _, recorded := range []uint64{1, 0, 0} {
		c.nodes["n1"].Record(recorded, func(r topics.Request, _ func()) { sent = append(sent, r) })
	}
	if len(sent) != 1 || sent[0].Kind != topics.KindRecovered {
		t.Errorf("submitted %+v", sent)
	}
}

func TestRefusals(t *testing.T) {
	for _, x := range []struct {
		want   string
		lost   []string
		change func(n1, n2 *fakeNode)
	}{
		{want: "n1 is running with its data", lost: []string{"n1", "n3", "n4", "n5"}},
		{want: `the cluster has no node "n9"`, lost: []string{"n9"}},
		{want: "n4 does not respond (connection refused); n5 does not", lost: []string{"n3"}},
		{want: "n4 is connected to n2", change: func(_, n2 *fakeNode) { n2.report.Connected = []string{"n1", "n4"} }},
		{want: "needs feature level 4, but the cluster is at level 3", change: func(n1, n2 *fakeNode) { n1.report.Level, n2.report.Level = 3, 3 }},
		{want: "every group has a majority", change: func(n1, _ *fakeNode) {
			for g := range n1.report.Groups {
				n1.report.Groups[g].Voters = []uint64{1, 2, 3}
			}
		}},
		{want: "n2 runs with a folder that was replaced", change: func(n1, _ *fakeNode) { n1.report.Nodes[1].RaftID = raftnode.Replacement(2) }},
		{want: "n2 was fetching a new copy of shard 1", change: func(_, n2 *fakeNode) { n2.report.Groups[2].Stored = 11 }},
		{want: "n2 was fetching a new copy of catalogue", change: func(_, n2 *fakeNode) { n2.report.Groups[0].Last, n2.report.Groups[0].Stateless = 11, true }},
		{want: "n1 did not take part in the last recovery of n2", change: func(_, n2 *fakeNode) { n2.id = 1 << 32; n2.start() }},
		{want: "no surviving node has a copy of the catalogue", change: func(n1, n2 *fakeNode) { n1.report.Formed, n2.report.Formed = false, false }},
		{want: "n1 is still applying entries of shard 0", change: func(n1, _ *fakeNode) { n1.report.Groups[1].Applying = true }},
		{want: "n2: another node responds", change: func(_, n2 *fakeNode) { n2.self.Cluster = "other" }},
		{want: "n2 sent an invalid report", change: func(_, n2 *fakeNode) { n2.report.Groups = n2.report.Groups[:2] }},
	} {
		c := newCluster()
		if x.change != nil {
			x.change(c.nodes["n1"], c.nodes["n2"])
		}
		if _, err := c.run(true, x.lost...); err == nil || !strings.Contains(err.Error(), x.want) || c.nodes["n1"].plan != nil {
			t.Errorf("%v, want %q", err, x.want)
		}
	}
}

func TestRemovedNodesNeedNotRespond(t *testing.T) {
	c := newCluster()
	n5 := &c.report("n2").Nodes[4]
	n5.State, n5.RaftID = topics.NodeRemoved, raftnode.Replacement(5)
	if _, err := c.run(true, "n3", "n9"); err == nil || !strings.HasSuffix(err.Error(), "its nodes are n1, n2, n3, n4") {
		t.Errorf("an unknown name: %v", err)
	}
	if _, err := c.run(true, "n3", "n4"); err != nil {
		t.Error(err)
	}
}

// The coordinator fails after each of its requests, and the command is repeated.
func TestNoneBeginsBeforeAllArePrepared(t *testing.T) {
	for requests := range 7 {
		c := newCluster()
		n1, n2 := c.nodes["n1"], c.nodes["n2"]
		c.requests = requests
		_, _ = c.run(true)
		if err := NewSurvivor(new(*n1), n1.self, n1.id, n1.plan).Greeted(n2.id); err != nil && !errors.Is(err, ErrRestart) {
			t.Errorf("after %d requests: %v", requests, err)
		}
		c.requests = -1
		if r, err := c.run(true); err != nil || !r.Started || r.Number != 1 || n1.id != n2.id || n1.id.Number() != 1 {
			t.Errorf("after %d requests: %+v, %v; the ids are %x and %x", requests, r, err, n1.id, n2.id)
		}
	}
}

func TestNodesThatAreLostAgainNeedANewPlan(t *testing.T) {
	c := newCluster()
	for want := range uint64(2) {
		if r, err := c.run(true); err != nil || r.Number != want+1 {
			t.Fatalf("%+v, %v", r, err)
		}
		c.report("n2").Recorded = 1 // and the lost nodes have uids, so they have rejoined
		c.report("n1").Groups[0].Voters = []uint64{1, 2, 3, 4, 5}
	}
}

func TestGreetings(t *testing.T) {
	const own, prepared = 2<<32 | 7, 3<<32 | 7
	for peer, want := range map[ID]string{
		own:      "<nil>",
		0:        "it has not taken part in recovery 2",
		own + 1:  "it has recovered separately",
		1 << 60:  "it has recovered separately",
		prepared: ErrRestart.Error(),
		// The plan is left over from an attempt that failed.
		prepared + 1: ErrGivenUp.Error(),
	} {
		n := &fakeNode{id: own, plan: &Plan{ID: prepared}}
		n.start()
		if err := n.Greeted(peer); !strings.HasPrefix(fmt.Sprint(err), want) || (n.id == prepared) != (peer == prepared) {
			t.Errorf("%x: %v, want %q; the id is %x", peer, err, want, n.id)
		}
	}
}

// No report of another node makes the coordinator panic.
func FuzzReport(f *testing.F) {
	seed, err := json.Marshal(newCluster().report("n2"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		c := newCluster()
		*c.report("n2") = Report{}
		if json.Unmarshal(b, c.report("n2")) != nil {
			return
		}
		if r, err := c.run(true); err == nil && len(r.Groups) == 0 {
			t.Errorf("a recovery without groups: %+v", r)
		}
	})
}
