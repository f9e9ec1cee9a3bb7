package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// start runs "wiberctl up" and returns when the cluster is ready.
func (c *cluster) start(flags ...string) {
	c.t.Helper()
	c.launch(flags...)
	c.awaitReady(c.names...)
}

// launch starts "wiberctl up" in the background.
func (c *cluster) launch(flags ...string) {
	c.t.Helper()
	c.spawnController(append([]string{"up", "-f", "cluster.yaml"}, flags...)...)
}

// launchController starts a controller in the background. Unlike launch, it applies nothing.
func (c *cluster) launchController() {
	c.t.Helper()
	c.spawnController("controller", "--state", filepath.Join(c.dir, ".data", "controller"))
}

// startAndApply starts a controller, applies cluster.yaml, and waits until all nodes are ready.
func (c *cluster) startAndApply() {
	c.t.Helper()
	c.launchController()
	c.awaitController()
	c.run("apply", "-f", "cluster.yaml")
	c.awaitReady(c.names...)
}

// spawnController starts c.up.
func (c *cluster) spawnController(args ...string) {
	c.t.Helper()
	cmd := c.command(args...)
	if c.openFiles > 0 {
		wrap(cmd, "sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, c.openFiles))
	}
	c.spawn(cmd, "up.log")
	c.up = cmd
}

// spawn starts a command, and appends its output to a file in the cluster's folder. Like the nodes of a
// controller, it gets its own session, and so its own share of a busy machine.
func (c *cluster) spawn(cmd *exec.Cmd, logName string) {
	c.t.Helper()
	log, err := os.OpenFile(filepath.Join(c.dir, logName), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
}

// wrap makes a command run under another program, such as strace.
func wrap(cmd *exec.Cmd, program string, args ...string) {
	outer := exec.Command(program, append(args, cmd.Args...)...)
	cmd.Path, cmd.Args, cmd.Err = outer.Path, outer.Args, outer.Err
}

// awaitController waits until the controller responds, and returns its nodes.
func (c *cluster) awaitController() (nodes map[string]v1alpha1.Node) {
	c.t.Helper()
	eventually(c.t, 30*time.Second, "the controller answers", func() (err error) {
		nodes, err = c.nodes()
		return err
	})
	return nodes
}

// killController ends the controller with SIGKILL. Its nodes keep running.
func (c *cluster) killController() {
	if c.up != nil {
		c.up.Process.Kill()
		c.up.Wait()
		c.up = nil
	}
}

// process is a node that the test has started without a controller.
type process struct {
	*exec.Cmd
	started time.Time     // just before the start
	endc    chan struct{} // closed when ProcessState has the result
}

func (c *cluster) nodeCommand(node string, flags ...string) *exec.Cmd {
	return c.command(append([]string{"node", "--id", node, "--config", filepath.Join(c.dir, "cluster.yaml")}, flags...)...)
}

// startByHand starts a node without a controller.
func (c *cluster) startByHand(node string, flags ...string) {
	c.t.Helper()
	c.spawnNode(node, c.nodeCommand(node, flags...))
}

// startWithClock starts a node without a controller. skew is its value of WIBER_TEST_CLOCK.
func (c *cluster) startWithClock(node, skew string) {
	c.t.Helper()
	cmd := c.nodeCommand(node, "--data-root", ".data")
	cmd.Env = append(cmd.Env, "WIBER_TEST_CLOCK="+skew)
	c.spawnNode(node, cmd)
}

// spawnNode starts c.byHand[node], with its output in NODE.log. It is killed when the test ends.
func (c *cluster) spawnNode(node string, cmd *exec.Cmd) {
	c.t.Helper()
	p := &process{cmd, time.Now(), make(chan struct{})}
	c.spawn(cmd, node+".log")
	go func() {
		defer close(p.endc)
		cmd.Wait()
	}()
	c.byHand[node] = p
	c.t.Cleanup(func() { p.end(syscall.SIGKILL) })
}

// end sends a signal, and waits until the process has exited.
func (p *process) end(sig syscall.Signal) {
	p.Process.Signal(sig)
	<-p.endc
}

// exitedWell returns nil if the process has exited with 0.
func (p *process) exitedWell() error {
	select {
	case <-p.endc:
		if p.ProcessState.Success() {
			return nil
		}
		return fmt.Errorf("it ended with %v", p.ProcessState)
	default:
		return fmt.Errorf("pid %d is running", p.Process.Pid)
	}
}

// endAll kills the controllers and nodes of the cluster, and waits until they have exited.
func (c *cluster) endAll() {
	c.killController()
	// A controller that the test has not started may start another node before it is killed.
	eventually(c.t, 10*time.Second, "the processes of the cluster have ended", func() error {
		left := c.processes()
		for _, pid := range left {
			syscall.Kill(pid, syscall.SIGKILL)
		}
		if len(left) > 0 {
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

// running returns the pids of the processes that run as this node. It omits a process that the
// controller has forked for the node but that has not called exec yet.
func (c *cluster) running(node string) (pids []int) {
	for _, pid := range c.processes() {
		arguments, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
		if err == nil && strings.Contains(string(arguments), "\x00node\x00--id\x00"+node+"\x00") {
			pids = append(pids, pid)
		}
	}
	return pids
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

// awaitRestart waits until a node is ready in a process other than pid.
func (c *cluster) awaitRestart(node string, pid int) {
	c.t.Helper()
	eventually(c.t, 60*time.Second, node+" has restarted", func() error {
		if c.pid(node) == pid {
			return fmt.Errorf("it still has pid %d", pid)
		}
		return nil
	})
	c.awaitReady(node)
}

// showLogs prints the last part of each log. It is called after a test has failed.
func (c *cluster) showLogs() {
	logs, _ := fs.Glob(os.DirFS(c.dir), ".data/*/logs/*.log")
	own, _ := fs.Glob(os.DirFS(c.dir), "*.log")
	for _, path := range append(logs, own...) {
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
