package member

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// scaling is a cluster of real nodes whose files list only some of the nodes.
type scaling struct {
	t     *testing.T
	all   *v1alpha1.Cluster
	nodes map[string]*testNode
}

func newScaling(t *testing.T, nodes int) *scaling {
	s := &scaling{t: t, all: testCluster(t, nodes), nodes: map[string]*testNode{}}
	s.all.Spec.Shards = 1
	t.Cleanup(func() {
		for _, n := range s.nodes {
			n.stop()
		}
		for id := range s.nodes {
			s.stop(id)
		}
	})
	return s
}

// start starts a node with a file that lists the given nodes.
func (s *scaling) start(id string, file ...string) {
	c := s.all.Clone()
	c.Spec.Nodes = slices.DeleteFunc(c.Spec.Nodes, func(n v1alpha1.NodeSpec) bool { return !slices.Contains(file, n.ID) })
	s.nodes[id] = startNodeWith(s.t, c, id, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(noRefusals{testWriter{s.t}}, nil)) })
}

// noRefusals fails the test if a node warns of a refused connection, which a removal is no reason for.
type noRefusals struct{ testWriter }

func (w noRefusals) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("level=WARN")) && (bytes.Contains(b, []byte("refused a peer")) || bytes.Contains(b, []byte("peer refused"))) {
		w.t.Errorf("unexpected warning: %s", b)
	}
	return w.testWriter.Write(b)
}

func (s *scaling) stop(id string) {
	s.t.Helper()
	n := s.nodes[id]
	if delete(s.nodes, id); n.end(s.t) != nil {
		s.t.Errorf("%s has ended with an error", id)
	}
}

// awaitExit waits until a node ends by itself, without an error.
func (s *scaling) awaitExit(id string) {
	s.t.Helper()
	eventually(s.t, 20*time.Second, func() bool { return len(s.nodes[id].done) > 0 })
	s.stop(id)
}

// toldNodes returns a node's reply to NODES.
func (s *scaling) toldNodes(id string) string {
	s.t.Helper()
	spec, _ := s.all.Spec.Node(id)
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", spec.Port))
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintln(conn, "NODES")
	lines := bufio.NewScanner(conn)
	lines.Scan() // the greeting
	lines.Scan()
	return lines.Text()
}

func (s *scaling) request(id, method, path string, body []byte) (int, string) {
	spec, _ := s.all.Spec.Node(id)
	req, _ := http.NewRequest(method, fmt.Sprintf("http://127.0.0.1:%d%s", spec.HTTPPort, path), bytes.NewReader(body))
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

func (s *scaling) put(via string, revision uint64, ids ...string) (int, string) {
	change := nodestatus.LayoutChange{Revision: revision}
	for _, id := range ids {
		spec, _ := s.all.Spec.Node(id)
		change.Nodes = append(change.Nodes, describeAddress(id, addressOf(spec)))
	}
	body, _ := json.Marshal(change)
	return s.request(via, http.MethodPut, "/v1/layout", body)
}

func (s *scaling) apply(via string, ids ...string) {
	s.t.Helper()
	eventually(s.t, 20*time.Second, func() bool { code, _ := s.put(via, 0, ids...); return code == http.StatusOK })
}

// await waits until the response to a GET contains a text.
func (s *scaling) await(id, path, text string) {
	s.t.Helper()
	eventually(s.t, 20*time.Second, func() bool { _, body := s.request(id, http.MethodGet, path, nil); return strings.Contains(body, text) })
}

func (s *scaling) awaitStates(via, want string) {
	s.t.Helper()
	eventually(s.t, 20*time.Second, func() bool {
		var l nodestatus.Layout
		_, body := s.request(via, http.MethodGet, "/v1/layout", nil)
		var states []string
		if json.Unmarshal([]byte(body), &l) == nil {
			for _, n := range l.Nodes {
				states = append(states, n.State)
			}
		}
		return strings.Join(states, " ") == want
	})
}

func TestOnlyNodeIsReplacedByAnotherNameAndReturns(t *testing.T) {
	parallel(t)
	s := newScaling(t, 3)
	s.start("n1", "n1")
	eventually(t, 20*time.Second, func() bool {
		code, _ := s.request("n1", http.MethodPost, "/topics/t/messages", []byte("first"))
		return code == http.StatusOK
	})
	s.start("n2", "n1", "n2")
	s.await("n2", "/readyz", "waiting to be added")

	// n1 stays while its successor is missing, also with a file that no longer lists it.
	s.apply("n1", "n3")
	s.await("n1", "/v1/layout", "it stays until n3 has joined")
	s.stop("n1")
	s.start("n1", "n3")
	s.awaitStates("n1", "leaving joining")
	if told := s.toldNodes("n1"); !strings.Contains(told, " n1=") {
		t.Errorf("only n1 can serve clients, but they get %q", told)
	}

	s.apply("n1", "n2")
	s.awaitExit("n1")
	s.awaitStates("n2", "removed removed member")
	s.await("n2", "/topics/t/messages", "first")
	if segments, _ := filepath.Glob(filepath.Join(strings.NewReplacer("[", `\[`).Replace(s.all.Spec.DataRoot), "n1", "log", "*.wal")); len(segments) == 0 {
		t.Error("the log of the removed node is gone")
	}
	if code, body := s.put("n2", 1, "n1"); code != http.StatusConflict || !strings.Contains(body, "revision 2") {
		t.Errorf("an outdated layout gets %d %s", code, body)
	}

	s.start("n1", "n1")
	s.await("n1", "/readyz", "waiting to be added")
	s.apply("n2", "n1", "n2")
	eventually(t, 20*time.Second, func() bool {
		code, body := s.request("n1", http.MethodGet, "/v1/status", nil)
		if strings.Contains(body, `"replacement"`) {
			t.Fatalf("n1 has lost nothing, but reports %s", body)
		}
		return code == http.StatusOK && !strings.Contains(body, `"join"`)
	})
	s.awaitStates("n1", "member removed member")
	s.await("n1", "/topics/t/messages?read=local", "first")
	eventually(t, 20*time.Second, func() bool {
		_, err := os.Stat(filepath.Join(s.all.Spec.DataRoot, "n1", "log.replaced"))
		return os.IsNotExist(err)
	})
}

func TestNodeThatMissedAChangeFollowsUnknownNodes(t *testing.T) {
	parallel(t)
	s := newScaling(t, 5)
	founders := []string{"n1", "n2", "n3"}
	for _, id := range founders {
		s.start(id, founders...)
	}
	s.await("n3", "/readyz", `"ready"`)
	s.stop("n3")
	eventually(t, 20*time.Second, func() bool {
		code, body := s.request("n1", http.MethodPut, "/v1/layout?dry-run=true", []byte(`{"nodes":[{"id":"n3","host":"127.0.0.1","port":1}]}`))
		return code == http.StatusConflict && strings.Contains(body, "would lose the majority: n3 is not connected")
	})
	s.start("n4", "n1", "n4")
	s.start("n5", "n1", "n5")
	s.apply("n1", "n3", "n4", "n5")
	s.awaitExit("n1")
	s.awaitExit("n2")

	s.start("n3", founders...)
	s.awaitStates("n3", "removed removed member member member")
	s.await("n3", "/readyz", `"ready"`)
}
