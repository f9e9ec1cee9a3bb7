package v1alpha1

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
)

// AnnotationLayout holds the LayoutRequest of a Cluster, as JSON. Only the controller sets it.
const AnnotationLayout = Group + "/layout"

// LayoutRequest is the last change of a cluster's nodes that an apply has asked for.
type LayoutRequest struct {
	// Revision is one above the highest revision of the layout that was known. Controllers submit the
	// nodes of the spec until the layout has it.
	Revision uint64 `json:"revision"`
	// Joining and Leaving are the nodes that the change adds and removes. Controllers use them until
	// a node reports the layout.
	Joining []string   `json:"joining,omitempty"`
	Leaving []NodeSpec `json:"leaving,omitempty"`
	// Unformed is set if the nodes had not formed a cluster yet. Those of the spec then form it.
	Unformed bool `json:"unformed,omitempty"`
}

// LayoutRequest returns the request in AnnotationLayout. Its Revision is 0 if there is no valid one.
func (c *Cluster) LayoutRequest() (r LayoutRequest) {
	if text := c.Annotations[AnnotationLayout]; text == "" || json.Unmarshal([]byte(text), &r) != nil {
		return LayoutRequest{}
	}
	r.Leaving = slices.DeleteFunc(r.Leaving, func(n NodeSpec) bool { return !dnsLabel.MatchString(n.ID) })
	return r
}

// SetLayoutRequest sets AnnotationLayout, or removes it if r.Revision is 0.
func (c *Cluster) SetLayoutRequest(r LayoutRequest) {
	var text []byte
	if r.Revision > 0 {
		text, _ = json.Marshal(r) // a request can always be encoded
	}
	c.SetAnnotation(AnnotationLayout, string(text))
}

// AddressHash returns a hash of the node's host, ports and advertised address. Once a cluster has been
// scaled, these are all that a node needs from the nodes in its file.
func (n NodeSpec) AddressHash() string {
	sum := sha256.Sum256(fmt.Appendln(nil, n.Host, n.Ports(), n.KafkaAdvertise))
	return hex.EncodeToString(sum[:8])
}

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
	// EventMajorityRecovered: the surviving nodes continue without a lost majority, by user request.
	EventMajorityRecovered = "MajorityRecovered"
	// About a node.
	EventNodeJoined  = "NodeJoined"  // an added node has become a member
	EventNodeRemoved = "NodeRemoved" // the cluster no longer needs the node; the message names its folder
)

// ScalingStatus describes how the cluster's nodes differ from its spec.
type ScalingStatus struct {
	// Revision is the revision of the node list that the nodes have accepted. It is 0 until the first
	// change.
	Revision uint64 `json:"revision,omitempty"`
	// ObservedRevision is the revision that the last apply had requested when this status was computed.
	ObservedRevision uint64 `json:"observedRevision,omitempty"`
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

// unobserved returns the LayoutRequest, unless the status already describes it.
func (c *Cluster) unobserved() LayoutRequest {
	if r := c.LayoutRequest(); r.Revision != c.Status.Scaling.ObservedRevision {
		return r
	}
	return LayoutRequest{}
}

// Joining returns the nodes of the spec that are not members yet.
func (c *Cluster) Joining() (ids []string) {
	joining := slices.Concat(c.Status.Scaling.Joining, c.unobserved().Joining)
	for _, n := range c.Spec.Nodes {
		if slices.Contains(joining, n.ID) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Leaving returns the nodes that the cluster still has, although the spec no longer lists them.
func (c *Cluster) Leaving() (nodes []NodeSpec) {
	for _, n := range slices.Concat(c.Status.Scaling.Leaving, c.unobserved().Leaving) {
		if _, listed := c.Spec.Node(n.ID); !listed && !slices.ContainsFunc(nodes, func(o NodeSpec) bool { return o.ID == n.ID }) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// AllNodes returns the nodes of the spec, followed by those that are leaving.
func (c *Cluster) AllNodes() []NodeSpec { return slices.Concat(c.Spec.Nodes, c.Leaving()) }
