package v1alpha1

import "slices"

// ClusterScaling is the condition that the cluster's nodes are being changed. It is absent while the
// cluster has the nodes of its spec. It is false if the change cannot continue until a user acts.
const ClusterScaling = "Scaling"

// The reasons of the condition ClusterScaling. They are also reasons of ClusterProgressing, and of
// ClusterReady while it is false.
const (
	// ScalingPending: the nodes have not accepted the new node list yet, for example because no
	// majority is running.
	ScalingPending = "ScalingPending"
	// ScalingMoving: nodes are joining or leaving.
	ScalingMoving = "MovingShards"
	// ScalingRefused: the nodes refuse the new node list. The controller retries. It is also the reason
	// of an event.
	ScalingRefused = "ScalingRefused"
	// LayoutDiffers: the cluster's nodes were changed without the controller, and differ from the spec.
	// It is also the reason of an event.
	LayoutDiffers = "LayoutDiffers"
)

// The other reasons of events about scaling.
const (
	// About a cluster.
	EventScalingStarted  = "ScalingStarted"
	EventScalingComplete = "ScalingComplete"
	// About a node.
	EventNodeJoined  = "NodeJoined"  // an added node has become a member
	EventNodeRemoved = "NodeRemoved" // the cluster no longer needs the node; the message names its folder
)

// ScalingStatus describes how the cluster's nodes differ from its spec.
type ScalingStatus struct {
	// Revision is the revision of the node list that the nodes have accepted. It is 0 until the first
	// change.
	Revision uint64 `json:"revision,omitempty"`
	// Voters is the number of nodes that count for the quorum. It is set only if that is not the
	// number of nodes in the spec.
	Voters int `json:"voters,omitempty"`
	// Joining are the nodes of the spec that are not members yet.
	Joining []string `json:"joining,omitempty"`
	// Leaving are the nodes that the cluster still has, although the spec no longer lists them.
	Leaving []NodeSpec `json:"leaving,omitempty"`
}

func (s ScalingStatus) clone() ScalingStatus {
	s.Joining, s.Leaving = slices.Clone(s.Joining), cloneNodes(s.Leaving)
	return s
}

// Membership is the state of a node that is being added to its cluster, or removed from it.
type Membership struct {
	// State is MembershipJoining, MembershipLeaving or MembershipUnlisted.
	State string `json:"state"`
	// Percent is the share of the data that a joining node has copied.
	Percent int `json:"percent,omitempty"`
	// Waiting says what delays the node, if that is known.
	Waiting string `json:"waiting,omitempty"`
}

// The states of a Membership.
const (
	MembershipJoining = "joining"
	MembershipLeaving = "leaving"
	// MembershipUnlisted: the cluster and the spec disagree about the node. See LayoutDiffers.
	MembershipUnlisted = "unlisted"
)

// Move is a node that would get a copy of all shards, or give up its copy.
type Move struct {
	// Action is MoveJoin or MoveLeave.
	Action string `json:"action"`
	Node   string `json:"node"`
	// Shards is the number of data shards that move. The catalogue moves too.
	Shards int `json:"shards"`
	// Bytes estimates what a joining node would copy. It is nil for a leaving node, and if no node
	// reports the size of its data.
	Bytes *uint64 `json:"bytes,omitempty"`
}

// The actions of a Move.
const (
	MoveJoin  = "join"
	MoveLeave = "leave"
)

// Voters returns the number of nodes that count for the quorum.
func (c *Cluster) Voters() int {
	if v := c.Status.Scaling.Voters; v > 0 {
		return v
	}
	return len(c.Spec.Nodes)
}

// Leaving returns the nodes that the cluster still has, although the spec no longer lists them.
func (c *Cluster) Leaving() []NodeSpec {
	return slices.DeleteFunc(slices.Clone(c.Status.Scaling.Leaving), func(n NodeSpec) bool {
		_, listed := c.Spec.Node(n.ID)
		return listed
	})
}

// AllNodes returns the nodes of the spec, followed by those that are leaving.
func (c *Cluster) AllNodes() []NodeSpec { return slices.Concat(c.Spec.Nodes, c.Leaving()) }
