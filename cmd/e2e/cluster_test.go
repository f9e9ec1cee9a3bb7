package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/cmd/e2e/internal/patience"
	"github.com/wiber/wiber/cmd/internal/scratch"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/proc/proctest"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/wibertest"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

var (
	clock = timesvc.NewSystem(timesvc.Skew{})

	wiberctl string // the program under test, built once
)

func TestMain(m *testing.M) {
	os.Exit(runTests(m))
}

func runTests(m *testing.M) int {
	// The tests mostly wait, so Go's default of one test for each processor would leave the machine
	// idle. The flag -parallel still overrides this.
	flag.Set("test.parallel", strconv.Itoa(min(max(2*runtime.GOMAXPROCS(0), 4), 12)))
	// Closing an httptest.Server closes the idle connections of http.DefaultTransport, which can
	// fail a request of another test.
	transport := http.DefaultTransport.(*http.Transport).Clone()
	http.DefaultClient.Transport, httpClient.Transport = transport, transport

	dir, err := os.MkdirTemp("", "wiber-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	wiberctl = filepath.Join(dir, "wiberctl")
	build := exec.Command("go", "build", "-ldflags=-w", "-o", wiberctl, "github.com/wiber/wiber/cmd/wiberctl")
	// WIBER_E2E_PROGRAM names an existing wiberctl to test instead, for example to compare
	// versions.
	if other := os.Getenv("WIBER_E2E_PROGRAM"); other != "" {
		build = exec.Command("cp", other, wiberctl)
	}
	if out, err := build.CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build wiberctl: %v\n%s", err, out)
		return 1
	}
	defer browser.Stop()
	return m.Run()
}

// cluster is a cluster with a folder for its files, in which commands run.
type cluster struct {
	t       testing.TB
	dir     string
	gateway int                          // the controller's port
	node    map[string]v1alpha1.NodeSpec // the host and ports of each node, even if it is not declared
	names   []string                     // the declared nodes
	env     []string                     // further variables for commands

	head       string // cluster.yaml up to the list of nodes
	derived    bool   // see manifest.derivedPorts
	nodeFields string // further fields for each node in cluster.yaml, each after a comma

	up     *exec.Cmd           // the controller that the test has started, or nil
	byHand map[string]*process // the latest process of each node that the test has started

	openFiles int // limit on open files per process (ulimit -n); 0 keeps the test's limit
}

// manifest has the settings of a new cluster.
type manifest struct {
	nodes int    // default: 3
	host  string // default: 127.0.0.1
	spec  string // additional lines of the spec, each indented by two spaces
	// derivedPorts gives the nodes consecutive client ports, and leaves their other ports to the
	// defaults, which --nodes assumes for commands that use HTTP or Kafka. Only a few dozen clusters
	// on a machine can have such ports at the same time.
	derivedPorts bool
}

// newCluster reserves ports and writes cluster.yaml. It starts nothing. It skips the test in -short
// mode.
func newCluster(t testing.TB, m manifest) *cluster {
	t.Helper()
	need(t)
	c := clusterOf(t, reserveNodes(t, m))
	c.head = "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: e2e}\nspec:\n" + m.spec
	if !strings.Contains(m.spec, "backoff:") {
		c.head += "  backoff: {initial: 1s, max: 2s}\n"
	}
	c.derived = m.derivedPorts
	c.declare(c.names...)
	t.Cleanup(func() {
		c.endAll()
		if t.Failed() {
			c.showLogs()
		}
	})
	return c
}

// startScratch starts the cluster of "wiberctl run". It is for tests of clients, which need a
// controller but neither its files nor its process.
func startScratch(t testing.TB, nodes int) *cluster {
	t.Helper()
	need(t)
	s, err := scratch.Start(t.Context(), scratch.Options{Replicas: nodes, Executable: wiberctl})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.Logs())
		}
		if err := s.Stop(); err != nil {
			t.Error(err)
		}
	})
	c := clusterOf(t, s.Nodes)
	c.gateway = portOf(s.API.Base)
	return c
}

// startEmbedded starts three nodes in the test's process, for light tests that need neither a
// controller nor signals. Commands use the nodes directly.
func startEmbedded(t testing.TB, topics map[string]int) (*cluster, *wibertest.Cluster) {
	w := wibertest.Start(t, wibertest.Options{Nodes: 3, Topics: topics})
	var nodes []v1alpha1.NodeSpec
	for i, addr := range w.Addresses() {
		nodes = append(nodes, v1alpha1.NodeSpec{ID: fmt.Sprint("n", i+1), Host: v1alpha1.DefaultHost,
			Port: portOf(addr), HTTPPort: portOf(w.URLs()[i]), KafkaPort: portOf(w.Brokers()[i])})
	}
	c := clusterOf(t, nodes)
	c.env = []string{"WIBER_NODES=" + strings.Join(w.Addresses(), ",")}
	return c, w
}

func clusterOf(t testing.TB, nodes []v1alpha1.NodeSpec) *cluster {
	// The odd folder name checks that paths with special characters work.
	c := &cluster{t: t, dir: filepath.Join(t.TempDir(), "w [1] 100%d"), gateway: holdPort(t), node: map[string]v1alpha1.NodeSpec{}, byHand: map[string]*process{}}
	if err := os.Mkdir(c.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		c.names, c.node[n.ID] = append(c.names, n.ID), n
	}
	return c
}

// reserveNodes returns nodes whose ports are reserved until the test ends.
func reserveNodes(t testing.TB, m manifest) []v1alpha1.NodeSpec {
	t.Helper()
	nodes, host := make([]v1alpha1.NodeSpec, cmp.Or(m.nodes, 3)), cmp.Or(m.host, v1alpha1.DefaultHost)
	port := func(int) int { return holdPort(t) }
	if m.derivedPorts {
		base, held, err := proctest.FreePorts(host, len(nodes))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { held.Close() })
		port = func(offset int) int { return base + offset }
	}
	for i := range nodes {
		nodes[i] = v1alpha1.NodeSpec{ID: fmt.Sprint("n", i+1), Host: host, Port: port(i), PeerPort: port(i + 100), HTTPPort: port(i + 200), KafkaPort: port(i + 300)}
	}
	return nodes
}

// holdPort reserves a port until the test ends.
func holdPort(t testing.TB) int {
	t.Helper()
	port, hold, err := access.HoldPort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { hold.Close() })
	return port
}

// portOf returns the port at the end of an address or a URL.
func portOf(addr string) int {
	port, _ := strconv.Atoi(addr[strings.LastIndexByte(addr, ':')+1:])
	return port
}

// declare makes names the cluster's nodes, and writes cluster.yaml with them.
func (c *cluster) declare(names ...string) {
	c.t.Helper()
	text := c.head + "  nodes:\n"
	for _, name := range names {
		n := c.node[name]
		text += fmt.Sprintf("    - {id: %s, host: %s, port: %d", name, n.Host, n.Port)
		if !c.derived {
			text += fmt.Sprintf(", peerPort: %d, httpPort: %d, kafkaPort: %d", n.PeerPort, n.HTTPPort, n.KafkaPort)
		}
		text += c.nodeFields + "}\n"
	}
	// A controller or a node may read the file at any time.
	if err := os.Rename(c.write("cluster.new", text), filepath.Join(c.dir, "cluster.yaml")); err != nil {
		c.t.Fatal(err)
	}
	c.names = names
}

// together runs subtests at the same time, and returns when all have ended. Use it for subtests that
// share a cluster. With t.Parallel, they would queue behind all other tests while the cluster runs.
func together(t *testing.T, subtests map[string]func(*testing.T)) {
	var running sync.WaitGroup
	for name, test := range subtests {
		running.Go(func() { t.Run(name, test) })
	}
	running.Wait()
}

// read returns a file in the cluster's folder.
func (c *cluster) read(name string) string {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(c.dir, name))
	if err != nil {
		c.t.Fatal(err)
	}
	return string(b)
}

// write writes a file in the cluster's folder and returns its path.
func (c *cluster) write(name, text string) string {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		c.t.Fatal(err)
	}
	return path
}

// command returns a command that runs wiberctl with the given arguments, in the cluster's folder
// and with the cluster's environment.
func (c *cluster) command(args ...string) *exec.Cmd {
	return c.commandContext(context.Background(), args...)
}

func (c *cluster) commandContext(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, wiberctl, args...)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), "GATEWAY_PORT="+strconv.Itoa(c.gateway), "WIBER_CONFIG=", "WIBER_SERVER=", "WIBER_CLUSTER=", "NO_COLOR=1", "XDG_STATE_HOME="+os.DevNull)
	cmd.Env = append(cmd.Env, c.env...)
	return cmd
}

// run runs wiberctl, which must succeed, and returns its standard output.
func (c *cluster) run(args ...string) string {
	c.t.Helper()
	out, stderr, err := c.try(args...)
	if err != nil {
		c.t.Fatalf("wiberctl %s: %v\n%s%s", strings.Join(args, " "), err, out, stderr)
	}
	return out
}

// try runs wiberctl and returns its output and error. Unlike run, it does not fail the test.
func (c *cluster) try(args ...string) (stdout, stderr string, err error) {
	cmd := c.command(args...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err = cmd.Run()
	return out.String(), errOut.String(), err
}

// nodes returns the controller's list of nodes.
func (c *cluster) nodes() (map[string]v1alpha1.Node, error) {
	var list v1alpha1.NodeList
	if err := getJSON(c.url("/apis/wiber.dev/v1alpha1/nodes"), &list); err != nil {
		return nil, err
	}
	nodes := map[string]v1alpha1.Node{}
	for _, n := range list.Items {
		nodes[n.Name] = n
	}
	return nodes, nil
}

// awaitReady waits until the nodes are ready.
func (c *cluster) awaitReady(names ...string) {
	c.t.Helper()
	eventually(c.t, 60*time.Second, "nodes are ready", func() error {
		nodes, err := c.nodes()
		if err != nil {
			return err
		}
		for _, name := range names {
			n := nodes[name]
			if !v1alpha1.IsConditionTrue(n.Status.Conditions, v1alpha1.NodeReady) {
				return fmt.Errorf("%s is %s %s", name, n.Status.Phase, n.Status.Reason)
			}
		}
		return nil
	})
}

// addresses returns the client addresses of the named nodes, in the order given.
func (c *cluster) addresses(names ...string) []string {
	var addresses []string
	for _, name := range names {
		addresses = append(addresses, c.address(name, c.node[name].Port))
	}
	return addresses
}

// client returns a client that tries the named nodes in the order given, and no others.
func (c *cluster) client(o client.Options, names ...string) *client.Client {
	c.t.Helper()
	o.Nodes, o.OnlyNodes, o.Clock = c.addresses(names...), true, clock
	cl, err := client.New(o)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { cl.Close() })
	return cl
}

// topics returns the topics, from any node that responds.
func (c *cluster) topics() ([]wire.TopicLine, error) {
	cl, err := client.New(client.Options{Nodes: c.addresses(c.names...), Clock: clock})
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return cl.Topics(ctx)
}

// leader returns the node that leads partition 0 of a topic.
func (c *cluster) leader(topic string) string {
	c.t.Helper()
	var leader string
	eventually(c.t, 30*time.Second, topic+" has a leader", func() error {
		lines, err := c.topics()
		if err != nil {
			return err
		}
		for _, line := range lines {
			if line.Topic == topic && line.Partition == 0 && line.Leader != "" {
				leader = line.Leader
				return nil
			}
		}
		return errors.New("none is known")
	})
	return leader
}

// others returns the names of all nodes except the given one.
func (c *cluster) others(name string) []string {
	var names []string
	for _, n := range c.names {
		if n != name {
			names = append(names, n)
		}
	}
	return names
}

// status returns the state of a node's groups.
func (c *cluster) status(node string) ([]nodestatus.Group, error) {
	status, err := c.nodeStatus(node)
	return status.Groups, err
}

// nodeStatus returns a node's /v1/status.
func (c *cluster) nodeStatus(node string) (status nodestatus.Status, err error) {
	err = getJSON(c.nodeURL(node, "/v1/status"), &status)
	return status, err
}

func (c *cluster) nodeURL(node, path string) string {
	return "http://" + c.address(node, c.node[node].HTTPPort) + path
}

// url returns the URL of a path of the controller.
func (c *cluster) url(path string) string { return fmt.Sprint("http://127.0.0.1:", c.gateway, path) }

// broker returns a node's address for Kafka clients.
func (c *cluster) broker(node string) string { return c.address(node, c.node[node].KafkaPort) }

func (c *cluster) address(node string, port int) string {
	return net.JoinHostPort(c.node[node].Host, strconv.Itoa(port))
}

var httpClient = &http.Client{Timeout: 5 * time.Second}

func getJSON(url string, v any) error { return getJSONBy(httpClient, url, v) }

func getJSONBy(client *http.Client, url string, v any) error {
	resp, err := client.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s: %s", url, resp.Status, body)
	}
	return json.Unmarshal(body, v)
}

// busy, eventually and wait are short names for those of package patience.
const busy = patience.Busy

var (
	eventually = patience.Eventually
	wait       = patience.Wait
)
