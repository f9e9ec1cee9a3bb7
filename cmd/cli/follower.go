package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// followEvery is how often a follower checks the state of the nodes and clusters.
const followEvery = 200 * time.Millisecond

// follower produces the output of "wiberctl up". It prints events as they occur. When the clusters
// are ready, it prints the hint: a text with the address of the web page and commands to try.
type follower struct {
	*app
	upOptions
	server   *apiclient.Client
	clusters map[string]bool // the names of the clusters to report on; if empty, all clusters
	joins    bool            // true if a controller was already running and -d is not set
	existed  bool            // whether the controller had a cluster before "wiberctl up" started
	loopback bool            // true if "wiberctl up" starts a controller that listens only on loopback
	since    time.Time       // events before this time are not printed

	// The fields below are used only by the goroutine that runs the method follow.
	ready   bool                     // whether the hint was printed
	almost  bool                     // whether isSettled was true for all clusters at the last check
	waiting map[string]*waitingStart // the nodes in the Starting phase, by CLUSTER/NODE
	down    map[string]string        // the last result of notStarted for each node, to avoid printing it twice
}

// waitingStart records when a node was first seen in the Starting phase, and what was printed about
// it.
type waitingStart struct {
	since  time.Duration
	reason string // what the node is waiting for, as last printed
}

// quietStart is how long a node may stay in the Starting phase before "wiberctl up" prints what the
// node is waiting for.
const quietStart = 3 * time.Second

// follow prints events until ctx ends, and then returns nil. If the connection to the controller is
// lost, messages about that go to the writer "lost".
func (f *follower) follow(ctx context.Context, lost io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	watched := make(chan error, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { watched <- f.watchEvents(ctx, lost) })
	ticker := f.clock.NewTicker(followEvery)
	defer ticker.Stop()
	for {
		_ = f.look(ctx) // the error can be ignored: watchEvents reports a lost connection
		select {
		case <-ctx.Done():
			return nil
		case err := <-watched:
			return err
		case <-ticker.C():
		}
	}
}

// watchEvents prints events until ctx ends. It does not skip the events that already exist when it
// connects, because some of them may have occurred after "wiberctl up" started.
func (f *follower) watchEvents(ctx context.Context, lost io.Writer) error {
	w := &apiclient.Watcher{Kind: v1alpha1.KindEvent, Report: func(changes []apiclient.Change) error {
		for _, c := range changes {
			if err := f.event(c.Object); err != nil {
				return err
			}
		}
		return nil
	}}
	return newKeeper(f.server, lost).Watch(ctx, w)
}

// event prints an event.
func (f *follower) event(object json.RawMessage) error {
	var e v1alpha1.Event
	if err := json.Unmarshal(object, &e); err != nil {
		return fmt.Errorf("the controller's event cannot be read: %w", err)
	}
	if f.follows(e.Namespace) && !e.LastTimestamp.Before(f.since) {
		f.line(e.LastTimestamp.Time, involved(&e), fmt.Sprintf("%-13s  %s", e.Reason, oneLine(e.Message)))
	}
	return nil
}

func (f *follower) follows(cluster string) bool { return len(f.clusters) == 0 || f.clusters[cluster] }

// line prints a line about an object.
func (f *follower) line(at time.Time, object, what string) {
	fmt.Fprintf(f.stdout, "%s  %-*s  %s\n", at.Local().Format(time.TimeOnly), len("cluster/default"), object, what)
}

// look checks the clusters once and prints why nodes are not running. When there is nothing left to
// wait for (see isSettled), it prints the hint. After that, further calls do nothing.
func (f *follower) look(ctx context.Context) error {
	if f.ready {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	nodes, err := apiclient.List[v1alpha1.Node](limited, f.server, "nodes", nil)
	if err != nil {
		return err
	}
	nodes = slices.DeleteFunc(nodes, func(n v1alpha1.Node) bool { return !f.follows(n.Namespace) })
	for i := range nodes {
		f.printWaiting(&nodes[i])
		f.printDown(&nodes[i])
	}
	clusters, err := apiclient.List[v1alpha1.Cluster](limited, f.server, "clusters", nil)
	if err != nil {
		return err
	}
	clusters = slices.DeleteFunc(clusters, func(c v1alpha1.Cluster) bool { return !f.follows(c.Name) })
	settled := !slices.ContainsFunc(clusters, func(c v1alpha1.Cluster) bool { return !isSettled(&c, nodes) })
	// Print the hint only when two checks in a row find the clusters settled. Events arrive with a
	// delay, and the hint should appear after them.
	if f.ready = settled && f.almost && len(clusters) > 0; f.ready {
		f.announce(clusters)
	}
	f.almost = settled
	return nil
}

// isSettled reports whether there is nothing left to wait for: either the cluster is ready, or each
// node that is not ready stays down until a user starts it.
func isSettled(c *v1alpha1.Cluster, nodes []v1alpha1.Node) bool {
	ready := v1alpha1.FindCondition(c.Status.Conditions, v1alpha1.ClusterReady)
	if ready == nil || ready.ObservedGeneration != c.Generation {
		return false
	}
	if ready.Status == v1alpha1.ConditionTrue {
		return true
	}
	serving, down := 0, 0
	for i := range nodes {
		n := &nodes[i]
		switch {
		case n.Namespace != c.Name || n.Spec.Stopped:
		case notStarted(n) != "":
			down++
		case v1alpha1.IsConditionTrue(n.Status.Conditions, v1alpha1.NodeReady):
			serving++
		default:
			return false
		}
	}
	return down > 0 && serving == c.Status.ReadyNodes
}

// printDown prints why a node is not started, and how to start it.
func (f *follower) printDown(n *v1alpha1.Node) {
	key, why := n.Namespace+"/"+n.Name, notStarted(n)
	if why != "" && why != f.down[key] {
		f.line(f.clock.Now(), "node/"+n.Name, "Not started: "+why)
	}
	f.down[key] = why
}

// printWaiting prints what a node is waiting for if it does not start quickly.
func (f *follower) printWaiting(n *v1alpha1.Node) {
	key := n.Namespace + "/" + n.Name
	if n.Status.Phase != v1alpha1.NodeStarting {
		delete(f.waiting, key)
		return
	}
	w := f.waiting[key]
	if w == nil {
		w = &waitingStart{since: f.clock.Mono()}
		f.waiting[key] = w
	}
	if reason := oneLine(n.Status.Reason); reason != "" && reason != w.reason && f.clock.Mono()-w.since >= quietStart {
		w.reason = reason
		f.line(f.clock.Now(), "node/"+n.Name, string(n.Status.Phase)+", "+reason)
	}
}

// announce prints the state of the clusters and the hint.
func (f *follower) announce(clusters []v1alpha1.Cluster) {
	for i := range clusters {
		c := &clusters[i]
		f.line(f.clock.Now(), "cluster/"+c.Name, fmt.Sprintf("%s, %d of %d nodes", clusterState(c), c.Status.ReadyNodes, c.Status.Nodes))
	}
	f.hint(clusters, slices.ContainsFunc(clusters, func(c v1alpha1.Cluster) bool {
		return v1alpha1.IsConditionTrue(c.Status.Conditions, v1alpha1.ClusterQuorumAvailable)
	}))
}

// hint prints the address of the web page, the addresses for Kafka clients, and commands to try.
// With --open it also opens the page in a browser. The parameter serves says whether a cluster
// accepts messages; if not, the commands that publish and read are left out.
func (f *follower) hint(clusters []v1alpha1.Cluster, serves bool) {
	program, flag := programName(os.Args[0]), ""
	if f.server.Base != baseOf(controller.DefaultListen) {
		flag = " --server " + f.server.Base
	}
	// Collect the text and write it in one call, so that events from another goroutine do not
	// appear in the middle of it.
	var b strings.Builder
	fmt.Fprintf(&b, "\nThe page is at %s\n", f.server.Base)
	if f.passwordNeeded.Load() {
		fmt.Fprintf(&b, "It asks for a name and a password: the name is admin, and \"%s password admin\" prints the password\n", program)
	}
	for _, c := range clusters {
		fmt.Fprintf(&b, "Kafka bootstrap servers of cluster %s: %s\n", c.Name, c.Spec.KafkaBootstrap())
	}
	where := " in another terminal"
	if f.detach {
		where = ""
	}
	if serves {
		fmt.Fprintf(&b, "Try%s:\n  %s pub greetings hello%s\n  %s history greetings%s\n", where, program, flag, program, flag)
	}
	if f.detach {
		fmt.Fprintf(&b, "To stop all nodes and the controller:\n  %s down%s\n", program, flag)
	} else {
		b.WriteByte('\n') // separate the hint from the next event
	}
	io.WriteString(f.stdout, b.String())
	if f.open {
		f.open = false
		if err := proc.Browse(f.server.Base + "/"); err != nil {
			fmt.Fprintf(f.stderr, "%v; open %s in your browser\n", err, f.server.Base)
		}
	}
}
