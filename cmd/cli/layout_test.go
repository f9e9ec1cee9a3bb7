package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// movingCluster imitates the HTTP ports of a member n1, a leaving n2 and a joining n3. It returns the
// client address of n1, and the last change that was submitted for real.
func movingCluster(t *testing.T) (address string, submitted *atomic.Pointer[nodestatus.LayoutChange]) {
	submitted = new(atomic.Pointer[nodestatus.LayoutChange])
	layout := &nodestatus.Layout{Revision: 7}
	var servers []*httptest.Server
	for i, state := range []string{nodestatus.Member, nodestatus.Leaving, nodestatus.Joining} {
		status := nodestatus.Status{Node: fmt.Sprint("n", i+1), Cluster: "default", Layout: layout, Process: nodestatus.Process{PID: 100 + i},
			Groups: []nodestatus.Group{{ID: "catalogue", Leader: "n1"}, {ID: "0", Leader: "n1"}}, Load: &nodestatus.Load{MessageBytes: 5 << 20}}
		if state == nodestatus.Joining {
			status.Join = &nodestatus.Join{Percent: 42}
		}
		mux := http.NewServeMux()
		mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) { _ = web.WriteJSON(w, http.StatusOK, status) })
		mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
			if state != nodestatus.Member {
				web.WriteError(w, wire.Errorf(web.NotReady, "%s", state))
			}
		})
		mux.HandleFunc("PUT /v1/layout", func(w http.ResponseWriter, r *http.Request) {
			change := new(nodestatus.LayoutChange)
			switch err := json.NewDecoder(r.Body).Decode(change); {
			case err != nil || len(change.Nodes) == 1:
				web.WriteError(w, wire.Errorf(web.Conflict, "no majority"))
			case r.URL.Query().Get("dry-run") != "true":
				submitted.Store(change)
			}
		})
		server := httptest.NewUnstartedServer(mux)
		servers = append(servers, server)
		port := server.Listener.Addr().(*net.TCPAddr).Port
		layout.Nodes = append(layout.Nodes, nodestatus.LayoutNode{Number: i + 1, State: state,
			NodeAddress: nodestatus.NodeAddress{ID: status.Node, Host: "127.0.0.1", Port: port - 200, PeerPort: port - 100, HTTPPort: port, KafkaPort: port + 100}})
	}
	for _, server := range servers {
		server.Start()
		t.Cleanup(server.Close)
	}
	return fmt.Sprint("127.0.0.1:", layout.Nodes[0].Port), submitted
}

func TestCommandsWithoutAController(t *testing.T) {
	address, submitted := movingCluster(t)
	t.Chdir(t.TempDir())
	t.Setenv("WIBER_CONFIG", "")
	for name, text := range map[string]string{
		"next.yaml":   "shards: 1\nnodes: [{id: n1, host: 127.0.0.1, port: 9101}, {id: n4, host: 127.0.0.1, port: 9104}]",
		"shards.yaml": "replicas: 3",
		"other.yaml":  "{apiVersion: wiber.dev/v1alpha1, kind: Cluster, metadata: {name: other}, spec: {replicas: 3}}",
	} {
		if err := os.WriteFile(filepath.Join(".", name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		command, output string
		status          int
		submits         string // the revision and the nodes
	}{
		{command: "get nodes", output: `n1 +True +Running +1 .*\nn2 +False +Leaving .*\nn3 +False +Joining, 42% copied `},
		{command: "get cluster", output: `default +False +Scaling +1/2 +1 `},
		{command: "top", output: `STATUS\nn1 .* 5Mi .* Running\nn2 .* Leaving\nn3 .* Joining, 42% copied\n`},
		{command: "describe node/n3", output: `membership:\n +state: joining\n +percent: 42`},
		{command: "wait node/n4 --for=delete", output: `condition met`},
		{command: "wait cluster/default --for=condition=Ready --timeout=0", output: `nodes are joining or leaving`, status: 1},
		{command: "scale --replicas 2", output: `^cluster.wiber.dev/default unchanged\n`},
		{command: "scale --replicas 3 --plan", output: `Move: n4 joins and copies 1 shard \(about 5Mi\)\n  To copy: about 5Mi\n$`},
		{command: "scale --replicas 3 --dry-run=server", output: `^cluster.wiber.dev/default scaled \(server dry run\)\n$`},
		{command: "scale --replicas 1 --plan", output: `Move: n3 leaves .*\n  Blocked: no majority\n$`, status: 1},
		{command: "scale --remove n1,n3", output: `would have no nodes without n1, n3`, status: 1},
		{command: "scale --replicas 1", output: `\(Conflict\): no majority\n$`, status: 1},
		{command: "scale --replicas 3 --current-replicas 5", output: `has 2 nodes, but --current-replicas is 5`, status: 1},
		{command: "scale --replicas 3 --host a --host b", output: `got 2 hosts, but the number of new nodes is 1`, status: 1},
		{command: "scale cluster/other --replicas 3", output: `belong to cluster default, not to other`, status: 1},
		{command: "scale --replicas 3", submits: "8 n1 n3 n4",
			output: `scaled\n.* is now out of date; change its nodes to n1, n3, n4.*\nAdd to the cluster file: \{id: n4, .*\nStart n4 .* --join 127.0.0.1:\d+ --join 127.0.0.1:\d+\nKeep n2 running`},
		{command: "apply -f next.yaml --wait --timeout=1ms", submits: "0 n1 n4", status: 1,
			output: `configured\nStart n4 .* --config next.yaml .*\nKeep n2 running.*\nKeep n3 running.*\nerror: .* is not ready after 1ms`},
		{command: "apply -f shards.yaml", output: `spec.shards is 4, but cluster default has 1`, status: 1},
		{command: "apply -f other.yaml", output: `this is cluster other, but`, status: 1},
	} {
		var stdout, stderr bytes.Buffer
		status := Main(append(strings.Fields(c.command), "--nodes", address), strings.NewReader(""), &stdout, &stderr)
		if got := stdout.String() + stderr.String(); status != c.status || !regexp.MustCompile(c.output).MatchString(got) {
			t.Errorf("%s: status %d, output:\n%s\nwant %d and %s", c.command, status, got, c.status, c.output)
		}
		submits := ""
		if change := submitted.Swap(nil); change != nil {
			submits = fmt.Sprint(change.Revision)
			for _, n := range change.Nodes {
				submits += " " + n.ID
			}
		}
		if submits != c.submits {
			t.Errorf("%s submitted %q, want %q", c.command, submits, c.submits)
		}
	}
}

func TestJoiningNodesDoNotCountForTheMajority(t *testing.T) {
	nodes := make([]v1alpha1.Node, 3)
	for i := range nodes {
		nodes[i].Name, nodes[i].Status.Phase = fmt.Sprint("n", i+1), v1alpha1.NodeRunning
		if i > 0 {
			nodes[i].Status.Membership = &v1alpha1.Membership{State: v1alpha1.MembershipJoining}
		}
	}
	if got := (outage{down: []string{"n1"}}).warning(nodes); !strings.Contains(got, "it needs 1 of 1 node") {
		t.Errorf("stopping the only voter: %q", got)
	}
}

func TestShrinkingWithoutAControllerWarns(t *testing.T) {
	layout := &nodestatus.Layout{}
	for _, id := range []string{"n1", "n2", "n3"} {
		layout.Nodes = append(layout.Nodes, nodestatus.LayoutNode{NodeAddress: nodestatus.NodeAddress{ID: id}, State: nodestatus.Member})
	}
	wanted := v1alpha1.NewCluster()
	wanted.Spec.Nodes = []v1alpha1.NodeSpec{{ID: "n1"}, {ID: "n2"}}
	var stdout, stderr bytes.Buffer
	a := &app{stdout: newOutput(&stdout, timesvc.NewSystem(timesvc.Skew{})), stderr: &stderr}
	err := a.changeLayout(t.Context(), &layoutChange{applyOptions: applyOptions{dryRun: "client"}, before: &apiclient.Survey{Layout: layout}, wanted: wanted})
	if err != nil || !strings.Contains(stderr.String(), "survives from 1 to 0") || strings.Contains(stdout.String(), "survives") {
		t.Errorf("%v, output %q, errors %q", err, &stdout, &stderr)
	}
}
