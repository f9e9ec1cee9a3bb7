package supervise

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/revision"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Package plan decides which outdated node restarts when. This file says which nodes are outdated or
// unproven, and reports the progress. A stopped rollout is only a status: the same rules keep it
// waiting, and let it continue when the cause disappears.

// provenAfter is how long a node that has crashed with the current revision must run before the
// rollout continues. A node in a crash loop may be ready for a moment.
const provenAfter = 10 * time.Second

// rollout is the state of the current revision.
type rollout struct {
	// history is replaced, never changed. saved is what the store has.
	history, saved store.Revisions
	hash           string
	// restartedAt is the time in the restart token, if there is one.
	restartedAt time.Time
	// active is set if the revision has replaced another one. Forming a cluster has no deadline.
	active bool
	// best is the furthest that the rollout has come, and progressAt is when it got there.
	best       progress
	progressAt time.Duration
}

// progress measures a rollout. Only a new best value counts, so a crash loop is no progress.
type progress struct {
	// left counts two steps for each node: the restart, and catching up.
	left int
	// work is how much of the data the current node has copied, and lag how far it is still behind.
	work, lag uint64
}

// revise is called for each new generation of the cluster. old is the previous one, or nil.
func (s *step) revise(old *v1alpha1.Cluster) {
	r, was := &s.rollout, revision.Current(s.rollout.history).Number
	r.history = revision.Record(r.history, s.Object, s.programs(), s.now.Wall)
	r.hash = s.Object.RevisionHash()
	r.restartedAt, _ = time.Parse(time.RFC3339Nano, s.Object.Annotations[v1alpha1.AnnotationRestartedAt])
	r.best, r.progressAt = progress{left: 2*len(s.Object.Spec.Nodes) + 1}, s.now.Mono
	current := revision.Current(r.history)
	r.active = r.active || current.Number > 1
	if was != 0 && was != current.Number {
		s.normal(nil, v1alpha1.EventRolloutStarted, "revision %d: %s", current.Number, current.Cause)
		for _, n := range s.all() {
			if n.Process == nil {
				n.forgetFailures() // the new revision may have fixed the cause
			}
		}
	}
	switch {
	case old == nil || old.IsPaused() == s.Object.IsPaused():
	case old.IsPaused():
		s.normal(nil, v1alpha1.EventRolloutResumed, "outdated nodes are restarted again")
	default:
		s.normal(nil, v1alpha1.ClusterRolloutPaused, "outdated nodes keep running")
	}
}

// outdated reports whether the node's last process was started with other settings or another
// restart token than the cluster has now. The settings include all addresses, unless the cluster has
// been scaled. A node that the spec does not list is never outdated.
func (n *Node) outdated(s *step) bool {
	run := &n.Record
	switch _, listed := s.Object.Spec.Node(n.Spec.ID); {
	case !listed:
		return false
	case run.Revision == "": // release 0ee8579d knows no tokens
		return run.Settings != s.settings || run.StartedAt.Before(s.rollout.restartedAt)
	case s.scaling.Scaled() && run.Settings != s.settings:
		return run.Revision != s.rollout.hash || run.AddressHash != "" && run.AddressHash != n.Spec.AddressHash()
	}
	return run.Settings != s.settings || run.Revision != s.rollout.hash
}

// addRolloutState adds what a rollout needs to know about the node.
func (n *Node) addRolloutState(s *step, state *plan.Node) {
	p, r := n.Process, &n.remote
	if p == nil {
		// A machine that cannot be reached has not failed because of the revision, unless its node
		// was seen to exit for it.
		state.Missing = n.place.elsewhere && (r.miss == nil || r.miss.Refused || r.expected && r.exited)
		return
	}
	state.Outdated = n.outdated(s)
	if state.Outdated && n.Record.Settings == s.settings {
		state.Change = "the revision changed"
	}
	state.Behind = p.lag > caughtUp
	failed := n.Record.Failures > 0
	if n.place.elsewhere {
		failed = n.Record.RestartedAt.Equal(n.Record.StartedAt)
	}
	state.Crashed = failed && s.now.Mono < p.startedAt+provenAfter
}

// addRevision adds the revision and the program of the node's process to its status.
func (n *Node) addRevision(s *step, st *v1alpha1.NodeStatus) {
	st.Revision = revision.Current(s.rollout.history).Number
	if st.Outdated = n.outdated(s); st.Outdated {
		st.Revision = revision.Number(s.rollout.history, n.Record.Revision, n.Record.Settings)
	}
	if !n.place.elsewhere {
		st.Program = revision.Name(n.Record.Executable)
	}
}

// saveRevisions returns the effect that stores the history, if it has changed. It must follow those
// for the records: a new revision ends the nodes' halts only once.
func (s *step) saveRevisions() []Effect {
	r := &s.rollout
	if s.noteProgram(); reflect.DeepEqual(&r.history, &r.saved) {
		return nil
	}
	r.saved = r.history
	return []Effect{SaveRevisions{r.history}}
}

// addRollout adds the progress of the rollout to the cluster's status.
func (s *step) addRollout(st *v1alpha1.ClusterStatus, state plan.State) {
	was := s.Object.Status.Rollout
	if st.Rollout = was; state.Down != "" {
		return
	}
	now := s.rolloutStatus(state)
	st.Rollout = now
	switch now.Phase {
	case v1alpha1.RolloutPaused:
		s.endProgressing(st, v1alpha1.ClusterRolloutPaused)
	case v1alpha1.RolloutStopped:
		s.endProgressing(st, v1alpha1.ClusterRolloutStopped)
	}
	switch {
	case now.Phase == was.Phase && now.Revision == was.Revision || !s.rollout.active:
	case now.Phase == v1alpha1.RolloutStopped:
		s.warning(nil, v1alpha1.ClusterRolloutStopped, "revision %d: %s", now.Revision, now.Message)
	case now.Phase == v1alpha1.RolloutComplete:
		s.normal(nil, v1alpha1.EventRolloutComplete, "%d of %d nodes run revision %d", now.Total, len(s.Object.Spec.Nodes), now.Revision)
	}
}

// endProgressing replaces the condition Progressing, and keeps its time if it was false before.
func (s *step) endProgressing(st *v1alpha1.ClusterStatus, reason string) {
	if was := v1alpha1.FindCondition(s.Object.Status.Conditions, v1alpha1.ClusterProgressing); was != nil {
		*v1alpha1.FindCondition(st.Conditions, v1alpha1.ClusterProgressing) = *was
	}
	s.setCondition(&st.Conditions, s.Object.Generation, v1alpha1.ClusterProgressing, v1alpha1.ConditionFalse, reason, st.Rollout.Message)
}

func (s *step) rolloutStatus(state plan.State) v1alpha1.RolloutStatus {
	r, was := &s.rollout, s.Object.Status.Rollout
	st := v1alpha1.RolloutStatus{Revision: revision.Current(r.history).Number, Phase: v1alpha1.RolloutProgressing, Paused: state.Paused}
	pending, outdated := s.pendingNodes(state)
	for _, n := range s.Object.Spec.Nodes {
		if !n.Stopped {
			st.Total++
		}
	}
	if len(pending) == 0 || outdated == 0 && was.Phase == v1alpha1.RolloutComplete && was.Revision == st.Revision {
		st.Phase, st.Updated = v1alpha1.RolloutComplete, st.Total
		return st
	}
	n := pending[0]
	r.active = r.active || outdated > 0
	paused := state.Paused && outdated > 0
	if r.best.advance(n.progress(len(pending)+outdated)) || paused || state.Moving || state.Fault != "" || n.draining() && !n.place.elsewhere {
		r.progressAt = s.now.Mono // a drain has its own limit
	}
	st.Updated, st.Node, st.Message = st.Total-len(pending), n.Spec.ID, n.describePending(s)
	const advice = `; correct the cause, or run "wiberctl rollout undo"`
	switch {
	case !r.active:
	case n.Process == nil && n.Record.Halted != "":
		st.Phase, st.Message = v1alpha1.RolloutStopped, st.Message+advice
	case paused:
		st.Phase, st.Message = v1alpha1.RolloutPaused, `the rollout is paused; to continue, run "wiberctl rollout resume"`
	case s.now.Mono-r.progressAt >= v1alpha1.ProgressDeadline:
		st.Phase, st.Message = v1alpha1.RolloutStopped, fmt.Sprintf("no progress for %.0fs: %s%s", v1alpha1.ProgressDeadline.Seconds(), st.Message, advice)
	}
	return st
}

// pendingNodes returns the nodes that should run and have not finished the rollout, and how many of
// them are outdated. The one that matters now comes first.
func (s *step) pendingNodes(state plan.State) (pending []*Node, outdated int) {
	unproven := plan.Unproven(s.scaling.spec, state)
	rank := map[*Node]int{}
	for _, spec := range s.Object.Spec.Nodes {
		n := s.Nodes[spec.ID]
		old := n.Process != nil && n.outdated(s)
		switch {
		case spec.Stopped:
			continue
		case old && n.draining():
			rank[n] = 2
		case slices.Contains(unproven, spec.ID) && n.Process == nil:
			rank[n] = 0
		case slices.Contains(unproven, spec.ID):
			rank[n] = 1
		case old && !n.Ready():
			rank[n] = 3
		case old:
			rank[n] = 4
		case n.Process == nil: // held, or on a machine that cannot be reached
			rank[n] = 5
		default:
			continue
		}
		if pending = append(pending, n); old {
			outdated++
		}
	}
	slices.SortStableFunc(pending, func(a, b *Node) int { return cmp.Compare(rank[a], rank[b]) })
	return pending, outdated
}

// progress returns the progress of a rollout whose current node is n.
func (n *Node) progress(left int) progress {
	p := progress{left: left}
	if r := n.Report.Replacement; r != nil {
		p.work = uint64(r.Percent)
	}
	if n.Process != nil {
		p.lag = n.Process.lag
	}
	return p
}

// advance keeps the best values, and reports whether now has improved one.
func (best *progress) advance(now progress) bool {
	was := *best
	if now.left < was.left {
		*best = now
		return true
	}
	best.work = max(was.work, now.work)
	if now.lag > 0 && (was.lag == 0 || now.lag < was.lag) {
		best.lag = now.lag
	}
	return *best != was
}

// describePending says why a node has not finished the rollout, with its last error.
func (n *Node) describePending(s *step) string {
	p, why := n.Process, ""
	phase, reason := n.phase(s)
	switch {
	case p == nil && reason != "":
		return fmt.Sprintf("node %s is down: %s", n.Spec.ID, reason)
	case p == nil:
		why = "is starting"
	case phase == v1alpha1.NodeDraining || n.Next.Kind == plan.Stop:
		return fmt.Sprintf("node %s is restarting", n.Spec.ID)
	case n.outdated(s):
		return fmt.Sprintf("node %s is next: %s", n.Spec.ID, n.Next.Reason)
	case !p.Ready:
		why = "is not ready: " + p.NotReady
	case p.lag > caughtUp:
		why = "is catching up"
	default:
		why = "has just been restarted"
	}
	if t := n.Record.LastTermination; t != nil && n.Record.Failures > 0 && n.Record.Restarts > 0 {
		why += "; previous run: " + t.Reason
	}
	return fmt.Sprintf("node %s %s", n.Spec.ID, why)
}
