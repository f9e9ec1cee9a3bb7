package v1alpha1

import (
	"maps"
	"slices"

	"github.com/wiber/wiber/topics/nodestatus"
)

// Node is a node of a cluster. The object's name is the node's id, and its namespace is the name of
// the cluster. Only the controller creates Node objects; users cannot declare them in a manifest.
type Node struct {
	TypeMeta   `json:",inline"`
	ObjectMeta `json:"metadata"`
	Spec       NodeObjectSpec `json:"spec"`
	Status     NodeStatus     `json:"status,omitzero"`
}

// NodeObjectSpec holds all settings of the node's process, so that changing any of them increments
// the generation.
type NodeObjectSpec struct {
	// NodeSpec is the node's entry in the spec of its cluster.
	NodeSpec `json:",inline"`
	// SettingsHash is a hash of the cluster-wide settings that are passed to a node when it starts.
	SettingsHash string `json:"settingsHash,omitempty"`
}

// NodeStatus is the observed state of a node.
type NodeStatus struct {
	// ObservedGeneration is the generation of the spec that the running process was started with.
	// If no process is running, it is the object's current generation.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Phase is the node's state in one word. Reason tells users why the node is in that phase.
	Phase  NodePhase `json:"phase,omitempty"`
	Reason string    `json:"reason,omitempty"`
	// Elsewhere is set if the node's host is not an address of the controller's machine. The
	// controller then only observes the node.
	Elsewhere bool `json:"elsewhere,omitempty"`
	// PID is the id of the node's process on the node's machine. It is 0 if no process is known.
	PID int `json:"pid"`
	// Incarnation identifies the node's latest start. It is the start number that is stored in the
	// node's folder.
	Incarnation uint64 `json:"incarnation"`
	// Restarts is the number of restarts after unexpected exits, and RestartedAt is the time of the
	// last such restart. If the node is on another machine, Restarts counts each time that this
	// controller saw a new process without knowing that the previous one was asked to exit.
	Restarts    int        `json:"restarts"`
	RestartedAt *MicroTime `json:"restartedAt,omitempty"`
	// Role is RoleLeader if the node leads any shard.
	Role Role `json:"role,omitempty"`
	// Term and Commit are the raft term and commit index of the catalogue group.
	Term   uint64 `json:"term"`
	Commit uint64 `json:"commit"`
	// Applied is the index up to which the node has applied the log of the catalogue group.
	Applied uint64 `json:"applied"`
	// Lag is the number of committed entries that the node has not applied yet. It is counted for
	// each group, and this is the highest of these counts.
	Lag uint64 `json:"lag"`
	// LeaderOf are the groups that the node leads: "catalogue", "0", "1", …
	LeaderOf []string `json:"leaderOf,omitempty"`
	// StartedAt is the start time of the running process.
	StartedAt *MicroTime `json:"startedAt,omitempty"`
	// Version is the program version that the node reports.
	Version string `json:"version,omitempty"`
	// Program identifies the program file of the running process, and so tells builds with the same
	// Version apart. It is empty unless a controller of this machine has started the process.
	Program string `json:"program,omitempty"`
	// Revision is the number of the revision that the running process has, or 0 if it is unknown.
	// Outdated is set if the process must be restarted to get the current revision or addresses.
	Revision int64 `json:"revision,omitempty"`
	Outdated bool  `json:"outdated,omitempty"`
	// Ports are the ports of the running process. They are set only while they differ from the spec.
	Ports Ports `json:"ports,omitzero"`
	// DataDir is the node's folder.
	DataDir string `json:"dataDir,omitempty"`
	// Replacement is set while the node gets a new copy of the data, because it has lost its own.
	Replacement *nodestatus.Replacement `json:"replacement,omitempty"`
	// Membership is set while the node is being added to its cluster, or removed from it.
	Membership *Membership `json:"membership,omitempty"`
	// LastTermination describes the exit of the previous process.
	LastTermination *Termination `json:"lastTermination,omitempty"`
	// NextStart is the time of the next restart during a back-off.
	NextStart  *MicroTime  `json:"nextStart,omitempty"`
	Conditions []Condition `json:"conditions,omitempty"`
}

// Termination describes the exit of a process.
type Termination struct {
	// ExitCode is the process's exit status.
	ExitCode int `json:"exitCode"`
	// Signal is the name of the signal that ended the process, for example "SIGKILL", or
	// empty.
	Signal string `json:"signal,omitempty"`
	// Reason says why the process exited.
	Reason string `json:"reason,omitempty"`
	// At is the time of the exit.
	At MicroTime `json:"at"`
}

// NodePhase is the state of a node in one word.
type NodePhase string

// The phases of a node.
const (
	NodePending          NodePhase = "Pending"          // not started yet
	NodeStarting         NodePhase = "Starting"         // the process is running but not ready
	NodeRunning          NodePhase = "Running"          // ready
	NodeDraining         NodePhase = "Draining"         // asked to exit
	NodeStopped          NodePhase = "Stopped"          // exited, and should not run
	NodeRestarting       NodePhase = "Restarting"       // has exited, and will be restarted at NextStart
	NodeCrashLoopBackOff NodePhase = "CrashLoopBackOff" // like Restarting, but after several unexpected exits in a row
	NodeUnknown          NodePhase = "Unknown"          // does not respond, but may be running
)

// NodePhases lists all phases in lifecycle order.
var NodePhases = []NodePhase{NodePending, NodeStarting, NodeRunning, NodeDraining, NodeStopped, NodeRestarting, NodeCrashLoopBackOff, NodeUnknown}

// GroupCatalogue is the name of the catalogue group in NodeStatus.LeaderOf. The other names there
// are the numbers of shards.
const GroupCatalogue = "catalogue"

// NodeHeld is the NodeStatus.Reason of a node that is Stopped because a user has asked to keep it
// down, for example with "wiberctl kill --hold".
const NodeHeld = "Held"

// Role is a node's role in its groups.
type Role string

// The roles.
const (
	RoleLeader   Role = "leader"
	RoleFollower Role = "follower"
)

// The conditions of a node.
const (
	// NodeReady: the node serves requests.
	NodeReady = "Ready"
	// NodeProcessRunning: the node's process is running.
	NodeProcessRunning = "ProcessRunning"
	// NodeJoined: the other nodes see the node.
	NodeJoined = "Joined"
	// NodeCaughtUp: the node has applied all entries that it knows to be committed.
	NodeCaughtUp = "CaughtUp"
)

// Clone returns a deep copy.
func (n *Node) Clone() *Node {
	d := *n
	d.ObjectMeta = n.ObjectMeta.clone()
	d.Spec.Labels = maps.Clone(n.Spec.Labels)
	d.Status.LeaderOf = slices.Clone(n.Status.LeaderOf)
	d.Status.RestartedAt = clonePointer(n.Status.RestartedAt)
	d.Status.StartedAt = clonePointer(n.Status.StartedAt)
	d.Status.Replacement = clonePointer(n.Status.Replacement)
	d.Status.Membership = clonePointer(n.Status.Membership)
	d.Status.LastTermination = clonePointer(n.Status.LastTermination)
	d.Status.NextStart = clonePointer(n.Status.NextStart)
	d.Status.Conditions = slices.Clone(n.Status.Conditions)
	return &d
}

// ExitRestart is the exit code of a node that has drained because a restart was requested over
// HTTP. The value is EX_TEMPFAIL from sysexits.h. The code must not be 0, because systemd would
// then not restart a service that is configured with Restart=on-failure.
const ExitRestart = 75
