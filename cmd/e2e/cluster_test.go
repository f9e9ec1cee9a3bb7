package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/cmd/e2e/internal/patience"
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
	// idle. The limit leaves port blocks for other packages. The flag -parallel still overrides this.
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

// cluster is a cluster of real processes in its own folder.
type cluster struct {
	t       testing.TB
	dir     string
	host    string
	gateway int
	port    map[string]int // each node's client port
	names   []string

	up *exec.Cmd // the running "wiberctl up", or nil

	embedded *wibertest.Cluster // set by startEmbedded

	openFiles int // limit on open files per process (ulimit -n); 0 keeps the test's limit
}

// manifest has the settings of a new cluster.
type manifest struct {
	nodes int    // default: 3
	host  string // default: 127.0.0.1
	spec  string // additional lines of the spec, each indented by two spaces
}

// newCluster chooses free ports and writes cluster.yaml. It starts nothing. It skips the test in
// -short mode.
func newCluster(t testing.TB, m manifest) *cluster {
	t.Helper()
	if testing.Short() {
		t.Skip("it starts real processes")
	}
	if m.nodes == 0 {
		m.nodes = 3
	}
	if m.host == "" {
		m.host = "127.0.0.1"
	}
	// The odd folder name checks that paths with special characters work.
	c := &cluster{t: t, dir: filepath.Join(t.TempDir(), "w [1] 100%d"), host: m.host, port: map[string]int{}}
	if err := os.Mkdir(c.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	base, held, err := freePorts(m.host, m.nodes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { held.Close() })
	c.gateway = base + 9
	var b strings.Builder
	b.WriteString("apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: e2e}\nspec:\n")
	b.WriteString(m.spec)
	if !strings.Contains(m.spec, "backoff:") {
		b.WriteString("  backoff: {initial: 1s, max: 2s}\n")
	}
	b.WriteString("  nodes:\n")
	for i := range m.nodes {
		name := fmt.Sprintf("n%d", i+1)
		c.names = append(c.names, name)
		c.port[name] = base + i
		fmt.Fprintf(&b, "    - {id: %s, host: %s, port: %d}\n", name, m.host, base+i)
	}
	c.write("cluster.yaml", b.String())
	t.Cleanup(func() {
		c.endAll()
		if t.Failed() {
			c.showLogs()
		}
	})
	return c
}

// startEmbedded starts three nodes in the test's process, for tests that need neither a controller
// nor signals. Commands use the nodes directly.
func startEmbedded(t testing.TB, topics map[string]int) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), host: "127.0.0.1", port: map[string]int{}, names: []string{"n1", "n2", "n3"}}
	c.embedded = wibertest.Start(t, wibertest.Options{Nodes: len(c.names), Topics: topics})
	for i, addr := range c.embedded.Addresses() {
		c.port[c.names[i]] = int(netip.MustParseAddrPort(addr).Port())
	}
	port, hold, err := access.HoldPort() // so that no command finds another controller
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { hold.Close() })
	c.gateway = port
	return c
}

// freePorts reserves ports while no test starts a process. A new process holds all sockets of the
// tests until it calls exec, so a port that was only probed could still be in use.
func freePorts(host string, nodes int) (base int, held io.Closer, err error) {
	if runtime.GOOS == "linux" { // on macOS, opening a socket takes this lock again
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	return proctest.FreePorts(host, nodes)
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
	if c.embedded != nil {
		cmd.Env = append(cmd.Env, "WIBER_NODES="+strings.Join(c.embedded.Addresses(), ","))
	}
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

// start runs "wiberctl up" and returns when the cluster is ready.
func (c *cluster) start(flags ...string) {
	c.t.Helper()
	c.launch(flags...)
	c.awaitReady(c.names...)
}

// launch starts "wiberctl up" in the background, in its own process group.
func (c *cluster) launch(flags ...string) {
	c.t.Helper()
	log, err := os.OpenFile(filepath.Join(c.dir, "up.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	cmd := c.command(append([]string{"up", "-f", "cluster.yaml"}, flags...)...)
	if c.openFiles > 0 {
		cmd.Args = append([]string{"sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, c.openFiles), cmd.Path}, cmd.Args[1:]...)
		cmd.Path = "/bin/sh"
	}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.up = cmd
}

// endAll kills all processes of the cluster.
func (c *cluster) endAll() {
	if c.up != nil {
		c.up.Process.Kill()
		c.up.Wait()
		c.up = nil
	}
	for _, pid := range c.processes() {
		syscall.Kill(pid, syscall.SIGCONT)
		syscall.Kill(pid, syscall.SIGKILL)
	}
	eventually(c.t, 10*time.Second, "the processes of the cluster have ended", func() error {
		if left := c.processes(); len(left) > 0 {
			return fmt.Errorf("still alive: %v", left)
		}
		return nil
	})
}

// processes returns the process ids of the cluster's controllers and nodes. It recognizes them by
// the cluster's folder in their command lines.
func (c *cluster) processes() []int {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	var pids []int
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		arguments, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err == nil && strings.Contains(string(arguments), c.dir+string(filepath.Separator)) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// showLogs prints the last part of each log. It is called after a test has failed.
func (c *cluster) showLogs() {
	logs, _ := fs.Glob(os.DirFS(c.dir), ".data/*/logs/*.log")
	for _, path := range append(logs, "up.log") {
		data, err := os.ReadFile(filepath.Join(c.dir, path))
		if err != nil || len(data) == 0 {
			continue
		}
		if len(data) > 4000 {
			data = data[len(data)-4000:]
		}
		c.t.Logf("--- %s\n%s", path, data)
	}
}

// nodes returns the controller's list of nodes.
func (c *cluster) nodes() (map[string]v1alpha1.Node, error) {
	var list v1alpha1.NodeList
	if err := getJSON(fmt.Sprintf("http://127.0.0.1:%d/apis/wiber.dev/v1alpha1/nodes", c.gateway), &list); err != nil {
		return nil, err
	}
	nodes := map[string]v1alpha1.Node{}
	for _, n := range list.Items {
		nodes[n.Name] = n
	}
	return nodes, nil
}

// pid waits until a node has a process, and returns the process id.
func (c *cluster) pid(node string) int {
	c.t.Helper()
	var pid int
	eventually(c.t, 30*time.Second, node+" has a process", func() error {
		nodes, err := c.nodes()
		if err != nil {
			return err
		}
		if pid = nodes[node].Status.PID; pid == 0 {
			return errors.New("it has none")
		}
		return nil
	})
	return pid
}

// signal sends a signal to a node's process.
func (c *cluster) signal(node string, sig syscall.Signal) {
	c.t.Helper()
	if err := syscall.Kill(c.pid(node), sig); err != nil && !errors.Is(err, syscall.ESRCH) {
		c.t.Fatalf("signal %s: %v", node, err)
	}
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
		addresses = append(addresses, net.JoinHostPort(c.host, strconv.Itoa(c.port[name])))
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
	return "http://" + net.JoinHostPort(c.host, strconv.Itoa(c.port[node]+200)) + path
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
