package v1alpha1

// Event describes something that happened to an object, for users who look for the cause of a
// problem. Events are created by the controller and cannot be applied. The namespace is the
// cluster's name, also for events about the Cluster itself.
//
// If the same (object, reason, message) occurs again within 10 minutes, the Count of the
// existing event is incremented.
type Event struct {
	TypeMeta   `json:",inline"`
	ObjectMeta `json:"metadata"`
	// InvolvedObject is the object that the event is about.
	InvolvedObject ObjectReference `json:"involvedObject"`
	// EventType is EventWarning if the user may have to act. (The name Type is taken by a method.)
	EventType EventType `json:"type"`
	// Reason is a CamelCase word for programs, Message a sentence for users.
	Reason  string `json:"reason"`
	Message string `json:"message"`
	// Count is the number of occurrences from FirstTimestamp to LastTimestamp.
	Count          int         `json:"count"`
	FirstTimestamp MicroTime   `json:"firstTimestamp"`
	LastTimestamp  MicroTime   `json:"lastTimestamp"`
	Source         EventSource `json:"source"`
}

// ObjectReference identifies an object. A Cluster has no namespace.
type ObjectReference struct {
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
	UID       string `json:"uid,omitempty"`
}

// EventSource is the component that reported the event: SourceController, or for example
// "node/n2".
type EventSource struct {
	Component string `json:"component"`
}

// SourceController is the component of the controller's own events.
const SourceController = "controller"

// EventType is one of Normal and Warning.
type EventType string

// The types of events.
const (
	EventNormal  EventType = "Normal"
	EventWarning EventType = "Warning"
)

// The reasons of events.
const (
	// About any object.
	EventCreated    = "Created"
	EventConfigured = "Configured"
	EventDeleting   = "Deleting" // the nodes of a cluster are being stopped to delete it
	EventDeleted    = "Deleted"
	EventRefused    = "Refused"   // a request was rejected as unsafe
	EventRecovered  = "Recovered" // the object was restored after the controller lost its state
	EventNotSaved   = "NotSaved"  // the controller cannot write to its disk

	// About the controllers of a cluster on several machines.
	EventConflict  = "Conflict"  // two changes were made independently, and one was overridden
	EventNotSynced = "NotSynced" // another controller may have other settings
	EventSynced    = "Synced"    // the other controller has the same settings again

	// About a node's process.
	EventStarting    = "Starting"
	EventStarted     = "Started"
	EventStartFailed = "StartFailed"
	EventAdopted     = "Adopted"
	EventReady       = "Ready"
	EventNotReady    = "NotReady" // no longer ready
	EventDraining    = "Draining" // the process was asked to exit
	EventKilling     = "Killing"  // the controller sends a signal to the process
	EventExited      = "Exited"
	EventUnreachable = "Unreachable" // a node on another machine does not respond, but may be running
	EventBackOff     = "BackOff"     // the next start is delayed
	EventHeld        = "Held"
	EventHalted      = "Halted" // not restarted until the user acts

	// What nodes report about each other.
	EventLeaderChanged = "LeaderChanged"
	EventSuspect       = "Suspect"
	EventDead          = "Dead"
	EventLeft          = "Left"
	EventAlive         = "Alive" // alive again after Suspect, Dead or Left

	// EventReplicasDiffer: replicas of a group have different data. This value and several of those
	// below are also used as the Reason of a cluster's Ready condition when it is false.
	EventReplicasDiffer = "ReplicasDiffer"
	// EventReplicaStalled: a replica does not follow its leader.
	EventReplicaStalled = "ReplicaStalled"
	// EventReplacing: a node has lost its data, and gets a new copy from the others.
	EventReplacing = "Replacing"
	// EventReplaced: the new copy is complete.
	EventReplaced = "Replaced"
	// EventDataDamaged: a node has a damaged file.
	EventDataDamaged = "DataDamaged"
	// EventDataRepaired: a node has replaced a damaged file.
	EventDataRepaired = "DataRepaired"
	// EventDiskFull: a node stores no new messages until its disk has space.
	EventDiskFull = "DiskFull"
	// EventDiskFilling: a node's disk will be full soon.
	EventDiskFilling = "DiskFilling"
	// EventKeysDiffer: nodes are running with a different key than the controller.
	EventKeysDiffer = "KeysDiffer"
	// EventKeyRestored: the key file was missing and has been restored.
	EventKeyRestored = "KeyRestored"
)

// Annotations of an EventLeaderChanged: the group ("catalogue", "0", …), its term, the new
// leader, and the previous one if known.
const (
	AnnotationGroup      = Group + "/group"
	AnnotationTerm       = Group + "/term"
	AnnotationLeader     = Group + "/leader"
	AnnotationLastLeader = Group + "/last-leader"
)

// Clone returns a deep copy.
func (e *Event) Clone() *Event {
	d := *e
	d.ObjectMeta = e.ObjectMeta.clone()
	return &d
}
