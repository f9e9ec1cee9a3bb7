package supervise

import (
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Time is one moment on both clocks. Deadlines use Mono; what is stored or shown uses Wall.
type Time struct {
	Wall time.Time
	Mono time.Duration
}

// Input is something that has happened. Step keeps what an input points to, so the caller must not
// change it afterwards.
type Input interface{ record(*step) }

// Applied brings the Cluster object. It is the first input, and follows every change of the object
// or of the notes.
type Applied struct {
	Object *v1alpha1.Cluster
	// Nodes are the cluster's Node objects, whose statuses are saved. They may be left out if they
	// are unchanged.
	Nodes []v1alpha1.Node
	// Stored has what the store knows about the nodes that are new to the Cluster, by id.
	Stored map[string]Stored
	// Revisions is the stored history. Only the first Applied needs it.
	Revisions store.Revisions
	Notes     Notes
}

// Stored is what an earlier controller has left about a node.
type Stored struct {
	Record store.Run
	Hold   *store.Hold
	// Running is set if the process in Record still exists.
	Running bool
	// Linked is the key that the data root links to, if it is not the controller's.
	Linked *datadir.KeyFile
}

// Notes are findings of other parts of the controller that belong in the cluster's status.
type Notes struct {
	// OtherCluster is not empty if most other machines have another cluster of this name.
	OtherCluster string
	// Unsaved is not empty if the controller's state is only in memory.
	Unsaved string
	// Synced is the condition of that type, or nil if there are no other controllers.
	Synced *v1alpha1.Condition
}

// Begin allows looks and actions. Until then the Cluster only reports what was stored, because
// another machine may have a newer spec.
type Begin struct{}

// Tick says that the time of a WakeAt has come.
type Tick struct{}

// Requested brings a user's request. A Reply with the same ID ends it.
type Requested struct {
	ID      uint64
	Request Request
}

// Canceled says that the client of a request has disconnected. What the request has begun continues.
type Canceled struct{ ID uint64 }

// Exited says that a process on this machine has exited.
type Exited struct {
	Node    string
	Process proc.Identity
	Exit    proc.Exit
	// LastError is the last error in the node's log, if any.
	LastError string
	// FolderGone is set if the node's data folder does not exist. DiskError is not empty if the
	// folder cannot be written.
	FolderGone bool
	DiskError  string
}

// Located is the result of Locate.
type Located struct {
	Node, Host string
	// Address is the address of this machine that Host stands for, or "" if there is none.
	Address string
	// Unresolved is set if the lookup has failed.
	Unresolved bool
	// HasPrevious is set if Address is empty, but the machine still has Locate.Previous.
	HasPrevious bool
}

// Searched is the result of Search.
type Searched struct {
	Node string
	// Answer is what responds on the node's port. It is zero if no node does.
	Answer nodestatus.Identity
	// Refusal is not empty if that is not this node, and says why.
	Refusal string
	// Process is the node's process, or nil. StartedAt is its start time, if that is known.
	Process   *proc.Identity
	StartedAt time.Time
	// Linked is as in Stored.
	Linked *datadir.KeyFile
	// LogInUse is set if a process holds the lock on the node's log, as one does that a controller
	// has started.
	LogInUse bool
}

// Answer is a node's response to the requests for its readiness and status.
type Answer struct {
	// Miss is nil if the node has responded. The other fields are valid only then.
	Miss   *Miss
	Status nodestatus.Status
	// NotReady is empty if the node is ready. Otherwise it says why not.
	NotReady string
}

// Miss says why a node has not responded.
type Miss struct {
	// Text is the part of the error that is useful to users.
	Text string
	// Refused is set if the connection was refused.
	Refused bool
	// Lookup is the error of the name lookup, if that has failed.
	Lookup string
}

// Probed is the result of Probe.
type Probed struct {
	Node    string
	Process proc.Identity
	Answer
	// Exiting is set if the process has not responded because it was exiting.
	Exiting bool
	// Identity is what the process reports about itself, if it was asked and is the expected one.
	Identity *nodestatus.Identity
	// Impostor is set if another process responds on the node's port. Miss describes it.
	Impostor bool
	Health   Health
}

// Observed is the result of Observe.
type Observed struct {
	Node string
	Answer
	// Left is set if another node reports that the known process has said goodbye.
	Left bool
}

// Prepared is the result of Prepare.
type Prepared struct {
	Node string
	// Err says why the node cannot be started.
	Err error
	// Running is set if a process of the node has turned out to be listening on its ports.
	Running bool
	// Settings is the hash of the settings in the file that the node will read.
	Settings string
	// Linked is as in Stored. If it is not nil, KeyIDs has the keys of the nodes that respond.
	Linked *datadir.KeyFile
	KeyIDs []string
}

// Started is the result of Start.
type Started struct {
	Node    string
	Process proc.Identity
	Err     error
}

// Drained is the result of Drain.
type Drained struct {
	Node    string
	Process proc.Identity
	Err     error
}

// AskedToExit is the result of AskToExit.
type AskedToExit struct {
	Node string
	Err  error
}

// LayoutPut is the result of PutLayout.
type LayoutPut struct {
	// Revision is the one that was submitted.
	Revision uint64
	// Layout is nil unless the cluster has accepted the change. Refusal is not empty if it was refused.
	Layout  *nodestatus.Layout
	Refusal string
}

// FaultSent is the result of SendFault.
type FaultSent struct{ faults.Answer }

// StoppedSet is the result of SetStopped. If the spec has changed, Applied comes first.
type StoppedSet struct {
	// Outdated is set if nothing was changed because the spec has another generation.
	Outdated bool
	Err      error
}

// Deleted is the result of Delete.
type Deleted struct{ Err error }
