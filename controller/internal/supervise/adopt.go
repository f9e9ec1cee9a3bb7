package supervise

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// A running node is adopted in two ways: from the record that an earlier controller has stored, or
// by Search. An adopted node is managed like any other, but its exit code may be unknown.

// restore takes over what an earlier controller has stored about the node.
func (n *Node) restore(s *step, stored Stored) {
	run := stored.Record
	n.Record, n.saved = run, run
	if left := run.NextStart.Sub(s.now.Wall); !run.NextStart.IsZero() && left > 0 {
		n.backoff = backoff{until: s.now.Mono + min(left, v1alpha1.MaxBackoff.Duration()), wall: run.NextStart}
		if run.LastTermination != nil {
			n.backoff.why = run.LastTermination.Reason
		}
	}
	n.restoreHold(s, stored.Hold)
	switch {
	case run.Process == nil:
		n.logEnd(s) // the earlier controller may have exited between the record and the log line
	case stored.Running:
		n.adoptRecorded(s, stored.Linked)
	default:
		n.missedExit(s)
	}
}

// adoptRecorded adopts the process in the node's record. The first probe checks the identity that
// it reports.
func (n *Node) adoptRecorded(s *step, linked *datadir.KeyFile) {
	run := &n.Record
	s.adoptKey(linked, run.KeyID)
	n.attach(s, *run.Process, true)
	if run.Generation == s.Object.Generation {
		// The process has the current settings, which another version may have hashed differently.
		run.Settings = s.settings
	}
	s.log(slog.LevelWarn, n, "node adopted", "pid", run.Process.PID, "reason", "recorded by an earlier controller")
	s.normal(n, v1alpha1.EventAdopted, "pid %d, started by an earlier controller", run.Process.PID)
	if run.Stopping {
		n.resumeStop(s)
	}
	n.resumeHold(s)
}

// missedExit records that the process exited while no controller was running. The reason is
// unknown, so the exit does not count as a failure and causes no back-off.
func (n *Node) missedExit(s *step) {
	run, pid := &n.Record, n.Record.Process.PID
	_, listed := s.Object.Spec.Node(n.Spec.ID) // a node exits when the cluster has removed it
	how := plan.Exit{Reason: "exited while no controller was running", Requested: run.Stopping || !listed}
	outcome := plan.After(&s.Object.Spec, 0, how, 0)
	run.Process = nil
	run.Stopping = false
	run.Failures = 0
	run.Again = !how.Requested
	run.NextStart = time.Time{}
	run.Halted, run.HaltedUnder = outcome.Halted, wantedHash(&s.Object.Spec, n.Spec.ID)
	run.LastTermination = &v1alpha1.Termination{ExitCode: -1, Reason: how.Reason, At: v1alpha1.MicroTime{Time: s.now.Wall}}
	run.EndLine = endLine(run, pid, how.Reason, cmp.Or(outcome.Halted, restarting(0, 0)), how.Requested, n.Hold)
	n.backoff = backoff{why: how.Reason}
	n.logEnd(s)
	record := s.warning
	if !listed {
		record = s.normal
	}
	record(n, v1alpha1.EventExited, "pid %d: %s", pid, how.Reason)
}

func (in Searched) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil {
		return
	}
	if in.Refusal != "" && in.Refusal != n.refused && !s.scaling.replaces(in.Answer.Node, n) {
		s.log(slog.LevelWarn, n, "cannot adopt a running process", "pid", in.Answer.PID, "err", in.Refusal)
		s.warning(n, v1alpha1.EventRefused, "cannot adopt pid %d: %s", in.Answer.PID, in.Refusal)
	}
	n.refused = in.Refusal
	n.noteLogLock(s, in.LogInUse && in.Process == nil && in.Refusal == "")
	if in.Process == nil {
		n.finishLook(s)
		return
	}
	n.adoptFound(s, in)
	n.probe(s)
}

// adoptFound adopts a process that has no record. If it comes from a start that was interrupted, the
// record already describes it. Otherwise its settings are assumed to match the spec, so that it is
// not restarted.
func (n *Node) adoptFound(s *step, in Searched) {
	run := &n.Record
	if interrupted := in.LogInUse && run.Starts > 0 && run.EndLine == ""; !interrupted {
		n.describeRun(s)
		run.Executable = ""
	}
	run.Process = in.Process
	if !in.StartedAt.IsZero() {
		run.StartedAt = in.StartedAt
	}
	run.UID, run.Incarnation, run.KeyID = in.Answer.UID, in.Answer.Incarnation, in.Answer.KeyID
	run.Again = false
	n.forgetFailures()
	n.attempts.failure = ""
	s.adoptKey(in.Linked, run.KeyID)
	n.attach(s, *in.Process, true)
	n.Process.confirmed = true
	s.log(slog.LevelWarn, n, "node adopted", "pid", in.Process.PID, "reason", "found running on its port")
	s.normal(n, v1alpha1.EventAdopted, "pid %d, found running on the node's port", in.Process.PID)
	n.resumeHold(s)
}
