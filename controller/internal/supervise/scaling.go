package supervise

import (
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// The nodes move the data when a cluster is scaled. The controller submits the requested layout, and
// runs the nodes of package roster: those of the spec, and those that the cluster still has.

const (
	// probeChanging is the interval between looks at a node that is joining or leaving. It applies for
	// startingFor after each change of the layout; the other nodes then get probeStarting.
	probeChanging = 100 * time.Millisecond
	// awaitRemoval delays the restart of a leaving node that has exited without an error. Usually the
	// cluster has removed it, and the next probes say so.
	awaitRemoval = 2 * probeEvery
	// maxJoins is the number of addresses of listed nodes that an added node gets with --join.
	maxJoins = 3
)

// scaling is what the controller knows about the cluster's nodes, apart from their processes.
type scaling struct {
	roster.Roster
	// spec is the cluster's spec with the nodes of the roster. It is replaced, never changed.
	spec *v1alpha1.ClusterSpec
	// layout is the newest one that a node has reported, or nil. mark is the number of looks by then.
	layout *nodestatus.Layout
	mark   uint64
	// changedAt is when the layout or the request last changed.
	changedAt time.Duration
	submission
}

// observe takes the layout in a node's report, if it is newer. An older one is taken only from the
// catalogue's leader, and after the known one: the cluster has then been formed again.
func (m *scaling) observe(s *step, n *Node) {
	told := n.Report.Layout
	if told == nil {
		return
	}
	leads := n.Ready() && n.look.began > m.mark && slices.ContainsFunc(n.Report.Groups, func(g nodestatus.Group) bool {
		return g.ID == v1alpha1.GroupCatalogue && g.Role == string(v1alpha1.RoleLeader)
	})
	if leads || m.layout == nil && told.Revision >= m.Revision || m.layout != nil && told.Newer(m.layout) {
		m.take(s, told)
	}
}

func (m *scaling) take(s *step, layout *nodestatus.Layout) {
	if m.layout != nil && layout.Recovery > m.layout.Recovery {
		s.warning(nil, v1alpha1.EventMajorityRecovered, "recovered from a lost majority by user request (recovery %d); messages that only the lost nodes had are lost", layout.Recovery)
	}
	if m.layout == nil || m.layout.Index != layout.Index {
		m.changedAt, m.mark = s.now.Mono, s.looks
	}
	m.layout = layout
}

// update computes the roster, and gives each of its nodes a Node with the right spec.
func (m *scaling) update(s *step) {
	var known []roster.Known
	for _, n := range s.all() {
		if _, listed := s.Object.Spec.Node(n.Spec.ID); !listed {
			known = append(known, roster.Known{NodeSpec: n.Object.Spec.NodeSpec, Running: n.Lives()})
		}
	}
	requested := m.Requested.Revision
	if m.Roster = roster.New(s.Object, m.confirmed(s), known); m.Requested.Revision != requested {
		m.changedAt, m.retryAt, m.refusal = s.now.Mono, 0, ""
	}
	spec := s.Object.Spec
	spec.Nodes, m.spec = m.Nodes(), &spec
	for _, e := range m.Entries {
		if s.Nodes[e.ID] == nil {
			s.discover(e.NodeSpec)
		}
		s.Nodes[e.ID].Spec = e.NodeSpec
	}
}

// confirmed returns the layout, in which a new member is still joining while its own last report says
// so. Otherwise it would count as a voter that has failed until its next probe.
func (m *scaling) confirmed(s *step) *nodestatus.Layout {
	if m.layout == nil {
		return nil
	}
	layout := *m.layout
	layout.Nodes = slices.Clone(layout.Nodes)
	for i, told := range layout.Nodes {
		if n := s.Nodes[told.ID]; told.State == nodestatus.Member && n != nil && n.Report.Join != nil && n.Process.Misses == 0 {
			layout.Nodes[i].State = nodestatus.Joining
		}
	}
	return &layout
}

// discover adds a node that neither the spec nor the store has.
func (s *step) discover(spec v1alpha1.NodeSpec) {
	obj := NodeObject(s.Object.Name, spec, s.settings)
	s.emit(SaveNode{obj})
	obj.Generation = 1
	s.Nodes[spec.ID] = newNode(s.Object.Name, obj)
	s.ids = append(s.ids, spec.ID)
	slices.Sort(s.ids)
}

// NodeObject returns the object of a node, without a status. settings is the cluster's SettingsHash.
func NodeObject(cluster string, spec v1alpha1.NodeSpec, settings string) v1alpha1.Node {
	return v1alpha1.Node{
		TypeMeta:   v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNode},
		ObjectMeta: v1alpha1.ObjectMeta{Name: spec.ID, Namespace: cluster, Labels: spec.Labels},
		Spec:       v1alpha1.NodeObjectSpec{NodeSpec: spec, SettingsHash: settings},
	}
}

// Changing reports whether a node is joining or leaving, so that clients should prefer others.
func (c *Cluster) Changing(id string) bool { return !c.scaling.isMember(id) }

func (m *scaling) isMember(id string) bool {
	e, _ := m.Entry(id)
	return e.Listed && e.Voter && (e.Wanted || m.Phase == roster.Pending)
}

// departs reports whether the cluster or the spec is giving up a node, which then becomes unready and
// exits by itself.
func (m *scaling) departs(id string) bool {
	e, _ := m.Entry(id)
	return !e.Listed || !e.Wanted
}

// replaces reports whether the node id has taken over the ports of n, which is leaving.
func (m *scaling) replaces(id string, n *Node) bool {
	return id != n.Spec.ID && m.departs(n.Spec.ID) && m.Successor(n.Spec) == id
}

// counts reports whether a node is a voter that works. One that is leaving is no longer ready.
func (m *scaling) counts(n *Node) bool {
	e, _ := m.Entry(n.Spec.ID)
	return e.Voter && (n.Ready() || !e.Wanted && m.Reported && n.Member() && n.Process.Misses == 0 && !n.Process.Stopping)
}

// quorum returns how many voters work, and how many must.
func (c *Cluster) quorum() (working, needed int) {
	for _, n := range c.Nodes {
		if c.scaling.counts(n) {
			working++
		}
	}
	return working, plan.Quorum(c.scaling.Voters())
}

// addState adds the node's part in the cluster to what package plan gets.
func (m *scaling) addState(s *step, n *Node, state *plan.Node) {
	e, needed := m.Entry(n.Spec.ID)
	state.Joining, state.Leaving, state.Removed = !e.Voter, !e.Wanted, !needed
	state.Ready = state.Ready || m.counts(n)
	if !m.isMember(n.Spec.ID) {
		state.AwaitedUntil = 0 // it may not be ready for hours
	}
	if !e.Listed && !m.Reported && !s.allObserved() && state.Halted == "" {
		state.Halted = "the cluster may have removed it; waiting for the other nodes to respond"
	}
}

// moving reports whether nodes are joining or leaving, or are about to.
func (m *scaling) moving(s *step) bool {
	return m.Phase == roster.Pending && m.refusal == "" && s.awaitsPorts() == "" ||
		m.Reported && slices.ContainsFunc(m.Entries, func(e roster.Entry) bool { return e.Voter != e.Wanted })
}

// interval returns the longest time until the next look at a node that has a process or is elsewhere.
func (m *scaling) interval(id string, now time.Duration) time.Duration {
	switch {
	case m.Phase != roster.Pending && m.Phase != roster.Moving || now-m.changedAt >= startingFor:
		return probeEvery
	case m.isMember(id):
		return probeStarting
	}
	return probeChanging
}

// joins returns the peer addresses that a node gets with --join, so that it forms no cluster of its
// own. There are none for a voter.
func (m *scaling) joins(id string) (addresses []string) {
	if e, _ := m.Entry(id); e.Voter {
		return nil
	}
	for _, e := range m.Entries {
		if e.Voter && (!e.Listed || len(addresses) < maxJoins) {
			addresses = append(addresses, net.JoinHostPort(e.Host, strconv.Itoa(e.PeerPort)))
		}
	}
	return addresses
}

// dropRemoved forgets the nodes that the cluster no longer needs, unless they have a process here.
func (s *step) dropRemoved() {
	for _, n := range s.all() {
		id := n.Spec.ID
		if _, needed := s.scaling.Entry(id); needed || n.Lives() && !n.place.elsewhere || n.task != noTask || n.look.finished == 0 {
			continue
		}
		if dir := dataDir(s.Object, id); n.place.elsewhere {
			s.normal(n, v1alpha1.EventNodeRemoved, "removed from the cluster; its folder on %s is kept, and can be deleted", n.Spec.Host)
		} else {
			s.normal(n, v1alpha1.EventNodeRemoved, "removed from the cluster; its folder %s is kept, and can be deleted", dir)
		}
		delete(s.Nodes, id)
		s.ids = slices.DeleteFunc(s.ids, func(other string) bool { return other == id })
		s.emit(Forget{id})
	}
}

// Facts returns the roster, and what else an apply must know about the cluster. fresh is set if the
// cluster has a node on this machine, and no folder here has the data of a formed cluster.
func (c *Cluster) Facts(fresh bool) (roster.Roster, roster.Facts) {
	f := roster.Facts{Unformed: fresh && !c.scaling.Reported, Level: c.rollout.history.Level}
	serving := slices.ContainsFunc(c.all(), (*Node).Ready)
	for _, n := range c.all() {
		f.Unformed = f.Unformed && !n.Member() && n.Record.UID == ""
		if n.Process != nil && n.Report.Node != "" && n.Report.Process.MaxLevel == 0 {
			f.Older = append(f.Older, n.Spec.ID)
		}
		absent := !n.Lives() && n.task != preparing && n.Next.Kind != plan.Start || n.Process != nil && n.Process.Misses >= unknownAfter
		if e, _ := c.scaling.Entry(n.Spec.ID); serving && e.Voter && !e.Stopped && n.look.finished > 0 && absent {
			f.Down = append(f.Down, n.Spec.ID)
		}
	}
	return c.scaling.Roster, f
}
