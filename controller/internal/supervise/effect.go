package supervise

import (
	"log/slog"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Effect is something that the caller of Step must do. The caller must not change what an effect
// points to.
type Effect interface{ effect() }

// The effects from here to WakeAt are completed before the next effect begins.

// SaveRecord stores the record of a node.
type SaveRecord struct{ Record store.Run }

// SaveHold stores the hold of a node, or removes it if Hold is nil.
type SaveHold struct {
	Node string
	Hold *store.Hold
}

// SaveRevisions stores the history of the cluster.
type SaveRevisions struct{ Revisions store.Revisions }

// SaveNode creates the object of a node that the cluster has, although the spec does not list it.
type SaveNode struct{ Object v1alpha1.Node }

// SaveNodeStatus stores the status of a Node object.
type SaveNodeStatus struct{ Object v1alpha1.Node }

// SaveStatus stores the status of the Cluster object.
type SaveStatus struct{ Object v1alpha1.Cluster }

// Forget removes a node's record, hold and object from the store.
type Forget struct{ Node string }

// Signal sends a signal to a process, unless that has exited.
type Signal struct {
	Node    string
	Process proc.Identity
	Signal  syscall.Signal
	// Request is the id of the request that fails if the signal cannot be sent, or 0.
	Request uint64
}

// AppendLog appends a line to the log of a node that has no process, unless the log ends with it.
type AppendLog struct{ Node, File, Line string }

// Record records an event.
type Record struct{ Event v1alpha1.Event }

// Log writes a message to the controller's log.
type Log struct {
	Level   slog.Level
	Message string
	Attrs   []any
}

// Reply ends a request. Err is nil if it has succeeded.
type Reply struct {
	ID  uint64
	Err error
}

// WakeAt asks for a Tick at a time on the monotonic clock. It replaces the previous WakeAt.
type WakeAt struct{ At time.Duration }

// The remaining effects are tasks. Each has exactly one result.

// Locate finds out whether a node's host is this machine. Its result is Located.
type Locate struct {
	Node, Host string
	// Previous is the address of this machine that Host has stood for so far, or "".
	Previous string
	// Folder, if it is not empty, must exist for the node to belong on this machine. It is set for a
	// node that the spec does not list and that has never run here: a user may run it elsewhere.
	Folder string
}

// Search looks for a process of the node that has no record, by asking on its HTTP port. Such a
// process exists if a user has started it, if a controller exited before it saved the record, or if
// the records were lost. Its result is Searched.
type Search struct {
	Cluster *v1alpha1.Cluster
	Spec    v1alpha1.NodeSpec
}

// Probe asks a process on this machine for its readiness and status. Its result is Probed.
type Probe struct {
	// Spec has the host and ports on which the process listens.
	Spec    v1alpha1.NodeSpec
	Process proc.Identity
	DataDir string
	// Confirmed is set if the process has shown its identity, with this Incarnation.
	Confirmed   bool
	Incarnation uint64
	// Starting is set if its last status had no raft groups, and WasReady if it was ready then.
	Starting, WasReady bool
	// Missed is set if the last probe has failed. Only then is /healthz worth a request.
	Missed bool
}

// Observe asks a node on another machine for its readiness and status. Its result is Observed.
type Observe struct {
	Spec v1alpha1.NodeSpec
	// Start and StartNumber identify the known process. If that does not respond, the Witnesses are
	// asked whether it has said goodbye: a drain is usually over between two looks.
	Start       string
	StartNumber uint64
	Witnesses   []v1alpha1.NodeSpec
}

// Prepare writes the files and creates the folders that a node needs, and checks that it may start.
// Its result is Prepared.
type Prepare struct {
	Cluster *v1alpha1.Cluster
	Spec    v1alpha1.NodeSpec
}

// Start starts the process that Record describes. Its result is Started, and later Exited.
type Start struct {
	Record   store.Run
	DataRoot string
	Key      datadir.KeyFile
	// Join has the peer addresses for --join, if the node is being added.
	Join []string
}

// Drain tells a process on this machine what SIGTERM cannot carry: why it is stopped, and whether
// it must exit without asking the other nodes. Its result is Drained.
type Drain struct {
	Spec    v1alpha1.NodeSpec
	Process proc.Identity
	Reason  string
	Force   bool
}

// AskToExit asks the process of a node on another machine to exit. Whatever runs the node there
// starts it again, unless the spec stops it. Its result is AskedToExit.
type AskToExit struct {
	Spec          v1alpha1.NodeSpec
	Start, Reason string
	Force         bool
}

// PutLayout submits a layout to the node Spec. Its result is LayoutPut.
type PutLayout struct {
	Spec   v1alpha1.NodeSpec
	Change nodestatus.LayoutChange
}

// SendFault sends a request about a fault to the node Spec. It does not count as the node's task, so
// no look delays it. Its result is FaultSent.
type SendFault struct {
	Spec v1alpha1.NodeSpec
	faults.Request
}

// SetStopped marks nodes as stopped or running in the stored spec. Its result is StoppedSet.
type SetStopped struct {
	Nodes   []string
	Stopped bool
	// Generation is the generation that the spec must have, or 0 for any.
	Generation int64
}

// Delete completes the deletion of a cluster that has no process on this machine, including the
// purge of its data if that was requested. Its result is Deleted.
type Delete struct {
	Cluster *v1alpha1.Cluster
	// Elsewhere is set if the cluster has nodes on other machines.
	Elsewhere bool
}

func (SaveRecord) effect()     {}
func (SaveRevisions) effect()  {}
func (SaveHold) effect()       {}
func (SaveNode) effect()       {}
func (SaveNodeStatus) effect() {}
func (SaveStatus) effect()     {}
func (Forget) effect()         {}
func (Signal) effect()         {}
func (AppendLog) effect()      {}
func (Record) effect()         {}
func (Log) effect()            {}
func (Reply) effect()          {}
func (WakeAt) effect()         {}
func (Locate) effect()         {}
func (Search) effect()         {}
func (Probe) effect()          {}
func (Observe) effect()        {}
func (Prepare) effect()        {}
func (Start) effect()          {}
func (Drain) effect()          {}
func (AskToExit) effect()      {}
func (PutLayout) effect()      {}
func (SendFault) effect()      {}
func (SetStopped) effect()     {}
func (Delete) effect()         {}
