package supervise

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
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
		s := &step{Cluster: &Cluster{Object: cl}}
		st := s.clusterStatus(state, nil)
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

func TestRepairsAreCountedForEachProcess(t *testing.T) {
	r := repairs{incarnation: 1, count: 1}
	st := nodestatus.Status{Incarnation: 2, Storage: nodestatus.Storage{Repairs: 1, Repaired: []string{"a"}}}
	if news := r.update(&st); len(news) != 1 {
		t.Errorf("got %v, want one event", news)
	}
}

// proc.LastError looks for a node's own error message in the last line of the node's log. If the
// controller wrote that line, LastError must return nothing.
func TestReasonIsNotFromControllersLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	if err := os.WriteFile(path, []byte("error: no space left on device\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	run := store.Run{Node: "n1", LogFile: path, LastTermination: &v1alpha1.Termination{}}
	run.EndLine = endLine(&run, 7, "exit code 1", "restarting now", false, nil)
	if got := proc.LastError(path); got != "no space left on device" {
		t.Errorf("%q", got)
	}
	if err := proc.AppendLog(path, run.EndLine); err != nil {
		t.Fatal(err)
	}
	if got := proc.LastError(path); got != "" {
		t.Errorf("after the controller's line: %q", got)
	}
	if err := proc.AppendLog(path+".gone", run.EndLine); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a log that is gone: %v", err)
	}
}
