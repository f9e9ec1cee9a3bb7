package wibertest

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

// Inject starts a fault, and returns when it is in effect. The fault lasts until heal is called, its
// Duration has passed, or the test ends. Faults may overlap, and a node that restarts keeps its other
// faults. If f.LeaderOf is set, Inject first waits until that partition has a leader.
//
// Inject calls t.Fatal if the fault is invalid, so call it from the test's goroutine. heal may be
// called from any goroutine, and more than once. After a Kill, it returns when the nodes accept
// connections again; they may still be catching up.
func (c *Cluster) Inject(f v1alpha1.FaultSpec) (heal func()) {
	c.t.Helper()
	heal, err := c.inject(f)
	if err != nil {
		c.t.Fatalf("wibertest: inject %q: %v", f.Action, err)
	}
	return heal
}

func (c *Cluster) inject(spec v1alpha1.FaultSpec) (heal func(), err error) {
	f := v1alpha1.Fault{Spec: spec}
	f.Default()
	if err := f.Spec.Validate().Err(); err != nil {
		return nil, err
	}
	leader := ""
	if topic, partition, ok := f.Spec.Partition(); ok {
		if leader, err = c.leaderOf(topic, partition); err != nil {
			return nil, fmt.Errorf("leaderOf %s: %w", spec.LeaderOf, err)
		}
	}
	var names []string
	for _, n := range c.nodes {
		names = append(names, n.name())
	}
	parts, _, err := f.Spec.PerNode(names, leader)
	if err != nil {
		return nil, err
	}
	affected := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { _, ok := parts[n.name()]; return !ok })
	if spec.Action == v1alpha1.FaultKill {
		return c.kill(affected, spec.Duration), nil
	}
	var heals []func()
	for _, n := range affected {
		heals = append(heals, n.faults.Add(string(spec.Action), parts[n.name()]))
	}
	return sync.OnceFunc(func() {
		for _, heal := range heals {
			heal()
		}
	}), nil
}

// kill kills the nodes, and starts them again after the duration, unless that is 0.
func (c *Cluster) kill(nodes []*node, duration v1alpha1.Duration) (heal func()) {
	for _, n := range nodes {
		n.kill()
	}
	for _, n := range nodes {
		n.awaitExit()
	}
	revive := sync.OnceFunc(func() {
		for _, n := range nodes {
			n.revive()
		}
	})
	if duration > 0 {
		timer := c.clock.AfterFunc(duration.Duration(), revive)
		c.t.Cleanup(func() { timer.Stop() })
	}
	return func() {
		revive()
		if err := c.await(func() error { return c.checkListening(nodes) }); err != nil && !errors.Is(err, errExited) {
			c.t.Errorf("wibertest: heal %q: %v", v1alpha1.FaultKill, err)
		}
	}
}

// checkListening returns an error if one of the nodes is not killed, but refuses connections. It tries
// the port that a node opens last.
func (c *Cluster) checkListening(nodes []*node) error {
	for i, addr := range c.Brokers() {
		if n := c.nodes[i]; slices.Contains(nodes, n) && !n.isKilled() && n.backend() == nil {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				return err
			}
			conn.Close()
		}
	}
	return nil
}

// leaderOf waits until a running node leads a partition, and returns its name.
func (c *Cluster) leaderOf(topic string, partition int) (string, error) {
	group, err := c.groupOf(topic, partition)
	if err != nil {
		return "", err
	}
	var leader *node
	err = c.await(func() error {
		var latest backend.Leadership // a paused or isolated node may still claim an earlier term
		leader = nil
		for i, n := range c.nodes {
			if b := n.backend(); b != nil {
				l := b.Leadership(group)
				if l.Term > latest.Term {
					latest, leader = l, nil
				}
				if l.Term == latest.Term && l.Node == i+1 {
					leader = n
				}
			}
		}
		if leader == nil {
			return errors.New("the partition has no leader")
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	return leader.name(), nil
}

// groupOf returns the raft group that stores a partition.
func (c *Cluster) groupOf(topic string, partition int) (group uint64, err error) {
	running := slices.DeleteFunc(slices.Clone(c.nodes), (*node).isKilled)
	if len(running) <= len(c.nodes)/2 {
		return 0, fmt.Errorf("there is no leader, because only %d of %d nodes are running", len(running), len(c.nodes))
	}
	var found *topics.Topic
	err = c.await(func() error {
		unknown := errors.New("no node is ready")
		for _, n := range running {
			if b := n.backend(); b != nil {
				if len(b.NotReady()) == 0 {
					unknown = nil // the node has read its catalogue
				}
				if t, ok := b.Topic(topic); ok {
					found, group = t, b.Group(t.Stream(uint32(partition)))
					return nil
				}
			}
		}
		return unknown
	})
	switch {
	case err != nil:
		return 0, err
	case found == nil:
		return 0, fmt.Errorf("topic %q not found; add it to Options.Topics", topic)
	case partition >= int(found.Partitions):
		return 0, fmt.Errorf("the last partition of topic %q is %d", topic, found.Partitions-1)
	}
	return group, nil
}
