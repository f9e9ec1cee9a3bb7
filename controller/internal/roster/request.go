package roster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Level is the lowest feature level at which a cluster can change its nodes.
const Level = 4

// Facts are what a controller has observed of a cluster to which a new spec is applied.
type Facts struct {
	// Unformed is set if the nodes are known not to have formed a cluster.
	Unformed bool
	// Level is the last known feature level, or 0.
	Level int
	// Older are the nodes that run a program without feature levels.
	Older []string
	// Down are the voters that should run, but do not. It is empty unless some node is ready.
	Down []string
}

// Request returns the request that belongs to spec, the next one of the roster's cluster. It is
// r.Requested if the nodes need not be asked for anything new. The error is for the user.
func (r Roster) Request(spec *v1alpha1.ClusterSpec, f Facts) (v1alpha1.LayoutRequest, error) {
	if r.lists(spec) && r.Phase != Differs {
		return r.Readdress(spec), nil
	}
	next := r.next(spec)
	tooLow := f.Level > 0 && f.Level < Level
	switch {
	case len(next.Joining)+len(next.Leaving) == 0 && (tooLow || len(f.Older) > 0):
		return v1alpha1.LayoutRequest{}, nil // takes back a request that the nodes cannot have accepted
	case len(f.Older) > 0:
		return next, fmt.Errorf(`cannot change while an earlier version runs on %s; run "wiberctl rollout restart" and then "wiberctl rollout finish" first`, strings.Join(f.Older, ", "))
	case f.Unformed:
		return v1alpha1.LayoutRequest{Revision: next.Revision, Unformed: true}, nil
	case tooLow:
		return next, fmt.Errorf(`cannot change at feature level %d; it needs level %d: run "wiberctl rollout finish" first, while the nodes are running`, f.Level, Level)
	}
	for _, n := range next.Leaving {
		if n.IsLoopback() != spec.Nodes[0].IsLoopback() {
			return next, fmt.Errorf("removes %s on %s, which cannot hand its data to %s on %s; change the hosts first, and the nodes afterwards", n.ID, n.Host, spec.Nodes[0].ID, spec.Nodes[0].Host)
		}
	}
	return next, checkMajority(spec, f.Down)
}

// Readdress is like Request for a spec with the same nodes. It never asks for other nodes than those
// that the cluster wants already.
func (r Roster) Readdress(spec *v1alpha1.ClusterSpec) v1alpha1.LayoutRequest {
	moved := slices.ContainsFunc(spec.Nodes, func(n v1alpha1.NodeSpec) bool {
		e, _ := r.Entry(n.ID)
		return address(e.NodeSpec) != address(n)
	})
	if !moved || r.Phase == Differs || max(r.Revision, r.Requested.Revision) == 0 {
		return r.Requested
	}
	next := r.next(spec)
	next.Unformed = r.Requested.Unformed && !r.Scaled()
	return next
}

// lists reports whether spec has the same nodes as the roster's spec.
func (r Roster) lists(spec *v1alpha1.ClusterSpec) bool {
	listed := r.names(func(e Entry) bool { return e.Listed })
	return len(listed) == len(spec.Nodes) && !slices.ContainsFunc(spec.Nodes, func(n v1alpha1.NodeSpec) bool { return !slices.Contains(listed, n.ID) })
}

func (r Roster) next(spec *v1alpha1.ClusterSpec) v1alpha1.LayoutRequest {
	next := v1alpha1.LayoutRequest{Revision: max(r.Revision, r.Requested.Revision) + 1}
	for _, n := range spec.Nodes {
		if e, _ := r.Entry(n.ID); !e.Voter {
			next.Joining = append(next.Joining, n.ID)
		}
	}
	for _, e := range r.Entries {
		if _, listed := spec.Node(e.ID); !listed && (e.Voter || e.Wanted && r.Reported) {
			e.Labels = nil
			next.Leaving = append(next.Leaving, e.NodeSpec)
		}
	}
	return next
}

// checkMajority returns an error if no majority of the nodes of spec would be running, unless the
// spec stops the whole cluster.
func checkMajority(spec *v1alpha1.ClusterSpec, down []string) error {
	var missing []string
	stopped := 0
	for _, n := range spec.Nodes {
		if n.Stopped {
			missing, stopped = append(missing, n.ID+" is stopped"), stopped+1
		} else if slices.Contains(down, n.ID) {
			missing = append(missing, n.ID+" is down")
		}
	}
	nodes := len(spec.Nodes)
	if stopped == nodes || nodes-len(missing) >= plan.Quorum(nodes) {
		return nil
	}
	return fmt.Errorf("would lose the majority: %s, so only %d of %d nodes would run, and a quorum is %d; start these nodes, or remove them instead",
		strings.Join(missing, ", "), nodes-len(missing), nodes, plan.Quorum(nodes))
}

// Change returns the body with which the nodes are asked for the nodes of spec.
func Change(spec *v1alpha1.ClusterSpec, revision uint64) nodestatus.LayoutChange {
	change := nodestatus.LayoutChange{Revision: revision}
	for _, n := range spec.Nodes {
		change.Nodes = append(change.Nodes, address(n))
	}
	return change
}

func address(n v1alpha1.NodeSpec) nodestatus.NodeAddress {
	return nodestatus.NodeAddress{ID: n.ID, Host: n.Host, KafkaAdvertise: n.KafkaAdvertise,
		Port: n.Port, PeerPort: n.PeerPort, HTTPPort: n.HTTPPort, KafkaPort: n.KafkaPort, KafkaInternalPort: n.KafkaInternalPort}
}
