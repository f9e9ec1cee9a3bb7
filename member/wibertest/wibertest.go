// Package wibertest runs a Wiber cluster inside a test, and injects faults into it.
//
//	c := wibertest.Start(t, wibertest.Options{Nodes: 3, Topics: map[string]int{"orders": 1}})
//	client, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...))
//	…
//	heal := c.Inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, LeaderOf: "orders/0"})
//
// The nodes run the production code in the test's process. They start in milliseconds, so each test
// can have its own cluster, also with t.Parallel. They listen on 127.0.0.1, and clients need no
// password. Their data is in t.TempDir, and is not synced to the disk. There is no controller; for
// tests that need one, and for other languages, use "wiberctl run".
//
// The nodes use real sockets and timers, so they do not work in a testing/synctest bubble.
//
// Invariants: a node keeps its ports and data when it is killed (TestKilledNodesKeepPortsAndData).
// A cluster leaves no goroutine, descriptor or file behind (TestNothingIsLeftBehind).
//
// Start reading at Start and Cluster.Inject.
package wibertest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/timesvc"
)

// Options configure a cluster.
type Options struct {
	// Nodes is the number of nodes. They are named n1, n2 and so on. Default: 1.
	Nodes int
	// Topics maps the name of each topic to create to its number of partitions. Other topics are
	// created with one partition when they are first used.
	Topics map[string]int
}

// Cluster is a running cluster. It stops when its test ends.
type Cluster struct {
	t     testing.TB
	clock timesvc.Clock
	spec  *v1alpha1.Cluster
	nodes []*node
}

// patience limits each wait for the nodes. It is long, because CI machines stall.
const patience = time.Minute

// Start starts a cluster, and returns when all nodes are ready and know the topics. It calls
// t.Fatal if the options are invalid or the cluster does not start.
//
// A node that exits by itself fails the test. The logs of the nodes are printed if the test fails.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := &Cluster{t: t, clock: timesvc.NewSystem(timesvc.Skew{})}
	if err := c.start(o); err != nil {
		t.Fatalf("wibertest: %v", err)
	}
	return c
}

// Brokers returns the address (host:port) of each node for Kafka clients, starting with n1.
func (c *Cluster) Brokers() []string {
	return c.addresses("", func(n v1alpha1.NodeSpec) int { return n.KafkaPort })
}

// Addresses returns the address (host:port) of each node for the text protocol, which package
// topics/client uses, starting with n1.
func (c *Cluster) Addresses() []string {
	return c.addresses("", func(n v1alpha1.NodeSpec) int { return n.Port })
}

// URLs returns the base URL (http://host:port) of each node's HTTP API, starting with n1.
func (c *Cluster) URLs() []string {
	return c.addresses("http://", func(n v1alpha1.NodeSpec) int { return n.HTTPPort })
}

func (c *Cluster) addresses(scheme string, port func(v1alpha1.NodeSpec) int) (all []string) {
	for _, n := range c.spec.Spec.Nodes {
		all = append(all, scheme+net.JoinHostPort(n.Host, strconv.Itoa(port(n))))
	}
	return all
}

func (c *Cluster) start(o Options) error {
	if o.Nodes < 0 || o.Nodes > v1alpha1.MaxNodes {
		return fmt.Errorf("Options.Nodes is %d, but must be from 1 to %d", o.Nodes, v1alpha1.MaxNodes)
	}
	topics, err := newTopics(o.Topics)
	if err != nil {
		return err
	}
	if c.spec, err = newSpec(c.t, max(o.Nodes, 1)); err != nil {
		return err
	}
	if err := form(c.spec); err != nil {
		return err
	}
	var secret [key.Bytes]byte
	_, _ = rand.Read(secret[:])
	k, err := key.New(secret)
	if err != nil {
		return err
	}
	logs := new(logBuffer)
	logger := slog.New(slog.NewTextHandler(logs, nil))
	for _, s := range c.spec.Spec.Nodes {
		c.nodes = append(c.nodes, startNode(c.t, member.Options{
			Node: s.ID, Cluster: c.spec, Key: k, Clock: c.clock, Logger: logger, Version: "wibertest",
		}))
	}
	c.t.Cleanup(func() {
		logged := logs.String() // without the errors that stopping causes
		c.stop()
		if c.t.Failed() {
			c.t.Logf("wibertest: the logs of the nodes:\n%s", logged)
		}
	})
	if err := c.await(c.checkReady); err != nil {
		return err
	}
	return c.create(topics)
}

func (c *Cluster) stop() {
	for _, n := range c.nodes {
		n.kill() // never undone
		n.faults.Close()
	}
	for _, n := range c.nodes {
		n.awaitExit()
	}
}

// newTopics returns the valid topics for Options.Topics.
func newTopics(partitions map[string]int) (topics []*v1alpha1.Topic, err error) {
	for _, name := range slices.Sorted(maps.Keys(partitions)) {
		topic := v1alpha1.NewTopic()
		topic.Name, topic.Spec.Partitions = name, partitions[name]
		if err := topic.Validate().Err(); err != nil {
			return nil, fmt.Errorf("Options.Topics[%q]: %w", name, err)
		}
		topics = append(topics, topic)
	}
	return topics, nil
}

// newSpec returns the settings of a cluster. Its folder and ports are reserved until the test ends.
func newSpec(t testing.TB, nodes int) (*v1alpha1.Cluster, error) {
	c := v1alpha1.NewCluster()
	c.Name, c.Spec.DataRoot, c.Spec.ReplicationFactor = "test", t.TempDir()+"/data", nodes
	for i := range nodes {
		n := v1alpha1.NodeSpec{ID: fmt.Sprint("n", i+1), Host: "127.0.0.1"}
		for _, field := range []*int{&n.Port, &n.PeerPort, &n.HTTPPort, &n.KafkaPort} {
			port, hold, err := access.HoldPort()
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { hold.Close() })
			*field = port
		}
		c.Spec.Nodes = append(c.Spec.Nodes, n)
	}
	c.Default()
	return c, c.Validate().Err()
}

// create creates the topics, and waits until all nodes know them.
func (c *Cluster) create(topics []*v1alpha1.Topic) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	b := c.nodes[0].backend()
	if b == nil {
		return errExited
	}
	for _, topic := range topics {
		if _, _, err := b.CreateTopic(ctx, topic); err != nil {
			return fmt.Errorf("create the topic %s: %w", topic.Name, err)
		}
	}
	return c.await(func() error {
		for _, n := range c.nodes {
			if b := n.backend(); b == nil || len(b.Topics("", len(topics))) < len(topics) {
				return fmt.Errorf("%s does not know the topics", n.name())
			}
		}
		return nil
	})
}

// checkReady returns why a first request could fail or be slow, or nil.
func (c *Cluster) checkReady() error {
	for i, n := range c.nodes {
		b := n.backend()
		if b == nil {
			return fmt.Errorf("%s is still starting", n.name())
		}
		if why := b.NotReady(); len(why) > 0 {
			return fmt.Errorf("%s is not ready: %s", n.name(), strings.Join(why, "; "))
		}
		for group := range uint64(c.spec.Spec.Shards) + 1 {
			if l := b.Leadership(group); l.Node == i+1 && !l.Serving {
				return fmt.Errorf("%s has not begun to lead", n.name())
			}
		}
	}
	return nil
}

var errExited = errors.New("a node has exited")

// await calls check until it returns nil. It gives up after patience, or if a node has exited by
// itself.
func (c *Cluster) await(check func() error) error {
	began := c.clock.Mono()
	for {
		err, waited := check(), c.clock.Mono()-began
		switch {
		case err == nil:
			return nil
		case slices.ContainsFunc(c.nodes, (*node).hasFailed):
			return errExited
		case waited > patience:
			return fmt.Errorf("timed out after %v: %w", patience, err)
		}
		<-c.clock.NewTimer(min(max(waited/32, 100*time.Microsecond), 20*time.Millisecond)).C()
	}
}
