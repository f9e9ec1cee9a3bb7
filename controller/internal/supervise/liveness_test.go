package supervise

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// ward runs a Cluster of three nodes, whose processes can be made to hang.
type ward struct {
	*Cluster
	t       *testing.T
	now     time.Duration
	wake    time.Duration
	due     []dueInput
	pids    int
	records map[string]store.Run
	health  map[int]Health // by pid; a silent process takes a second to miss a probe
	deaf    bool           // processes ignore SIGQUIT
	story   []string       // signals and starts
	times   []time.Duration
	events  []string
	observe func(Effect) // gets every effect, unless it is nil
}

type dueInput struct {
	at time.Duration
	in Input
}

// newWard returns a cluster in which n1, n2 and n3 have run for a while as pids 1, 2 and 3.
func newWard(t *testing.T, change func(*v1alpha1.ClusterSpec)) *ward {
	cl := v1alpha1.NewCluster()
	cl.Name, cl.Generation, cl.Spec.Replicas = "demo", 1, 3
	if cl.Default(); change != nil {
		change(&cl.Spec)
	}
	w := &ward{t: t, records: map[string]store.Run{}, health: map[int]Health{}}
	w.restartController(cl)
	w.pass(10 * time.Second)
	w.want("start n1", "start n2", "start n3")
	w.story, w.times = nil, nil
	return w
}

func (w *ward) restartController(cl *v1alpha1.Cluster) {
	stored := map[string]Stored{}
	for id, run := range w.records {
		stored[id] = Stored{Record: run, Running: run.Process != nil}
	}
	k, err := key.New([key.Bytes]byte{1})
	if err != nil {
		w.t.Fatal(err)
	}
	w.Cluster, w.due = New(Options{Key: datadir.KeyFile{Key: k}}), nil
	w.feed(Applied{Object: cl, Stored: stored})
	w.feed(Begin{})
}

func (w *ward) after(d time.Duration, in Input) { w.due = append(w.due, dueInput{w.now + d, in}) }

func (w *ward) tell(format string, args ...any) {
	w.story, w.times = append(w.story, fmt.Sprintf(format, args...)), append(w.times, w.now)
}

func (w *ward) feed(in Input) {
	for _, e := range w.Step(Time{time.Unix(1e9, 0).Add(w.now), w.now}, in) {
		if w.observe != nil {
			w.observe(e)
		}
		switch e := e.(type) {
		case WakeAt:
			w.wake = e.At
		case SaveRecord:
			w.records[e.Record.Node] = e.Record
		case Record:
			w.events = append(w.events, e.Event.Reason+": "+e.Event.Message)
		case Locate:
			w.after(0, Located{Node: e.Node, Host: e.Host, Address: e.Host})
		case Search:
			w.after(0, Searched{Node: e.Spec.ID})
		case Prepare:
			w.after(0, Prepared{Node: e.Spec.ID, Settings: e.Cluster.Spec.SettingsHash()})
		case Start:
			w.pids++
			w.tell("start %s", e.Record.Node)
			w.after(0, Started{Node: e.Record.Node, Process: proc.Identity{PID: w.pids}})
		case Probe:
			w.probe(e)
		case Signal:
			w.tell("%s %s", proc.SignalName(e.Signal), e.Node)
			if e.Signal == syscall.SIGKILL || e.Signal == syscall.SIGQUIT && !w.deaf {
				w.after(0, Exited{Node: e.Node, Process: e.Process, Exit: proc.Exit{Known: true, Code: 2}})
			}
		}
	}
}

func (w *ward) probe(e Probe) {
	in, took := Probed{Node: e.Spec.ID, Process: e.Process, Health: w.health[e.Process.PID]}, time.Duration(0)
	switch {
	case in.Health.Silent:
		in.Miss, took = &Miss{Text: "timeout"}, time.Second
		in.Health.Silent = e.Missed
	case in.Health.Hang != "":
		in.Miss = &Miss{Text: in.Health.Hang}
	default:
		in.Status = nodestatus.Status{Node: e.Spec.ID, Groups: []nodestatus.Group{{ID: "0", Leader: "n1"}}}
	}
	w.after(took, in)
}

func (w *ward) pass(d time.Duration) {
	for end := w.now + d; ; {
		next, i := dueInput{w.wake, Tick{}}, -1
		for j, due := range w.due {
			if due.at < next.at || due.at == next.at && i < 0 {
				next, i = due, j
			}
		}
		if next.at > end {
			w.now = end
			return
		}
		if i >= 0 {
			w.due = slices.Delete(w.due, i, i+1)
		}
		w.now = max(w.now, next.at)
		w.feed(next.in)
	}
}

func (w *ward) want(story ...string) {
	w.t.Helper()
	if !slices.Equal(w.story, story) {
		w.t.Fatalf("got %q at %v, want %q", w.story, w.times, story)
	}
}

func TestHungNodeRunsAgainWithin35Seconds(t *testing.T) {
	for _, deaf := range []bool{false, true} {
		w := newWard(t, nil)
		w.health[2], w.deaf = Health{Silent: true}, deaf
		w.pass(29 * time.Second)
		w.want()
		if w.pass(5200 * time.Millisecond); deaf {
			w.want("SIGQUIT n2", "SIGCONT n2", "SIGKILL n2", "start n2")
			if waited := w.times[2] - w.times[0]; waited != 2*time.Second {
				t.Errorf("SIGKILL came %v after SIGQUIT", waited)
			}
		} else {
			w.want("SIGQUIT n2", "SIGCONT n2", "start n2")
		}
		if want := "Hung: no response for 30s; sent SIGQUIT to pid 2, which writes its goroutines to its log"; !slices.Contains(w.events, want) {
			t.Errorf("the events are %q", w.events)
		}
		if run := w.records["n2"]; run.Restarts != 1 || run.Failures != 1 || run.LastTermination.Reason != "killed because it hung: no response for 30s" {
			t.Errorf("%d restarts, %d failures, %q", run.Restarts, run.Failures, run.LastTermination.Reason)
		}
	}
}

func TestNodeThatReportsAHangEndsAsAfterACrash(t *testing.T) {
	w := newWard(t, func(s *v1alpha1.ClusterSpec) { s.RestartPolicy = v1alpha1.RestartNever })
	w.health[2] = Health{Hang: "no progress for 30s in the raft loop"}
	w.pass(time.Second)
	w.want("SIGQUIT n2", "SIGCONT n2")
	w.pass(time.Minute)
	w.want("SIGQUIT n2", "SIGCONT n2")
	if got := w.records["n2"].Halted; got != "killed because it hung: no progress for 30s in the raft loop; not restarted because restartPolicy is Never" {
		t.Error(got)
	}
}

func TestHungNodesAreEndedOneAtATime(t *testing.T) {
	w := newWard(t, nil)
	for pid := range 3 {
		w.health[pid+1] = Health{Hang: "the disk"}
	}
	w.health[4] = Health{Silent: true} // the next process of n1
	w.pass(25 * time.Second)
	w.want("SIGQUIT n1", "SIGCONT n1", "start n1")
	delete(w.health, 4)
	w.pass(5 * time.Second)
	w.want("SIGQUIT n1", "SIGCONT n1", "start n1", "SIGQUIT n2", "SIGCONT n2", "start n2", "SIGQUIT n3", "SIGCONT n3", "start n3")
}

func TestSleepOfTheMachineKillsNothing(t *testing.T) {
	w := newWard(t, nil)
	w.health[2] = Health{Silent: true}
	w.pass(5 * time.Second)
	w.now += time.Hour
	w.pass(5 * time.Second)
	w.want()
}

func TestDebuggerAndTimeoutZeroSpareANode(t *testing.T) {
	w := newWard(t, nil)
	w.health[1], w.health[2] = Health{Hang: "a breakpoint", Traced: true}, Health{Silent: true, Traced: true}
	w.pass(2 * time.Minute)
	w.want()

	w = newWard(t, func(s *v1alpha1.ClusterSpec) { s.LivenessTimeout = new(v1alpha1.Duration) })
	w.health[1], w.health[2] = Health{Hang: "the raft loop"}, Health{Silent: true}
	w.pass(2 * time.Minute)
	w.want()
}

func TestPausedNodeIsSparedUntilItContinues(t *testing.T) {
	w := newWard(t, nil)
	w.feed(Requested{1, &Kill{Node: "n2", Signal: syscall.SIGSTOP}})
	w.pass(time.Second) // one more probe is answered
	w.health[2] = Health{Silent: true}
	w.pass(time.Minute)
	w.restartController(w.Object)
	w.pass(time.Minute)
	w.want("SIGSTOP n2")
	if got := w.Nodes["n2"].Object.Status.Reason; !strings.HasPrefix(got, "paused by user request") {
		t.Errorf("the reason is %q", got)
	}

	delete(w.health, 2) // kill -CONT
	w.pass(3 * time.Second)
	w.health[2] = Health{Silent: true}
	w.pass(35 * time.Second)
	w.want("SIGSTOP n2", "SIGQUIT n2", "SIGCONT n2", "start n2")
}

func TestStatusSaysThatANodeHangs(t *testing.T) {
	w := newWard(t, nil)
	w.health[2] = Health{Silent: true}
	w.pass(10 * time.Second)
	node := w.Nodes["n2"].Object.Status
	got := fmt.Sprintf("%s, %s, %s", node.Phase, node.Reason, v1alpha1.FindCondition(node.Conditions, v1alpha1.NodeReady).Reason)
	for _, kind := range []string{v1alpha1.ClusterReady, v1alpha1.ClusterProgressing, v1alpha1.ClusterDegraded} {
		c := v1alpha1.FindCondition(w.Object.Status.Conditions, kind)
		got += fmt.Sprintf("\n%s=%s %s: %s", kind, c.Status, c.Reason, c.Message)
	}
	const want = `Unknown, it hangs: it is not responding: timeout, Hung
Ready=False Hung: 2 of 3 nodes are ready; node n2 hangs: it is not responding: timeout
Progressing=False Hung: node n2 hangs: it is not responding: timeout
Degraded=True Hung: node n2 hangs: it is not responding: timeout`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestShortPauseDoesNotExcuseALaterHang(t *testing.T) {
	w := newWard(t, nil)
	w.feed(Requested{1, &Kill{Node: "n2", Signal: syscall.SIGSTOP}})
	w.pass(3 * time.Second) // something has continued it at once
	w.health[2] = Health{Silent: true}
	w.pass(35 * time.Second)
	w.want("SIGSTOP n2", "SIGQUIT n2", "SIGCONT n2", "start n2")
}
