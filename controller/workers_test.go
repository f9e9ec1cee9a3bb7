package controller

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

// The tests in this file call the functions of the workers. All other tests of this package use only
// what a controller does, and its store.

// After an apply, the workers of the nodes run in any order. The worker of n2 must see that n1 comes
// first even if the worker of n1 has not read the new spec yet.
func TestAllNodesAreOutdatedAsSoonAsTheSpecChanges(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		next, err := w.cluster("demo")
		must(t, err)
		otherSettings(next)
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, n := range w.stateLocked(next).Nodes {
			if !n.Outdated {
				t.Errorf("%s counts as up to date", n.ID)
			}
		}
	})
}

// If a back-off expires during a reconcile pass, the next pass follows at once, not after the usual
// interval (resync).
func TestBackOffExpiresDuringPass(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.pass(time.Second)
		now := w.clock.Mono()
		m := &machine{decidedAt: now - 2*time.Millisecond, notBefore: now - time.Millisecond}
		if again := w.nextPass(m, plan.Action{Kind: plan.Wait, At: m.notBefore}); again != time.Millisecond {
			t.Errorf("the next look is in %v", again)
		}
		m.decidedAt = now
		if again := w.nextPass(m, plan.Action{}); again != resync {
			t.Errorf("with nothing to wait for the next look is in %v", again)
		}
	})
}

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

func TestRepairsAreCountedForEachProcess(t *testing.T) {
	r := repairs{incarnation: 1, count: 1}
	st := nodestatus.Status{Incarnation: 2, Storage: nodestatus.Storage{Repairs: 1, Repaired: []string{"a"}}}
	if news := r.update(key{}, &st); len(news) != 1 {
		t.Errorf("got %v, want one event", news)
	}
}

func TestFailedPassesAreCounted(t *testing.T) {
	var p passes
	p.count(key{cluster: "demo"}, time.Second, nil)
	p.count(key{"demo", "n1"}, time.Second, nil)
	p.count(key{"demo", "n2"}, 2*time.Second, syscall.EIO)
	if got, want := p.nodes.metrics("node"), (apiserver.PassMetrics{Kind: "node", Passes: 2, Failed: 1, Time: 3 * time.Second}); got != want {
		t.Errorf("%+v", got)
	}
	if got, want := p.clusters.metrics("cluster"), (apiserver.PassMetrics{Kind: "cluster", Passes: 1, Time: time.Second}); got != want {
		t.Errorf("%+v", got)
	}
}

// proc.LastError looks for a node's own error message in the last line of the node's log. If the
// controller wrote that line, LastError must return nothing.
func TestReasonIsNotFromControllersLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	must(t, os.WriteFile(path, []byte("error: no space left on device\n"), 0o644))
	run := store.Run{Node: "n1", LogFile: path, LastTermination: &v1alpha1.Termination{}}
	run.EndLine = endLine(&run, 7, "exit code 1", "restarting now", false, nil)
	if got := proc.LastError(path); got != "no space left on device" {
		t.Errorf("%q", got)
	}
	must(t, proc.AppendLog(path, run.EndLine))
	if got := proc.LastError(path); got != "" {
		t.Errorf("after the controller's line: %q", got)
	}
	if err := proc.AppendLog(path+".gone", run.EndLine); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a log that is gone: %v", err)
	}
}
