package supervise

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// How a process ended and when the node restarts has the same wording in the node's status, in its
// events and in the last line of its log.

// leftCluster describes the exit of a node that is being removed, unless it is known to have failed.
const leftCluster = "exited while leaving the cluster"

func (in Exited) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil || !n.has(in.Process) {
		return
	}
	run, pid := &n.Record, in.Process.PID
	how := n.describeExit(s, in.Exit)
	outcome := plan.After(&s.Object.Spec, run.Failures, how, s.jitter())
	if how.Reason == leftCluster {
		outcome.Delay = awaitRemoval
	}
	fault := n.Process.killedBy
	if fault != "" { // neither a back-off nor the restart policy applies
		outcome = plan.Outcome{Failures: run.Failures}
	}
	run.Process = nil
	run.Stopping = false
	run.Failures = outcome.Failures
	run.Again = !how.Requested
	run.Halted, run.HaltedUnder = outcome.Halted, wantedHash(&s.Object.Spec, n.Spec.ID)
	run.NextStart = time.Time{}
	if outcome.Delay > 0 && outcome.Halted == "" {
		run.NextStart = s.now.Wall.Add(outcome.Delay)
	}
	reason := how.Reason + in.cause(how.Requested)
	run.LastTermination = &v1alpha1.Termination{ExitCode: in.Exit.Code, Signal: in.Exit.Signal, Reason: reason, At: v1alpha1.MicroTime{Time: s.now.Wall}}
	unexpected := run.Failures
	if how.Killed {
		unexpected = 0
	}
	next := cmp.Or(outcome.Halted, restarting(unexpected, outcome.Delay))
	if fault != "" {
		next = "restarting when the fault ends"
	}
	run.EndLine = endLine(run, pid, how.Reason, next, how.Requested, n.Hold)
	if in.Exit.Known && in.Exit.Code == v1alpha1.ExitNoRestart && in.LastError != "" {
		run.Halted = reason // the node's own error is more specific
	}
	n.logEnd(s)
	n.reportExit(s, pid, how.Requested, outcome, next)

	n.backoff = backoff{until: s.now.Mono + outcome.Delay, wall: run.NextStart}
	if !how.Requested {
		n.backoff.why = reason
	}
	if n.request != plan.None {
		n.forgetFailures() // the user has asked for a new process
	}
	n.detach()
	n.attempts.failure = ""
	n.look.due = 0
}

// describeExit returns the exit of the node's process in the form that package plan needs.
func (n *Node) describeExit(s *step, exit proc.Exit) plan.Exit {
	p := n.Process
	how := plan.Exit{Requested: p.Stopping, Killed: p.signal != 0, Known: exit.Known, Code: exit.Code,
		Reason: howEnded(exit, p.Stopping, p.signal), Ran: s.now.Mono - p.startedAt}
	if !p.Stopping && exit.Known && exit.Code == v1alpha1.ExitRestart {
		how.Requested, how.Reason = true, "stopped on request, for a restart from another machine"
	}
	if !p.Stopping && p.signal == 0 && (!exit.Known || exit.Code == 0) && s.scaling.departs(n.Spec.ID) {
		how.Requested, how.Reason = true, leftCluster
	}
	if why := p.liveness.why; why != "" && !p.Stopping {
		how.Reason = "killed because it hung: " + why
	}
	if p.killedBy != "" {
		how.Reason = "killed by fault " + p.killedBy
	}
	if p.adopted {
		how.Ran = s.now.Wall.Sub(n.Record.StartedAt)
	}
	return how
}

// cause returns what is known about the cause of the exit, after a colon, or "".
func (in Exited) cause(requested bool) string {
	failed := in.Exit.Known && in.Exit.Code > 0
	switch {
	case failed && in.LastError != "":
		return ": " + in.LastError
	case failed && in.FolderGone:
		return ": its data folder was removed"
	case in.DiskError != "" && !requested:
		return ": " + in.DiskError
	}
	return ""
}

// reportExit records the exit of a process, and what happens next. A held node gets no BackOff
// event, because its Held event says what happens next.
func (n *Node) reportExit(s *step, pid int, requested bool, outcome plan.Outcome, next string) {
	run, reason := &n.Record, n.Record.LastTermination.Reason
	if requested {
		s.log(slog.LevelInfo, n, "node stopped", "pid", pid, "reason", reason)
		s.normal(n, v1alpha1.EventExited, "pid %d: %s", pid, reason)
		return
	}
	s.log(slog.LevelWarn, n, "node exited", "pid", pid, "reason", reason, "restarts", run.Restarts, "delay", outcome.Delay, "halted", outcome.Halted)
	s.warning(n, v1alpha1.EventExited, "pid %d: %s", pid, reason)
	switch {
	case run.Halted != "":
		s.warning(n, v1alpha1.EventHalted, "%s", next)
	case !run.NextStart.IsZero() && n.Hold == nil:
		s.warning(n, v1alpha1.EventBackOff, "%s", next)
	}
}

// logEnd appends the record's EndLine to the node's log. The record is saved first, and the next
// controller repeats the effect, so the line appears exactly once.
func (n *Node) logEnd(s *step) {
	if n.Record.EndLine != "" {
		s.emit(AppendLog{n.Spec.ID, n.Record.LogFile, n.Record.EndLine})
	}
}

// howEnded describes how a process ended. asked is true if it was stopped on request. by is the
// terminating signal that it got at a user's request, or 0.
func howEnded(exit proc.Exit, asked bool, by syscall.Signal) string {
	name := proc.SignalName(by)
	switch {
	case asked:
		return fmt.Sprintf("stopped on request (%s)", exit)
	case by == 0:
		return exit.String()
	case exit.Signal == name || !exit.Known:
		return fmt.Sprintf("killed by user request (%s)", name)
	}
	return fmt.Sprintf("%s after %s by user request", exit, name)
}

// restarting describes when a node restarts. failures is the number of the node's unexpected exits
// in a row. If a user requested the exit, the caller passes 0.
func restarting(failures int, in time.Duration) string {
	again := "restarting now"
	if whole := in.Round(time.Second); whole > 0 {
		again = "restarting in " + whole.String()
	}
	if failures > 1 {
		return fmt.Sprintf("exited unexpectedly (%d times in a row); %s", failures, again)
	}
	return again
}

// endLine returns the log line about the end of a process, in the format of the node's own lines.
// The parameter run is the node's stored state, already updated for the exit. The text in how says
// how the process ended. The text in next says when the node restarts, or why it does not. The
// parameter asked is true if the node was stopped on request. The parameter hold is the user's
// request to keep the node down, or nil.
func endLine(run *store.Run, pid int, how, next string, asked bool, hold *store.Hold) string {
	at, nextStart := run.LastTermination.At.Time, run.NextStart
	level := slog.LevelError
	switch {
	case how == leftCluster: // it restarts only if the cluster turns out to need it
		level, nextStart = slog.LevelInfo, time.Time{}
	case asked:
		level = slog.LevelInfo
	case run.Halted != "":
		how = next
	case hold != nil:
		how += "; " + describeHold(hold)
		if hold.Until.IsZero() || hold.Until.After(nextStart) {
			nextStart = hold.Until
		}
	default:
		how += "; " + next
	}
	attrs := []any{"node", run.Node, "pid", pid}
	if !nextStart.IsZero() {
		attrs = append(attrs, "nextStart", nextStart)
	}
	return logLine(at, level, how, attrs...)
}

func logLine(at time.Time, level slog.Level, msg string, attrs ...any) string {
	record := slog.NewRecord(at, level, msg, 0)
	record.Add(attrs...)
	var line strings.Builder
	if err := slog.NewTextHandler(&line, nil).Handle(context.Background(), record); err != nil {
		panic(fmt.Sprintf("controller: write a log line to memory: %v", err))
	}
	return line.String()
}
