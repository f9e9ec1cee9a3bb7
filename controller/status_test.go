package controller

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// Each case checks the cluster status that is computed from the states of the nodes. The string
// tc.nodes has one letter for each node: R = ready; n = not ready; S = stopped; s = should be
// stopped but is still ready; O = ready but running with outdated settings.
func TestClusterStatus(t *testing.T) {
	for _, tc := range []struct {
		nodes string
		down  string
		want  string
	}{
		{"RRR", "", "3/3 Ready=True QuorumAvailable=True Degraded=False Progressing=False: 3 of 3 nodes are ready"},
		{"RRn", "", "2/3 Ready=False QuorumAvailable=True Degraded=True Progressing=True: 2 of 3 nodes are ready; node n3 is not ready"},
		{"Rnn", "", "1/3 Ready=False QuorumAvailable=False Degraded=True Progressing=True: 1 of 3 nodes are ready; node n2 is not ready"},
		{"RRS", "", "2/3 Ready=True QuorumAvailable=True Degraded=True Progressing=False: 2 of 3 nodes are ready; node n3 is stopped"},
		{"RSn", "", "1/3 Ready=False QuorumAvailable=False Degraded=True Progressing=True: 1 of 3 nodes are ready; node n3 is not ready"},
		{"RRs", "", "3/3 Ready=True QuorumAvailable=True Degraded=True Progressing=False: 3 of 3 nodes are ready; node n3 is stopped"},
		{"RSS", "", "1/3 Ready=False QuorumAvailable=False Degraded=True Progressing=False: 1 of 3 nodes are ready; 1 should run, and a quorum is 2; node n2 is stopped"},
		{"SSS", "", "0/3 Ready=False(Stopped) QuorumAvailable=False Degraded=True Progressing=False: all nodes are stopped; node n1 is stopped"},
		{"Rnn", "it is deleted", "1/3 Ready=False(Stopped) QuorumAvailable=False Degraded=True Progressing=False: all nodes are stopped; node n1 is stopped"},
		{"ROO", "", "3/3 Ready=False(Updating) QuorumAvailable=True Degraded=False Progressing=False: 3 of 3 nodes are ready; still with previous settings: n2, n3"},
		{"R", "", "1/1 Ready=True QuorumAvailable=True Degraded=False Progressing=False: 1 of 1 nodes are ready"},
	} {
		cl := v1alpha1.NewCluster()
		state := plan.State{Down: tc.down}
		for i, letter := range tc.nodes {
			id := fmt.Sprintf("n%d", i+1)
			cl.Spec.Nodes = append(cl.Spec.Nodes, v1alpha1.NodeSpec{ID: id, Stopped: letter == 'S' || letter == 's'})
			state.Nodes = append(state.Nodes, plan.Node{ID: id, Ready: letter == 'R' || letter == 's' || letter == 'O', Outdated: letter == 'O'})
		}
		c := &Controller{clock: timesvc.NewSystem(timesvc.Skew{})}
		st := c.clusterStatus(cl, state, nil, nil)
		got := fmt.Sprintf("%d/%d", st.ReadyNodes, st.Nodes)
		for _, kind := range []string{v1alpha1.ClusterReady, v1alpha1.ClusterQuorumAvailable, v1alpha1.ClusterDegraded, v1alpha1.ClusterProgressing} {
			one := v1alpha1.FindCondition(st.Conditions, kind)
			got += fmt.Sprintf(" %s=%s", kind, one.Status)
			if one.Reason == v1alpha1.ClusterStopped || one.Reason == v1alpha1.ClusterUpdating {
				got += "(" + one.Reason + ")"
			}
		}
		got += ": " + v1alpha1.FindCondition(st.Conditions, v1alpha1.ClusterReady).Message
		if why := v1alpha1.FindCondition(st.Conditions, v1alpha1.ClusterDegraded).Message; why != "" {
			got += "; " + why
		}
		if got != tc.want {
			t.Errorf("%s %s\n got %s\nwant %s", tc.nodes, strings.ToUpper(tc.down), got, tc.want)
		}
	}
}

// The status of a cluster must not say Ready until the stored statuses of all its nodes say Ready.
func TestClusterIsReadyAfterItsNodes(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		ready := func() bool {
			cl, err := w.cluster("demo")
			must(t, err)
			return v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterReady)
		}

		n2, err := w.Node("", "n2")
		must(t, err)
		v1alpha1.SetCondition(&n2.Status.Conditions, v1alpha1.Condition{Type: v1alpha1.NodeReady, Status: v1alpha1.ConditionFalse})
		must(t, w.store.UpdateStatus(n2))
		synctest.Wait()
		if ready() {
			t.Errorf("the cluster is ready, and its nodes are not:\n%s", w.picture())
		}
		w.within(resync, "the cluster is ready once n2 says so", ready)
	})
}
