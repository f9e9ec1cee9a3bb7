package supervise

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// faultStory is a ward whose nodes accept faults. Each successful request counts as a hit.
type faultStory struct {
	*ward
	lines    []string
	failures map[string]faults.Answer // by node
	quiet    bool                     // leave out the requests to nodes
	requests []Request
}

func (w *faultStory) say(format string, args ...any) {
	w.lines = append(w.lines, fmt.Sprintf("%v ", w.now-10*time.Second)+fmt.Sprintf(format, args...))
}

func (w *faultStory) see(e Effect) {
	switch e := e.(type) {
	case SendFault:
		a := w.failures[e.Node]
		if a.Request = e.Request; a.Failure == "" && e.Part != nil {
			a.Hits = e.Part.Status.Hits + 1
		}
		w.after(0, FaultSent{a})
		switch {
		case w.quiet:
		case e.Part == nil:
			w.say("release %s", e.Node)
		default:
			w.say("lease %s: %s left, %d hits, peers %v", e.Node, e.Part.Spec.Duration, e.Part.Status.Hits, e.Part.Spec.Peers)
		}
	case Signal:
		w.say("%s %s", proc.SignalName(e.Signal), e.Node)
	case Start:
		w.say("start %s", e.Record.Node)
	case PutLayout:
		w.say("submit the layout")
	case Record:
		if e.Event.InvolvedObject.Kind == v1alpha1.KindFault {
			w.say("%s: %s", e.Event.Reason, e.Event.Message)
		}
	case Reply:
		if r, ok := w.requests[e.ID].(*Inject); ok && e.Err == nil {
			w.say("reply: %s %q", r.Result, r.Warnings)
		} else {
			w.say("reply: %v", e.Err)
		}
	}
}

func (w *faultStory) request(r Request) {
	w.requests = append(w.requests, r)
	w.feed(Requested{uint64(len(w.requests) - 1), r})
}

func (w *faultStory) inject(name, spec string) {
	o, err := manifests.DecodeObject(v1alpha1.KindFault, fmt.Appendf(nil, "{apiVersion: %s, kind: Fault, metadata: {name: %s}, spec: {%s}}", v1alpha1.APIVersion, name, spec))
	if err != nil {
		w.t.Fatal(err)
	}
	w.request(&Inject{Fault: o.(*v1alpha1.Fault), UID: fmt.Sprint(len(w.requests))})
}

func (w *faultStory) apply(change func(*v1alpha1.Cluster)) {
	cl := w.Object.Clone()
	change(cl)
	w.feed(w.applied(cl))
}

func (w *faultStory) run(t *testing.T, d *datadriven.TestData) string {
	arg := ""
	if len(d.CmdArgs) > 0 {
		arg = d.CmdArgs[0].Key
	}
	w.lines = nil
	switch d.Cmd {
	case "inject":
		w.inject(arg, d.Input)
	case "heal":
		w.request(&Heal{Name: arg})
	case "start":
		w.request(&Restart{Node: arg})
	case "quiet":
		w.quiet = true
	case "fail", "refuse":
		w.failures[arg] = faults.Answer{Failure: d.Input, Refused: d.Cmd == "refuse"}
	case "crash":
		w.feed(Exited{Node: arg, Process: w.Nodes[arg].Process.ID, Exit: proc.Exit{Known: true, Code: 1}})
	case "hang":
		w.health[w.Nodes[arg].Process.ID.PID] = Health{Hang: "the raft loop"}
	case "allow":
		w.apply(func(cl *v1alpha1.Cluster) { cl.Spec.AllowFaults = arg == "true" })
	case "change-settings":
		w.apply(func(cl *v1alpha1.Cluster) { cl.Spec.ElectionTimeout *= 2 })
	case "request-layout":
		w.apply(func(cl *v1alpha1.Cluster) { cl.SetLayoutRequest(v1alpha1.LayoutRequest{Revision: 1}) })
	case "pass":
		duration, err := time.ParseDuration(arg)
		if err != nil {
			t.Fatal(err)
		}
		w.pass(duration)
	case "get":
		for _, f := range w.Faults() {
			w.say("%s %s, %d hits: %q", f.Name, f.Status.Phase, f.Status.Hits, f.Status.Message)
		}
		if n := w.Nodes[arg]; n != nil {
			w.say("%s %s %q, %d failures; rollout %s: %q", arg, n.Object.Status.Phase, n.Object.Status.Reason, n.Record.Failures, w.Object.Status.Rollout.Phase, w.Object.Status.Rollout.Message)
		}
	default:
		t.Fatalf("unknown command %q", d.Cmd)
	}
	w.pass(0)
	return strings.Join(w.lines, "\n")
}

func newFaultStory(t *testing.T) *faultStory {
	w := &faultStory{ward: newWard(t, func(s *v1alpha1.ClusterSpec) { s.AllowFaults = true }), failures: map[string]faults.Answer{}}
	w.observe = w.see
	return w
}

func TestFaultStories(t *testing.T) {
	datadriven.Walk(t, "testdata/faults", func(t *testing.T, path string) { datadriven.RunTest(t, path, newFaultStory(t).run) })
}

func TestFaultsDoNotPileUp(t *testing.T) {
	w := newFaultStory(t)
	for i := range faults.MaxLive + 1 {
		w.inject(fmt.Sprint("f", i), "action: FullDisk, nodes: [n1], duration: 1s")
	}
	if last := w.lines[len(w.lines)-1]; !strings.Contains(last, "has 64 faults, which is the maximum") {
		t.Error(last)
	}
	if w.pass(2 * time.Second); len(w.Faults()) != 32 {
		t.Errorf("%d healed faults are kept", len(w.Faults()))
	}
	if w.pass(5 * time.Minute); len(w.Faults()) != 0 {
		t.Errorf("%d faults are left", len(w.Faults()))
	}
}
