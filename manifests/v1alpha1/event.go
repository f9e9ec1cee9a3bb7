package v1alpha1

// Event describes something that happened to an object, for users who look for the cause of a
// problem. Only the controller creates events; users cannot declare them in a manifest. An event's
// namespace is the name of its cluster, even if the event is about the Cluster object itself.
//
// If an event with the same object, reason and message occurs again within 10 minutes, no new event
// is created. The Count of the existing one is incremented instead.
type Event struct {
	TypeMeta   `json:",inline"`
	ObjectMeta `json:"metadata"`
	// InvolvedObject is the object that the event is about.
	InvolvedObject ObjectReference `json:"involvedObject"`
	// EventType is EventWarning if the user may have to act.
	//
	// The field cannot be called Type, because Event has a method with that name.
	EventType EventType `json:"type"`
	// Reason is a CamelCase word that programs can check. Message is a sentence for users.
	Reason  string `json:"reason"`
	Message string `json:"message"`
	// Count is the number of occurrences from FirstTimestamp to LastTimestamp.
	Count          int         `json:"count"`
	FirstTimestamp MicroTime   `json:"firstTimestamp"`
	LastTimestamp  MicroTime   `json:"lastTimestamp"`
	Source         EventSource `json:"source"`
}

// ObjectReference identifies an object. Namespace is empty if the object is a Cluster.
type ObjectReference struct {
	// Kind is the object's kind, such as Node.
	Kind string `json:"kind"`
	// Namespace is the name of the object's cluster.
	Namespace string `json:"namespace,omitempty"`
	// Name is the object's name.
	Name string `json:"name"`
	// UID distinguishes the object from others that had the same name.
	UID string `json:"uid,omitempty"`
}

// EventSource is the component that reported the event: SourceController, or for example
// "node/n2".
type EventSource struct {
	// Component is SourceController, or a node, as in "node/n2".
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
	EventDeleting   = "Deleting" // a cluster is being deleted, and its nodes are being stopped
	EventDeleted    = "Deleted"
	EventRefused    = "Refused"   // a request was rejected as unsafe
	EventRecovered  = "Recovered" // the object was restored after the controller lost its state
	EventNotSaved   = "NotSaved"  // the controller cannot write to its disk

	// About the controllers of a cluster on several machines.
	EventConflict  = "Conflict"  // changes were made on two machines, and one of them was overridden
	EventNotSynced = "NotSynced" // another controller may have other settings
	EventSynced    = "Synced"    // the other controller has the same settings again

	// About a node's process.
	EventStarting    = "Starting"
	EventStarted     = "Started"
	EventStartFailed = "StartFailed"
	EventAdopted     = "Adopted"
	EventReady       = "Ready"
	EventNotReady    = "NotReady" // the node was ready, but no longer is
	EventDraining    = "Draining" // the process was asked to exit
	EventKilling     = "Killing"  // the controller sends a signal to the process
	EventExited      = "Exited"
	EventUnreachable = "Unreachable" // a node on another machine does not respond, but may be running
	EventBackOff     = "BackOff"     // the next start is delayed
	EventHeld        = "Held"
	EventHalted      = "Halted" // the node will not be restarted until the user acts

	// What nodes report about each other.
	EventLeaderChanged = "LeaderChanged"
	EventSuspect       = "Suspect"
	EventDead          = "Dead"
	EventLeft          = "Left"
	EventAlive         = "Alive" // a node that was Suspect, Dead or Left is alive again

	// EventReplicasDiffer: replicas of a group have different data. This reason and several of the
	// following ones are also used to explain why a cluster's Ready condition is false.
	EventReplicasDiffer = "ReplicasDiffer"
	// EventReplicaStalled: a replica has stopped making progress in copying its leader's log.
	EventReplicaStalled = "ReplicaStalled"
	// EventHung: a node has stopped answering or making progress.
	EventHung = "Hung"
	// EventReplacing: a node has lost its data, and gets a new copy from the others.
	EventReplacing = "Replacing"
	// EventReplaced: a node that had lost its data has received a complete new copy.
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

// The annotations of an EventLeaderChanged. They hold the name of the raft group ("catalogue", "0",
// …), the group's term, the new leader and, if it is known, the previous leader.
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
