package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

func TestTableAlignsColumnsAndMarksEmptyCells(t *testing.T) {
	tab := newTable("NAME", "ROLE", "AGE")
	tab.add("n1", "leader", "5s")
	tab.add("münchen", "", "12m")
	var b strings.Builder
	tab.print(&b, false)
	want := "" +
		"NAME      ROLE     AGE\n" +
		"n1        leader   5s\n" +
		"münchen   <none>   12m\n"
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
	b.Reset()
	tab.print(&b, true)
	if want := "n1        leader   5s\nmünchen   <none>   12m\n"; b.String() != want {
		t.Errorf("without headers got\n%swant\n%s", b.String(), want)
	}
}

func TestFormsOfTargets(t *testing.T) {
	for _, c := range []struct {
		args string
		want string
	}{
		{"nodes", "nodes[]"},
		{"node n2", "nodes[n2]"},
		{"nodes n2 n3", "nodes[n2 n3]"},
		{"node/n2", "nodes[n2]"},
		{"Node/n2 nodes/n3 topic/orders", "nodes[n2 n3] topics[orders]"},
		{"clusters,topics", "clusters[] topics[]"},
		{"all", "clusters[] nodes[] topics[]"},
		{"pods", `unknown resource type "pods": use one of clusters, nodes, topics, groups, faults, events (an object is KIND/NAME, as in node/n1)`},
		{"node/", `"node/" is not of the form KIND/NAME`},
		{"node/n1 n2", `"n2" is not of the form KIND/NAME`},
		{"node n1 topic/a", `use KIND NAME or KIND/NAME, not both: "topic/a" after "node"`},
	} {
		targets, err := parseTargets(strings.Fields(c.args))
		var got []string
		for _, target := range targets {
			got = append(got, fmt.Sprintf("%s%v", target.resource.plural(), target.names))
		}
		text := strings.Join(got, " ")
		if err != nil {
			text = err.Error()
		}
		if text != c.want {
			t.Errorf("%q: got %q, want %q", c.args, text, c.want)
		}
	}
}

func TestFormsOfANode(t *testing.T) {
	for args, want := range map[string]string{
		"n2": "n2", "node/n2": "n2", "nodes/n2": "n2", "node n2": "n2", "NODES n2": "n2",
		"topic/a": "", "node/": "", "node a/b": "", "a b c": "",
	} {
		got, err := parseNode(strings.Fields(args))
		if got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v", args, got, err)
		}
	}
}

// An age printed in a table, such as 3d5h, can be passed to a flag such as --from.
func TestAgesAreRelativeTimes(t *testing.T) {
	for _, d := range []time.Duration{5 * time.Second, 5*time.Minute + 3*time.Second, 7*time.Hour + 9*time.Minute, 30 * time.Hour, 77 * time.Hour, 72 * time.Hour, 3 * 365 * 24 * time.Hour, (3*365 + 2) * 24 * time.Hour} {
		written := duration.HumanDuration(d)
		if got, err := time.ParseDuration(v1alpha1.ExpandDays(written)); err != nil || got != d {
			t.Errorf("%s is read as %v, %v; want %v", written, got, err, d)
		}
		if p, err := position("--from", "-"+written, time.Time{}); err != nil || p.Back != d {
			t.Errorf("--from -%s: %+v, %v", written, p, err)
		}
	}
	for _, text := range []string{"", "earliest", "42", "-10m", "2026-11-22T10:00:00Z", "day", "d"} {
		if got := v1alpha1.ExpandDays(text); got != text {
			t.Errorf("%q becomes %q", text, got)
		}
	}
}

func TestJSONPath(t *testing.T) {
	value := []byte(`{"items":[{"metadata":{"name":"n1"},"status":{"pid":7,"bytes":1048576,"eps":-1,"cpu":0.5,"most":9223372036854775807}},{"metadata":{"name":"n2"},"status":{}}]}`)
	for template, want := range map[string]string{
		"{.items[*].metadata.name}":                     "n1 n2",
		".items[0].status.pid":                          "7",
		"items[1].metadata.name":                        "n2",
		`{range .items[*]}{.metadata.name}{"\n"}{end}`:  "n1\nn2\n",
		`{.items[?(@.metadata.name=="n1")].status.pid}`: "7",
		"{.items[0].status.bytes} {.items[0].status.eps} {.items[0].status.cpu} {.items[0].status.most}": "1048576 -1 0.5 9223372036854775807",
		"{.items[0].status}":                        `{"bytes":1048576,"cpu":0.5,"eps":-1,"most":9223372036854775807,"pid":7}`,
		`{.items[?(@.status.pid>6)].metadata.name}`: "n1",
		"{.missing}":                                "",
	} {
		var b strings.Builder
		if err := printJSONPath(&b, template, value); err != nil || b.String() != want {
			t.Errorf("%s: got %q, %v; want %q", template, b.String(), err, want)
		}
	}
	for _, template := range []string{"", "{.items[", "{.items[x]}"} {
		if err := printJSONPath(new(strings.Builder), template, value); err == nil {
			t.Errorf("%q was accepted", template)
		}
	}
}

// A node's error may mention options of the text protocol, such as read=local. wiberctl shows the
// corresponding flags instead, such as --read local.
func TestErrorsOfNodesContainFlags(t *testing.T) {
	for text, want := range map[string]string{
		"try again, or ask with read=local":    "NO_QUORUM try again, or ask with --read local",
		"a cursor in from= belongs to a topic": "NO_QUORUM a cursor in --from belongs to a topic",
		"offset 9 is past the end: end=8":      "NO_QUORUM offset 9 is past the end: end=8",
	} {
		if got := inFlags(wire.Errorf(wire.NoQuorum, "%s", text)); got.Error() != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if err := errors.New("open read=local"); inFlags(err) != err {
		t.Error("another error was changed")
	}
}

// fixedResponse gives the same response to every request.
type fixedResponse struct {
	header http.Header
	status int
	body   string
}

func (f fixedResponse) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: f.status, Header: f.header, Body: io.NopCloser(strings.NewReader(f.body)), Request: r}, nil
}

func TestRefusalsArePrintedAsByKubectl(t *testing.T) {
	const elsewhere = "If your controller uses another port, specify it with GATEWAY_PORT=8090 or --server http://127.0.0.1:8090.\n" +
		"To start a controller on that port: GATEWAY_PORT=8090 wiberctl up\n"
	plain, asJSON := http.Header{"Content-Type": {"text/html"}}, http.Header{"Content-Type": {"application/json; charset=utf-8"}}
	for _, c := range []struct {
		header http.Header
		status int
		body   string
		want   string
	}{
		{asJSON, 404, `{"kind":"Status","reason":"NotFound","message":"nodes \"n9\" not found","code":404}`, "Error from server (NotFound): nodes \"n9\" not found\n"},
		{asJSON, 409, `{"error":{"code":"CONFLICT","message":"no majority would be left"}}`, "Error from server (Conflict): no majority would be left\n"},
		{asJSON, 400, `{"error":{"code":"BAD_TOPIC","message":"no name"}}`, "Error from server (BAD_TOPIC): no name\n"},
		{asJSON, 500, `{}`, "error: unexpected response 500 Internal Server Error: another program, not a Wiber controller, is listening on http://h\n" + elsewhere},
		{plain, 404, `<html>`, "error: unexpected response 404 Not Found: another program, not a Wiber controller, is listening on http://h\n" + elsewhere},
	} {
		var b strings.Builder
		s := &apiclient.Client{Base: "http://h", HTTP: &http.Client{Transport: fixedResponse{c.header, c.status, c.body}}}
		if status := report(&b, s.Get(t.Context(), "/", nil, nil), 1); status != 1 || b.String() != c.want {
			t.Errorf("%s: got %d %q, want %q", c.body, status, b.String(), c.want)
		}
	}
}

type exit78 struct{ error }

func (exit78) ExitCode() int { return 78 }

func TestReportReturnsTheStatusOfTheError(t *testing.T) {
	var b strings.Builder
	if got := report(&b, fmt.Errorf("node n1: %w", exit78{errors.New("erased")}), 1); got != 78 || b.String() != "error: node n1: erased\n" {
		t.Errorf("got %d %q", got, b.String())
	}
	b.Reset()
	if got := report(&b, silentError{}, 1); got != 1 || b.String() != "" {
		t.Errorf("an error that was reported already: got %d %q", got, b.String())
	}
	if got := report(&b, nil, 1); got != 0 {
		t.Errorf("no error: got %d", got)
	}
}

func TestNodeRow(t *testing.T) {
	now := time.Date(2026, 11, 22, 10, 0, 0, 0, time.UTC)
	node := v1alpha1.Node{
		ObjectMeta: v1alpha1.ObjectMeta{Name: "n2", Namespace: "demo", Generation: 3, CreationTimestamp: v1alpha1.Time{Time: now.Add(-5 * time.Minute)}},
		Spec:       v1alpha1.NodeObjectSpec{NodeSpec: v1alpha1.NodeSpec{ID: "n2", Host: "10.0.0.2", Port: 9102, PeerPort: 9202, HTTPPort: 9302, KafkaPort: 9402}},
		Status: v1alpha1.NodeStatus{
			Phase: v1alpha1.NodeCrashLoopBackOff, Reason: "exit code 1", Restarts: 3, Term: 7, Commit: 1201, Lag: 2,
			NextStart: &v1alpha1.MicroTime{Time: now.Add(14 * time.Second)},
			// This time differs from RestartedAt on purpose: the RESTARTS column must show the age
			// of RestartedAt.
			LastTermination: &v1alpha1.Termination{At: v1alpha1.MicroTime{Time: now.Add(-time.Second)}},
			RestartedAt:     &v1alpha1.MicroTime{Time: now.Add(-12 * time.Second)},
			DataDir:         "/data/n2",
			Conditions:      []v1alpha1.Condition{{Type: v1alpha1.NodeReady, Status: v1alpha1.ConditionFalse, ObservedGeneration: 3}},
		},
	}
	item, err := json.Marshal(node)
	if err != nil {
		t.Fatal(err)
	}
	r, err := rowsOf(found{resource: v1alpha1.KindNode, items: []json.RawMessage{item}}, now)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	r.table(v1alpha1.KindNode, false, false).print(&b, false)
	want := "" +
		"NAME   READY   STATUS                              LEADS    LAG      RESTARTS      AGE\n" +
		"n2     False   CrashLoopBackOff, next try in 14s   <none>   <none>   3 (12s ago)   5m\n"
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
	b.Reset()
	r.table(v1alpha1.KindNode, false, true).print(&b, true)
	if got := strings.Fields(b.String()); !reflect.DeepEqual(got[len(got)-6:], []string{"<none>", "9102,9202,9302,9402", "<none>", "<none>", "/data/n2", "10.0.0.2"}) {
		t.Errorf("wide: %q", got)
	}
}

// The column LEADS shows how many shards a node leads, not counting the catalogue. The column
// LEADER-OF lists all groups that it leads, including the catalogue.
func TestNodeRowCountsLedShards(t *testing.T) {
	for want, leaderOf := range map[string][]string{"0": nil, "0 ": {"catalogue"}, "2": {"catalogue", "0", "3"}, "1": {"2"}} {
		node := &v1alpha1.Node{Status: v1alpha1.NodeStatus{Phase: v1alpha1.NodeRunning, Role: v1alpha1.RoleFollower, LeaderOf: leaderOf}}
		cells := nodeCells(node, time.Now())
		cell := func(column string) string { return nodeColumns.cell(cells, column) }
		if got := cell("LEADS"); got != strings.TrimSpace(want) {
			t.Errorf("%q: LEADS is %s, want %s", leaderOf, got, want)
		}
		if got := cell("LEADER-OF"); got != strings.Join(leaderOf, ",") {
			t.Errorf("%q: LEADER-OF is %s", leaderOf, got)
		}
	}
}

func TestNodeStateShowsTheNextStart(t *testing.T) {
	now := time.Date(2026, 11, 22, 10, 0, 0, 0, time.UTC)
	soon := &v1alpha1.MicroTime{Time: now.Add(14 * time.Second)}
	for want, s := range map[string]v1alpha1.NodeStatus{
		"CrashLoopBackOff, next try in 14s":                                   {Phase: v1alpha1.NodeCrashLoopBackOff, Reason: "exit code 1", NextStart: soon},
		"Pending, port 9303 is in use by pid 6111 (python3), next try in 14s": {Phase: v1alpha1.NodePending, Reason: "port 9303 is in use by pid 6111 (python3)", NextStart: soon},
		"Restarting in 14s":                  {Phase: v1alpha1.NodeRestarting, Reason: "killed by user request (SIGKILL)", NextStart: soon},
		"Pending, next try in 14s":           {Phase: v1alpha1.NodePending, NextStart: soon},
		"Stopped, Held, next start in 14s":   {Phase: v1alpha1.NodeStopped, Reason: v1alpha1.NodeHeld, NextStart: soon},
		"Stopped, Held":                      {Phase: v1alpha1.NodeStopped, Reason: v1alpha1.NodeHeld},
		"Starting, it is not responding yet": {Phase: v1alpha1.NodeStarting, Reason: "it is not responding yet"},
		"Running":                            {Phase: v1alpha1.NodeRunning},
		"Stopped, exit code 78: node.json: the file is damaged; re…": {Phase: v1alpha1.NodeStopped,
			Reason: "exit code 78: /srv/wiber/n1/node.json: the file is damaged; restore it from a backup"},
	} {
		if got := nodeState(&v1alpha1.Node{Status: s}, now); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// A node that still runs with its previous settings is shown as ready, with "update pending".
func TestNodeRowShowsAPendingUpdate(t *testing.T) {
	node := &v1alpha1.Node{ObjectMeta: v1alpha1.ObjectMeta{Generation: 2}, Status: v1alpha1.NodeStatus{Phase: v1alpha1.NodeRunning, ObservedGeneration: 1,
		Conditions: []v1alpha1.Condition{{Type: v1alpha1.NodeReady, Status: v1alpha1.ConditionTrue, ObservedGeneration: 1}}}}
	if cells := nodeCells(node, time.Now()); cells[0] != "True" || cells[1] != "Running, update pending" {
		t.Errorf("%q", cells[:2])
	}
}

func TestConditionOfAnOlderSpecIsUnknown(t *testing.T) {
	conditions := []v1alpha1.Condition{{Type: "Ready", Status: v1alpha1.ConditionTrue, ObservedGeneration: 2}}
	if got := conditionCell(2, conditions, "Ready"); got != "True" {
		t.Errorf("of this generation: %s", got)
	}
	if got := conditionCell(3, conditions, "Ready"); got != "Unknown" {
		t.Errorf("of an older generation: %s", got)
	}
	if got := conditionCell(3, nil, "Ready"); got != "Unknown" {
		t.Errorf("missing: %s", got)
	}
}

// A cluster can be not ready although all of its nodes are ready. The printed state of such a
// cluster is the Reason field of its Ready condition.
func TestClusterStateIsTheReasonOfACondition(t *testing.T) {
	c := &v1alpha1.Cluster{Status: v1alpha1.ClusterStatus{Conditions: []v1alpha1.Condition{
		{Type: v1alpha1.ClusterReady, Status: v1alpha1.ConditionFalse, Reason: v1alpha1.EventKeysDiffer},
		{Type: v1alpha1.ClusterQuorumAvailable, Status: v1alpha1.ConditionTrue},
	}}}
	if got := clusterState(c); got != "KeysDiffer" {
		t.Fatal(got)
	}
}

func TestClusterStateNamesARolloutThatDoesNotContinue(t *testing.T) {
	for _, reason := range []string{v1alpha1.ClusterRolloutStopped, v1alpha1.ClusterRolloutPaused} {
		c := &v1alpha1.Cluster{Status: v1alpha1.ClusterStatus{Conditions: []v1alpha1.Condition{
			{Type: v1alpha1.ClusterReady, Status: v1alpha1.ConditionFalse, Reason: v1alpha1.ClusterUpdating},
			{Type: v1alpha1.ClusterProgressing, Status: v1alpha1.ConditionFalse, Reason: reason},
		}}}
		if got := clusterState(c); got != reason {
			t.Errorf("got %s, want %s", got, reason)
		}
	}
}

func TestVersionOfABuild(t *testing.T) {
	for module, want := range map[string]string{
		"v1.2.3":                             "1.2.3",
		"v1.2.3+dirty":                       "1.2.3+dirty",
		"v0.0.0-20261223021605-ed1e6db75209": number + "-dev+ed1e6db75209",
		"v0.1.1-0.20261223021605-ed1e6db75209+dirty": number + "-dev+ed1e6db75209.dirty",
		"v0.2.0-rc.1.0.20261223021605-ed1e6db75209":  number + "-dev+ed1e6db75209",
		"v0.2.0-rc.1": "0.2.0-rc.1",
		"(devel)":     number + "-dev",
		"":            number + "-dev",
	} {
		info := new(debug.BuildInfo)
		info.Main.Version = module
		if got := versionOf(info); got != want {
			t.Errorf("%q: got %q, want %q", module, got, want)
		}
	}
	if got := versionOf(nil); got != number+"-dev" {
		t.Errorf("without build information: %q", got)
	}
}
