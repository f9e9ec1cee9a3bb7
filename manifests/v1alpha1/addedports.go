package v1alpha1

import (
	"fmt"
	"slices"
)

// maxPortStep is the largest distance between the ports of two consecutive nodes that counts as a pattern.
const maxPortStep = 1000

// ChoosePorts sets the ports of the nodes that the cluster does not have yet. A node's number decides
// them, by the pattern that most of the cluster's nodes follow. If one of those ports belongs to a node of
// the cluster or of others, or portFree is false for it, the node gets the next free ones, and there is a
// warning. portFree may be nil. After an error, some nodes have ports that are in use.
func (c *Cluster) ChoosePorts(nodes, others []NodeSpec, portFree func(host string, port int) bool) (warnings []string, err error) {
	known := ClusterSpec{Nodes: c.AllNodes()}
	taken := slices.Concat(known.Nodes, others)
	var displaced []int // they come last, so that they do not take the ports of further nodes
	for i, n := range nodes {
		if _, ok := known.Node(n.ID); ok && n.Port != 0 { // a leaving name may return on another host
			continue
		}
		if nodes[i] = n.WithPorts(patternOf(c.Spec.Nodes, n.Host).ports(n.ID)); hasFreePorts(nodes[i], taken, portFree) {
			taken = append(taken, nodes[i])
		} else {
			displaced = append(displaced, i)
		}
	}
	for _, i := range displaced {
		n, step := nodes[i], max(patternOf(c.Spec.Nodes, nodes[i].Host).step, 1)
		for !hasFreePorts(n, taken, portFree) {
			if n = n.WithPorts(n.Ports().plus(step)); slices.Max(n.Ports().All()) > maxPort {
				return warnings, fmt.Errorf("found no free ports for node %s from %d; add the node to spec.nodes, and apply the manifest", n.ID, nodes[i].Port)
			}
		}
		warnings = append(warnings, fmt.Sprintf("%s gets port %d instead of %d, because one of the ports %v is in use", n.ID, n.Port, nodes[i].Port, nodes[i].Ports().All()))
		nodes[i], taken = n, append(taken, n)
	}
	return warnings, nil
}

// hasFreePorts reports whether all ports of n exist, are free, and belong to none of the others.
func hasFreePorts(n NodeSpec, others []NodeSpec, portFree func(host string, port int) bool) bool {
	for _, port := range n.Ports().All() {
		uses := func(other NodeSpec) bool {
			return slices.Contains(other.Ports().All(), port) && newSocket(other.Host, port) == newSocket(n.Host, port)
		}
		if port > maxPort || slices.ContainsFunc(others, uses) || portFree != nil && !portFree(n.Host, port) {
			return false
		}
	}
	return true
}

// portPattern gives the node with a number the ports from, and each next node ports that are higher by step.
type portPattern struct {
	from         Ports
	number, step int
}

// ports returns the ports for a name that ends in a number.
func (p portPattern) ports(id string) Ports {
	_, number, _ := splitID(id)
	if ports := p.from.plus((number - p.number) * p.step); slices.Min(ports.All()) > 0 {
		return ports
	}
	return p.from
}

// patternOf returns the pattern for a new node on a host: the one that most nodes follow, and of those
// the one with the smallest step. If no two nodes have one, it continues from the highest node.
func patternOf(nodes []NodeSpec, host string) portPattern {
	last := nodes[highest(nodes)]
	_, number, _ := splitID(last.ID)
	if number < 0 {
		number = len(nodes)
	}
	best, most := portPattern{last.Ports(), number, portStep(nodes, last)}, 0
	if host != last.Host {
		best.step = 0
	}
	numbers := make([]int, len(nodes))
	for i, n := range nodes {
		_, numbers[i], _ = splitID(n.ID)
	}
	for i, high := range nodes {
		for j, low := range nodes {
			if numbers[j] < 0 || numbers[j] >= numbers[i] {
				continue
			}
			p, followers := portPattern{high.Ports(), numbers[i], (high.Port - low.Port) / (numbers[i] - numbers[j])}, 0
			for k, n := range nodes {
				if numbers[k] >= 0 && n.Port == high.Port+(numbers[k]-p.number)*p.step {
					followers++
				}
			}
			if followers > 1 && p.step >= 0 && p.step <= maxPortStep && (followers > most || followers == most && p.step <= best.step) {
				best, most = p, followers
			}
		}
	}
	return best
}

// portStep returns the distance between the client port of last and the next lower one on its host, or 1.
func portStep(nodes []NodeSpec, last NodeSpec) int {
	below := 0
	for _, n := range nodes {
		if n.Host == last.Host && n.Port < last.Port {
			below = max(below, n.Port)
		}
	}
	if step := last.Port - below; below > 0 && step <= maxPortStep {
		return step
	}
	return 1
}
