package controller

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// eventLines returns the events about an object, oldest first. Each line has the form "Type
// Reason×count message".
func (w *world) eventLines(kind, name string) (lines []string) {
	w.t.Helper()
	list, err := w.Events("demo", v1alpha1.ObjectReference{Kind: kind, Name: name})
	must(w.t, err)
	for _, e := range list.Items {
		lines = append(lines, fmt.Sprintf("%s %s×%d %s", e.EventType, e.Reason, e.Count, e.Message))
	}
	return lines
}

// follows checks that each string in wants is the prefix of a line, and that these lines occur in
// the order of wants. Other lines may come between them.
func follows(t *testing.T, lines []string, wants ...string) {
	t.Helper()
	rest := lines
	for _, want := range wants {
		for len(rest) > 0 && !strings.HasPrefix(rest[0], want) {
			rest = rest[1:]
		}
		if len(rest) == 0 {
			t.Fatalf("no %q in its place in:\n%s", want, strings.Join(lines, "\n"))
		}
		rest = rest[1:]
	}
}

func TestEventsOfANode(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		pid := w.status("n2").PID
		must(t, w.Kill(t.Context(), "", "n2", syscall.SIGKILL))
		w.within(5*time.Second, "it runs again", func() bool { return w.status("n2").Phase == v1alpha1.NodeRunning })
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"),
			"Normal Created×1 on 127.0.0.1:9102",
			"Normal Starting×1",
			fmt.Sprintf("Normal Started×1 pid %d", pid),
			fmt.Sprintf("Normal Ready×1 pid %d is serving requests", pid),
			fmt.Sprintf("Normal Killing×1 sent SIGKILL to pid %d by user request", pid),
			fmt.Sprintf("Warning Exited×1 pid %d: ", pid),
			"Warning BackOff×1 restarting in ",
			"Normal Starting×1", "Normal Started×1", "Normal Ready×1")

		// The Starting event of this restart is not checked. Its message may be the same as at the
		// first start of n3, and then the restart only increases the count of the earlier event.
		must(t, w.Restart(t.Context(), "", "n3", false))
		follows(t, w.eventLines(v1alpha1.KindNode, "n3"), "Normal Ready×1", "Normal Draining×1 sent SIGTERM to pid ", "Normal Exited×1 pid ", "Normal Started×1 pid ")

		list, err := w.Events("", v1alpha1.ObjectReference{})
		must(t, err)
		for _, e := range list.Items {
			if e.Namespace != "demo" || e.UID == "" || e.InvolvedObject.UID == "" || e.Source.Component != v1alpha1.SourceController || e.FirstTimestamp.IsZero() || e.Name == "" {
				t.Errorf("%+v", e)
			}
			got, err := w.Event("", e.Name)
			must(t, err)
			if got.UID != e.UID {
				t.Errorf("event %s is %+v", e.Name, got)
			}
		}
		if list.Metadata.ResourceVersion == "" {
			t.Error("the list has no version")
		}
		_, err = w.Event("demo", "n9.1")
		refused(t, err, v1alpha1.ReasonNotFound, `events "n9.1" not found`)
		_, err = w.Events("prod", v1alpha1.ObjectReference{})
		refused(t, err, v1alpha1.ReasonNotFound, `clusters "prod" not found`)
	})
}

// When a process exits, its connections close before the controller can see the exit, so a probe
// may fail first. The controller must record an Exited event, but no NotReady event for that probe.
func TestExitingNodeHasNoNotReadyEvent(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.nodes.set(func() { w.nodes.dying["n2"] = true })
		w.within(5*time.Second, "it was started again", func() bool { return w.starts("n2") == 2 })
		if got := w.eventsOf("n2", v1alpha1.EventNotReady); len(got) != 0 {
			t.Errorf("%q", got)
		}
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"), "Warning Exited×1 pid ", "Warning BackOff×1")
	})
}

// A user starts a node by hand, and the controller adopts it before it is ready. When the node
// becomes ready, it gets a Ready event, like a node that the controller has started.
func TestReadyEventOfNodeStartedByUser(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.nodes.set(func() { w.nodes.unready["n1"] = "it waits for n2" })
		pid := w.byHand(w.demo(nil), "n1")
		w.apply(nil)
		w.within(time.Second, "it is adopted", func() bool { return w.status("n1").PID == pid })
		w.pass(3 * everyProbe)
		if got := w.eventsOf("n1", v1alpha1.EventReady); len(got) != 0 {
			t.Errorf("%q", got)
		}
		w.nodes.set(func() { w.nodes.unready["n1"] = "" })
		w.pass(3 * everyProbe)
		follows(t, w.eventLines(v1alpha1.KindNode, "n1"), "Normal Adopted×1", fmt.Sprintf("Normal Ready×1 pid %d is serving requests", pid))
	})
}

// preemptedClock simulates a goroutine that loses the processor just before it records an event.
type preemptedClock struct {
	timesvc.Clock
	calls atomic.Int32
	at    int32       // the event that is delayed, counting from 1
	until func() bool // ends the delay early
}

func (c *preemptedClock) Now() time.Time {
	pc, _, _, _ := runtime.Caller(1)
	if strings.HasSuffix(runtime.FuncForPC(pc).Name(), "(*Recorder).Record") && c.calls.Add(1) == c.at {
		// Sleeping would deadlock: simulated time stands still while a goroutine waits for a mutex.
		for i := 0; i < 200_000 && !c.until(); i++ {
			runtime.Gosched()
		}
	}
	return c.Clock.Now()
}

// The apply request and a worker both create missing Node objects. While one of them is about to
// record that it has created a node, the other must not let the node start.
func TestCreatedIsTheFirstEventOfANode(t *testing.T) {
	for delayed := range int32(4) {
		story(t, func(t *testing.T, w *world) {
			w.restartWith(func(o *Options) {
				o.Clock = &preemptedClock{Clock: o.Clock, at: delayed + 1, until: func() bool { return len(w.fake.Started()) == 3 }}
			})
			w.running(nil)
			for _, id := range []string{"n1", "n2", "n3"} {
				follows(t, w.eventLines(v1alpha1.KindNode, id), "Normal Created", "Normal Starting")
			}
		})
	}
}

func TestEventsSurviveRestart(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		before := append(w.eventLines(v1alpha1.KindNode, "n1"), fmt.Sprintf("Normal Adopted×1 pid %d, started by an earlier controller", w.status("n1").PID))
		w.stop()
		w.begin()
		w.pass(time.Minute)
		if after := w.eventLines(v1alpha1.KindNode, "n1"); strings.Join(after, "\n") != strings.Join(before, "\n") {
			t.Errorf("before:\n%s\nafter:\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
		}
	})
}

func TestRejectedRequestIsAnEvent(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.nodes.set(func() { w.nodes.unready["n1"] = "it waits" })
		w.within(10*time.Second, "n1 is not ready", func() bool {
			return !v1alpha1.IsConditionTrue(w.status("n1").Conditions, v1alpha1.NodeReady)
		})
		if err := w.Restart(t.Context(), "", "n2", false); err == nil {
			t.Fatal("the restart was not refused")
		}
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"), `Warning Refused×1 nodes "n2": the quorum would be lost`)
		follows(t, w.eventLines(v1alpha1.KindNode, "n1"), "Warning NotReady×1 it waits")

		shards := func(c *v1alpha1.Cluster) { c.Spec.Shards = 9 }
		if _, err := w.PutCluster(w.demo(shards), true); err == nil {
			t.Fatal("other shards were taken")
		}
		before := w.eventLines(v1alpha1.KindCluster, "demo")
		if _, err := w.PutCluster(w.demo(shards), false); err == nil {
			t.Fatal("other shards were taken")
		}
		after := w.eventLines(v1alpha1.KindCluster, "demo")
		if len(after) != len(before)+1 {
			t.Errorf("a dry run is no event:\n%s", strings.Join(after, "\n"))
		}
		follows(t, after, "Normal Created×1 3 nodes, 4 shards", `Warning Refused×1 Cluster "demo" is invalid: spec.shards`)
	})
}

func TestDeletedClusterKeepsEvents(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.apply(func(c *v1alpha1.Cluster) { c.Spec.TerminationGracePeriod *= 2 })
		must(t, w.delete("demo", false, false))
		follows(t, w.eventLines(v1alpha1.KindCluster, "demo"), "Normal Created×1", "Normal Configured×1 terminationGracePeriod changed from ", "Normal Deleting×1 stopping its nodes; their data is kept", "Normal Deleted×1")
		follows(t, w.eventLines(v1alpha1.KindNode, "n1"), "Normal Draining×1", "Normal Exited×1", "Normal Deleted×1")
		list, err := w.Events("demo", v1alpha1.ObjectReference{Kind: v1alpha1.KindCluster, Name: "demo"})
		must(t, err)
		if last := list.Items[len(list.Items)-1]; last.InvolvedObject.UID == "" {
			t.Errorf("%+v", last)
		}
	})
}
