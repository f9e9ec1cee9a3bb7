package supervise

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// ShuttingDown is why nodes stop, and requests fail, while the controller shuts down with its nodes.
const ShuttingDown = "the controller and its nodes are shutting down"

// A Delete that has failed is repeated after a delay that doubles from retryFirst to retryMost.
const (
	retryFirst = 10 * time.Millisecond
	retryMost  = 30 * time.Second
)

// ending is the progress of a deletion or a shutdown.
type ending struct {
	// why is not empty if all nodes must stop, whatever the spec says.
	why string
	// mark is the number of looks before that. A later look finds processes without a record.
	mark uint64
	// retryAt is when Delete is repeated; it is 0 while Delete is in progress.
	retryAt, delay time.Duration
}

// Shutdown stops the nodes on this machine, and ends the Cluster. It clears their failures, so that
// the next controller starts every node that should run, even one that was halted.
type Shutdown struct{}

func (*Shutdown) advance(s *step, _ uint64) (done bool, err error) {
	s.stopAll(ShuttingDown)
	if !s.allStopped() || s.Object.DeletionTimestamp != nil {
		return false, nil // a deletion is completed first
	}
	for _, n := range s.all() {
		if n.Record.Halted != "" || n.Record.Failures > 0 {
			n.forgetFailures()
			n.Record.HaltedUnder = ""
		}
	}
	s.stage = ended
	return true, nil
}

// stopAll makes all nodes stop for this reason, unless they already do.
func (s *step) stopAll(why string) {
	if s.end.why == "" {
		s.end.why, s.end.mark = why, s.looks
	}
}

// allStopped reports whether stopAll has left no process on this machine.
func (s *step) allStopped() bool {
	all := true
	for _, n := range s.Nodes {
		if !n.place.elsewhere {
			all = n.lookedAfter(s.end.mark) && !n.Lives() && n.task != preparing && all
		}
	}
	return all
}

// delete completes a deletion. Nothing may be saved afterwards.
func (s *step) delete() {
	e := Delete{Cluster: s.Object}
	for _, n := range s.Nodes {
		e.Elsewhere = e.Elsewhere || n.place.elsewhere
	}
	s.stage, s.end.retryAt = deleting, 0
	s.emit(e)
}

func (in Deleted) record(s *step) {
	if in.Err == nil {
		s.stage = ended
		return
	}
	s.end.delay = min(cmp.Or(2*s.end.delay, retryFirst), retryMost)
	s.end.retryAt = s.now.Mono + s.end.delay
	s.emit(Log{slog.LevelError, "cannot delete a cluster", []any{"cluster", s.Object.Name, "err", in.Err, "delay", s.end.delay}})
}

// afterLastProcess is the rest of a step in the stages deleting and ended.
func (s *step) afterLastProcess() {
	switch {
	case s.end.retryAt == 0:
	case s.end.retryAt <= s.now.Mono:
		s.delete()
	default:
		s.emit(WakeAt{s.end.retryAt})
	}
	s.endRequests(func(p pending) (bool, error) {
		if _, ok := p.request.(*Shutdown); ok {
			return s.stage == ended || s.end.retryAt != 0, nil // the next controller repeats a failed deletion
		}
		if s.Object.DeletionTimestamp != nil {
			return true, v1alpha1.Conflict(v1alpha1.KindCluster, s.Object.Name, "it has been deleted")
		}
		return true, v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "%s", ShuttingDown)
	})
}
