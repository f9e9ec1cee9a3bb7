// Package roster compares the nodes of a cluster's spec with the layout that the nodes report. It says
// which nodes must run, which count for the quorum, and what an apply asks the nodes to change. It has
// only pure functions: package supervise acts on the result, and the nodes move the data.
//
// Invariants, each with a test of the same name:
//
//	VoterIsKept:        a node runs until a layout with the requested revision has removed it.
//	OnlyAnApplyChanges: a difference from a layout that has the requested revision is only reported.
//
// Start reading at New and at Roster.Request.
package roster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Phase is how far the cluster has followed its spec.
type Phase int

// The phases.
const (
	Settled Phase = iota
	Pending       // the layout has a lower revision than the Cluster object requests
	Moving        // nodes are joining or leaving
	Differs       // the layout has other nodes than the spec, and nothing is requested
)

// Roster is the nodes of a cluster at one moment. It is never changed.
type Roster struct {
	// Entries are the nodes of the spec, followed by the others that the cluster still has.
	Entries []Entry
	Phase   Phase
	// Revision is the last known revision of the layout.
	Revision uint64
	// Requested is the change that the last apply has asked for.
	Requested v1alpha1.LayoutRequest
	// Reported is set if a node has reported the layout. Otherwise the entries come from the Cluster object.
	Reported bool
}

// Entry is a node of a Roster.
type Entry struct {
	v1alpha1.NodeSpec
	// Listed is set if the spec has the node. Voter is set if it counts for the quorum now, and Wanted
	// if it will when the accepted changes are complete.
	Listed, Voter, Wanted bool
	// Waiting says what delays the node, according to the layout.
	Waiting string
}

// Known is a node for which the controller has an object.
type Known struct {
	v1alpha1.NodeSpec
	Running bool
}

// New returns the roster of cl. layout is the newest one that the nodes have reported, or nil.
func New(cl *v1alpha1.Cluster, layout *nodestatus.Layout, known []Known) Roster {
	r := Roster{Revision: cl.Status.Scaling.Revision, Requested: cl.LayoutRequest(), Reported: layout != nil}
	if layout == nil {
		r.assume(cl, known)
	} else {
		r.Revision = layout.Revision
		r.compare(cl, layout, known)
	}
	switch {
	case r.Revision < r.Requested.Revision:
		r.Phase = Pending
	case slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Listed != e.Wanted }), layout == nil && differed(cl):
		r.Phase = Differs
	case slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Voter != e.Wanted }):
		r.Phase = Moving
	}
	r.stopOthers()
	return r
}

// differed reports whether the stored status says that the layout differs from the current spec.
func differed(cl *v1alpha1.Cluster) bool {
	c := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterScaling)
	return c != nil && c.Reason == v1alpha1.LayoutDiffers && cl.Status.Scaling.ObservedRevision == cl.LayoutRequest().Revision
}

// assume fills the roster while no node reports a layout. Any node that may be a voter is kept.
func (r *Roster) assume(cl *v1alpha1.Cluster, known []Known) {
	joining := cl.Joining()
	for _, n := range cl.Spec.Nodes {
		r.add(Entry{NodeSpec: n, Listed: true, Voter: !slices.Contains(joining, n.ID), Wanted: true})
	}
	if r.Requested.Unformed && r.Revision == 0 {
		return
	}
	for _, n := range known {
		r.add(Entry{NodeSpec: n.NodeSpec, Voter: true})
	}
	for _, n := range cl.Leaving() {
		r.add(Entry{NodeSpec: n, Voter: true})
	}
}

func (r *Roster) compare(cl *v1alpha1.Cluster, layout *nodestatus.Layout, known []Known) {
	entry := func(spec v1alpha1.NodeSpec, listed bool) Entry {
		n, _ := layout.Node(spec.ID)
		member := n.State == nodestatus.Member
		return Entry{spec, listed, member || n.State == nodestatus.Leaving, member || n.State == nodestatus.Joining, n.Waiting}
	}
	for _, n := range cl.Spec.Nodes {
		r.add(entry(n, true))
	}
	for _, n := range known {
		// A request that was replaced by the current one may still have added a running node.
		if e := entry(n.NodeSpec, false); e.Voter || e.Wanted || n.Running && layout.Revision < r.Requested.Revision {
			r.add(e)
		}
	}
	for _, n := range layout.Nodes {
		if n.State != nodestatus.Removed {
			r.add(entry(v1alpha1.NodeSpec{ID: n.ID, Host: n.Host, KafkaAdvertise: n.KafkaAdvertise,
				Port: n.Port, PeerPort: n.PeerPort, HTTPPort: n.HTTPPort, KafkaPort: n.KafkaPort, KafkaInternalPort: n.KafkaInternalPort}, false))
		}
	}
}

// add appends an entry unless its node has one. A name becomes part of a path, so it must be valid.
func (r *Roster) add(e Entry) {
	if _, has := r.Entry(e.ID); !has && (e.Listed || v1alpha1.CheckName(v1alpha1.KindNode, e.ID) == nil) {
		r.Entries = append(r.Entries, e)
	}
}

// stopOthers decides which of the nodes that the spec does not list are stopped: all if the spec stops
// the cluster, and any whose port a listed node has taken over. One that was stopped when it was taken
// out of the spec stays so, unless there is no majority without such nodes.
func (r *Roster) stopOthers() {
	down := !slices.ContainsFunc(r.Entries, func(e Entry) bool { return e.Listed && !e.Stopped })
	needed := len(r.names(func(e Entry) bool { return e.Voter && !e.Stopped })) < plan.Quorum(r.Voters())
	for i := range r.Entries {
		if e := &r.Entries[i]; !e.Listed {
			e.Stopped = down || e.Stopped && !needed || r.Successor(e.NodeSpec) != ""
		}
	}
}

// Successor returns the node of the spec that has a port of n, which the spec does not list, or "".
func (r Roster) Successor(n v1alpha1.NodeSpec) string {
	for _, e := range r.Entries {
		if e.Listed && e.Host == n.Host && slices.ContainsFunc(e.Ports().All(), func(p int) bool { return slices.Contains(n.Ports().All(), p) }) {
			return e.ID
		}
	}
	return ""
}

// Entry returns the entry of a node. ok is false if the cluster does not need the node.
func (r Roster) Entry(id string) (e Entry, ok bool) {
	if i := slices.IndexFunc(r.Entries, func(e Entry) bool { return e.ID == id }); i >= 0 {
		return r.Entries[i], true
	}
	return Entry{}, false
}

// Nodes returns the nodes of all entries.
func (r Roster) Nodes() []v1alpha1.NodeSpec {
	nodes := make([]v1alpha1.NodeSpec, len(r.Entries))
	for i, e := range r.Entries {
		nodes[i] = e.NodeSpec
	}
	return nodes
}

// Voters returns the number of nodes that count for the quorum.
func (r Roster) Voters() int { return len(r.names(func(e Entry) bool { return e.Voter })) }

// Joining returns the nodes of the spec that are no voters yet.
func (r Roster) Joining() []string {
	return r.names(func(e Entry) bool { return e.Listed && !e.Voter })
}

// Leaving returns the nodes that the spec does not list.
func (r Roster) Leaving() []string { return r.names(func(e Entry) bool { return !e.Listed }) }

func (r Roster) names(is func(Entry) bool) (ids []string) {
	for _, e := range r.Entries {
		if is(e) {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// Scaled reports whether the nodes learn of each other from the layout. Their files may then list
// other nodes than the spec does.
func (r Roster) Scaled() bool {
	return r.Revision > 0 || r.Phase != Settled && (r.Reported || !r.Requested.Unformed)
}

// State returns the Membership.State of an entry, or "" for a member.
func (r Roster) State(e Entry) string {
	switch {
	case r.Phase == Differs && (e.Listed != e.Wanted || !r.Reported && e.Listed != e.Voter):
		return v1alpha1.MembershipUnlisted
	case !e.Listed:
		return v1alpha1.MembershipLeaving
	case !e.Voter:
		return v1alpha1.MembershipJoining
	}
	return ""
}

// Summary describes the change, as in "adding n4, n5; removing n1". It is empty if no node joins or leaves.
func (r Roster) Summary() string {
	return sentence("adding %s", r.Joining(), "removing %s", r.Leaving())
}

// Difference says how the layout differs from the spec, and what to do about it.
func (r Roster) Difference() string {
	in := func(listed bool) []string {
		return r.names(func(e Entry) bool { return e.Listed == listed && r.State(e) == v1alpha1.MembershipUnlisted })
	}
	return sentence("the cluster has %s, which the spec does not list", in(false), "the spec lists %s, which the cluster does not have", in(true)) +
		"; no node is stopped; apply a manifest with the nodes that the cluster should have"
}

// sentence joins two clauses about lists of nodes, and leaves out a clause whose list is empty.
func sentence(first string, a []string, second string, b []string) string {
	var parts []string
	if len(a) > 0 {
		parts = append(parts, fmt.Sprintf(first, strings.Join(a, ", ")))
	}
	if len(b) > 0 {
		parts = append(parts, fmt.Sprintf(second, strings.Join(b, ", ")))
	}
	return strings.Join(parts, "; ")
}
