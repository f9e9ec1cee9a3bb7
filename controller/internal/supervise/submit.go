package supervise

import (
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// submission is the progress of asking the nodes for the requested layout. All controllers ask, until
// the layout has the requested revision. The nodes accept only a higher one, so a controller with an
// outdated Cluster object undoes nothing.
type submission struct {
	inProgress bool
	attempts   int
	retryAt    time.Duration
	// refusal is why the nodes have refused the last attempt, or "".
	refusal string
}

// submit asks a ready node for the requested layout, if that is due.
func (m *scaling) submit(s *step) {
	running := slices.ContainsFunc(m.Entries, func(e roster.Entry) bool { return !e.Stopped })
	if m.Phase != roster.Pending || m.inProgress || s.now.Mono < m.retryAt || !running || s.end.why != "" || s.notes.OtherCluster != "" || s.awaitsPorts() != "" || s.activeFault() != "" {
		return
	}
	if ready := s.ReadyNodes(); len(ready) > 0 {
		m.inProgress = true
		s.emit(PutLayout{ready[m.attempts%len(ready)], roster.Change(&s.Object.Spec, m.Requested.Revision)})
	}
}

// ReadyNodes returns the nodes that are ready, with the addresses at which they are reached.
func (c *Cluster) ReadyNodes() (nodes []v1alpha1.NodeSpec) {
	for _, n := range c.all() {
		if n.Ready() {
			nodes = append(nodes, n.Listening())
		}
	}
	return nodes
}

// awaitsPorts returns a node that has yet to restart with new ports, or "". The layout would send the
// others to ports on which it does not listen.
func (s *step) awaitsPorts() string {
	for _, n := range s.all() {
		if n.previousPorts() != (v1alpha1.Ports{}) && s.scaling.isMember(n.Spec.ID) {
			return n.Spec.ID
		}
	}
	return ""
}

func (in LayoutPut) record(s *step) {
	m := &s.scaling
	if m.inProgress = false; s.stage >= deleting {
		return
	}
	if in.Layout != nil && (m.layout == nil || !m.layout.Newer(in.Layout)) {
		m.take(s, in.Layout)
		for _, n := range s.Nodes {
			n.look.due = min(n.look.due, s.now.Mono+probeChanging)
		}
	}
	if in.Revision != m.Requested.Revision {
		return
	}
	m.attempts++
	m.retryAt, m.refusal = s.now.Mono+probeStarting, in.Refusal
	if in.Refusal != "" {
		m.retryAt = s.now.Mono + probeEvery
	}
}
