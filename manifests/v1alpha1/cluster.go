package v1alpha1

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Cluster is a set of nodes that hold the same topics.
type Cluster struct {
	TypeMeta   `json:",inline"`
	ObjectMeta `json:"metadata"`
	Spec       ClusterSpec   `json:"spec"`
	Status     ClusterStatus `json:"status,omitzero"`
}

// ClusterSpec is the desired state of a cluster.
//
// In fields with the tag written:"positive", 0 means "not set". The decoder therefore rejects a
// manifest that sets such a field to 0.
type ClusterSpec struct {
	// Nodes are the nodes, at most MaxNodes. They can be added and removed while the cluster runs.
	// Their order determines their raft ids when the cluster is formed.
	Nodes []NodeSpec `json:"nodes,omitempty"`
	// Replicas is a short form of Nodes: n1..nN on 127.0.0.1 with client ports from 9101, or
	// from the next free port if there are other clusters. With NodeTemplate, it stands for the
	// template's first nodes.
	//
	// Cluster.Default expands it into Nodes and clears it, so it is always 0 in stored objects.
	Replicas int `json:"replicas,omitempty" written:"positive"`
	// NodeTemplate derives nodes from their ordinal, for Replicas and for nodes that are added
	// later. A node that only the template describes joins the cluster, but never forms one.
	NodeTemplate NodeTemplate `json:"nodeTemplate,omitzero"`
	// Shards is the number of data shards, not counting the catalogue. Immutable.
	Shards int `json:"shards"`
	// ReplicationFactor is the number of nodes with a copy of each shard. Default: the
	// number of nodes. Other values are not supported yet.
	ReplicationFactor int `json:"replicationFactor,omitempty" written:"positive"`
	// DataRoot is the folder that contains a folder for each node. Immutable.
	DataRoot string `json:"dataRoot"`
	// RestartPolicy determines after which exits a node is restarted.
	RestartPolicy RestartPolicy `json:"restartPolicy"`
	// Backoff is the delay before a restart.
	Backoff Backoff `json:"backoff"`
	// TerminationGracePeriod is how long a node has to exit before it is killed. This includes the
	// node's wait for the permission to leave, which it gets when the cluster can work without it.
	TerminationGracePeriod Duration `json:"terminationGracePeriod"`
	// LivenessTimeout is how long a node may make no progress before it is killed and restarted. 0
	// turns this off. Default: 30s.
	//
	// It is nil unless the user has set it, because earlier versions reject the field; use Liveness
	// to read it.
	LivenessTimeout *Duration `json:"livenessTimeout,omitempty"`
	// AutoCreateTopics determines whether publishing to a topic that does not exist creates it.
	AutoCreateTopics bool `json:"autoCreateTopics"`
	// AutoCreatePartitions is the number of partitions of a topic that is created automatically, or by
	// a Kafka client that asks for the default. Default: 1.
	AutoCreatePartitions int `json:"autoCreatePartitions,omitempty" written:"positive"`
	// InitialRebalanceDelay is how long an empty consumer group waits for more members before it
	// assigns partitions. Default: no delay.
	InitialRebalanceDelay Duration `json:"initialRebalanceDelay,omitempty"`
	// ElectionTimeout is how long a group waits for its leader before it elects another one.
	// With a shorter timeout failover is faster, but a slow disk may cause an election.
	ElectionTimeout Duration `json:"electionTimeout"`
	// DedupIDs is the number of message ids that a shard remembers, at about 40 bytes each. A shard
	// also remembers DedupIDs/10 producers, at up to 600 bytes each.
	DedupIDs int `json:"dedupIds"`
	// Retention has the default retention limits. Each limit applies to the topics that do not set
	// that limit themselves. Default: no limits.
	Retention Retention `json:"retention,omitzero"`
	// ScrubInterval is the period over which each node reads all of its data once, to find damage
	// on the disk. 0 turns scrubbing off.
	ScrubInterval Duration `json:"scrubInterval"`
	// Memory is the most memory that each node should use. About half of it is shared out among
	// connections, requests, queues and caches, and the node enforces a limit for each of these.
	// The rest is for topics and message ids.
	Memory Size `json:"memory,omitzero"`
	// SegmentSize is the size of the files of a node's log, a multiple of 4KiB. Disk space is
	// freed one file at a time. A change applies to new files.
	SegmentSize Size `json:"segmentSize,omitzero"`
	// Access has the permissions of clients other than admin. A change takes effect without a restart.
	Access []AccessRule `json:"access,omitempty"`
	// AllowFaults lets admin inject faults into the nodes. Do not set it in production.
	AllowFaults bool `json:"allowFaults,omitempty"`

	// HotLog has no effect. Only DefaultHotLog is accepted, and Cluster.Default clears it.
	//
	// Deprecated: Use Retention to limit disk space.
	HotLog Size `json:"hotLog,omitzero" deprecated:"true"`
	// FaultInjection has no effect. Only false is accepted.
	//
	// Deprecated: Use AllowFaults.
	FaultInjection bool `json:"faultInjection,omitempty" deprecated:"true"`
}

// NodeSpec is the desired state of a node. Missing ports are derived from Port.
type NodeSpec struct {
	// ID is the node's name in its cluster.
	ID string `json:"id"`
	// Host is the address or name that the node listens on, and at which others reach it. The
	// controller of the machine with this address runs the node. The host and the ports may be
	// changed later.
	Host string `json:"host"`
	// Port is the client port, for the text protocol.
	Port int `json:"port" written:"positive"`
	// PeerPort is the port for other nodes. Default: Port+100.
	PeerPort int `json:"peerPort,omitempty" written:"positive"`
	// HTTPPort is the node's HTTP port. Default: Port+200.
	HTTPPort int `json:"httpPort,omitempty" written:"positive"`
	// KafkaPort is the port for Kafka clients. Default: Port+300.
	KafkaPort int `json:"kafkaPort,omitempty" written:"positive"`
	// KafkaAdvertise is the host:port at which Kafka clients reach the node. It is needed only if
	// they cannot use Host and KafkaPort, for example because the node is behind a forwarded port.
	KafkaAdvertise string `json:"kafkaAdvertise,omitempty"`
	// KafkaInternalPort is an optional second port for Kafka clients. Its clients are given each
	// node's Host and KafkaInternalPort, regardless of KafkaAdvertise.
	KafkaInternalPort int `json:"kafkaInternalPort,omitempty" written:"positive"`
	// Stopped keeps the node's process stopped.
	Stopped bool `json:"stopped"`
	// Labels are for the user's own notes, and for selecting nodes with "wiberctl get -l".
	Labels map[string]string `json:"labels,omitempty"`

	// Decommission has no effect. Only false is accepted.
	//
	// Deprecated: Remove the field.
	Decommission bool `json:"decommission,omitempty" deprecated:"true"`
}

// IsLoopback reports whether the node's host is a loopback address or localhost. It does not
// resolve host names, so it returns false for every other name.
func (n NodeSpec) IsLoopback() bool {
	addr, err := netip.ParseAddr(newSocket(n.Host, 0).host)
	return err == nil && addr.IsLoopback()
}

// IsSpread reports whether the nodes may be on several machines. That is the case if their hosts
// are not all the same and are not loopback addresses.
func (s *ClusterSpec) IsSpread() bool {
	return slices.ContainsFunc(s.Nodes, func(n NodeSpec) bool { return !n.IsLoopback() && n.Host != s.Nodes[0].Host })
}

// Liveness returns LivenessTimeout, or its default if it is not set.
func (s *ClusterSpec) Liveness() Duration {
	if s.LivenessTimeout == nil {
		return DefaultLivenessTimeout
	}
	return *s.LivenessTimeout
}

// SettingsHash returns a hash of the settings that a node reads when it starts. It leaves out the
// settings that only the controller uses. It also leaves out the data root, because a flag of the
// node may override it.
func (s *ClusterSpec) SettingsHash() string {
	d := (&Cluster{Spec: *s}).Clone().Spec
	d.DataRoot = ""
	d.NodeTemplate = NodeTemplate{}
	d.RestartPolicy = ""
	d.Backoff = Backoff{}
	d.TerminationGracePeriod = 0
	d.Access, d.LivenessTimeout = nil, nil // nodes reload these without a restart
	for i := range d.Nodes {
		d.Nodes[i].Stopped, d.Nodes[i].Labels = false, nil
	}
	b, _ := json.Marshal(d) // a spec can always be encoded
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}

// KafkaAddress returns the address that the node advertises to Kafka clients. The spec must be
// valid.
func (n NodeSpec) KafkaAddress() (host string, port int) {
	if host, port, ok := splitAddress(n.KafkaAdvertise); ok {
		return host, port
	}
	return n.Host, n.KafkaPort
}

// KafkaBootstrap returns the Kafka addresses of all nodes, separated by commas. It is the value for
// a client's bootstrap.servers.
func (s *ClusterSpec) KafkaBootstrap() string {
	var addrs []string
	for _, n := range s.Nodes {
		host, port := n.KafkaAddress()
		addrs = append(addrs, net.JoinHostPort(host, strconv.Itoa(port)))
	}
	return strings.Join(addrs, ",")
}

// splitAddress splits host:port. It checks the port, but not the host.
func splitAddress(addr string) (host string, port int, ok bool) {
	host, digits, err := net.SplitHostPort(addr)
	if err != nil || host == "" {
		return "", 0, false
	}
	number, err := strconv.ParseUint(digits, 10, 16)
	return host, int(number), err == nil && number > 0
}

// Backoff is the delay before a process is restarted. The delay starts at Initial. It doubles each
// time the process exits after a short run, until it reaches Max.
type Backoff struct {
	// Initial is the delay before the first restart.
	Initial Duration `json:"initial"`
	// Max is the longest delay.
	Max Duration `json:"max"`
}

// RestartPolicy determines after which exits a process is restarted.
type RestartPolicy string

// The restart policies. A node that exits with ExitNoRestart is never restarted.
const (
	RestartAlways    RestartPolicy = "Always"
	RestartOnFailure RestartPolicy = "OnFailure"
	RestartNever     RestartPolicy = "Never"
)

// ClusterStatus is the observed state of a cluster.
type ClusterStatus struct {
	// ObservedGeneration is the generation of the spec for which this status was computed.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Nodes is the number of nodes in the spec, ReadyNodes the number of ready ones.
	Nodes      int         `json:"nodes,omitempty"`
	ReadyNodes int         `json:"readyNodes,omitempty"`
	Conditions []Condition `json:"conditions,omitempty"`
	// Rollout is the progress of the current revision. Controllers of 0ee8579d do not report it.
	Rollout RolloutStatus `json:"rollout,omitzero"`
	// Scaling describes the nodes that are being added or removed.
	Scaling ScalingStatus `json:"scaling,omitzero"`
}

// The conditions of a cluster.
const (
	// ClusterReady: all nodes are ready and run with the current spec, apart from those that the
	// user has stopped. If the user has stopped all nodes, the condition is false with the reason
	// ClusterStopped. While a node runs with outdated settings, the condition is false with the
	// reason ClusterUpdating or ClusterUpdateBlocked.
	ClusterReady = "Ready"
	// ClusterProgressing: the controller is still applying the spec.
	ClusterProgressing = "Progressing"
	// ClusterDegraded: at least one node is not ready or was stopped by the user, so the
	// cluster can tolerate fewer failures.
	ClusterDegraded = "Degraded"
	// ClusterQuorumAvailable: a majority of the nodes can acknowledge writes.
	ClusterQuorumAvailable = "QuorumAvailable"
	// ClusterSynced: the controllers on the other machines have the same spec as this one. A cluster
	// without other controllers does not have this condition.
	ClusterSynced = "Synced"
)

// Reasons why the condition ClusterSynced is not true. EventKeysDiffer is also used as a reason.
const (
	// ControllerUnreachable: no controller responds at the host of a node.
	ControllerUnreachable = "ControllerUnreachable"
	// CopyRefused: a controller cannot use the copy of the Cluster object that another one sent.
	CopyRefused = "CopyRefused"
	// OtherCluster: another controller has a different cluster with the same name. On the machine
	// that is in the minority, it is also the reason why ClusterReady is false.
	OtherCluster = "OtherCluster"
)

// Reasons why the condition ClusterReady is false.
const (
	// ClusterStopped: all nodes are stopped by the user.
	ClusterStopped = "Stopped"
	// ClusterUpdating: nodes are still running with settings of an earlier spec.
	ClusterUpdating = "Updating"
	// ClusterUpdateBlocked: nodes with outdated settings cannot be restarted. Other nodes are
	// stopped, so a restart would leave the cluster without a majority.
	ClusterUpdateBlocked = "UpdateBlocked"
	// ClusterNoQuorum: so many nodes are stopped that the rest are not a majority. The condition
	// ClusterQuorumAvailable uses the same reason when too few nodes are ready.
	ClusterNoQuorum = "NoQuorum"
)

// NewCluster returns a cluster with all defaults that do not depend on other fields. Decode
// into it, then call Default.
func NewCluster() *Cluster {
	return &Cluster{
		TypeMeta: TypeMeta{APIVersion: APIVersion, Kind: KindCluster},
		Spec: ClusterSpec{
			Shards:                 DefaultShards,
			DataRoot:               DefaultDataRoot,
			RestartPolicy:          RestartAlways,
			Backoff:                Backoff{Initial: DefaultBackoffInitial, Max: DefaultBackoffMax},
			TerminationGracePeriod: DefaultTerminationGracePeriod,
			AutoCreateTopics:       true,
			ElectionTimeout:        DefaultElectionTimeout,
			DedupIDs:               DefaultDedupIDs,
			ScrubInterval:          DefaultScrubInterval,
			Memory:                 DefaultMemory,
			SegmentSize:            DefaultSegmentSize,
		},
	}
}

// Node returns the node of the spec with the given id.
func (s *ClusterSpec) Node(id string) (NodeSpec, bool) {
	for _, n := range s.Nodes {
		if n.ID == id {
			return n, true
		}
	}
	return NodeSpec{}, false
}

// Clone returns a deep copy.
func (c *Cluster) Clone() *Cluster {
	d := *c
	d.ObjectMeta = c.ObjectMeta.clone()
	d.Spec.Nodes = cloneNodes(c.Spec.Nodes)
	d.Spec.LivenessTimeout = clonePointer(c.Spec.LivenessTimeout)
	d.Spec.Access = cloneAccess(c.Spec.Access)
	d.Status.Conditions = slices.Clone(c.Status.Conditions)
	d.Status.Scaling = c.Status.Scaling.clone()
	return &d
}

func cloneNodes(nodes []NodeSpec) []NodeSpec {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		nodes[i].Labels = maps.Clone(nodes[i].Labels)
	}
	return nodes
}
