package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func otherSettings(c *v1alpha1.Cluster) { c.Spec.DedupIDs = 1234 }

// containers simulates a cluster in containers. Each of the first three machines runs one node as
// pid 1, which no controller has started. The fourth machine runs a controller that observes the
// nodes and also has pid 1. containers returns the fourth machine and the cluster.
func (s *site) containers() (*world, *v1alpha1.Cluster) {
	observer := s.machines[3]
	observer.fake.Recycle(1, "controller")
	s.set(func() { s.pidOne = true })
	cl := observer.demo(spread(nil))
	for i, w := range s.machines[:3] {
		w.demo(func(c *v1alpha1.Cluster) { *c = *cl }) // all machines use the same path for the data root, as containers do
		s.runByHand(w, cl, cl.Spec.Nodes[i].ID)
	}
	observer.running(spread(nil))
	s.started()
	return observer, cl
}

func (w *world) untilPhase(id string, phase v1alpha1.NodePhase, reason string) {
	w.t.Helper()
	w.within(15*time.Second, id+" is "+string(phase)+": "+reason, func() bool {
		st := w.status(id)
		return st.Phase == phase && st.Reason == reason
	})
}

// In containers, every node and the controller have pid 1. The controller must not mistake its own
// process for a node. It must also notice the restart of a node, even though the pid stays the same
// and the whole restart happens between two probes.
func TestControllerDoesNotAdoptItselfAsContainers(t *testing.T) {
	machineStory(t, 4, func(t *testing.T, s *site) {
		observer, cl := s.containers()
		done := make(chan error, 1)
		go func() { done <- observer.Restart(t.Context(), "", "n2", false) }()
		observer.during(5*time.Second, "the controller is running", func() bool {
			if len(s.machines[1].fake.Running("n2")) == 0 {
				s.runByHand(s.machines[1], cl, "n2")
			}
			return len(observer.fake.Running("controller")) == 1
		})
		must(t, <-done)
		if got := s.started(); !slices.Equal(got, []string{"n2"}) {
			t.Errorf("one request restarted %v", got)
		}
		if st := observer.status("n2"); !st.Elsewhere || st.PID != 1 || st.Restarts != 0 || st.Phase != v1alpha1.NodeRunning {
			t.Errorf("status %+v", st)
		}

		s.machines[1].fake.Exit("n2", 1)
		s.runByHand(s.machines[1], cl, "n2")
		observer.within(2*time.Second, "the crash is counted", func() bool { return observer.status("n2").Restarts == 1 })
	})
}

// A node usually drains and exits between two probes. An observer must learn from the other nodes
// that the exit was orderly.
func TestObserverTellsADrainFromACrash(t *testing.T) {
	machineStory(t, 4, func(t *testing.T, s *site) {
		observer, cl := s.containers()
		m1, m2 := s.machines[0], s.machines[1]
		warnings := func() (count int) {
			events, err := observer.Events("demo", v1alpha1.ObjectReference{Kind: v1alpha1.KindNode, Name: "n2"})
			must(t, err)
			for _, e := range events.Items {
				if e.EventType == v1alpha1.EventWarning {
					count++
				}
			}
			return count
		}
		for _, c := range []struct {
			name        string
			left        uint64 // the number of the last start of n2 that said farewell to n1
			down        time.Duration
			unreachable bool
			failures    int
		}{
			{name: "the port is closed", left: 7001, down: 2 * everyProbe},
			{name: "the address disappears, as that of a Pod does", left: 7001, down: 5 * everyProbe, unreachable: true},
			{name: "a new process responds to the next probe", left: 7001},
			{name: "only a process with an earlier folder has left", left: 7002, down: 2 * everyProbe, failures: 1},
		} {
			m1.nodes.set(func() {
				m1.nodes.gossip = map[string]map[string]string{"n1": {"n2": "alive"}} // n1 has heard from the next process
				m1.nodes.left = c.left
			})
			s.set(func() { s.lost[m2] = c.unreachable })
			m2.fake.Exit("n2", 0)
			observer.pass(c.down)
			s.runByHand(m2, cl, "n2")
			s.set(func() { clear(s.lost) })
			observer.pass(2 * everyProbe)
			observer.untilPhase("n2", v1alpha1.NodeRunning, "")
			if restarts := observer.status("n2").Restarts; restarts != c.failures || warnings() != c.failures {
				t.Errorf("%s: %d restarts and %d warnings, want %d of each", c.name, restarts, warnings(), c.failures)
			}
		}
	})
}

// A container that uses the network of its host has the host's address, so a node in that container
// seems to be local. But the pid that the node reports is valid only inside the container, so the
// controller must refuse to adopt the node.
func TestNodeInAnotherPIDNamespaceIsNotAdopted(t *testing.T) {
	t.Parallel()
	if proc.PIDNamespace() == "" {
		t.Skip("this system has no pid namespaces")
	}
	story(t, func(t *testing.T, w *world) {
		cl := w.demo(nil)
		w.byHand(cl, "n1")
		w.fake.Recycle(1, "controller")
		addr := nodeapi.Address(cl.Spec.Nodes[0], cl.Spec.Nodes[0].HTTPPort)
		id, err := w.nodes.Identity(t.Context(), addr)
		must(t, err)
		id.PID, id.PIDNamespace = 1, "pid:[1]"
		w.nodes.set(func() { w.nodes.identity[addr] = id })
		_, err = w.PutCluster(cl, false)
		refused(t, err, v1alpha1.ReasonInvalid, "in another container")
	})
}

func TestObserverActsOnlyOnRequests(t *testing.T) {
	t.Parallel()
	machineStory(t, 4, func(t *testing.T, s *site) {
		w := s.machines[3]
		w.fake.TakePort("tcp", "10.0.0.1:9101", 7, "nginx")
		_, cl := s.containers()
		w.apply(spread(otherSettings))
		w.pass(5 * time.Second)
		now, err := w.Cluster("demo")
		must(t, err)
		if c := v1alpha1.FindCondition(now.Status.Conditions, v1alpha1.ClusterProgressing); !strings.Contains(c.Message, "waiting for its machine 10.0.0.1") {
			t.Errorf("Progressing: %s", c.Message)
		}
		refused(t, w.Kill(t.Context(), "", "n2", syscall.SIGKILL), v1alpha1.ReasonConflict, "it runs on 10.0.0.2")
		refused(t, w.Hold(t.Context(), "", "n2", syscall.SIGKILL, 0), v1alpha1.ReasonConflict, "it runs on 10.0.0.2")
		refused(t, w.Stop(t.Context(), "", "n3", false), v1alpha1.ReasonTimeout, "has not been stopped on 10.0.0.3")
		if _, err := w.NodeLog("", "n1"); !errors.Is(err, apiserver.ErrElsewhere) {
			t.Errorf("NodeLog: %v", err)
		}
		warnings, err := w.DeleteCluster(t.Context(), "demo", true, false)
		if err != nil || len(warnings) != 3 || !strings.Contains(warnings[1], "n2 is on 10.0.0.2") {
			t.Errorf("delete: %q, %v", warnings, err)
		}
		if s.serving() != 3 || len(s.started()) > 0 || datadir.Exists(cl.Spec.DataRoot) {
			t.Errorf("%d nodes serve; the data root exists: %v", s.serving(), datadir.Exists(cl.Spec.DataRoot))
		}
	})
}

func TestSettingsRollThroughMachinesInOrder(t *testing.T) {
	t.Parallel()
	machineStory(t, 3, func(t *testing.T, s *site) {
		s.apply(nil)
		s.settle()
		s.started()
		m1, m3 := s.machines[0], s.machines[2]
		m3.apply(spread(otherSettings))
		s.machines[1].apply(spread(otherSettings))
		m3.during(3*time.Second, "all wait for n1", func() bool { return s.serving() == 3 })
		m1.apply(spread(otherSettings))
		m3.during(6*time.Second, "one node at a time is down", func() bool { return s.serving() >= 2 })
		s.settle()
		if got := s.started(); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
			t.Errorf("restarted %v", got)
		}
		for i, w := range s.machines {
			if len(w.fake.Started()) != 2 || w.status("n2").Restarts != 0 {
				t.Errorf("machine %d started %d processes and counted %d restarts", i+1, len(w.fake.Started()), w.status("n2").Restarts)
			}
		}
	})
}

func TestRestartFromAnotherMachineIsNoFailure(t *testing.T) {
	machineStory(t, 3, func(t *testing.T, s *site) {
		s.apply(func(c *v1alpha1.Cluster) { c.Spec.RestartPolicy = v1alpha1.RestartNever })
		s.settle()
		must(t, s.machines[0].Restart(t.Context(), "", "n2", false))
		s.settle()
		if st := s.machines[1].status("n2"); st.Restarts != 0 || !strings.Contains(st.LastTermination.Reason, "restart from another machine") {
			t.Errorf("status on its machine: %+v", st)
		}
	})
}

func TestLostMachineAndItsReturn(t *testing.T) {
	t.Parallel()
	machineStory(t, 3, func(t *testing.T, s *site) {
		s.apply(nil)
		s.settle()
		m1 := s.machines[0]
		s.set(func() { s.lost[s.machines[2]] = true })
		m1.untilPhase("n3", v1alpha1.NodeUnknown, "cannot reach it on 10.0.0.3: no route to host")
		refused(t, m1.Restart(t.Context(), "", "n3", true), v1alpha1.ReasonConflict, "not responding on 10.0.0.3")
		refused(t, m1.Restart(t.Context(), "", "n2", false), v1alpha1.ReasonConflict, "the quorum would be lost")
		s.set(func() { clear(s.lost) })
		m1.untilPhase("n3", v1alpha1.NodeRunning, "")
		if got := m1.status("n3").Restarts; got != 0 {
			t.Errorf("%d restarts of a process that kept running", got)
		}

		done, err := s.machines[2].Shutdown(t.Context(), false)
		if err != nil || !slices.Equal(done.Stopped, []string{"demo/n3"}) || len(done.Elsewhere) != 2 {
			t.Errorf("shutdown: %+v, %v", done, err)
		}
		m1.untilPhase("n3", v1alpha1.NodePending, "not running on 10.0.0.3")
		refused(t, m1.Start(t.Context(), "", "n3"), v1alpha1.ReasonTimeout, "has not been started on 10.0.0.3")
	})
}

func TestNodeMovesToAnotherMachine(t *testing.T) {
	t.Parallel()
	for name, to := range map[string]int{"another machine": 3, "another address": 1} {
		t.Run(name, func(t *testing.T) {
			machineStory(t, 4, func(t *testing.T, s *site) {
				s.apply(nil)
				s.settle()
				s.started()
				s.set(func() { s.at["10.0.0.9"] = s.machines[to] })
				s.apply(func(c *v1alpha1.Cluster) { c.Spec.Nodes[1].Host = "10.0.0.9" })
				s.settle()
				if got := s.started(); !slices.Equal(got, []string{"n2", "n1", "n3"}) {
					t.Errorf("started %v", got)
				}
				for i, w := range s.machines {
					if here := len(w.fake.Running("n2")) == 1; here != (i == to) || w.status("n2").Elsewhere == here {
						t.Errorf("machine %d runs %v, status %+v", i+1, w.fake.Running("n2"), w.status("n2"))
					}
				}
			})
		})
	}
}

func TestHostNameThatResolvesLaterAndMoves(t *testing.T) {
	machineStory(t, 3, func(t *testing.T, s *site) {
		s.apply(func(c *v1alpha1.Cluster) { c.Spec.Nodes[2].Host = "m3.example" })
		m1, m3 := s.machines[0], s.machines[2]
		m3.untilPhase("n3", v1alpha1.NodePending, "cannot resolve m3.example: no such host")
		s.set(func() { s.at["m3.example"] = m3 })
		s.settle()
		s.set(func() { delete(s.at, "m3.example") })
		m3.during(3*time.Second, "a failed lookup stops nothing", func() bool { return s.serving() == 3 })
		s.set(func() { s.at["m3.example"] = m1 })
		m1.within(5*time.Second, "n3 has moved", func() bool { return len(m1.fake.Running("n3")) == 1 && len(m3.fake.Running("n3")) == 0 })
	})
}

// While host names cannot be resolved, running nodes keep their connections, but a stopped node
// could not start again. So a change of settings must not restart any node during that time.
func TestRolloutWaitsWhileNamesCannotBeResolved(t *testing.T) {
	machineStory(t, 3, func(t *testing.T, s *site) {
		named := func(c *v1alpha1.Cluster) {
			for i := range c.Spec.Nodes {
				c.Spec.Nodes[i].Host = c.Spec.Nodes[i].ID + ".example"
			}
		}
		for i, w := range s.machines {
			s.set(func() { s.at[fmt.Sprintf("n%d.example", i+1)] = w })
		}
		for _, w := range s.machines {
			w.demo(spread(nil)) // make the fake nodes respond at their IP addresses as well as at their names
		}
		s.apply(named)
		s.settle()
		s.set(func() {
			maps.DeleteFunc(s.at, func(host string, _ *world) bool { return strings.HasSuffix(host, ".example") })
		})
		s.started()
		s.apply(func(c *v1alpha1.Cluster) { named(c); otherSettings(c) })
		s.machines[0].during(5*time.Second, "no node is restarted", func() bool { return len(s.started()) == 0 })
	})
}

// A network manager removes the addresses of an interface while its link is down. So the controller
// must keep a node running if its address disappears for a few seconds, and stop the node only if
// the address stays away.
func TestAddressThatVanishesBrieflyStopsNothing(t *testing.T) {
	t.Parallel()
	machineStory(t, 3, func(t *testing.T, s *site) {
		s.apply(nil)
		s.settle()
		s.started()
		m2 := s.machines[1]
		for range 3 {
			s.set(func() { delete(s.at, "10.0.0.2") })
			m2.during(5*time.Second, "n2 keeps running", func() bool { return s.serving() == 3 })
			s.set(func() { s.at["10.0.0.2"] = m2 })
			m2.pass(2 * everyProbe)
		}
		s.settle()
		if got := s.started(); len(got) > 0 {
			t.Errorf("restarted %v", got)
		}
		s.set(func() { delete(s.at, "10.0.0.2") })
		m2.within(15*time.Second, "n2 is stopped", func() bool { return len(m2.fake.Running("n2")) == 0 })
	})
}

func TestMajorityCannotMoveWhileItServes(t *testing.T) {
	t.Parallel()
	move := func(c *v1alpha1.Cluster) { c.Spec.Nodes[1].Host, c.Spec.Nodes[2].Host = "10.0.0.8", "10.0.0.9" }
	machineStory(t, 3, func(t *testing.T, s *site) {
		s.apply(nil)
		s.settle()
		m1 := s.machines[0]
		_, err := m1.PutCluster(m1.demo(spread(move)), false)
		refused(t, err, v1alpha1.ReasonInvalid, "moves n2, n3")
		s.set(func() { s.lost[s.machines[1]], s.lost[s.machines[2]] = true, true })
		m1.pass(2 * everyProbe)
		m1.apply(spread(move))
	})
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.apply(func(c *v1alpha1.Cluster) { c.Spec.Nodes[1].Host, c.Spec.Nodes[2].Host = "127.0.0.2", "127.0.0.3" })
	})
}

// The controller records the settings with which it starts a node. But the spec may change before
// the node reads its cluster file, so the node may run with other settings than the recorded ones.
// If the settings that the node reports differ from the spec, the controller must restart it,
// whatever the record says. Otherwise the controllers of the other machines would wait for that
// restart forever, because they see only the reported settings.
func TestOwnerRestartsANodeThatReportsOtherSettings(t *testing.T) {
	machineStory(t, 3, func(t *testing.T, s *site) {
		s.apply(nil)
		s.settle()
		s.started()
		m2 := s.machines[1]
		start := startID(m2, m2.status("n2").PID)
		s.set(func() { s.settings[start] = "other" })
		m2.pass(10 * time.Second)
		if got := s.started(); !slices.Equal(got, []string{"n2"}) {
			t.Errorf("restarted %v", got)
		}
		s.settle()
	})
}

// The only node of a machine has lost its folder. The controller is allowed to start the node
// anyway, because the nodes on the other machines still have the data.
func TestNodeWithoutItsFolderStartsBesideOtherMachines(t *testing.T) {
	machineStory(t, 3, func(t *testing.T, s *site) {
		m2 := s.machines[1]
		m2.nodes.set(func() { m2.nodes.uid["n2"] = "the first folder" })
		s.apply(nil)
		s.settle()
		must(t, os.RemoveAll(filepath.Join(m2.dir, "data", "n2")))
		must(t, m2.Restart(t.Context(), "", "n2", false))
	})
}

func TestControllerFollowsItsFile(t *testing.T) {
	t.Parallel()
	machineStory(t, 4, func(t *testing.T, s *site) {
		w, cl := s.containers()
		var content atomic.Pointer[v1alpha1.Cluster]
		content.Store(cl)
		w.stop()
		options := w.options
		w.options = func(o *Options) {
			options(o)
			o.File = &File{Name: "cluster.yaml", Read: func() ([]manifests.Document, error) {
				return []manifests.Document{{File: "cluster.yaml", Line: 1, Object: content.Load().Clone()}}, nil
			}}
		}
		w.begin()
		refused(t, w.Stop(t.Context(), "", "n1", true), v1alpha1.ReasonConflict, "only observes the nodes in cluster.yaml")

		content.Store(w.demo(spread(func(c *v1alpha1.Cluster) { c.Spec.Shards = 9 })))
		w.within(2*readFileEvery, "the error is reported", func() bool {
			events, err := w.Events("demo", v1alpha1.ObjectReference{})
			return err == nil && slices.ContainsFunc(events.Items, func(e v1alpha1.Event) bool {
				return strings.Contains(e.Message, "cannot apply the file: cluster.yaml:1")
			})
		})
		content.Store(w.demo(spread(otherSettings)))
		w.within(2*readFileEvery, "the change is applied", func() bool {
			now, err := w.Cluster("demo")
			return err == nil && now.Spec.DedupIDs == 1234
		})
	})
}

func TestOwnAddress(t *testing.T) {
	for host, want := range map[string]string{"127.0.0.9": "127.0.0.9", "::ffff:127.0.0.1": "127.0.0.1", "localhost": "127.0.0.1", "198.51.100.77": ""} {
		if got, err := ownAddress(context.Background(), host); got != want || err != nil {
			t.Errorf("ownAddress(%s) = %q, %v, want %q", host, got, err, want)
		}
	}
}
