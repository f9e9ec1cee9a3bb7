package controller

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// search looks for a running process of a node that has no record. The identity that the node
// reports is compared with what the operating system says about the process.
func (p prober) search(ctx context.Context, e supervise.Search) (supervise.Searched, proc.Process) {
	in := supervise.Searched{Node: e.Spec.ID, LogInUse: proc.LogInUse(datadir.LogFile(e.Cluster.Spec.DataRoot, e.Spec.ID))}
	answer, err := p.nodes.Identity(ctx, httpAddress(e.Spec))
	if err != nil || answer.Node == "" {
		return in, nil // if another program has the port, starting the node reports that
	}
	process, err := p.claim(ctx, &e.Cluster.Spec, e.Spec, answer)
	if errors.Is(err, proc.ErrGone) {
		return in, nil // the process exited after it responded
	}
	in.Answer = answer
	if err != nil {
		in.Refusal = err.Error()
		return in, nil
	}
	id := process.Identity()
	in.Process, in.Linked = &id, datadir.LinkedKey(e.Cluster, p.key)
	if at, ok := id.StartedAt(p.clock.Now()); ok {
		in.StartedAt = at
	}
	return in, process
}

// claim checks that answer came from the node spec, and returns the node's process. The cluster, node
// name and data folder in answer must be the expected ones, and the pid must exist. After claim has
// obtained a handle on the process, it asks the node for its identity a second time. Otherwise the
// node could have exited after its first answer, and the handle could refer to another process that
// has reused the pid.
func (p prober) claim(ctx context.Context, cluster *v1alpha1.ClusterSpec, spec v1alpha1.NodeSpec, answer nodestatus.Identity) (proc.Process, error) {
	if answer.Node != spec.ID || answer.Cluster != p.cluster {
		return nil, fmt.Errorf("port %d is in use by node %s of cluster %s (pid %d); stop it or choose another port", spec.HTTPPort, answer.Node, answer.Cluster, answer.PID)
	}
	if want := filepath.Join(cluster.DataRoot, spec.ID); !datadir.SameFolder(answer.DataDir, want) {
		return nil, fmt.Errorf("port %d is in use by this node with another data folder, %s instead of %s (pid %d); stop it or choose another port", spec.HTTPPort, answer.DataDir, want, answer.PID)
	}
	if own := proc.PIDNamespace(); own != "" && answer.PIDNamespace != "" && answer.PIDNamespace != own {
		return nil, fmt.Errorf("port %d is in use by this node in another container, where the controller cannot manage it; stop it, or give that container its own address", spec.HTTPPort)
	}
	who, err := p.procs.Identify(answer.PID)
	if err != nil {
		return nil, fmt.Errorf("node %s reports pid %d, which was not found: %w", answer.Node, answer.PID, err)
	}
	if answer.BootID != "" && who.BootID != answer.BootID {
		return nil, fmt.Errorf("node %s reports pid %d of another machine or boot", answer.Node, answer.PID)
	}
	process, err := p.procs.Find(who)
	if err != nil {
		return nil, fmt.Errorf("node %s reports pid %d, which was not found: %w", answer.Node, answer.PID, err)
	}
	again, err := p.nodes.Identity(ctx, httpAddress(spec))
	if err != nil || again != answer {
		return nil, fmt.Errorf("node %s (pid %d) stopped responding: %w", answer.Node, answer.PID, proc.ErrGone)
	}
	return process, nil
}

// portsFree returns an error if a process other than the node itself uses one of the node's ports.
// The error names that process.
func (p prober) portsFree(ctx context.Context, cluster *v1alpha1.ClusterSpec, spec v1alpha1.NodeSpec) error {
	_, err := p.checkPorts(ctx, cluster, spec)
	return err
}

// checkPorts is like portsFree, and also reports whether the node itself uses its ports.
func (p prober) checkPorts(ctx context.Context, cluster *v1alpha1.ClusterSpec, spec v1alpha1.NodeSpec) (running bool, err error) {
	for _, port := range spec.Ports().All() {
		err := portFree(p.procs, spec, "tcp", port)
		if err == nil && port == spec.PeerPort {
			err = portFree(p.procs, spec, "udp", port)
		}
		if err == nil {
			continue
		}
		answer, ierr := p.nodes.Identity(ctx, httpAddress(spec))
		if ierr != nil || answer.Node == "" {
			return false, err
		}
		_, err = p.claim(ctx, cluster, spec, answer)
		return err == nil, err
	}
	return false, nil
}

// The advice in the error for a Kafka port that is in use.
var (
	errKafkaPort         = errors.New("stop it or choose another kafkaPort")
	errKafkaInternalPort = errors.New("stop it or choose another kafkaInternalPort")
)

// portFree returns an error if any process uses this port of the node.
func portFree(procs proc.Processes, spec v1alpha1.NodeSpec, network string, port int) error {
	err := procs.CheckPort(network, nodeapi.Address(spec, port))
	if pe := (*proc.PortError)(nil); !errors.As(err, &pe) || !pe.InUse {
		return err
	}
	switch port {
	case spec.KafkaPort:
		return fmt.Errorf("%w; %w", err, errKafkaPort)
	case spec.KafkaInternalPort:
		return fmt.Errorf("%w; %w", err, errKafkaInternalPort)
	}
	return fmt.Errorf("%w; stop it or choose another port", err)
}
