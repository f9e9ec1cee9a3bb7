package v1alpha1

import (
	"net"
	"strconv"
	"strings"
)

// ordinalMark stands for a node's ordinal in a NodeTemplate.
const ordinalMark = "{ordinal}"

// EventStatefulSet is the reason of events about the StatefulSet that a controller follows: its
// replica count has changed or, in a warning, the controller cannot follow it.
const EventStatefulSet = "StatefulSet"

// NodeTemplate describes nodes that differ only in their ordinal, which counts from 0, like the Pods
// of a StatefulSet.
type NodeTemplate struct {
	// ID is the name of each node. It must contain {ordinal}, as in wiber-{ordinal}.
	ID string `json:"id"`
	// Host is the host of each node. It must contain {ordinal}, as in wiber-{ordinal}.wiber.
	Host string `json:"host"`
	// Port is the client port of all nodes, for the text protocol.
	Port int `json:"port" written:"positive"`
	// PeerPort is the port for other nodes. Default: Port+100.
	PeerPort int `json:"peerPort,omitempty" written:"positive"`
	// HTTPPort is the HTTP port. Default: Port+200.
	HTTPPort int `json:"httpPort,omitempty" written:"positive"`
	// KafkaPort is the port for Kafka clients. Default: Port+300.
	KafkaPort int `json:"kafkaPort,omitempty" written:"positive"`
	// KafkaAdvertise is the host:port at which Kafka clients reach each node, if they cannot use
	// Host and KafkaPort. It must contain {ordinal}, as in kafka-{ordinal}.example.com:9092.
	KafkaAdvertise string `json:"kafkaAdvertise,omitempty"`
	// KafkaInternalPort is an optional second port, for Kafka clients that should use Host.
	KafkaInternalPort int `json:"kafkaInternalPort,omitempty" written:"positive"`
}

// IsZero reports whether there is no template.
func (t NodeTemplate) IsZero() bool { return t == NodeTemplate{} }

// Node returns the node with an ordinal, with all of its ports.
func (t NodeTemplate) Node(ordinal int) NodeSpec {
	fill := strings.NewReplacer(ordinalMark, strconv.Itoa(ordinal)).Replace
	n := NodeSpec{ID: fill(t.ID), Host: fill(t.Host), KafkaAdvertise: fill(t.KafkaAdvertise)}.WithPorts(Ports{t.Port, t.PeerPort, t.HTTPPort, t.KafkaPort, t.KafkaInternalPort})
	n.derivePorts()
	return n
}

// Find returns the template's node with the given id.
func (t NodeTemplate) Find(id string) (NodeSpec, bool) {
	for ordinal := range MaxNodes {
		if n := t.Node(ordinal); n.ID == id && !t.IsZero() {
			return n, true
		}
	}
	return NodeSpec{}, false
}

// ScaleTemplate replaces the nodes with the first count nodes of the template, and adjusts the
// replication factor. Nodes that are already listed stay as they are.
func (c *Cluster) ScaleTemplate(count int) {
	nodes := make([]NodeSpec, count)
	for ordinal := range nodes {
		nodes[ordinal] = c.Spec.NodeTemplate.Node(ordinal)
		if listed, ok := c.Spec.Node(nodes[ordinal].ID); ok {
			nodes[ordinal] = listed
		}
	}
	c.Spec.Nodes, c.Spec.ReplicationFactor = nodes, count
}

// WithTemplateNode returns the cluster as the node id needs it. If only the template has that node,
// the result is a copy that lists it too, and join has the peer addresses of the listed nodes: only
// they may form a cluster. Otherwise the result is c, and join is nil.
func (c *Cluster) WithTemplateNode(id string) (_ *Cluster, join []string) {
	n, ok := c.Spec.NodeTemplate.Find(id)
	if _, listed := c.Spec.Node(id); listed || !ok {
		return c, nil
	}
	for _, founder := range c.Spec.Nodes {
		join = append(join, net.JoinHostPort(founder.Host, strconv.Itoa(founder.PeerPort)))
	}
	c = c.Clone()
	c.Spec.Nodes = append(c.Spec.Nodes, n)
	c.Spec.ReplicationFactor = len(c.Spec.Nodes)
	return c, join
}

// validate checks the template itself, and then its first and last node.
func (t NodeTemplate) validate(errs *FieldErrors) {
	const field = "spec.nodeTemplate"
	if t.IsZero() {
		return
	}
	before := len(*errs)
	needOrdinal := func(name, value, example string) {
		if !strings.Contains(value, ordinalMark) {
			errs.add(field+"."+name, "is %q; it must contain %s, as in %s", value, ordinalMark, example)
		}
	}
	needOrdinal("id", t.ID, "wiber-{ordinal}")
	needOrdinal("host", t.Host, "wiber-{ordinal}.wiber")
	if t.KafkaAdvertise != "" {
		needOrdinal("kafkaAdvertise", t.KafkaAdvertise, "kafka-{ordinal}.example.com:9092")
	}
	for _, ordinal := range []int{0, MaxNodes - 1} {
		if len(*errs) > before {
			return
		}
		alone := ClusterSpec{Nodes: []NodeSpec{t.Node(ordinal)}}
		alone.validateNodes(errs)
		for i := range (*errs)[before:] {
			e := &(*errs)[before+i]
			e.Field = strings.Replace(e.Field, "spec.nodes[0]", field, 1)
			e.Message = strings.ReplaceAll(e.Message, "spec.nodes[0]", field)
		}
	}
}
