package supervise

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// A node elsewhere is run by the controller of another machine, by a kubelet or by systemd. This
// controller knows only what the node reports, and assumes that it has a process while it responds.

// awaitReturn is how long a node elsewhere that has stopped responding is taken to be restarting.
// Restarts of other nodes wait during this time.
const awaitReturn = 10 * time.Second

// remote is what the controller remembers about a node elsewhere.
type remote struct {
	// start identifies the last process that responded. expected is set if that process is expected
	// to exit, and exited if its exit has been recorded.
	start            string
	expected, exited bool
	// miss is why the last look has failed, or nil. lostAt is when the controller concluded that the
	// process had exited or was unreachable.
	miss   *Miss
	lostAt time.Duration
	// settled is set if the node is as the spec wants it. changedAt is the time of the last change
	// to that, to the spec or to the process.
	settled   bool
	changedAt time.Duration
	// asked are the ports of the last look. trySpec makes the next one use those of the spec.
	asked   v1alpha1.Ports
	trySpec bool
}

func (n *Node) observe(s *step) {
	e := Observe{Spec: n.Listening(), Start: n.remote.start, StartNumber: n.Report.StartNumber}
	n.remote.asked = e.Spec.Ports()
	// A process that is still starting may report the number of the previous one.
	if n.Member() && !n.Process.Stopping && e.StartNumber != 0 {
		for _, other := range s.all() {
			if other != n && other.Process != nil {
				e.Witnesses = append(e.Witnesses, other.Listening())
			}
		}
	}
	s.emit(e)
}

func (in Observed) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil {
		return
	}
	r := &n.remote
	r.miss = in.Miss
	asked := r.asked
	if in.Left && n.Process != nil {
		n.Process.Stopping = true
	}
	r.expected = r.expected || n.Spec.Stopped || n.draining() || n.outdated(s) || s.scaling.departs(n.Spec.ID)
	if in.Miss != nil {
		n.missedElsewhere(s, in.Miss)
	} else {
		if n.Process == nil || in.Status.Process.Start != r.start {
			n.foundElsewhere(s, in.Status.Process)
		}
		n.Process.Stopping = n.Process.Stopping || in.Status.Process.Draining
		r.expected = n.Process.Stopping
		n.answered(s, in.Answer)
	}
	n.notePorts(s, asked, in.Miss)
	settled := n.Ready() && !n.outdated(s)
	if n.Spec.Stopped {
		settled = n.Process == nil
	}
	if settled != r.settled || n.look.observed != s.Object.Generation {
		r.settled, r.changedAt = settled, s.now.Mono
	}
	n.finishLook(s)
}

// foundElsewhere records a new process, or the known one after it was unreachable.
func (n *Node) foundElsewhere(s *step, p nodestatus.Process) {
	r := &n.remote
	first, same := r.start == "", p.Start == r.start
	if !first && !same {
		n.endedElsewhere(s)
	}
	uptime := time.Duration(p.UptimeMillis) * time.Millisecond
	n.Process = &Process{ID: proc.Identity{PID: p.PID}, Start: p.Start, adopted: true, startedAt: s.now.Mono - uptime, unready: !first || uptime < startingFor}
	n.Record.Settings, n.Record.Revision, n.Record.AddressHash = p.Settings, p.Revision, p.Address
	if !same {
		n.Record.StartedAt = s.now.Wall.Add(-uptime)
	}
	switch {
	case same:
	case first && uptime >= startingFor:
		s.normal(n, v1alpha1.EventAdopted, "%s; this controller only observes it", n.describeProcess())
	default:
		s.normal(n, v1alpha1.EventStarted, "%s", n.describeProcess())
	}
	if !first && !same && !r.expected {
		n.Record.Restarts++
		n.Record.RestartedAt = n.Record.StartedAt
	}
	*r = remote{start: p.Start, changedAt: s.now.Mono}
}

// missedElsewhere handles a failed look. A refused connection means that the process has exited.
// After other errors it may still be running. But a process that was shutting down counts as exited
// when it stays unreachable, because its address may disappear with it, as that of a Pod does.
func (n *Node) missedElsewhere(s *step, miss *Miss) {
	if miss.Refused {
		n.endedElsewhere(s)
		return
	}
	if n.Process == nil {
		return
	}
	n.missed(s, miss)
	switch {
	case n.Process.Misses < unknownAfter:
	case n.Process.Stopping:
		n.endedElsewhere(s)
	default:
		s.warning(n, v1alpha1.EventUnreachable, "%s: %s", n.describeProcess(), miss.Text)
		n.refuseRestart(s, plan.Action{Reason: "it is not responding on " + n.place.host})
		n.lose(s)
	}
}

// endedElsewhere records that the last known process has exited.
func (n *Node) endedElsewhere(s *step) {
	r := &n.remote
	switch {
	case r.start == "" || r.exited:
	case r.expected:
		s.normal(n, v1alpha1.EventExited, "its process on %s has stopped", n.place.host)
	default:
		s.warning(n, v1alpha1.EventExited, "its process on %s has exited; its log says why", n.place.host)
	}
	r.exited = true
	if n.Process != nil {
		n.lose(s)
	}
}

func (n *Node) lose(s *step) {
	n.detach()
	n.remote.lostAt, n.remote.changedAt = s.now.Mono, s.now.Mono
}

// askToExit stops a node elsewhere for a user's request. A request that fails is not repeated.
func (n *Node) askToExit(s *step) {
	st := &n.Process.stop
	n.task, st.forced = asking, n.request == plan.Force
	s.emit(AskToExit{n.Listening(), n.remote.start, st.reason, st.forced})
}

func (in AskedToExit) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil {
		return
	}
	p := n.Process // only a look ends a process elsewhere, and none ran beside this task
	n.task, n.chosen = noTask, choice{}
	if in.Err != nil {
		p.stop.forced = false
		n.refuseRestart(s, plan.Action{Reason: fmt.Sprintf("the request to it on %s failed: %v", n.Spec.Host, in.Err)})
		return
	}
	p.Stopping = true
	n.remote.changedAt, n.look.due = s.now.Mono, s.now.Mono+probeStarting
	s.log(slog.LevelInfo, n, "stopping node", "host", n.Spec.Host, "reason", p.stop.reason)
	s.normal(n, v1alpha1.EventDraining, "asked %s to exit: %s", n.describeProcess(), p.stop.reason)
}

// absentPhase returns the phase of a node elsewhere that should run but does not respond.
func (n *Node) absentPhase() (v1alpha1.NodePhase, string) {
	miss, host := n.remote.miss, n.place.host
	switch {
	case miss == nil:
		return v1alpha1.NodePending, ""
	case miss.Refused:
		return v1alpha1.NodePending, "not running on " + host
	case miss.Lookup != "" && n.remote.start == "":
		return v1alpha1.NodePending, fmt.Sprintf("cannot resolve %s: %s", host, miss.Lookup)
	}
	return v1alpha1.NodeUnknown, fmt.Sprintf("cannot reach it on %s: %s", host, miss.Text)
}
