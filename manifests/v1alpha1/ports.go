package v1alpha1

// Ports are the ports of a node. NodeSpec describes them.
type Ports struct {
	// Port is the client port, for the text protocol.
	Port int `json:"port"`
	// PeerPort is the port for other nodes.
	PeerPort int `json:"peerPort"`
	// HTTPPort is the node's HTTP port.
	HTTPPort int `json:"httpPort"`
	// KafkaPort is the port for Kafka clients.
	KafkaPort int `json:"kafkaPort"`
	// KafkaInternalPort is the second port for Kafka clients, or 0 if there is none.
	KafkaInternalPort int `json:"kafkaInternalPort,omitempty"`
}

// DefaultPorts returns the ports of a node whose manifest has only the client port.
func DefaultPorts(port int) Ports {
	return Ports{port, port + PeerPortOffset, port + HTTPPortOffset, port + KafkaPortOffset, 0}
}

// All returns the ports in the order of the fields, without KafkaInternalPort if that is 0.
func (p Ports) All() []int {
	all := []int{p.Port, p.PeerPort, p.HTTPPort, p.KafkaPort}
	if p.KafkaInternalPort != 0 {
		all = append(all, p.KafkaInternalPort)
	}
	return all
}

// plus adds step to each port.
func (p Ports) plus(step int) Ports {
	if p.KafkaInternalPort != 0 {
		p.KafkaInternalPort += step
	}
	return Ports{p.Port + step, p.PeerPort + step, p.HTTPPort + step, p.KafkaPort + step, p.KafkaInternalPort}
}

// Ports returns the node's ports.
func (n NodeSpec) Ports() Ports {
	return Ports{n.Port, n.PeerPort, n.HTTPPort, n.KafkaPort, n.KafkaInternalPort}
}

// WithPorts returns the node with other ports.
func (n NodeSpec) WithPorts(p Ports) NodeSpec {
	n.Port, n.PeerPort, n.HTTPPort, n.KafkaPort, n.KafkaInternalPort = p.Port, p.PeerPort, p.HTTPPort, p.KafkaPort, p.KafkaInternalPort
	return n
}

// Listening returns the node's spec with the ports at which the node can be reached now. After a
// change of ports, these are the previous ones until the node restarts.
func (n *Node) Listening() NodeSpec {
	if n.Status.Ports == (Ports{}) {
		return n.Spec.NodeSpec
	}
	return n.Spec.WithPorts(n.Status.Ports)
}
