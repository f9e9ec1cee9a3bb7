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
	// Remove is a comma-separated list of the ids of the nodes to remove.
	Remove string
}

// Scale adds nodes to the spec, or removes some. The names of new nodes continue after the highest number,
// and the nodes with the highest numbers are removed first. For their ports, portFree and the warnings, see
// ChoosePorts. A spec with a NodeTemplate gets the template's first nodes instead. The spec must be valid,
// and stays unchanged after an error.
func (c *Cluster) Scale(to Scale, portFree func(host string, port int) bool) (warnings []string, err error) {
	nodes, err := c.scaled(to)
	if err == nil && (c.Spec.NodeTemplate.IsZero() || to.Host != "") {
		warnings, err = c.ChoosePorts(nodes, nil, portFree)
	}
	if err != nil {
		return nil, err
	}
	c.Spec.SetNodes(nodes)
	return warnings, nil
}

// SetNodes replaces the nodes. A replication factor that equals the default follows their number.
func (s *ClusterSpec) SetNodes(nodes []NodeSpec) {
	if s.ReplicationFactor == len(s.Nodes) {
		s.ReplicationFactor = len(nodes)
	}
	s.Nodes = nodes
}

func (c *Cluster) scaled(to Scale) ([]NodeSpec, error) {
	nodes, hosts := cloneNodes(c.Spec.Nodes), strings.Split(to.Host, ",")
	switch {
	case to.Remove != "" && (to.Replicas != 0 || to.Host != ""):
		return nil, errors.New("a node to remove cannot be combined with a number of nodes or a host")
	case to.Remove != "":
		return c.without(strings.Split(to.Remove, ","))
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
		n, err := nextNode(nodes, c.Leaving(), hosts[i%len(hosts)])
		if err != nil {
			return nil, err
		}
		n.Stopped = stopped // a stopped cluster stays stopped
		nodes = append(nodes, n)
	}
	return nodes, nil
}

func (c *Cluster) without(ids []string) ([]NodeSpec, error) {
	var all []string
	for _, n := range c.Spec.Nodes {
		all = append(all, n.ID)
	}
	for _, id := range ids {
		if !slices.Contains(all, id) {
			return nil, fmt.Errorf("cluster %s has no node %q; its nodes are %s", c.Name, id, strings.Join(all, ", "))
		}
	}
	nodes := slices.DeleteFunc(cloneNodes(c.Spec.Nodes), func(n NodeSpec) bool { return slices.Contains(ids, n.ID) })
	if len(nodes) == 0 {
		return nil, fmt.Errorf("cluster %s would have no nodes without %s; delete the cluster instead", c.Name, strings.Join(all, ", "))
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

// nextNode returns the node that follows the highest one, without ports. If a leaving node has that name,
// it returns with its ports.
func nextNode(nodes, leaving []NodeSpec, host string) (NodeSpec, error) {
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
	return n, nil
}

// ValidateUpdate checks whether the cluster old may be changed to c. Both clusters must be valid
// and have their defaults set.
func (c *Cluster) ValidateUpdate(old *Cluster) FieldErrors {
	var errs FieldErrors
	fixed(&errs, "spec.shards", c.Spec.Shards, old.Spec.Shards)
	fixed(&errs, "spec.dataRoot", filepath.Clean(c.Spec.DataRoot), filepath.Clean(old.Spec.DataRoot))
	return errs
}
