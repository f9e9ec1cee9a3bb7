package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// rows are the cells of a table of objects.
type rows struct {
	columns
	names      []string
	namespaces []string
	cells      [][]string
	// withCluster adds the CLUSTER column even if all these rows belong to one cluster.
	withCluster bool
}

// rowsOf returns the rows for objects of any kind.
func rowsOf(f found, now time.Time) (*rows, error) {
	switch f.resource {
	case v1alpha1.KindCluster:
		return makeRows(f, now, clusterColumns, clusterCells)
	case v1alpha1.KindNode:
		return makeRows(f, now, nodeColumns, nodeCells)
	case v1alpha1.KindGroup:
		return makeRows(f, now, groupColumns, groupCells)
	case v1alpha1.KindFault:
		return makeRows(f, now, faultColumns, faultCells)
	case v1alpha1.KindEvent:
		return makeRows(f, now, eventColumns, eventCells)
	default:
		return topicRows(f, now)
	}
}

// topicRows returns the rows for topics. If one of them has gaps, the column MESSAGES is called OFFSETS.
func topicRows(f found, now time.Time) (*rows, error) {
	gaps := false
	r, err := makeRows(f, now, topicColumns, func(t *v1alpha1.Topic, now time.Time) []string {
		gaps = gaps || hasGaps(t)
		return topicCells(t, now)
	})
	if err == nil {
		r.narrow = slices.Clone(r.narrow)
		r.narrow[slices.Index(r.narrow, "MESSAGES")] = strings.ToUpper(countHeader(gaps))
	}
	return r, err
}

// columns holds the column headers for one kind of object, except for NAME. The narrow columns are
// always shown, and the wide columns only with -o wide.
type columns struct {
	narrow, wide []string
	nameless     bool // omits the NAME column; set for events, whose names are of little use
}

// cell returns the cell of a row that is in the column with the given header.
func (c columns) cell(cells []string, column string) string {
	return cells[slices.Index(slices.Concat(c.narrow, c.wide), column)]
}

var (
	clusterColumns = columns{narrow: []string{"READY", "STATUS", "NODES", "SHARDS", "AGE"}, wide: []string{"REPLICATION", "DATA-ROOT"}}
	nodeColumns    = columns{narrow: []string{"READY", "STATUS", "LEADS", "LAG", "RESTARTS", "AGE"}, wide: []string{"LEADER-OF", "TERM", "COMMIT", "PID", "PORTS", "UPTIME", "VERSION", "DATA-DIR", "HOST"}}
	topicColumns   = columns{narrow: []string{"PARTITIONS", "MESSAGES", "SIZE", "LEADERS", "AGE"}, wide: []string{"RETENTION", "DEDUP-WINDOW", "DELETION", "MAX-BYTES", "CREATED-BY"}}
	eventColumns   = columns{narrow: []string{"LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"}, wide: []string{"SOURCE", "FIRST SEEN", "COUNT", "NAME"}, nameless: true}
)

func makeRows[T any](f found, now time.Time, c columns, cells func(*T, time.Time) []string) (*rows, error) {
	r := &rows{columns: c}
	for _, item := range f.items {
		var typed T
		if err := json.Unmarshal(item, &typed); err != nil {
			return nil, fmt.Errorf("the controller's %s cannot be read: %w", f.resource.singular(), err)
		}
		meta := any(&typed).(v1alpha1.Object).Meta()
		r.names = append(r.names, meta.Name)
		r.namespaces = append(r.namespaces, meta.Namespace)
		r.cells = append(r.cells, cells(&typed, now))
	}
	return r, nil
}

// table builds the table. If withKind is set, each name is prefixed with its kind, as in node/n1. A
// CLUSTER column is added if the objects belong to several clusters.
func (r *rows) table(res resource, withKind, wide bool) *table {
	header := r.narrow
	if wide {
		header = slices.Concat(r.narrow, r.wide)
	}
	withCluster := r.withCluster || slices.ContainsFunc(r.namespaces, func(cluster string) bool { return cluster != r.namespaces[0] })
	row := func(cluster, name string, cells []string) (row []string) {
		if withCluster {
			row = append(row, cluster)
		}
		if !r.nameless {
			row = append(row, name)
		}
		return append(row, cells...)
	}
	t := newTable(row("CLUSTER", "NAME", header)...)
	for i, cells := range r.cells {
		name := r.names[i]
		if withKind {
			name = res.singular() + "/" + name
		}
		t.add(row(r.namespaces[i], name, cells[:len(header)])...)
	}
	return t
}

func clusterCells(c *v1alpha1.Cluster, now time.Time) []string {
	return []string{
		conditionCell(c.Generation, c.Status.Conditions, v1alpha1.ClusterReady),
		clusterState(c),
		fmt.Sprintf("%d/%d", c.Status.ReadyNodes, c.Status.Nodes),
		strconv.Itoa(c.Spec.Shards),
		age(c.CreationTimestamp.Time, now),
		strconv.Itoa(c.Spec.ReplicationFactor),
		c.Spec.DataRoot,
	}
}

// clusterState summarizes a cluster's conditions in one word.
func clusterState(c *v1alpha1.Cluster) string {
	is := func(condition string) bool { return v1alpha1.IsConditionTrue(c.Status.Conditions, condition) }
	ready := v1alpha1.FindCondition(c.Status.Conditions, v1alpha1.ClusterReady)
	quorum := v1alpha1.FindCondition(c.Status.Conditions, v1alpha1.ClusterQuorumAvailable)
	progressing := v1alpha1.FindCondition(c.Status.Conditions, v1alpha1.ClusterProgressing)
	scaling := v1alpha1.FindCondition(c.Status.Conditions, v1alpha1.ClusterScaling)
	switch {
	case c.DeletionTimestamp != nil:
		return "Deleting"
	case c.Status.ObservedGeneration != c.Generation:
		return "Pending"
	case is(v1alpha1.ClusterReady):
		return "Ready"
	case ready != nil && ready.Reason == v1alpha1.ClusterStopped:
		return v1alpha1.ClusterStopped
	case quorum != nil && quorum.Status == v1alpha1.ConditionFalse:
		return v1alpha1.ClusterNoQuorum
	case is(v1alpha1.ClusterScaling):
		return v1alpha1.ClusterScaling
	case scaling != nil:
		return scaling.Reason // a user must act
	case progressing != nil && (progressing.Reason == v1alpha1.ClusterRolloutStopped || progressing.Reason == v1alpha1.ClusterRolloutPaused):
		return progressing.Reason
	case ready != nil && (ready.Reason == v1alpha1.ClusterUpdating || ready.Reason == v1alpha1.ClusterUpdateBlocked):
		return ready.Reason
	case ready != nil && ready.Reason == v1alpha1.EventHung:
		return ready.Reason
	case is(v1alpha1.ClusterDegraded):
		return "Degraded"
	case is(v1alpha1.ClusterProgressing):
		return "Progressing"
	case ready != nil && ready.Status == v1alpha1.ConditionFalse:
		return ready.Reason // such as KeysDiffer or ReplicasDiffer
	}
	return "Unknown"
}

func nodeCells(n *v1alpha1.Node, now time.Time) []string {
	s := &n.Status
	restarts := strconv.Itoa(s.Restarts)
	if s.Restarts > 0 && s.RestartedAt != nil {
		restarts += " (" + age(s.RestartedAt.Time, now) + " ago)"
	}
	var leads, term, commit, lag, pid, uptime string
	if s.Role != "" { // a node without a role has not reported these values
		leads = strconv.Itoa(shardsLed(n))
		term, commit, lag = strconv.FormatUint(s.Term, 10), strconv.FormatUint(s.Commit, 10), strconv.FormatUint(s.Lag, 10)
	}
	if s.PID != 0 {
		pid = strconv.Itoa(s.PID)
		if s.StartedAt != nil {
			uptime = age(s.StartedAt.Time, now)
		}
	}
	ready := v1alpha1.ConditionUnknown
	if c := v1alpha1.FindCondition(s.Conditions, v1alpha1.NodeReady); c != nil {
		// Use the condition even if it was computed for an older spec of the node. In that case the
		// STATUS column of a running node shows "update pending".
		ready = c.Status
	}
	return []string{
		string(ready),
		nodeState(n, now),
		leads,
		lag,
		restarts,
		age(n.CreationTimestamp.Time, now),
		strings.Join(s.LeaderOf, ","),
		term,
		commit,
		pid,
		fmt.Sprintf("%d,%d,%d,%d", n.Spec.Port, n.Spec.PeerPort, n.Spec.HTTPPort, n.Spec.KafkaPort),
		uptime,
		s.Version,
		s.DataDir,
		n.Spec.Host,
	}
}

// shardsLed returns the number of shards that a node leads. The catalogue is not a shard.
func shardsLed(n *v1alpha1.Node) (count int) {
	for _, group := range n.Status.LeaderOf {
		if group != v1alpha1.GroupCatalogue {
			count++
		}
	}
	return count
}

// reasonWidth is the maximum number of characters that a table shows of a node's Status.Reason.
const reasonWidth = 48

// folders matches the directory part of an absolute path, such as /srv/n1/ in /srv/n1/node.json.
var folders = regexp.MustCompile(`\B/([^/\s:;,]+/)+`)

// shorten makes a text fit into reasonWidth characters. If the text is too long, shorten removes
// the folders from any paths in it. If it is still too long, shorten cuts it off and adds "…".
func shorten(s string) string {
	if utf8.RuneCountInString(s) > reasonWidth {
		s = folders.ReplaceAllString(s, "")
	}
	if r := []rune(s); len(r) > reasonWidth {
		return strings.TrimSpace(string(r[:reasonWidth])) + "…"
	}
	return s
}

// nodeState returns the text for a node's STATUS column, such as "Restarting in 1s" or
// "CrashLoopBackOff, next try in 14s". The text starts with the node's phase. It may also contain
// the shortened reason for that phase and the time until the next start. A running node that joins or
// leaves shows that instead, as in "Joining, 42% copied".
func nodeState(n *v1alpha1.Node, now time.Time) string {
	s := &n.Status
	phase := cmp.Or(s.Phase, v1alpha1.NodePending)
	state := string(phase)
	if m := s.Membership; m != nil && m.State != "" {
		if phase == v1alpha1.NodeRunning || phase == v1alpha1.NodeStarting {
			return strings.ToUpper(m.State[:1]) + shorten(oneLine(apiclient.DescribeMembership(m)))[1:]
		}
		state += " (" + m.State + ")"
	}
	// While a restart is pending, show the countdown instead of the reason.
	counting := (phase == v1alpha1.NodeRestarting || phase == v1alpha1.NodeCrashLoopBackOff) && s.NextStart != nil
	if s.Reason != "" && phase != v1alpha1.NodeRunning && !counting {
		state += ", " + shorten(oneLine(s.Reason))
	}
	if phase == v1alpha1.NodeRunning && s.ObservedGeneration < n.Generation {
		state += ", update pending"
	}
	if s.NextStart == nil {
		return state
	}
	next := ", next try"
	switch phase {
	case v1alpha1.NodeStopped:
		next = ", next start"
	case v1alpha1.NodeRestarting:
		next = ""
	}
	wait := max(s.NextStart.Sub(now), 0).Round(time.Second)
	return fmt.Sprintf("%s%s in %s", state, next, duration.HumanDuration(wait))
}

// notRunning describes a node that should be running but is not: it returns the node's phase and
// the unshortened reason for it. For any other node it returns "".
func notRunning(n *v1alpha1.Node, now time.Time) string {
	if n.Spec.Stopped || n.Status.Phase == v1alpha1.NodeRunning {
		return ""
	}
	if reason := oneLine(n.Status.Reason); reason != "" {
		return string(n.Status.Phase) + ", " + reason
	}
	return nodeState(n, now)
}

// notStarted describes a node that the controller does not start although the spec says that it
// should run. The text gives the reason and the command that starts the node. For any other node,
// notStarted returns "".
func notStarted(n *v1alpha1.Node) string {
	s := &n.Status
	if s.Phase != v1alpha1.NodeStopped || n.Spec.Stopped || s.Reason == "" || s.NextStart != nil || isIn(n, v1alpha1.MembershipLeaving) {
		return ""
	}
	why := oneLine(s.Reason)
	if s.Reason == v1alpha1.NodeHeld {
		why = "held down by user request"
	}
	return why + "; to start it again, run wiberctl start " + n.Name
}

// isIn reports whether a node is in a state of v1alpha1.Membership.
func isIn(n *v1alpha1.Node, state string) bool {
	return n.Status.Membership != nil && n.Status.Membership.State == state
}

func topicCells(t *v1alpha1.Topic, now time.Time) []string {
	messages, size, leaders := "<unknown>", "<unknown>", "<unknown>"
	if partitions := t.Status.Partitions; len(partitions) > 0 {
		var count, bytes uint64
		var names []string
		for _, p := range partitions {
			count += p.Next - p.First
			bytes += p.Bytes
			names = append(names, orNone(p.Leader))
		}
		slices.Sort(names)
		messages, size, leaders = strconv.FormatUint(count, 10), bytesCell(bytes), strings.Join(slices.Compact(names), ",")
	}
	limits := t.Status.Retention.Limits()
	if t.Spec.Compacted() {
		limits = append([]string{"compacted"}, limits...)
	}
	return []string{
		strconv.Itoa(t.Spec.Partitions),
		messages,
		size,
		leaders,
		age(t.CreationTimestamp.Time, now),
		strings.Join(limits, ", "),
		t.Spec.DedupWindow.String(),
		string(t.Spec.DeletionPolicy),
		strconv.Itoa(t.Spec.MaxMessageBytes),
		t.Annotations[v1alpha1.AnnotationCreatedBy],
	}
}

func eventCells(e *v1alpha1.Event, now time.Time) []string {
	return []string{
		lastSeen(e, now),
		string(e.EventType),
		e.Reason,
		involved(e),
		oneLine(e.Message),
		e.Source.Component,
		age(e.FirstTimestamp.Time, now),
		strconv.Itoa(e.Count),
		e.Name,
	}
}

// involved returns the object that an event is about, such as node/n2.
func involved(e *v1alpha1.Event) string {
	return strings.ToLower(e.InvolvedObject.Kind) + "/" + e.InvolvedObject.Name
}

// lastSeen returns the age of an event and how often it happened: "5s (x3 over 2m)".
func lastSeen(e *v1alpha1.Event, now time.Time) string {
	last := age(e.LastTimestamp.Time, now)
	if e.Count > 1 {
		last += fmt.Sprintf(" (x%d over %s)", e.Count, age(e.FirstTimestamp.Time, now))
	}
	return last
}

// oneLine replaces line breaks and tabs by spaces, and removes other control characters.
func oneLine(s string) string {
	s = strings.TrimSpace(strings.NewReplacer("\r\n", " ", "\n", " ", "\t", " ").Replace(s))
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, s)
}

// conditionCell returns the status of a condition. It is "Unknown" if the condition is missing
// or belongs to an older spec.
func conditionCell(generation int64, conditions []v1alpha1.Condition, condition string) string {
	c := v1alpha1.FindCondition(conditions, condition)
	if c == nil || c.ObservedGeneration != generation {
		return string(v1alpha1.ConditionUnknown)
	}
	return string(c.Status)
}

// age returns the time since a moment in the format of kubectl.
func age(since, now time.Time) string {
	if since.IsZero() {
		return "<unknown>"
	}
	return duration.HumanDuration(now.Sub(since))
}
