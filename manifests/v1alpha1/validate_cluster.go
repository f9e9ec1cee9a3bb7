package v1alpha1

import (
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
)

// Validate returns the errors of the cluster, in the order of the fields. Call Default first.
func (c *Cluster) Validate() FieldErrors {
	var errs FieldErrors
	checkName(&errs, "metadata.name", KindCluster, c.Name)
	if c.Namespace != "" {
		errs.add("metadata.namespace", "is %q; a Cluster has no namespace, remove it", c.Namespace)
	}
	validateMeta(&errs, &c.ObjectMeta)
	s := &c.Spec
	before := len(errs)
	if s.NodeTemplate.validate(&errs); len(errs) == before { // its nodes would repeat its errors
		s.validateNodes(&errs)
	}
	if len(errs) == 0 {
		s.validateLoopback(&errs)
	}
	inRange(&errs, "spec.shards", s.Shards, 1, MaxShards)
	s.validateReplication(&errs)
	switch {
	case s.DataRoot == "" || strings.ContainsRune(s.DataRoot, 0):
		errs.add("spec.dataRoot", "%q is not a valid folder path", s.DataRoot)
	case strings.HasPrefix(s.DataRoot, "~"):
		errs.add("spec.dataRoot", "is %s; only ~/ is expanded, and only in a file that wiberctl reads; use the full path", s.DataRoot)
	case strings.HasPrefix(s.DataRoot, "$") || strings.Contains(s.DataRoot, "/$"):
		errs.add("spec.dataRoot", "is %s; variables are not expanded in a file; use the full path", s.DataRoot)
	}
	oneOf(&errs, "spec.restartPolicy", s.RestartPolicy, RestartAlways, RestartOnFailure, RestartNever)
	inRange(&errs, "spec.backoff.initial", s.Backoff.Initial, MinBackoff, MaxBackoff)
	inRange(&errs, "spec.backoff.max", s.Backoff.Max, MinBackoff, MaxBackoff)
	if s.Backoff.Initial > s.Backoff.Max && s.Backoff.Max >= MinBackoff {
		errs.add("spec.backoff.max", "is %v, less than backoff.initial, %v", s.Backoff.Max, s.Backoff.Initial)
	}
	inRange(&errs, "spec.terminationGracePeriod", s.TerminationGracePeriod, 0, MaxTerminationGrace)
	if t := s.Liveness(); t != 0 && (t < MinLivenessTimeout || t > MaxLivenessTimeout) {
		errs.add("spec.livenessTimeout", "is %v; the range is %v to %v; 0s turns it off", t, MinLivenessTimeout, MaxLivenessTimeout)
	}
	if n := s.AutoCreatePartitions; n != 0 {
		inRange(&errs, "spec.autoCreatePartitions", n, 1, MaxPartitions)
	}
	inRange(&errs, "spec.initialRebalanceDelay", s.InitialRebalanceDelay, 0, maxInitialRebalanceDelay)
	inRange(&errs, "spec.electionTimeout", s.ElectionTimeout, MinElectionTimeout, MaxElectionTimeout)
	inRange(&errs, "spec.dedupIds", s.DedupIDs, 1, MaxDedupIDs)
	s.Retention.validate(&errs)
	if i := s.ScrubInterval; i != 0 && (i < MinScrubInterval || i > MaxScrubInterval) {
		errs.add("spec.scrubInterval", "is %v; the range is %v to %v; 0s turns it off", i, MinScrubInterval, MaxScrubInterval)
	}
	inRange(&errs, "spec.memory", s.Memory, MinMemory, MaxMemory)
	if n := s.SegmentSize; n < MinSegmentSize || n > MaxSegmentSize || n%segmentSizeUnit != 0 {
		errs.add("spec.segmentSize", "is %v; use a multiple of %v from %v to %v", n, segmentSizeUnit, MinSegmentSize, MaxSegmentSize)
	}
	s.validateAccess(&errs)
	s.validateDeprecated(&errs)
	return errs
}

// validateNodes checks the number of nodes and each of them.
func (s *ClusterSpec) validateNodes(errs *FieldErrors) {
	switch {
	case s.Replicas != 0 && len(s.Nodes) > 0:
		errs.add("spec.replicas", "cannot be used together with spec.nodes")
	case s.Replicas < 0 || s.Replicas > MaxNodes:
		errs.add("spec.replicas", "is %d; the range is 1 to %d", s.Replicas, MaxNodes)
		return
	case len(s.Nodes) == 0:
		errs.add("spec.nodes", "is empty; add at least one node, or use replicas: 3")
		return
	case len(s.Nodes) > MaxNodes:
		errs.add("spec.nodes", "has %d nodes; the maximum is %d", len(s.Nodes), MaxNodes)
		return
	}
	ids := map[string]int{}
	for i := range s.Nodes {
		n, field := &s.Nodes[i], fmt.Sprintf("spec.nodes[%d]", i)
		if !dnsLabel.MatchString(n.ID) {
			errs.add(field+".id", "%q is not a valid node id: use %s", n.ID, namePattern)
		} else if first, ok := ids[n.ID]; ok {
			errs.add(field+".id", "%s is already the id of spec.nodes[%d]", n.ID, first)
		} else {
			ids[n.ID] = i
		}
		validateHost(errs, field+".host", n.Host)
		n.validatePorts(errs, field)
		validateLabels(errs, field+".labels", n.Labels)
	}
	s.validateCollisions(errs, map[socket]string{})
	s.validateAdvertised(errs)
	s.validateInternalPorts(errs)
}

// validateInternalPorts requires kafkaInternalPort for all nodes or for none, because a Kafka client
// connects to all nodes.
func (s *ClusterSpec) validateInternalPorts(errs *FieldErrors) {
	with := slices.IndexFunc(s.Nodes, func(n NodeSpec) bool { return n.KafkaInternalPort != 0 })
	without := slices.IndexFunc(s.Nodes, func(n NodeSpec) bool { return n.KafkaInternalPort == 0 })
	if with >= 0 && without >= 0 {
		errs.add(fmt.Sprintf("spec.nodes[%d].kafkaInternalPort", without), "is missing, but spec.nodes[%d] has one; set it for all nodes or for none", with)
	}
}

// validateAdvertised checks the field kafkaAdvertise of each node. No two nodes may have the same
// Kafka address, because Kafka clients must be able to reach each node separately.
func (s *ClusterSpec) validateAdvertised(errs *FieldErrors) {
	for i, n := range s.Nodes {
		if n.KafkaAdvertise == "" {
			continue
		}
		field := fmt.Sprintf("spec.nodes[%d].kafkaAdvertise", i)
		host, port, ok := splitAddress(n.KafkaAdvertise)
		if !ok {
			errs.add(field, "is %q; use host:port with a port from 1 to %d, such as localhost:9092", n.KafkaAdvertise, maxPort)
			continue
		}
		validateHost(errs, field, host)
		for j, other := range s.Nodes {
			reportedLater := j >= i && other.KafkaAdvertise != ""
			if !reportedLater && newSocket(other.KafkaAddress()) == newSocket(host, port) {
				errs.add(field, "%s is already the Kafka address of spec.nodes[%d]; each node needs its own", n.KafkaAdvertise, j)
				break
			}
		}
	}
}

// validateLoopback refuses a cluster in which some nodes have a loopback host and others do not. A
// controller runs the nodes whose host is an address of its own machine. Every machine has the
// loopback addresses, so all controllers of such a cluster would run the same node.
func (s *ClusterSpec) validateLoopback(errs *FieldErrors) {
	i := slices.IndexFunc(s.Nodes, NodeSpec.IsLoopback)
	j := slices.IndexFunc(s.Nodes, func(n NodeSpec) bool { return !n.IsLoopback() })
	if i >= 0 && j >= 0 {
		errs.add(fmt.Sprintf("spec.nodes[%d].host", i), "is %s, which node %s on %s cannot reach; use loopback addresses for all nodes or for none",
			s.Nodes[i].Host, s.Nodes[j].ID, s.Nodes[j].Host)
	}
}

func validateHost(errs *FieldErrors, field, host string) {
	if host == "" {
		errs.add(field, "is empty; use the address that the node listens on, such as %s", DefaultHost)
		return
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		if addr.IsUnspecified() || addr.IsMulticast() {
			errs.add(field, "is %s; use an address at which others can reach the node", host)
		}
		return
	}
	// Names with underscores are not host names by RFC 1123, but resolvers accept them, and Docker
	// Compose creates them.
	if last := host[strings.LastIndexByte(host, '.')+1:]; !validHostName(strings.ReplaceAll(host, "_", "x")) || strings.Trim(last, "0123456789") == "" {
		errs.add(field, "%q is neither an address nor a host name (without port and brackets)", host)
	}
}

// validateReplication requires the replication factor to equal the number of nodes, because placing
// shards on a subset of the nodes is not supported yet.
func (s *ClusterSpec) validateReplication(errs *FieldErrors) {
	const field = "spec.replicationFactor"
	switch nodes := len(s.Nodes); {
	case nodes == 0:
	case s.ReplicationFactor < 1 || s.ReplicationFactor > nodes:
		errs.add(field, "is %d; with %d nodes the range is 1 to %d; remove the field, so that it follows the number of nodes", s.ReplicationFactor, nodes, nodes)
	case s.ReplicationFactor < nodes:
		errs.add(field, "is %d, but a value below the number of nodes, %d, is not supported yet; remove the field, so that it follows the number of nodes", s.ReplicationFactor, nodes)
	}
}

// nodePort is one port of a node.
type nodePort struct {
	name    string // name of the port's field in a manifest
	number  int
	derived int // added to the client port to get this port's default; 0 if the port has no default
}

func (n *NodeSpec) ports() []nodePort {
	all := []nodePort{
		{"port", n.Port, 0},
		{"peerPort", n.PeerPort, PeerPortOffset},
		{"httpPort", n.HTTPPort, HTTPPortOffset},
		{"kafkaPort", n.KafkaPort, KafkaPortOffset},
	}
	if n.KafkaInternalPort != 0 {
		all = append(all, nodePort{"kafkaInternalPort", n.KafkaInternalPort, 0})
	}
	return all
}

// isDerived reports whether a port has its default value. The default is derived from the node's
// client port, so an error about such a port is reported for the client port's field.
func (n *NodeSpec) isDerived(p nodePort) bool {
	return p.derived > 0 && p.number == n.Port+p.derived
}

const maxPort = 65535

func (n *NodeSpec) validatePorts(errs *FieldErrors, field string) {
	if n.Port < 1 || n.Port > maxPort {
		errs.add(field+".port", "is %d; a port is 1 to %d", n.Port, maxPort)
		return
	}
	for _, p := range n.ports()[1:] {
		switch {
		case p.number >= 1 && p.number <= maxPort:
		case n.isDerived(p):
			errs.add(field+".port", "is %d, so %s would be %d (port+%d), over %d; use a lower port, or set %s", n.Port, p.name, p.number, p.derived, maxPort, p.name)
			// Do not check the remaining ports. When the user lowers the client port, all ports
			// that are derived from it become lower too.
			return
		default:
			errs.add(field+"."+p.name, "is %d; a port is 1 to %d", p.number, maxPort)
		}
	}
}

// socket is a host and a port. Two names of the same host count as different hosts, except that
// localhost is the same as 127.0.0.1.
type socket struct {
	host string
	port int
}

func (n *NodeSpec) socket(p nodePort) socket { return newSocket(n.Host, p.number) }

func newSocket(host string, port int) socket {
	host = strings.ToLower(host)
	if host == "localhost" {
		host = DefaultHost
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		host = addr.Unmap().String()
	}
	return socket{host, port}
}

// validateCollisions adds an error for each node that uses a port that is already in use. The map
// taken has the ports in use, each with a description for the error message. The ports of each node
// are added to it as they are checked. Only a node's first collision is reported, because its other
// collisions usually have the same cause.
func (s *ClusterSpec) validateCollisions(errs *FieldErrors, taken map[socket]string) {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		for _, p := range n.ports() {
			if p.number < 1 || p.number > maxPort {
				continue
			}
			field, says := portField(i, n, p)
			if other, ok := taken[n.socket(p)]; ok {
				errs.add(field, "%s on %s is already %s", says, n.Host, other)
				break
			}
			taken[n.socket(p)] = describePort(i, n, p)
		}
	}
}

// portField returns the path of the field that the user must edit to change port p. It also returns
// the first words of an error message about that port.
func portField(i int, n *NodeSpec, p nodePort) (field, says string) {
	if n.isDerived(p) {
		return fmt.Sprintf("spec.nodes[%d].port", i), fmt.Sprintf("is %d, so %s is %d (port+%d), which", n.Port, p.name, p.number, p.derived)
	}
	return fmt.Sprintf("spec.nodes[%d].%s", i, p.name), fmt.Sprint(p.number)
}

func describePort(i int, n *NodeSpec, p nodePort) string {
	if n.isDerived(p) {
		return fmt.Sprintf("the %s of spec.nodes[%d] (port+%d)", p.name, i, p.derived)
	}
	return fmt.Sprintf("the %s of spec.nodes[%d]", p.name, i)
}

// ValidateStored checks that the data root is an absolute path. This rule applies only to a cluster
// that is about to be stored, so Validate does not check it.
func (c *Cluster) ValidateStored() FieldErrors {
	var errs FieldErrors
	if !filepath.IsAbs(c.Spec.DataRoot) {
		errs.add("spec.dataRoot", "%s is a relative path; the API accepts only absolute paths", c.Spec.DataRoot)
	}
	return errs
}

// ValidateAmong returns an error if c uses a port or a data folder of one of the other clusters. An
// entry in others with c's own name is skipped.
func (c *Cluster) ValidateAmong(others []Cluster) FieldErrors {
	var errs FieldErrors
	taken := map[socket]string{}
	folders := map[string]string{}
	for i := range others {
		other := &others[i]
		if other.Name == c.Name {
			continue
		}
		for _, n := range other.AllNodes() {
			for _, p := range n.ports() {
				taken[n.socket(p)] = fmt.Sprintf("the %s of node %s of cluster %s", p.name, n.ID, other.Name)
			}
			folders[other.Spec.folder(&n)] = fmt.Sprintf("node %s of cluster %s", n.ID, other.Name)
		}
	}
	c.Spec.validateCollisions(&errs, taken)
	for i := range c.Spec.Nodes {
		folder := c.Spec.folder(&c.Spec.Nodes[i])
		for _, used := range slices.Sorted(maps.Keys(folders)) {
			if inside(folder, used) || inside(used, folder) {
				errs.add("spec.dataRoot", "the folder %s is used by %s; use another data root", used, folders[used])
				return errs
			}
		}
	}
	return errs
}

// folder returns the data folder of a node.
func (s *ClusterSpec) folder(n *NodeSpec) string { return filepath.Join(s.DataRoot, n.ID) }

// inside reports whether path is the given folder itself or lies below that folder.
func inside(path, folder string) bool {
	return path == folder || strings.HasPrefix(path, strings.TrimSuffix(folder, "/")+"/")
}
