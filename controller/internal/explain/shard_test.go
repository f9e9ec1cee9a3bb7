package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

var now = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func testCluster(name string) *v1alpha1.Cluster {
	cl := v1alpha1.NewCluster()
	cl.Name, cl.Spec.Replicas, cl.CreationTimestamp.Time = name, 3, now.Add(-time.Hour)
	cl.Default()
	return cl
}

// testView returns a cluster whose three nodes are ready.
func testView() *View {
	v := &View{Now: now, Cluster: testCluster("demo")}
	v.Cluster.Status.Conditions = []v1alpha1.Condition{{Type: v1alpha1.ClusterReady, Status: v1alpha1.ConditionTrue, Reason: "Ready", Message: "3 of 3 nodes are ready"}}
	for i, spec := range v.Cluster.Spec.Nodes {
		n := v1alpha1.Node{Spec: v1alpha1.NodeObjectSpec{NodeSpec: spec}}
		n.Name, n.Status.Phase, n.Status.PID = spec.ID, v1alpha1.NodeRunning, 100+i
		n.Status.Conditions = []v1alpha1.Condition{{Type: v1alpha1.NodeReady, Status: v1alpha1.ConditionTrue}}
		v.Nodes = append(v.Nodes, n)
	}
	return v
}

// ledByN1 returns the reports of three nodes, of which n1 leads shard 0 in term 5.
func ledByN1() (reports []Report) {
	for _, id := range []string{"n1", "n2", "n3"} {
		g := nodestatus.Group{ID: "0", Role: "follower", Leader: "n1", Term: 5, Commit: 5000, Applied: 5000}
		if id == "n1" {
			g.Role = "leader"
			g.Followers = []nodestatus.Follower{{Node: "n2", Match: 5000, Active: true}, {Node: "n3", Match: 5000, Active: true}}
		}
		reports = append(reports, Report{Node: id, Status: nodestatus.Status{Groups: []nodestatus.Group{g}}})
	}
	return reports
}

func TestShardNamesItsProblems(t *testing.T) {
	t.Parallel()
	group := func(r *Report) *nodestatus.Group { return &r.Status.Groups[0] }
	stop := func(v *View, r []Report, i int) {
		r[i] = Report{Node: r[i].Node, Err: syscall.ECONNREFUSED}
		v.Nodes[i].Status = v1alpha1.NodeStatus{Phase: v1alpha1.NodeStopped}
	}
	for _, c := range []struct {
		name   string
		change func(v *View, r []Report)
		want   string // state, leader, how far each replica is behind, causes
	}{
		{"healthy", func(*View, []Report) {}, "Available n1 [0 0 0] []"},
		{"a follower is stopped", func(v *View, r []Report) {
			stop(v, r, 2)
			group(&r[0]).Followers[1] = nodestatus.Follower{Node: "n3", Match: 4960, Lag: 40}
		}, "Degraded n1 [0 0 40] [{n3 it is not running (Stopped)}]"},
		{"a follower is far behind", func(_ *View, r []Report) { group(&r[1]).Applied = 10 }, "Degraded n1 [0 4990 0] [{n2 it is 4990 entries behind}]"},
		{"a follower is disconnected", func(_ *View, r []Report) {
			group(&r[0]).Followers[0].Active, group(&r[1]).Leader = false, ""
		}, "Degraded n1 [0 0 0] [{n2 it is running, but the leader n1 does not hear from it}]"},
		{"a replica differs", func(_ *View, r []Report) {
			r[1].Status.Problems = []nodestatus.Problem{{Group: "1", Message: "other"}, {Group: "0", Message: "its data differs"}}
		}, "Degraded n1 [0 0 0] [{n2 its data differs}]"},
		{"the leader hangs", func(_ *View, r []Report) { r[0] = Report{Node: "n1", Err: context.DeadlineExceeded} },
			"Degraded n1 [? 0 0] [{n1 it does not respond: no response within 1s}]"},
		{"a deposed leader has not noticed", func(_ *View, r []Report) {
			*group(&r[1]) = nodestatus.Group{ID: "0", Role: "leader", Leader: "n2", Term: 6, Commit: 5002, Applied: 5002, Followers: []nodestatus.Follower{{Node: "n1"}}}
			*group(&r[2]) = nodestatus.Group{ID: "0", Role: "follower", Leader: "n2", Term: 6, Commit: 5002, Applied: 5002}
		}, "Degraded n2 [2 0 0] [{n1 it is running, but the leader n2 does not hear from it}]"},
		{"the leader has stepped down", func(_ *View, r []Report) {
			*group(&r[0]) = nodestatus.Group{ID: "0", Role: "follower", Term: 5, Commit: 5000, Applied: 5000}
			r[0].Status.Links = []nodestatus.Link{{Node: "n2"}, {Node: "n3", Up: true}}
		}, "NoLeader  [0 0 0] [{n1 it is not connected to n2}]"},
		{"the majority is stopped", func(v *View, r []Report) {
			stop(v, r, 0)
			stop(v, r, 1)
			group(&r[2]).Leader = ""
			r[2].Status.Links = []nodestatus.Link{{Node: "n1"}, {Node: "n2"}}
		}, "NoLeader  [? ? 0] [{n1 it is not running (Stopped)} {n2 it is not running (Stopped)}]"},
	} {
		v, reports := testView(), ledByN1()
		c.change(v, reports)
		e := v.Shard("0", reports)
		var behind []string
		for _, r := range e.Shard.Replicas {
			if behind = append(behind, "?"); r.Behind != nil {
				behind[len(behind)-1] = fmt.Sprint(*r.Behind)
			}
		}
		if got := fmt.Sprintf("%s %s %v %v", e.State, e.Shard.Leader, behind, e.Causes); got != c.want || e.Healthy != (c.name == "healthy") {
			t.Errorf("%s: healthy is %v\n got %s\nwant %s", c.name, e.Healthy, got, c.want)
		}
	}
}

func TestShardUsesTheMostExactCauseOfAnElection(t *testing.T) {
	t.Parallel()
	v, reports := testView(), ledByN1()
	reports[0].Elections = []nodestatus.Election{
		{Group: "0", Term: 5, Leader: "n1", Cause: nodestatus.CauseHandover, AgeMillis: 3000},
		{Group: "1", Term: 9, Leader: "n1", Cause: nodestatus.CauseDamage},
	}
	reports[1].Elections = []nodestatus.Election{{Group: "0", Term: 5, Leader: "n1", Previous: "n2", Cause: nodestatus.CauseDrain, AgeMillis: 2990}}
	reports[2].Elections = []nodestatus.Election{{Group: "0", Term: 5, Leader: "n1", Previous: "n3", Cause: nodestatus.CauseElectionTimeout, AgeMillis: 5}}
	want := []v1alpha1.Election{{
		At: v1alpha1.MicroTime{Time: now.Add(-3 * time.Second)}, Term: 5, Leader: "n1", Previous: "n2",
		Reason: "Drain", Message: "n2 handed over because it was draining, before a stop or restart",
	}}
	if got := v.Shard("0", reports).Shard.Elections; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestShardOfReleasedNodesHasTheElectionsOfTheEvents(t *testing.T) {
	t.Parallel()
	v, reports := testView(), ledByN1()
	for i := range reports {
		reports[i].Older = true
	}
	changed := func(term string, ago time.Duration) (e v1alpha1.Event) {
		e.LastTimestamp.Time = now.Add(-ago)
		e.Annotations = map[string]string{v1alpha1.AnnotationGroup: "0", v1alpha1.AnnotationTerm: term, v1alpha1.AnnotationLeader: "n2"}
		return e
	}
	v.Events = []v1alpha1.Event{changed("77", 2*time.Hour), changed("4", time.Minute)} // the first is of a deleted cluster
	got := v.Shard("0", reports).Shard.Elections
	if len(got) != 2 || got[0].Term != 4 || got[0].Leader != "n2" || got[1].Term != 5 || !strings.Contains(got[1].Message, "older version on n1, n2, n3") {
		t.Errorf("got %+v", got)
	}
}

func TestCheckShard(t *testing.T) {
	t.Parallel()
	cl := testCluster("demo")
	cl.Spec.Shards = 4
	for name, ok := range map[string]bool{"catalogue": true, "0": true, "3": true, "4": false, "-1": false, "03": false, "x": false} {
		if err := CheckShard(cl, name); (err == nil) != ok {
			t.Errorf("%q: %v", name, err)
		}
	}
}
