package apiserver

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
)

// ErrElsewhere means that a node's files are on another machine.
var ErrElsewhere = errors.New("the node is on another machine")

// Backend executes the requests. Package controller implements it.
//
// All methods may be called concurrently. An error meant for the client is a *v1alpha1.Status or
// wraps one; any other error is internal. The cluster name may be empty if there is only one
// cluster. A method that performs an action, such as Start or Stop, returns when the action is
// complete. If ctx ends first, the method returns early and the action continues in the background.
type Backend interface {
	// NodeStates returns the nodes of one cluster, or of all, sorted by id.
	NodeStates(cluster string) ([]NodeState, error)
	// StartAll starts all nodes, and returns when their processes run. If there is no cluster, it
	// creates the default one.
	StartAll(ctx context.Context, cluster string) error
	// StopAll stops all nodes, and returns when their processes have exited.
	StopAll(ctx context.Context, cluster string) error
	// Shutdown stops all nodes and makes the controller exit soon afterwards. The next controller
	// starts the nodes again. If purge is set, Shutdown also removes the data folders of the nodes.
	Shutdown(ctx context.Context, purge bool) (Shutdown, error)

	// Kill sends a signal to a node's process. If it is a terminating signal, Kill returns when the
	// process has exited, and the controller then restarts the node.
	Kill(ctx context.Context, cluster, id string, sig syscall.Signal) error
	// Hold sends a terminating signal like Kill, and then keeps the node down for the duration d.
	// If d is 0, the node stays down until Start or Restart. Hold also works for a node that is
	// already down.
	Hold(ctx context.Context, cluster, id string, sig syscall.Signal, d time.Duration) error
	// Restart drains and stops the node, starts it again, and then waits as Start does. Unless
	// force is set, Restart and Stop fail if the cluster would lose its quorum.
	Restart(ctx context.Context, cluster, id string, force bool) error
	// Stop stops the node, and returns when its process has exited. The node stays stopped until
	// Start.
	Stop(ctx context.Context, cluster, id string, force bool) error
	// Start starts the node, and returns when it is ready. If the process exits first, Start
	// returns a Conflict error with the reason for the exit. Start also returns nil, although the
	// node is not ready, in three cases: a minute has passed, too few nodes are running for the
	// node to become ready, or the node's disk is full.
	Start(ctx context.Context, cluster, id string) error

	// Clusters returns all clusters, or only the named one.
	Clusters(name string) (v1alpha1.ClusterList, error)
	Cluster(name string) (*v1alpha1.Cluster, error)
	// PutCluster creates a cluster or replaces its spec. The caller has already filled in the
	// defaults of c and validated it.
	PutCluster(c *v1alpha1.Cluster, dryRun bool) (Put, error)
	// DeleteCluster stops the nodes and deletes the cluster. If purge is set, it also deletes the
	// cluster's data. The warnings say which folders were not deleted, and why.
	DeleteCluster(ctx context.Context, name string, purge, dryRun bool) (warnings []string, err error)
	// Exchange merges another controller's copy of a cluster into this controller's copy. It
	// returns this controller's copy as it was before the merge.
	Exchange(name string, theirs v1alpha1.Shared) (Exchange, error)

	// Unsaved returns a warning if the controller has changes that it cannot save, for example
	// because the disk is full. Such changes are lost when the controller exits. If everything is
	// saved, Unsaved returns "".
	Unsaved() string

	// Messages returns a client with which to publish and read the messages of a cluster. The
	// caller must call release when it no longer needs the client.
	Messages(cluster string) (c *client.Client, release func(), err error)
	// NodeAddr returns the address of a node's HTTP server.
	NodeAddr(cluster, id string) (string, error)

	Nodes(cluster string) (v1alpha1.NodeList, error)
	Node(cluster, name string) (*v1alpha1.Node, error)

	// Throughput returns how many messages a cluster stored in each second since the given time.
	Throughput(cluster string, since time.Time) (Throughput, error)

	// NodeLog returns the path of the log file of the node's current or last process. The file may
	// not exist yet. For a node on another machine, the error is ErrElsewhere.
	NodeLog(cluster, id string) (path string, err error)
	// NodeRuns reports whether a node has a process. If the node is just being started, NodeRuns
	// first waits for the start to succeed or fail.
	NodeRuns(ctx context.Context, cluster, id string) (bool, error)

	// Watch watches objects of one kind: clusters, nodes, topics or events.
	Watch(ctx context.Context, o WatchOptions) (Watch, error)

	// Events returns the events of one cluster, or of all, sorted by the time when they last
	// happened. If object.Kind is set, only the events about that object are returned.
	Events(cluster string, object v1alpha1.ObjectReference) (v1alpha1.EventList, error)
	Event(cluster, name string) (*v1alpha1.Event, error)

	// Metrics returns the controller's counters, which start at zero when the controller starts.
	Metrics() Metrics

	Topics(ctx context.Context, cluster string) (v1alpha1.TopicList, error)
	Topic(ctx context.Context, cluster, name string) (*v1alpha1.Topic, error)
	// PutTopic creates or changes a topic in the catalogue of its cluster.
	PutTopic(ctx context.Context, cluster string, t *v1alpha1.Topic, dryRun bool) (Put, error)
	// CreateTopic is PutTopic, but fails if the topic exists.
	CreateTopic(ctx context.Context, cluster string, t *v1alpha1.Topic, dryRun bool) (Put, error)
	DeleteTopic(ctx context.Context, cluster, name string, allowDataLoss, dryRun bool) error

	Groups(ctx context.Context, cluster string) (v1alpha1.GroupList, error)
	Group(ctx context.Context, cluster, name string) (*v1alpha1.ConsumerGroup, error)
	// ResetGroup moves a consumer group's offsets to the position given by the argument to. topic
	// has the form TOPIC or TOPIC/PARTITION; if it is empty, all of the group's topics are reset.
	ResetGroup(ctx context.Context, cluster, name, topic, to string, dryRun bool) (*v1alpha1.GroupReset, error)
	DeleteGroup(ctx context.Context, cluster, name string, dryRun bool) error
}

// NodeState is a node in the response of /cluster/nodes.
type NodeState struct {
	ID      string `json:"id"`
	Cluster string `json:"cluster"`
	// Running reports whether the node has a process. If it has none, PID is 0.
	Running bool               `json:"running"`
	PID     int                `json:"pid"`
	Phase   v1alpha1.NodePhase `json:"phase"`
	// Reason explains the phase where necessary.
	Reason   string        `json:"reason,omitempty"`
	Role     v1alpha1.Role `json:"role"`
	Restarts int           `json:"restarts"`
	// File is set in the response of /cluster/start if that request has created the node's cluster
	// from a file.
	File string `json:"file,omitempty"`
}

// Throughput is the response of /cluster/throughput.
type Throughput struct {
	// From is the first second, in Unix time.
	From int64 `json:"from"`
	// Messages has the number of messages that were stored in each second. An element is nil if no
	// node answered for that second.
	Messages []*float64 `json:"messages"`
}

// Shutdown is the response of /cluster/shutdown.
type Shutdown struct {
	// Identity identifies the controller's process, which is about to exit.
	proc.Identity
	// Stopped are the nodes that were stopped, as "cluster/node".
	Stopped []string `json:"stopped"`
	// Elsewhere are the nodes that keep running on other machines.
	Elsewhere []v1alpha1.NodeSpec `json:"elsewhere,omitempty"`
	// Purged are the deleted folders.
	Purged []string `json:"purged,omitempty"`
	// Kept are the folders and files that could not be deleted, with the reasons.
	Kept []string `json:"kept,omitempty"`
}

// Put is the outcome of a PUT.
type Put struct {
	Object v1alpha1.Object
	// Result is "created", "configured" or "unchanged".
	Result string
	// Warnings are shown to the user. They are sent in the Warning headers of the response.
	Warnings []string
	// Routine has those of the Warnings that only say what the change does, such as adding a node.
	Routine []string
}
