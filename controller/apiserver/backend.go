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
// All methods may be called concurrently. An error meant for the client is or wraps a
// *v1alpha1.Status; any other error is internal. The cluster name may be empty if there is only one
// cluster. An action returns when it is complete. If ctx ends first, the method returns and the
// action continues in the background.
type Backend interface {
	// NodeStates returns the nodes of one cluster, or of all, sorted by id.
	NodeStates(cluster string) ([]NodeState, error)
	// StartAll starts all nodes, and returns when their processes run. If there is no cluster, it
	// creates the default one.
	StartAll(ctx context.Context, cluster string) error
	// StopAll stops all nodes, and returns when their processes have exited.
	StopAll(ctx context.Context, cluster string) error
	// Shutdown stops all nodes and makes the controller exit soon afterwards. The next controller
	// starts the nodes again. With purge, Shutdown also removes their data folders.
	Shutdown(ctx context.Context, purge bool) (Shutdown, error)

	// Kill sends a signal. If the signal ends a process, Kill returns when it has exited; the
	// controller then restarts it.
	Kill(ctx context.Context, cluster, id string, sig syscall.Signal) error
	// Hold sends a terminating signal like Kill, and keeps the node down for d. If d is 0, the node
	// stays down until Start or Restart. The node may already be down.
	Hold(ctx context.Context, cluster, id string, sig syscall.Signal, d time.Duration) error
	// Restart drains and stops the node, starts it again, and then waits as Start does. Restart and
	// Stop fail if the cluster would lose its quorum, unless forced.
	Restart(ctx context.Context, cluster, id string, force bool) error
	// Stop returns when the process has exited. The node stays stopped until Start.
	Stop(ctx context.Context, cluster, id string, force bool) error
	// Start returns when the node is ready. If the process exits first, it returns a Conflict with
	// the reason. It stops waiting and returns nil after a minute, or if the node cannot become
	// ready because too few nodes are running or its disk is full.
	Start(ctx context.Context, cluster, id string) error

	// Clusters returns all clusters, or only the named one.
	Clusters(name string) (v1alpha1.ClusterList, error)
	Cluster(name string) (*v1alpha1.Cluster, error)
	// PutCluster creates a cluster or replaces its spec. The object is complete and valid.
	PutCluster(c *v1alpha1.Cluster, dryRun bool) (Put, error)
	// DeleteCluster stops the nodes, deletes the cluster and, with purge, its data. The warnings say
	// which folders were not deleted, and why.
	DeleteCluster(ctx context.Context, name string, purge, dryRun bool) (warnings []string, err error)
	// Exchange merges another controller's copy of a cluster, and returns this controller's previous
	// copy.
	Exchange(name string, theirs v1alpha1.Shared) (Exchange, error)

	// Unsaved returns a warning if there are changes that cannot be saved because the disk is full.
	// Such changes are lost when the controller exits. If there are none, it returns "".
	Unsaved() string

	// Messages returns the client for the messages of a cluster. The caller must call release when
	// it no longer needs the client.
	Messages(cluster string) (c *client.Client, release func(), err error)
	// NodeAddr returns the address of a node's HTTP server.
	NodeAddr(cluster, id string) (string, error)

	Nodes(cluster string) (v1alpha1.NodeList, error)
	Node(cluster, name string) (*v1alpha1.Node, error)

	// Throughput returns the messages per second of a cluster since a time.
	Throughput(cluster string, since time.Time) (Throughput, error)

	// NodeLog returns the log file of the node's current or last process. It may not exist yet.
	// For a node on another machine, the error is ErrElsewhere.
	NodeLog(cluster, id string) (path string, err error)
	// NodeRuns reports whether a node has a process. It waits for a start that is in progress.
	NodeRuns(ctx context.Context, cluster, id string) (bool, error)

	// Watch watches objects of one kind: clusters, nodes, topics or events.
	Watch(ctx context.Context, o WatchOptions) (Watch, error)

	// Events returns the events of one cluster, or of all, sorted by the time when they last
	// happened. If object has a kind, only its events are returned.
	Events(cluster string, object v1alpha1.ObjectReference) (v1alpha1.EventList, error)
	Event(cluster, name string) (*v1alpha1.Event, error)

	// Metrics returns the counters since the controller started.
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
	// Identity is the controller's process, which exits now.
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
	// Warnings are for the user.
	Warnings []string
}
