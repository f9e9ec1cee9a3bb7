package v1alpha1

// KindExplanation is the kind of an Explanation. KindShard identifies a shard or the catalogue in an
// ObjectReference; the name is the shard's number, or GroupCatalogue.
const (
	KindExplanation = "Explanation"
	KindShard       = "Shard"
)

// Explanation says why a cluster, node or shard is in its state. The texts are meant for users, and
// may change between releases.
type Explanation struct {
	TypeMeta `json:",inline"`
	Object   ObjectReference `json:"object"`
	// Time is when the explanation was made, on the controller's clock.
	Time MicroTime `json:"time"`
	// State is one CamelCase word: a node's phase, "Ready" or the reason of a cluster's Ready
	// condition, or one of the states of a shard.
	State string `json:"state"`
	// Healthy is set if the object works as its spec says, so that nobody has to act.
	Healthy bool `json:"healthy"`
	// Summary says why the object is in that state.
	Summary string `json:"summary"`
	// Causes are further reasons, the most important first. For a cluster, they are everything that
	// prevents Ready.
	Causes []Cause `json:"causes,omitempty"`
	// Next is what the controller does next. It is empty if there is nothing to do.
	Next []NextStep `json:"next,omitempty"`
	// Probe is the last probe of a node's current process.
	Probe *ProbeResult `json:"probe,omitempty"`
	// Shard is set for a shard.
	Shard *ShardState `json:"shard,omitempty"`
	// Events are the latest events that led to the state, oldest first.
	Events []Event `json:"events,omitempty"`
	// Advice is what the user can do.
	Advice []Advice `json:"advice,omitempty"`
}

// The states of a shard.
const (
	ShardAvailable = "Available" // it has a leader, and all replicas follow it
	ShardDegraded  = "Degraded"  // it has a leader, but a replica is unavailable or far behind
	ShardNoLeader  = "NoLeader"
	ShardUnknown   = "Unknown" // no node responds
)

// Cause is one reason for a state.
type Cause struct {
	// Node is the node that the cause concerns, if any.
	Node    string `json:"node,omitempty"`
	Message string `json:"message"`
}

// NextStep is what the controller does next with a node.
type NextStep struct {
	// Action is ActionStart, ActionStop, ActionRestart, ActionKill or ActionWait.
	Action string `json:"action"`
	Node   string `json:"node"`
	Reason string `json:"reason"`
	// At is when the controller acts. It is absent if the controller acts now, and for ActionWait.
	At MicroTime `json:"at,omitzero"`
}

// ProbeResult is the result of asking a node whether it is ready.
type ProbeResult struct {
	At MicroTime `json:"at"`
	// Answered is false if the node did not respond.
	Answered bool `json:"answered"`
	Ready    bool `json:"ready"`
	// Message says why the node is not ready, or why the probe failed.
	Message string `json:"message,omitempty"`
	// Misses is the number of probes in a row that got no response.
	Misses int `json:"misses,omitempty"`
}

// Advice is something that the user can do.
type Advice struct {
	Text string `json:"text"`
	// Command is a command line that does it, if there is one.
	Command string `json:"command,omitempty"`
}

// ShardState is the state of a shard's raft group, combined from the reports of all nodes.
type ShardState struct {
	Leader   string         `json:"leader"` // "" if there is none
	Term     uint64         `json:"term"`
	Commit   uint64         `json:"commit"`
	Replicas []ReplicaState `json:"replicas"`
	// Elections are the latest changes of the leader that the nodes remember, oldest first.
	Elections []Election `json:"elections,omitempty"`
}

// ReplicaState is the state of one node's copy of a shard.
type ReplicaState struct {
	Node string `json:"node"`
	// Role is "leader", "follower" or "candidate", or "unknown" if the node does not respond.
	Role string `json:"role"`
	Term uint64 `json:"term"`
	// Applied is the last index that the node has applied, or 0 if the node does not respond.
	Applied uint64 `json:"applied"`
	// Behind is the number of committed entries that the node has not applied. If the node does not
	// respond, it is the number that the node has not confirmed to the leader. It is nil if unknown.
	Behind *uint64 `json:"behind,omitempty"`
	// Problem is set if the replica is unavailable or far behind.
	Problem string `json:"problem,omitempty"`
}

// Election is a change of a shard's leader.
type Election struct {
	At     MicroTime `json:"at"`
	Term   uint64    `json:"term"`
	Leader string    `json:"leader"`
	// Previous is the previous leader, if it is known.
	Previous string `json:"previous,omitempty"`
	// Reason is a CamelCase word that programs can check. Message is a sentence for users.
	Reason  string `json:"reason"`
	Message string `json:"message"`
}
