package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// statusTopics and statusEvents are the maximum numbers of topics and events that status
	// prints, so that its output fits on one screen.
	statusTopics = 8
	statusEvents = 6
	// statusTimeout is the timeout of requests to nodes.
	statusTimeout = 2 * time.Second
)

// statusCommand shows an overview on one screen.
func (a *app) statusCommand() *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show an overview of the cluster",
		Long: `Shows active faults, the cluster's conditions, its nodes with their clocks, its largest
topics, and the latest events. For details, use "get", "time", "events" and "describe".`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if watch {
				return a.redraw(cmd.Context(), func(ctx context.Context, w io.Writer) error { return a.status(ctx, w, w) })
			}
			return a.status(cmd.Context(), a.stdout, a.stderr)
		},
	}
	redrawFlag(cmd, &watch)
	directFlag(cmd)
	return cmd
}

// clusterScreen is what status shows for a cluster.
type clusterScreen struct {
	cluster   *v1alpha1.Cluster
	faults    []v1alpha1.Fault
	nodes     []v1alpha1.Node
	loads     []*nodestatus.Load // the resource use of each node; an entry is nil if unknown
	levels    nodestatus.Levels  // empty if no node reports them
	events    []v1alpha1.Event
	topics    []wire.TopicLine
	topicsErr error // the error from listing the topics
	clocks    clockReport
	clocksErr error
}

// status prints an overview of each cluster.
func (a *app) status(ctx context.Context, w, warnings io.Writer) error {
	s := a.controller()
	var clusters v1alpha1.ClusterList
	texts, err := s.Read(ctx, http.MethodGet, apiclient.Path+"clusters", nil, &clusters)
	if err != nil {
		return err
	}
	warn(warnings, texts)
	nodes, err := apiclient.List[v1alpha1.Node](ctx, s, "nodes", nil)
	if err != nil {
		return err
	}
	events, err := apiclient.List[v1alpha1.Event](ctx, s, "events", nil)
	if err != nil {
		return err
	}
	if len(clusters.Items) == 0 {
		fmt.Fprintf(w, "The controller at %s has no cluster. To create one: wiberctl apply -f FILE\n", s.Base)
		fmt.Fprintln(w, "If this machine should join a cluster on other machines, run wiberctl status there to see why it has not.")
	}
	for i := range clusters.Items {
		c := &clusterScreen{cluster: &clusters.Items[i]}
		for _, n := range nodes {
			if n.Namespace == c.cluster.Name {
				c.nodes = append(c.nodes, n)
			}
		}
		for _, e := range events {
			if e.Namespace == c.cluster.Name {
				c.events = append(c.events, e)
			}
		}
		var wg sync.WaitGroup
		wg.Go(func() { c.loads = readLoads(ctx, s, c.nodes) })
		wg.Go(func() { c.levels = readLevels(ctx, s, c.nodes) })
		wg.Go(func() { c.faults = activeFaults(ctx, s, c.cluster) })
		a.askNodes(ctx, c)
		wg.Wait()
		if i > 0 {
			fmt.Fprintln(w)
		}
		c.print(w, a.clock.Now())
	}
	return nil
}

// askNodes reads the clocks and topics from the nodes that serve reads.
func (a *app) askNodes(ctx context.Context, c *clusterScreen) {
	serving := slices.DeleteFunc(slices.Clone(c.nodes), func(n v1alpha1.Node) bool { return !servesReads(&n) })
	if len(serving) == 0 {
		c.topicsErr = errors.New("no node is running")
		if slices.ContainsFunc(c.nodes, func(n v1alpha1.Node) bool { return n.Status.PID != 0 }) {
			c.topicsErr = errors.New("no node can serve requests")
		}
		return
	}
	addresses := nodeAddresses(serving, "")
	limited, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() {
		c.clocks, c.clocksErr = a.clocks(limited, addresses)
	})
	wg.Go(func() {
		cl, err := a.client(addresses, client.Options{OnlyNodes: true})
		if err != nil {
			c.topicsErr = err
			return
		}
		defer cl.Close()
		c.topics, c.topicsErr = cl.Topics(limited)
	})
	wg.Wait()
}

// servesReads reports whether a node can serve reads, at least with the consistency "local". A node
// that is not ready can do so too, if it has reported its role. Such a node is only waiting for a
// leader or has a full disk. A joining node lacks data.
func servesReads(n *v1alpha1.Node) bool {
	return n.Status.Phase == v1alpha1.NodeRunning || n.Status.Phase == v1alpha1.NodeStarting && n.Status.Role != "" && !isIn(n, v1alpha1.MembershipJoining)
}

func (c *clusterScreen) print(w io.Writer, now time.Time) {
	var b strings.Builder
	cl := c.cluster
	printFaults(&b, c.faults, now)
	fmt.Fprintf(&b, "Cluster %s: %s, %d of %d nodes ready, %d shards, replication factor %d, age %s\n",
		cl.Name, clusterState(cl), cl.Status.ReadyNodes, cl.Status.Nodes, cl.Spec.Shards, cl.Spec.ReplicationFactor, age(cl.CreationTimestamp.Time, now))
	fmt.Fprintf(&b, "Kafka bootstrap servers: %s\n", cl.Spec.KafkaBootstrap())
	if c.levels.Level != 0 {
		fmt.Fprintf(&b, "Feature level: %s\n", describeLevel(c.levels))
	}
	if rule, ok := cl.Spec.Rules()[access.Anyone]; ok {
		fmt.Fprintf(&b, "Open: anyone may %s, without a password\n", describeRule(rule))
	}
	b.WriteByte('\n')

	conditions := newTable("CONDITION", "STATUS", "SINCE", "MESSAGE")
	for _, k := range cl.Status.Conditions {
		conditions.add(k.Type, conditionCell(cl.Generation, cl.Status.Conditions, k.Type), age(k.LastTransitionTime.Time, now), oneLine(k.Message))
	}
	conditions.print(&b, false)

	header := []string{"NODE", "STATUS", "LEADS", "LAG", "CLOCK", "RESTARTS", "UPTIME", "DISK", "FREE"}
	if slices.ContainsFunc(c.nodes, func(n v1alpha1.Node) bool { return n.Status.Elsewhere }) {
		header = append(header, "HOST")
	}
	nodes := newTable(header...)
	for i := range c.nodes {
		n := &c.nodes[i]
		cells := nodeCells(n, now)
		cell := func(column string) string { return nodeColumns.cell(cells, column) }
		var clock, disk, free string
		if n.Status.PID != 0 {
			clock, free = c.clock(n.Name), freeCell(c.loads[i])
			disk = loadColumns.cell(loadCells(n, c.loads[i]), "DISK")
		}
		host := n.Spec.Host
		if !n.Status.Elsewhere {
			host += " (here)"
		}
		row := []string{n.Name, cell("STATUS"), cell("LEADS"), cell("LAG"), clock, cell("RESTARTS"), cell("UPTIME"), disk, free, host}
		nodes.add(row[:len(header)]...)
	}
	b.WriteByte('\n')
	nodes.print(&b, false)
	c.printReasons(&b)
	lockedOut := isLockedOut(c.clocksErr) && isLockedOut(c.topicsErr)
	switch {
	case lockedOut:
		printUnavailable(&b, "Clocks and topics", c.clocksErr)
	case c.clocksErr != nil:
		printUnavailable(&b, "Clocks", c.clocksErr)
	}
	if warning := wallWarning(c.clocks.ahead, c.clocks.lines); warning != "" {
		fmt.Fprintf(&b, "\nWarning: %s\n", warning)
	}
	if !lockedOut {
		c.printTopics(&b)
	}
	c.printEvents(&b, now)
	io.WriteString(w, b.String())
}

// printUnavailable prints on one line why a part of the screen is missing.
func printUnavailable(b *strings.Builder, what string, err error) {
	fmt.Fprintf(b, "\n%s are unavailable: %s\n", what, oneLine(strings.ReplaceAll(err.Error(), "\n", "; ")))
}

// printReasons prints notes below the table of nodes. If a node will not restart by itself, the
// note says why and how to start it. If a node's Status.Reason is too long for the table, the note
// gives it in full.
func (c *clusterScreen) printReasons(b *strings.Builder) {
	first := "\n"
	for i := range c.nodes {
		n := &c.nodes[i]
		why := notStarted(n)
		reason := oneLine(n.Status.Reason)
		if m := n.Status.Membership; m != nil && m.Waiting != "" {
			reason = oneLine(apiclient.DescribeMembership(m))
		}
		if why == "" && shorten(reason) != reason {
			why = reason
		}
		if why != "" {
			fmt.Fprintf(b, "%snode/%s: %s\n", first, n.Name, why)
			first = ""
		}
	}
}

// clock returns the cell for a node's clock, such as +0.012ms ±0.040ms.
func (c *clusterScreen) clock(node string) string {
	i := slices.IndexFunc(c.clocks.lines, func(l wire.ClockLine) bool { return l.Node == node })
	if i < 0 || !c.clocks.lines[i].Known {
		return unknownCell
	}
	return offsetCell(&c.clocks.lines[i]) + " " + epsCell(&c.clocks.lines[i])
}

// printTopics prints the topics with the most messages.
func (c *clusterScreen) printTopics(b *strings.Builder) {
	if c.topicsErr != nil {
		printUnavailable(b, "Topics", c.topicsErr)
		return
	}
	type topic struct {
		name       string
		partitions int
		messages   uint64
		bytes      uint64
		leaders    []string
	}
	byName := map[string]*topic{}
	var all []*topic
	for _, l := range c.topics {
		t := byName[l.Topic]
		if t == nil {
			t = &topic{name: l.Topic, partitions: l.Partitions}
			byName[l.Topic] = t
			all = append(all, t)
		}
		t.messages += l.Next - l.First
		t.bytes += l.Bytes
		if !slices.Contains(t.leaders, l.Leader) {
			t.leaders = append(t.leaders, l.Leader)
		}
	}
	if len(all) == 0 {
		b.WriteString("\nThere are no topics yet. The first message creates one.\n")
		return
	}
	slices.SortStableFunc(all, func(x, y *topic) int {
		return cmp.Or(cmp.Compare(y.messages, x.messages), strings.Compare(x.name, y.name))
	})
	counted := countHeader(slices.ContainsFunc(c.topics, func(l wire.TopicLine) bool { return l.Gaps }))
	t := newTable("TOPIC", "PARTITIONS", strings.ToUpper(counted), "SIZE", "LEADERS")
	for _, topic := range all[:min(len(all), statusTopics)] {
		slices.Sort(topic.leaders)
		t.add(topic.name, strconv.Itoa(topic.partitions), strconv.FormatUint(topic.messages, 10), bytesCell(topic.bytes), strings.Trim(strings.Join(topic.leaders, ","), ","))
	}
	b.WriteByte('\n')
	t.print(b, false)
	if more := len(all) - statusTopics; more > 0 {
		fmt.Fprintf(b, "and %d with fewer %s\n", more, strings.ToLower(counted))
	}
}

func (c *clusterScreen) printEvents(b *strings.Builder, now time.Time) {
	t := newTable(eventColumns.narrow...)
	for _, e := range c.events[max(0, len(c.events)-statusEvents):] {
		t.add(eventCells(&e, now)[:len(t.header)]...)
	}
	if len(t.rows) > 0 {
		b.WriteByte('\n')
		t.print(b, false)
	}
}
