package promises

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/proc/proctest"
)

const (
	repository = "../../.."
	// patience limits every wait. It is long because "make check" runs with the lowest priority in CI.
	patience = 4 * time.Minute
)

var programs string // the folder for built programs

func TestMain(m *testing.M) {
	var err error
	if programs, err = os.MkdirTemp("", "wiber-promises-"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(programs)
	m.Run()
}

var buildCurrent = sync.OnceValues(func() (string, error) { return build(repository, "current") })

func build(tree, name string) (string, error) {
	program := filepath.Join(programs, name)
	if out, err := exec.Command("go", "build", "-C", tree, "-ldflags=-w", "-o", program, "./cmd/wiberctl").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build wiberctl: %w\n%s", err, out)
	}
	return program, nil
}

// currentProgram returns the wiberctl of the working tree.
func currentProgram(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("builds wiberctl and starts processes")
	}
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux, where local clients need no password")
	}
	return must(buildCurrent())(t)
}

// cluster is a controller and its nodes, as processes in a folder of their own.
type cluster struct {
	t       *testing.T
	program string
	dir     string
	base    int // the client port of n1; see proctest.FreePorts
	nodes   []string

	controller *exec.Cmd
	output     bytes.Buffer // of the controller
}

// The distances of other ports from a node's client port, and of the controller's from that of n1.
const (
	textPort       = 0
	httpPort       = 200
	kafkaPort      = 300
	controllerPort = 9
)

// newCluster reserves a folder and ports. It starts nothing.
func newCluster(t *testing.T, program string, nodes ...string) *cluster {
	base, held, err := proctest.FreePorts("127.0.0.1", len(nodes))
	check(t, err)
	t.Cleanup(func() { held.Close() })
	return &cluster{t: t, program: program, dir: t.TempDir(), base: base, nodes: nodes}
}

// create starts a new cluster. spec has further lines of its spec.
func (c *cluster) create(spec string) {
	c.startController()
	manifest := "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: shop, labels: {tier: test}}\nspec:\n" + spec + "  nodes:\n"
	for i, node := range c.nodes {
		manifest += fmt.Sprintf("    - {id: %s, host: 127.0.0.1, port: %d}\n", node, c.base+i)
	}
	c.pipe(manifest, "apply", "-f", "-")
	c.awaitReady()
}

// startController starts the controller, which starts the nodes of the clusters that it has stored.
func (c *cluster) startController() {
	c.controller = c.command(context.Background(), "controller")
	c.controller.Stdout, c.controller.Stderr, c.controller.WaitDelay = &c.output, &c.output, time.Second
	check(c.t, c.controller.Start())
	c.t.Cleanup(c.stop)
	c.eventually("the controller responds", func() error {
		_, err := c.try("", "get", "clusters")
		return err
	})
}

// awaitReady waits for all nodes. A node that exits fails the test at once.
func (c *cluster) awaitReady() {
	for _, node := range c.nodes {
		c.eventually(node+" is ready", func() error {
			status, err := c.try("", "get", "node", node, "-o", "jsonpath={.status.phase} {.status.conditions[?(@.type=='Ready')].status}")
			if phase, _, _ := strings.Cut(status, " "); phase == "Restarting" || phase == "CrashLoopBackOff" {
				c.t.Fatalf("%s is %s:\n%s", node, phase, c.run("logs", node, "--tail", "5"))
			}
			if err == nil && strings.TrimSpace(status) != "Running True" {
				err = fmt.Errorf("its phase and readiness are %q", status)
			}
			return err
		})
	}
}

// stop stops the nodes and the controller.
func (c *cluster) stop() {
	if c.controller.ProcessState != nil {
		return
	}
	if _, err := c.try("", "down"); err != nil {
		c.t.Error(err)
	}
	c.controller.Process.Kill()
	c.controller.Wait()
	if c.t.Failed() {
		c.t.Logf("the controller's output:\n%s", &c.output)
	}
}

func (c *cluster) address(node string, port int) string {
	return fmt.Sprintf("127.0.0.1:%d", c.base+slices.Index(c.nodes, node)+port)
}

func (c *cluster) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.program, args...)
	cmd.Dir = c.dir
	cmd.Env = []string{"HOME=" + c.dir, fmt.Sprint("GATEWAY_PORT=", c.base+controllerPort)}
	return cmd
}

// try runs wiberctl and returns its standard output.
func (c *cluster) try(stdin string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := c.command(ctx, args...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("wiberctl %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), err
}

func (c *cluster) pipe(stdin string, args ...string) string {
	c.t.Helper()
	return must(c.try(stdin, args...))(c.t)
}

func (c *cluster) run(args ...string) string {
	c.t.Helper()
	return c.pipe("", args...)
}

func (c *cluster) dial(node string, port int) net.Conn {
	conn := must(net.Dial("tcp", c.address(node, port)))(c.t)
	check(c.t, conn.SetDeadline(time.Now().Add(patience)))
	return conn
}

// say sends requests of the text protocol to n1, and returns the lines of the replies.
func (c *cluster) say(requests string) (replies []string) {
	conn := c.dial("n1", textPort)
	defer conn.Close()
	must(io.WriteString(conn, requests+"QUIT\n"))(c.t)
	for lines := bufio.NewScanner(conn); lines.Scan() && lines.Text() != "+BYE"; {
		replies = append(replies, lines.Text())
	}
	if len(replies) < 2 {
		c.t.Fatalf("no reply to %q", requests)
	}
	return replies[1:] // without the greeting
}

// request sends an HTTP request without a body. It reads no body that may be a stream.
func (c *cluster) request(method, url string) (resp *http.Response, body string) {
	req := must(http.NewRequest(method, url, nil))(c.t)
	resp = must((&http.Client{Timeout: patience}).Do(req))(c.t)
	defer resp.Body.Close()
	if resp.ContentLength >= 0 || strings.HasSuffix(url, "/v1/status") {
		body = string(must(io.ReadAll(resp.Body))(c.t))
	}
	return resp, body
}

func (c *cluster) eventually(what string, cond func() error) {
	c.t.Helper()
	poll := time.NewTicker(100 * time.Millisecond)
	defer poll.Stop()
	for begin := time.Now(); ; <-poll.C {
		err := cond()
		if err == nil {
			return
		}
		if time.Since(begin) > patience {
			c.t.Fatalf("timed out waiting until %s: %v", what, err)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// must(f())(t) returns the result of f, and fails the test if f returns an error.
func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return v
	}
}
