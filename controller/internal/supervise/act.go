package supervise

import (
	"time"

	"github.com/wiber/wiber/controller/plan"
)

const (
	// awaitRecovery is how long a user's restart or stop waits for other nodes that the quorum needs
	// and that are on their way back.
	awaitRecovery = time.Minute
	// awaitElection is how long a node that responds, but is no longer ready, counts as being on its
	// way back. It may only have lost its leaders.
	awaitElection = 5 * time.Second
)

// choice is an action that is carried out after looks with numbers above mark.
type choice struct {
	kind plan.Kind
	mark uint64
}

// act carries out the plan as far as the looks allow.
func (s *step) act() {
	for _, n := range s.Nodes {
		n.Next = plan.Action{}
	}
	for _, a := range s.actions {
		s.Nodes[a.Node].Next = a
	}
	for _, n := range s.all() {
		n.heal(s)
		n.guardRestart(s)
		if n.chosen.kind != n.Next.Kind {
			n.chosen = choice{n.Next.Kind, s.looks}
		}
		switch a := n.Next; {
		case a.Kind == plan.Start:
			n.start(s)
		case a.Kind == plan.Kill:
			n.kill(s)
		case a.Kind == plan.Stop && n.verified(s, n.chosen.mark, a.Disruptive) && n.task == noTask:
			n.beginStop(s)
		case n.draining():
			n.continueStop(s)
		}
	}
}

// verified reports whether the node has been looked at since mark. For a disruptive action, that
// must also hold for every node that counts as ready, because one may have hung since its last probe.
func (n *Node) verified(s *step, mark uint64, disruptive bool) bool {
	ok := n.lookedAfter(mark)
	for _, other := range s.Nodes {
		if disruptive && other != n && (other.Ready() || s.scaling.counts(other)) {
			ok = other.lookedAfter(mark) && ok
		}
	}
	return ok
}

// guardRestart delays or refuses a user's restart that would cost the quorum.
func (n *Node) guardRestart(s *step) {
	if n.request != plan.Restart || n.Process == nil || n.draining() {
		return
	}
	if other := n.awaitedNode(s, n.requestedAt); other != nil {
		n.Next = plan.Action{Kind: plan.Wait, Node: n.Spec.ID, At: n.requestedAt + awaitRecovery,
			Reason: "restart by user request, when " + other.Spec.ID + " is ready again: the quorum needs it"}
	} else if n.Next.Quorum {
		n.refuseRestart(s, n.Next)
	}
}

// awaitedNode returns a node for which a request to stop n should wait, or nil. That is the case if
// the ready nodes other than n are no quorum, but will be one with those that are on their way back.
// since is the time of the request.
func (n *Node) awaitedNode(s *step, since time.Duration) (awaited *Node) {
	if p := n.Process; p == nil || !p.everReady || p.Misses > 0 || s.now.Mono >= since+awaitRecovery {
		return nil // a node that does not work is no loss
	}
	ready, returning := 0, 0
	for _, other := range s.all() {
		switch e, _ := s.scaling.Entry(other.Spec.ID); {
		case other == n || e.Stopped || !e.Voter:
		case s.scaling.counts(other):
			ready++
		case other.returning(s):
			returning++
			if awaited == nil || other.Process == nil {
				awaited = other
			}
		}
	}
	if quorum := plan.Quorum(s.scaling.Voters()); ready >= quorum || ready+returning < quorum {
		return nil
	}
	return awaited
}

// returning reports whether a node that should run and is not ready is expected to be ready soon.
func (n *Node) returning(s *step) bool {
	now, p := s.now.Mono, n.Process
	switch {
	case n.held():
		return false
	case p == nil && n.place.elsewhere:
		return n.remote.start != "" && now < n.remote.lostAt+awaitReturn
	case p == nil:
		return n.Record.Halted == "" && n.attempts.failure == "" && n.Record.Failures <= 1
	case n.draining():
		return true
	case !p.everReady:
		return now < p.startedAt+awaitReady
	}
	return p.Misses == 0 && now < p.readyAt+awaitElection
}
