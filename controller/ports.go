package controller

import (
	"fmt"
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// portChange is a change of a cluster's spec, as far as it concerns ports.
type portChange struct {
	cl, old *v1alpha1.Cluster
	// running has the nodes that have a process, with the ports on which they listen.
	running []v1alpha1.NodeSpec
}

// checkNewPorts returns errors for new ports to which the nodes cannot move one at a time.
func (c *Controller) checkNewPorts(cl, old *v1alpha1.Cluster) v1alpha1.FieldErrors {
	change := portChange{cl: cl, old: old}
	nodes, _ := c.Nodes(cl.Name) // if the store fails, so does the apply
	for _, n := range nodes.Items {
		if n.Status.PID != 0 {
			change.running = append(change.running, n.Listening())
		}
	}
	errs := change.taken(func(n v1alpha1.NodeSpec, network string, port int) error {
		if !c.isHere(n) {
			return nil
		}
		return portFree(c.procs, n, network, port)
	})
	return append(errs, change.unsupported(func(n v1alpha1.NodeSpec) bool {
		st, err := c.o.nodes.Status(c.ctx, httpAddress(n))
		return err == nil && st.Process.MaxLevel == 0
	})...)
}

// portFields are the names of the ports, in the order of Ports.All.
var portFields = []string{"port", "peerPort", "httpPort", "kafkaPort", "kafkaInternalPort"}

// taken returns an error for each node with a new port that is in use, even by another node of the
// cluster that is about to give it up. Nodes restart one at a time, so the first of the two would wait
// for the port, and the second for its turn.
func (p portChange) taken(free func(n v1alpha1.NodeSpec, network string, port int) error) (errs v1alpha1.FieldErrors) {
	for i, n := range p.cl.Spec.Nodes {
		was, _ := p.old.Spec.Node(n.ID)
		before := was.Ports().All()
		for j, port := range n.Ports().All() {
			if n.Stopped || j < len(before) && port == before[j] {
				continue
			}
			var err error
			switch holder := p.holder(n.Host, port); {
			case holder == n.ID:
			case holder != "" && !p.lists(holder):
				err = fmt.Errorf("port %d is in use by node %s until the cluster has removed it; choose another port", port, holder)
			case holder != "":
				err = fmt.Errorf("port %d is in use by node %s until that restarts; choose another port, or move %[2]s first", port, holder)
			default:
				if err = free(n, "tcp", port); err == nil && port == n.PeerPort {
					err = free(n, "udp", port)
				}
			}
			if err != nil {
				errs = append(errs, v1alpha1.FieldError{Field: fmt.Sprintf("spec.nodes[%d].%s", i, portFields[j]), Message: err.Error()})
				break // its other ports usually have the same cause
			}
		}
	}
	return errs
}

func (p portChange) lists(id string) bool {
	_, ok := p.cl.Spec.Node(id)
	return ok
}

// holder returns the running node that listens on a port, or "".
func (p portChange) holder(host string, port int) string {
	for _, n := range p.running {
		if n.Host == host && slices.Contains(n.Ports().All(), port) {
			return n.ID
		}
	}
	return ""
}

// unsupported returns an error if a node gets a new peer port while another one runs a program that
// would not look for it there.
func (p portChange) unsupported(isOld func(v1alpha1.NodeSpec) bool) v1alpha1.FieldErrors {
	for i, n := range p.cl.Spec.Nodes {
		if was, had := p.old.Spec.Node(n.ID); !had || was.PeerPort == n.PeerPort {
			continue
		}
		for _, other := range p.running {
			if len(p.cl.Spec.Nodes) > 1 && isOld(other) {
				return v1alpha1.FieldErrors{{Field: fmt.Sprintf("spec.nodes[%d].peerPort", i), Message: fmt.Sprintf(
					`cannot change while node %s runs an earlier version; run "wiberctl rollout restart" first, or stop all nodes`, other.ID)}}
			}
		}
		break
	}
	return nil
}
