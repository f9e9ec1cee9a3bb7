package v1alpha1

import (
	"slices"
	"time"
)

// Fault is a failure that is injected into nodes for a limited time. The cluster must have
// allowFaults. Faults exist only in the controller's memory, and their spec is immutable.
type Fault struct {
	TypeMeta   `json:",inline"`
	ObjectMeta `json:"metadata"`
	Spec       FaultSpec   `json:"spec"`
	Status     FaultStatus `json:"status,omitzero"`
}

// FaultList is a list of faults.
type FaultList = List[Fault]

// FaultSpec describes a fault. A field that the action does not use must not be set.
type FaultSpec struct {
	// Action is what fails: Kill, Pause, Partition, Delay, SlowDisk, FullDisk, DropResponse,
	// DelayResponse or KafkaError.
	Action FaultAction `json:"action"`
	// Nodes are the ids of the affected nodes. Either Nodes or LeaderOf is required, except for
	// DropResponse, DelayResponse and KafkaError, which affect all nodes by default.
	Nodes []string `json:"nodes,omitempty"`
	// LeaderOf selects the node that leads a partition, such as orders/0, when the fault starts. The
	// fault stays on that node if the leader changes.
	LeaderOf string `json:"leaderOf,omitempty"`
	// Duration is how long the fault lasts, at most 10m. Default: 1m. In package wibertest, a fault
	// without a duration lasts until it is healed.
	Duration Duration `json:"duration,omitempty"`
	// Peers are the nodes at the other end of a Partition or Delay. Default: all nodes that the fault
	// does not select, or every other node if it selects them all.
	Peers []string `json:"peers,omitempty"`
	// OneWay limits a Partition or Delay to the traffic from the affected nodes to the peers.
	OneWay bool `json:"oneWay,omitempty"`
	// Delay is how long each write or response waits, for Delay, SlowDisk and DelayResponse.
	Delay Duration `json:"delay,omitempty"`
	// Request is the kind of request that DropResponse, DelayResponse and KafkaError affect: Produce,
	// Fetch or OffsetCommit. Default: Produce, which includes text and HTTP publishes, except for
	// KafkaError.
	Request FaultRequest `json:"request,omitempty"`
	// Topic limits the fault to requests for this topic. Default: all topics.
	Topic string `json:"topic,omitempty"`
	// Count is the number of requests that the fault affects on each node. Default: no limit.
	Count int `json:"count,omitempty" written:"positive"`
	// Error is the name or number of the error code for KafkaError, such as NOT_ENOUGH_REPLICAS.
	Error string `json:"error,omitempty" written:"code"`
}

// FaultAction is the kind of a fault.
type FaultAction string

// The actions of a fault.
const (
	// FaultKill ends the node without warning. It restarts when the fault ends.
	FaultKill FaultAction = "Kill"
	// FaultPause stops the node's raft loop and all its traffic. Connections stay open.
	FaultPause FaultAction = "Pause"
	// FaultPartition blocks the traffic between the node and its peers. Clients still reach it.
	FaultPartition FaultAction = "Partition"
	// FaultDelay delays the traffic between the node and its peers.
	FaultDelay FaultAction = "Delay"
	// FaultSlowDisk delays each write before it reaches the file.
	FaultSlowDisk FaultAction = "SlowDisk"
	// FaultFullDisk makes the node's disk appear full.
	FaultFullDisk FaultAction = "FullDisk"
	// FaultDropResponse lets a request take effect, and then closes the connection without a response.
	FaultDropResponse FaultAction = "DropResponse"
	// FaultDelayResponse lets a request take effect, and delays the response.
	FaultDelayResponse FaultAction = "DelayResponse"
	// FaultKafkaError fails a Kafka request with an error code. The request has no effect.
	FaultKafkaError FaultAction = "KafkaError"
)

// FaultRequest is the kind of request that a fault affects.
type FaultRequest string

// The requests that a fault can affect.
const (
	RequestProduce      FaultRequest = "Produce"
	RequestFetch        FaultRequest = "Fetch"
	RequestOffsetCommit FaultRequest = "OffsetCommit"
)

// The default and the limit of a fault's duration. MaxFaultDuration also limits its delay.
const (
	DefaultFaultDuration = Duration(time.Minute)
	MaxFaultDuration     = Duration(10 * time.Minute)
)

// FaultStatus is the observed state of a fault.
type FaultStatus struct {
	// Phase is Pending, Active or Healed.
	Phase FaultPhase `json:"phase,omitempty"`
	// Nodes are the affected nodes.
	Nodes []string `json:"nodes,omitempty"`
	// EndsAt is when the fault ends, or when it has healed.
	EndsAt MicroTime `json:"endsAt,omitzero"`
	// Remaining is the time until the fault ends, as of the response.
	Remaining Duration `json:"remaining,omitempty"`
	// Hits is how often the fault has had an effect: the number of requests, writes or packets that
	// it has delayed, dropped or failed. Kill, Pause and FullDisk count once for each node.
	Hits int64 `json:"hits"`
	// Message names a node that has not confirmed the fault, or says why the fault has ended.
	Message string `json:"message,omitempty"`
}

// FaultPhase is the stage that a fault has reached.
type FaultPhase string

// The phases of a fault.
const (
	// FaultPending: a running node has not confirmed the fault yet.
	FaultPending FaultPhase = "Pending"
	// FaultActive: the fault is in effect.
	FaultActive FaultPhase = "Active"
	// FaultHealed: the fault has ended.
	FaultHealed FaultPhase = "Healed"
)

// The reasons of events about a fault.
const (
	EventFaultStarted = "FaultStarted"
	EventFaultHealed  = "FaultHealed"
)

// NodeFault is the NodeStatus.Reason of a node that is Stopped because a Kill fault keeps it down.
const NodeFault = "Fault"

// NewFault returns a fault with the default duration. Decode into it, then call Default.
func NewFault() *Fault {
	return &Fault{
		TypeMeta: TypeMeta{APIVersion: APIVersion, Kind: KindFault},
		Spec:     FaultSpec{Duration: DefaultFaultDuration},
	}
}

// Default sets the request of an action that affects requests. It is idempotent.
func (f *Fault) Default() {
	if f.Spec.Action.affectsRequests() && f.Spec.Request == "" {
		f.Spec.Request = RequestProduce
	}
}

// Clone returns a deep copy.
func (f *Fault) Clone() *Fault {
	d := *f
	d.ObjectMeta = f.ObjectMeta.clone()
	d.Spec.Nodes, d.Spec.Peers = slices.Clone(f.Spec.Nodes), slices.Clone(f.Spec.Peers)
	d.Status.Nodes = slices.Clone(f.Status.Nodes)
	return &d
}

func (a FaultAction) affectsRequests() bool {
	return a == FaultDropResponse || a == FaultDelayResponse || a == FaultKafkaError
}

func (a FaultAction) affectsPeers() bool { return a == FaultPartition || a == FaultDelay }

// PerNode returns, by node id, the part of the fault that each node enforces. all are the ids of the
// cluster's nodes. leader is the node that leads the partition in LeaderOf, if that is set. The spec
// must be valid. It is an error if the spec names a node that is not in all.
//
// The sender enforces a Partition or Delay, so the peers get a part too, unless OneWay is set. Each
// part has only its own node in Nodes, no LeaderOf, and explicit Peers. targets are the nodes that
// the spec selects.
func (s *FaultSpec) PerNode(all []string, leader string) (parts map[string]FaultSpec, targets []string, err error) {
	switch targets = slices.Clone(s.Nodes); {
	case s.LeaderOf != "":
		targets = []string{leader}
	case len(targets) == 0:
		targets = slices.Clone(all)
	}
	if err := s.checkNodes(all, targets).Err(); err != nil {
		return nil, nil, err
	}
	parts = map[string]FaultSpec{}
	add := func(node string, peers ...string) {
		part := *s
		part.Nodes, part.LeaderOf, part.Peers = []string{node}, "", append(parts[node].Peers, peers...)
		slices.Sort(part.Peers)
		part.Peers = slices.Compact(part.Peers)
		parts[node] = part
	}
	for _, node := range targets {
		if !s.Action.affectsPeers() {
			add(node)
			continue
		}
		for _, peer := range s.peers(all, targets) {
			if peer == node {
				continue
			}
			if add(node, peer); !s.OneWay {
				add(peer, node)
			}
		}
	}
	if len(parts) == 0 {
		return nil, nil, FieldErrors{{"spec.peers", "has no node other than the affected one; " + string(s.Action) + " needs two nodes"}}
	}
	return parts, targets, nil
}

// peers returns Peers, or its default.
func (s *FaultSpec) peers(all, targets []string) []string {
	if len(s.Peers) > 0 {
		return s.Peers
	}
	if others := slices.DeleteFunc(slices.Clone(all), func(id string) bool { return slices.Contains(targets, id) }); len(others) > 0 {
		return others
	}
	return all
}
