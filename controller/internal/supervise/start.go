package supervise

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// The record of a start is saved twice: before the process exists, and with its identity. If the
// controller exits in between, the next one finds the process with Search. Until the node responds,
// the lock on its log file shows that the process exists, and prevents a second one.

// logInUseDelay is the delay after a start that failed because of that lock.
const logInUseDelay = time.Second

// attempts describes the attempts to start a node.
type attempts struct {
	count   int       // those that have ended
	failure string    // the error of the last one, or ""
	before  store.Run // the record before the current one
	// hidden is set while the node is taken to have a process that has no record and does not respond
	// yet. hiddenUntil is when the controller stops waiting for it, or 0 if the log is not locked.
	hidden      bool
	hiddenUntil time.Duration
}

// noteLogLock records whether a process that Search has not found holds the lock on the node's log.
func (n *Node) noteLogLock(s *step, locked bool) {
	a := &n.attempts
	if !locked {
		a.hidden, a.hiddenUntil = false, 0
		return
	}
	a.hiddenUntil = cmp.Or(a.hiddenUntil, s.now.Mono+awaitReady)
	was := a.hidden
	if a.hidden = s.now.Mono < a.hiddenUntil; was && !a.hidden {
		s.warning(n, v1alpha1.EventRefused, "cannot adopt the process that writes to its log: it has not responded for %s", awaitReady)
	}
}

func dataDir(cl *v1alpha1.Cluster, id string) string { return filepath.Join(cl.Spec.DataRoot, id) }

// start takes the next step toward a new process.
func (n *Node) start(s *step) {
	switch {
	case s.prepared != nil && s.prepared.Node == n.Spec.ID:
		n.launch(s)
	case n.task == preparing || n.Lives():
	case n.lookedAfter(n.chosen.mark) && n.task == noTask:
		n.task = preparing
		s.normal(n, v1alpha1.EventStarting, "%s", n.Next.Reason)
		s.emit(Prepare{s.Object, n.Spec})
	}
}

func (in Prepared) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil {
		return
	}
	n.task, n.chosen = noTask, choice{}
	for _, id := range in.KeyIDs {
		s.adoptKey(in.Linked, id)
	}
	others, cut := plan.OtherKey(s.scaling.spec, s.state())
	switch {
	case in.Err != nil:
		n.startFailed(s, in.Err)
	case in.Running: // the next look adopts it
	case cut:
		n.startFailed(s, errors.New(cutOff(others)))
	case in.Settings == s.settings:
		s.prepared = &in
	}
}

// launch records the start and starts the process.
func (n *Node) launch(s *step) {
	n.attempts.before = n.Record
	program := s.programs().Next(s.rollout.history, &n.Record, n.outdated(s))
	n.describeRun(s)
	run, key := &n.Record, s.key()
	run.Starts++
	run.Executable, run.KeyID = program, key.ID()
	if run.Again {
		run.Again = false
		run.Restarts++
		run.RestartedAt = run.StartedAt
	}
	n.task = starting
	s.emit(Start{*run, s.Object.Spec.DataRoot, key, s.scaling.joins(n.Spec.ID)})
}

// describeRun makes the record describe a process that begins now with the current spec.
func (n *Node) describeRun(s *step) {
	run := &n.Record
	run.StartedAt = s.now.Wall
	run.DataDir, run.LogFile = dataDir(s.Object, n.Spec.ID), datadir.LogFile(s.Object.Spec.DataRoot, n.Spec.ID)
	run.Ports = n.Spec.Ports().All()
	run.Address = n.place.address
	run.Settings, run.Revision, run.Generation = s.settings, s.rollout.hash, s.Object.Generation
	run.AddressHash = n.Spec.AddressHash()
	run.NextStart = time.Time{}
	run.Stopping = false
	run.Incarnation = 0
	run.EndLine = ""
}

func (in Started) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil {
		return
	}
	n.task, n.chosen = noTask, choice{}
	if in.Err != nil {
		run, before := &n.Record, n.attempts.before
		run.Again, run.Restarts, run.RestartedAt = before.Again, before.Restarts, before.RestartedAt
		n.request = plan.None
		n.startFailed(s, in.Err)
		return
	}
	n.attempts.count++
	n.attempts.failure = ""
	n.Record.Process = &in.Process
	n.attach(s, in.Process, false)
	n.noteGeneration(s)
	n.look.due = s.now.Mono + probeFirst
	s.log(slog.LevelInfo, n, "node started", "action", string(plan.Start), "reason", n.Next.Reason, "pid", in.Process.PID)
	s.normal(n, v1alpha1.EventStarted, "pid %d", in.Process.PID)
}

// startFailed begins the back-off after a failed start. It is not stored, so the next controller
// tries at once.
func (n *Node) startFailed(s *step, err error) {
	repeated := n.attempts.failure == err.Error()
	n.attempts.count++
	n.attempts.failure = err.Error()
	delay := logInUseDelay
	if !errors.Is(err, proc.ErrLogInUse) { // not a failure: the node is running, and will be adopted
		n.Record.Failures++
		delay = plan.Delay(s.Object.Spec.Backoff, n.Record.Failures, s.jitter())
	}
	n.backoff = backoff{s.now.Mono + delay, s.now.Wall.Add(delay), err.Error()}
	if !repeated {
		message := fmt.Sprintf("start failed: %v; %s", err, restarting(0, delay))
		s.emit(AppendLog{n.Spec.ID, n.Record.LogFile, logLine(s.now.Wall, slog.LevelError, message, "node", n.Spec.ID, "nextStart", n.backoff.wall)})
	}
	s.log(slog.LevelWarn, n, "cannot start node", "action", string(plan.Start), "reason", n.Next.Reason, "err", err, "delay", delay)
	s.warning(n, v1alpha1.EventStartFailed, "%v", err)
}
