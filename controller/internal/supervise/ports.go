package supervise

import (
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// A process keeps its ports when the spec changes them. Record.Ports has them: for a process here,
// from its start; for one elsewhere, from the look that found it.

// ports returns the ports at which the node is reached.
func (n *Node) ports() v1alpha1.Ports {
	recorded := n.Record.Ports
	if len(recorded) < 3 || n.Process == nil && (!n.place.elsewhere || n.remote.trySpec) {
		return n.Spec.Ports()
	}
	ports := v1alpha1.Ports{Port: recorded[0], PeerPort: recorded[1], HTTPPort: recorded[2], KafkaPort: n.Spec.KafkaPort}
	if len(recorded) > 3 { // release 21388d6d has no Kafka port
		ports.KafkaPort = recorded[3]
	}
	if len(recorded) > 4 {
		ports.KafkaInternalPort = recorded[4]
	}
	return ports
}

// previousPorts returns the ports of the node's process if they differ from the spec.
func (n *Node) previousPorts() v1alpha1.Ports {
	if n.Process == nil || n.ports() == n.Spec.Ports() {
		return v1alpha1.Ports{}
	}
	return n.ports()
}

// notePorts is called after a look at a node elsewhere. While the node does not respond, looks
// alternate between the recorded ports and those of the spec, because it may have restarted.
func (n *Node) notePorts(s *step, asked v1alpha1.Ports, miss *Miss) {
	known := n.Record.Ports
	askedKnown := len(known) > 2 && known[2] == asked.HTTPPort
	switch {
	case miss != nil && miss.Refused && askedKnown && asked.HTTPPort != n.Spec.HTTPPort:
		known = nil // the process is gone, and the next one has the ports of the spec
	case miss != nil:
		n.remote.trySpec = n.Process == nil && !n.remote.trySpec
	case n.Record.Settings == s.settings, n.Record.AddressHash == n.Spec.AddressHash():
		known = n.Spec.Ports().All()
	case !askedKnown:
		known = asked.All()
	}
	if !slices.Equal(known, n.Record.Ports) {
		n.Record.Ports = known
	}
}
