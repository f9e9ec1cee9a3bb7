package v1alpha1

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Scale is a change of the number of a cluster's nodes. Either Replicas or Remove is set.
type Scale struct {
	// Replicas is the number of nodes that the cluster should have.
	Replicas int
	// Host is the host of all added nodes, or a comma-separated list with one host for each. Default:
	// that of the last node. A cluster on several machines has no default.
	Host string
	// Remove is the id of one node to remove.
	Remove string
}

// Scale adds nodes to the spec, or removes some. The names and ports of new nodes continue those of the
// existing ones, and skip ports for which portFree, which may be nil, is false. The nodes with the highest
// numbers are removed first. A spec with a NodeTemplate gets the template's first nodes instead. The spec
// must be valid, and stays unchanged after an error.
func (c *Cluster) Scale(to Scale, portFree func(host string, port int) bool) error {
	nodes, err := c.scaled(to, portFree)
	if err == nil {
		c.Spec.SetNodes(nodes)
	}
	return err
}

// SetNodes replaces the nodes. A replication factor that equals the default follows their number.
func (s *ClusterSpec) SetNodes(nodes []NodeSpec) {
	if s.ReplicationFactor == len(s.Nodes) {
		s.ReplicationFactor = len(nodes)
	}
	s.Nodes = nodes
}

func (c *Cluster) scaled(to Scale, portFree func(host string, port int) bool) ([]NodeSpec, error) {
	nodes, hosts := cloneNodes(c.Spec.Nodes), strings.Split(to.Host, ",")
	switch {
	case to.Remove != "" && (to.Replicas != 0 || to.Host != ""):
		return nil, errors.New("a node to remove cannot be combined with a number of nodes or a host")
	case to.Remove != "":
		return c.without(to.Remove)
	case to.Replicas < 1 || to.Replicas > MaxNodes:
		return nil, fmt.Errorf("cannot scale to %d nodes; the range is 1 to %d (to stop all nodes, use wiberctl stop)", to.Replicas, MaxNodes)
	case to.Replicas == len(nodes):
		return nodes, nil
	case to.Replicas < len(nodes) && to.Host != "":
		return nil, errors.New("a host is only for nodes that are added")
	case !c.Spec.NodeTemplate.IsZero() && to.Host == "":
		scaled := c.Clone()
		scaled.ScaleTemplate(to.Replicas)
		return scaled.Spec.Nodes, nil
	case c.Spec.IsSpread() && to.Replicas < len(nodes):
		return nil, fmt.Errorf("cluster %s has nodes on several machines; choose the node with --remove, or take nodes out of spec.nodes and apply the manifest", c.Name)
	case c.Spec.IsSpread() && to.Host == "":
		return nil, fmt.Errorf("cluster %s has nodes on several machines, so a new node needs a host; specify it with --host, or add the node to spec.nodes and apply the manifest", c.Name)
	case len(hosts) > 1 && slices.Contains(hosts, ""):
		return nil, fmt.Errorf("the list of hosts %q has an empty entry", to.Host)
	case len(hosts) > 1 && len(hosts) != to.Replicas-len(nodes):
		return nil, fmt.Errorf("got %d hosts, but the number of new nodes is %d; specify one host for each, or one for all", len(hosts), to.Replicas-len(nodes))
	}
	for len(nodes) > to.Replicas {
		i := highest(nodes)
		nodes = slices.Delete(nodes, i, i+1)
	}
	stopped := !slices.ContainsFunc(nodes, func(n NodeSpec) bool { return !n.Stopped })
	for i := range to.Replicas - len(nodes) {
		n, err := nextNode(nodes, c.Leaving(), hosts[i%len(hosts)], portFree)
		if err != nil {
			return nil, err
		}
		n.Stopped = stopped // a stopped cluster stays stopped
		nodes = append(nodes, n)
	}
	return nodes, nil
}

func (c *Cluster) without(id string) ([]NodeSpec, error) {
	nodes := slices.DeleteFunc(cloneNodes(c.Spec.Nodes), func(n NodeSpec) bool { return n.ID == id })
	switch len(nodes) {
	case len(c.Spec.Nodes):
		return nil, fmt.Errorf("cluster %s has no node %q", c.Name, id)
	case 0:
		return nil, fmt.Errorf("%s is the only node of cluster %s; delete the cluster instead", id, c.Name)
	}
	return nodes, nil
}

// splitID splits a name such as node-07 into its prefix and its digits. The number is -1 if there are none.
func splitID(id string) (prefix string, number, width int) {
	prefix = strings.TrimRight(id, "0123456789")
	number, err := strconv.Atoi(id[len(prefix):])
	if err != nil || number > 1e9 {
		return id, -1, 0
	}
	return prefix, number, len(id) - len(prefix)
}

// highest returns the index of the node whose name has the highest number, or else that of the last node.
func highest(nodes []NodeSpec) (index int) {
	top := -1
	for i, n := range nodes {
		if _, number, _ := splitID(n.ID); number >= top {
			index, top = i, number
		}
	}
	return index
}

// nextNode returns the node that follows the highest one. If a leaving node has that name, it returns
// with its address.
func nextNode(nodes, leaving []NodeSpec, host string, portFree func(host string, port int) bool) (NodeSpec, error) {
	last := nodes[highest(nodes)]
	prefix, number, width := splitID(last.ID)
	if number < 0 {
		prefix, number = "n", len(nodes)
	}
	n := NodeSpec{ID: fmt.Sprintf("%s%0*d", prefix, width, number+1), Host: cmp.Or(host, last.Host)}
	if i := slices.IndexFunc(leaving, func(l NodeSpec) bool { return l.ID == n.ID && l.Host == n.Host }); i >= 0 {
		n.KafkaAdvertise = leaving[i].KafkaAdvertise
		return n.WithPorts(leaving[i].Ports()), nil
	}
	if last.KafkaAdvertise != "" {
		return n, fmt.Errorf("node %s has kafkaAdvertise, so a new node needs its own; add the node to spec.nodes, and apply the manifest", last.ID)
	}
	ports, ok := FreePorts(n.Host, last.Ports(), portStep(nodes, last), slices.Concat(nodes, leaving), portFree)
	if !ok {
		return n, fmt.Errorf("found no free ports for node %s above %d; add the node to spec.nodes, and apply the manifest", n.ID, last.Port)
	}
	return n.WithPorts(ports), nil
}

// portStep returns the distance between the client port of last and the next lower one on its host, or 1.
func portStep(nodes []NodeSpec, last NodeSpec) int {
	below := 0
	for _, n := range nodes {
		if n.Host == last.Host && n.Port < last.Port {
			below = max(below, n.Port)
		}
	}
	if step := last.Port - below; below > 0 && step <= 1000 {
		return step
	}
	return 1
}

// FreePorts adds step to all of the ports from, until none of them belongs to one of the nodes, and
// portFree, which may be nil, is true for each. It reports false if there are no such ports.
func FreePorts(host string, from Ports, step int, nodes []NodeSpec, portFree func(host string, port int) bool) (Ports, bool) {
	taken := map[socket]bool{}
	for _, n := range nodes {
		for _, port := range n.Ports().All() {
			taken[newSocket(n.Host, port)] = true
		}
	}
	inUse := func(port int) bool { return taken[newSocket(host, port)] || portFree != nil && !portFree(host, port) }
	for p := from; slices.Max(p.All()) <= maxPort; p = (Ports{p.Port + step, p.PeerPort + step, p.HTTPPort + step, p.KafkaPort + step}) {
		if !slices.ContainsFunc(p.All(), inUse) {
			return p, true
		}
	}
	return from, false
}

// ValidateUpdate checks whether the cluster old may be changed to c. Both clusters must be valid
// and have their defaults set.
func (c *Cluster) ValidateUpdate(old *Cluster) FieldErrors {
	var errs FieldErrors
	fixed(&errs, "spec.shards", c.Spec.Shards, old.Spec.Shards)
	fixed(&errs, "spec.dataRoot", filepath.Clean(c.Spec.DataRoot), filepath.Clean(old.Spec.DataRoot))
	return errs
}
