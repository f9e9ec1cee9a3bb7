package v1alpha1

import (
	"fmt"
	"time"
)

// The defaults of clusters and topics.
const (
	DefaultHost                   = "127.0.0.1"
	DefaultFirstPort              = 9101
	DefaultShards                 = 4
	DefaultReplicationFactor      = 3 // for three nodes; see ClusterSpec.ReplicationFactor
	DefaultDataRoot               = ".data"
	DefaultBackoffInitial         = Duration(time.Second)
	DefaultBackoffMax             = Duration(60 * time.Second)
	DefaultTerminationGracePeriod = Duration(10 * time.Second)
	DefaultLivenessTimeout        = Duration(30 * time.Second)
	DefaultElectionTimeout        = Duration(time.Second)
	DefaultDedupIDs               = 1_000_000
	DefaultScrubInterval          = Duration(7 * 24 * time.Hour)
	DefaultMemory                 = Size(1 << 30)
	DefaultSegmentSize            = Size(64 << 20)

	DefaultPartitions      = 1
	DefaultDedupWindow     = Duration(10 * time.Minute)
	DefaultMaxMessageBytes = 1 << 20
)

// The default of each of a node's other ports is its client port plus one of these offsets.
const (
	PeerPortOffset  = 100
	HTTPPortOffset  = 200
	KafkaPortOffset = 300
)

// Limits of the values in a manifest.
const (
	MaxNodes            = 99
	MaxShards           = 1024
	MaxPartitions       = 10_000
	MaxDedupIDs         = 100_000_000
	MaxMessageBytes     = 16 << 20
	MaxDedupWindow      = Duration(30 * 24 * time.Hour)
	MinRetentionAge     = Duration(time.Second)
	MaxRetentionAge     = Duration(100 * 365 * 24 * time.Hour)
	MaxTerminationGrace = Duration(time.Hour)
	MinLivenessTimeout  = Duration(2 * time.Second)
	MaxLivenessTimeout  = Duration(time.Hour)
	MinElectionTimeout  = Duration(100 * time.Millisecond)
	MaxElectionTimeout  = Duration(time.Minute)
	MinScrubInterval    = Duration(time.Hour)
	MaxScrubInterval    = Duration(366 * 24 * time.Hour)
	MinMemory           = Size(128 << 20)
	MaxMemory           = Size(1 << 40)
	MinSegmentSize      = Size(1 << 20)
	MaxSegmentSize      = Size(1 << 30)
	segmentSizeUnit     = Size(4 << 10)
	MinBackoff          = Duration(10 * time.Millisecond)
	MaxBackoff          = Duration(time.Hour)
	maxHostLength       = 253
	maxAnnotationBytes  = 64 << 10
)

// Default sets the fields whose defaults depend on other fields. It expands Replicas into Nodes,
// derives each node's missing ports from its client port, and sets the replication factor. It
// leaves invalid values unchanged, so that Validate can report them. It is idempotent.
func (c *Cluster) Default() {
	s := &c.Spec
	if len(s.Nodes) == 0 && s.Replicas > 0 && s.Replicas <= MaxNodes {
		s.Nodes = make([]NodeSpec, s.Replicas)
		for i := range s.Nodes {
			s.Nodes[i] = NodeSpec{ID: fmt.Sprintf("n%d", i+1), Host: DefaultHost, Port: DefaultFirstPort + i}
			if !s.NodeTemplate.IsZero() {
				s.Nodes[i] = s.NodeTemplate.Node(i)
			}
		}
		s.Replicas = 0
	}
	for i := range s.Nodes {
		s.Nodes[i].derivePorts()
	}
	if s.ReplicationFactor == 0 {
		s.ReplicationFactor = len(s.Nodes)
	}
	s.Retention = s.Retention.Finite() // a cluster has no default to override
	s.clearDeprecated()
}

func (n *NodeSpec) derivePorts() {
	if n.Port == 0 {
		return
	}
	if n.PeerPort == 0 {
		n.PeerPort = n.Port + PeerPortOffset
	}
	if n.HTTPPort == 0 {
		n.HTTPPort = n.Port + HTTPPortOffset
	}
	if n.KafkaPort == 0 {
		n.KafkaPort = n.Port + KafkaPortOffset
	}
}
