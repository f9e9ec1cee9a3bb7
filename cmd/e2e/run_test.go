package e2e

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// runner starts "wiberctl run" with a working folder and a temporary folder of its own.
type runner struct {
	t         testing.TB
	work, tmp string
	found     *cluster // only finds and ends the processes
}

func newRunner(t testing.TB) *runner {
	if testing.Short() {
		t.Skip("it starts real clusters")
	}
	dir := t.TempDir()
	r := &runner{t, filepath.Join(dir, "work"), filepath.Join(dir, "tmp"), &cluster{t: t, dir: dir}}
	for _, folder := range []string{r.work, r.tmp} {
		if err := os.Mkdir(folder, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		defer r.found.endAll()
		r.awaitProcesses()
	})
	return r
}

func (r *runner) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.t.Context(), wiberctl, append([]string{"run"}, args...)...)
	cmd.Dir, cmd.Env = r.work, append(os.Environ(), "TMPDIR="+r.tmp)
	return cmd
}

func (r *runner) write(name, text string, mode os.FileMode) {
	if err := os.WriteFile(filepath.Join(r.work, name), []byte(text), mode); err != nil {
		r.t.Fatal(err)
	}
}

// want runs a command, and checks its exit status and that its output contains the texts.
func (r *runner) want(cmd *exec.Cmd, status int, texts ...string) {
	r.t.Helper()
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(string(out), s) }) {
		r.t.Errorf("%q: want status %d and %q, got %v:\n%s", cmd.Args[1:], status, texts, err, out)
	}
}

// hold starts a run in its own process group, and returns when its command is running.
func (r *runner) hold() *exec.Cmd {
	r.t.Helper()
	cmd := r.command("--", "sh", "-c", "echo running; exec sleep 3600")
	cmd.Stderr, cmd.SysProcAttr = r.t.Output(), &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		_, err = bufio.NewReader(out).ReadString('\n')
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return cmd
}

func (r *runner) awaitProcesses() {
	r.t.Helper()
	eventually(r.t, 10*time.Second, "all processes have exited", func() error {
		if left := r.found.processes(); len(left) > 0 {
			return fmt.Errorf("still running: %v", left)
		}
		return nil
	})
}

func (r *runner) awaitNothingLeft() {
	r.t.Helper()
	r.awaitProcesses()
	eventually(r.t, 10*time.Second, "the temporary folder is empty", func() error {
		if left, err := os.ReadDir(r.tmp); err != nil || len(left) > 0 {
			return fmt.Errorf("it has %v: %v", left, err)
		}
		return nil
	})
}

// many runs clusters of one and three nodes at the same time. Each publishes and reads a message of
// its own. Every second run is killed, at a random moment within the duration of the last complete one.
func (r *runner) many(total, atOnce int) {
	var next, duration atomic.Int64
	duration.Store(int64(200 * time.Millisecond))
	var wg sync.WaitGroup
	for range atOnce {
		wg.Go(func() {
			for i := int(next.Add(1)); i <= total; i = int(next.Add(1)) {
				script := fmt.Sprintf(`wiberctl pub runs %d -q && test "$(wiberctl history runs -o value)" = %[1]d`, i)
				cmd := r.command("--replicas", strconv.Itoa(1+i&2), "--", "sh", "-c", script)
				if began := clock.Mono(); i%2 == 1 {
					r.want(cmd, 0)
					duration.Store(int64(clock.Mono() - began))
					continue
				}
				if err := cmd.Start(); err != nil {
					r.t.Error(err)
					return
				}
				wait(time.Duration(rand.New(rand.NewPCG(30, uint64(i))).Float64() * float64(duration.Load())))
				cmd.Process.Kill()
				if cmd.Wait(); cmd.ProcessState.ExitCode() > 0 {
					r.t.Errorf("run %d failed before it was killed: %v", i, cmd.ProcessState)
				}
			}
		})
	}
	wg.Wait()
	ended := clock.Mono()
	r.awaitNothingLeft()
	r.t.Logf("nothing was left %v after the last run", clock.Mono()-ended)
}

func TestRunLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	newRunner(t).many(4, 2)
}

func TestRunGivesTheCommandItsOwnCluster(t *testing.T) {
	t.Parallel()
	r := newRunner(t)
	r.write("files.yaml", `apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: shop}
spec: {dataRoot: real, autoCreatePartitions: 7, nodes: [{id: a, host: 127.0.0.1, port: 1}]}
---
apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: orders}
spec: {partitions: 2}
`, 0o644)
	r.write("settings.yaml", "invalid: true", 0o644)
	// Without a first line that names an interpreter, a shell runs the script.
	r.write("script", `echo "$1 $(cat) $(head -n 1 <&3) cluster=$WIBER_CLUSTER"
test "$BROKERS" = "$KAFKA_BOOTSTRAP_SERVERS" && echo "brokers=$BROKERS"
wiberctl get cluster shop -o jsonpath='{.spec.allowFaults} {.spec.autoCreatePartitions}'
wiberctl get topic orders -o name
wiberctl pub orders tea >/dev/null && wiberctl backup "$(dirname "$WIBER_CONFIG")/backup" && wiberctl rollout finish
exit 7
`, 0o755)
	cmd := r.command("-f", "files.yaml", "--env", "BROKERS", "--keep", "kept", "./script", "--help")
	cmd.Env = append(cmd.Env, "WIBER_CLUSTER=real", "WIBER_CONFIG=settings.yaml", "BROKERS=real")
	third, err := os.Open(filepath.Join(r.work, "settings.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	defer third.Close()
	cmd.Stdin, cmd.ExtraFiles = strings.NewReader("input"), []*os.File{third}
	r.want(cmd, 7, "--help input invalid: true cluster=\n", "brokers=127.0.0.1:", "true 7", "topic/orders", "unchanged: no node supports a higher one")
	r.awaitNothingLeft()
	if names, _ := filepath.Glob(filepath.Join(r.work, "*")); len(names) != 4 {
		t.Errorf("the working folder has more than the three files and the kept folder: %v", names)
	}
	if _, err := os.Stat(filepath.Join(r.work, "kept/data/n1/logs/console.log")); err != nil {
		t.Error(err)
	}
	r.want(r.command("--keep", "kept", "true"), 125, "error: /", "kept is not empty")
}

func TestRunExplainsWhyTheCommandIsNotRun(t *testing.T) {
	t.Parallel()
	r := newRunner(t)
	r.write("plain", "", 0o644)
	r.write("fault.yaml", "{apiVersion: wiber.dev/v1alpha1, kind: Fault, metadata: {name: f}, spec: {action: Pause, nodes: [n9]}}", 0o644)
	r.want(r.command("--keep", "unused", "no-such-command"), 127, "no-such-command: command not found")
	r.want(r.command("--keep", "unused", "./plain"), 126, "./plain: permission denied")
	if _, err := os.Stat(filepath.Join(r.work, "unused")); err == nil {
		t.Error("a cluster was started for a command that cannot be run")
	}
	r.want(r.command(), 125, "specify a command")
	r.want(r.command("--replicas", "0", "true"), 125, "--replicas 0: expected a number from 1")
	r.want(r.command("--env", "A=b", "true"), 125, "expected only a name")
	r.want(r.command("--cluster", "real", "true"), 125, "run starts its own cluster")
	r.want(r.command("-f", "fault.yaml", "true"), 125, "fault.yaml:1: ", "n9")
	// The limit admits the controller's files, but not a node's log.
	limited := r.command("true")
	limited.Path, limited.Args = "/bin/sh", append([]string{"sh", "-c", `ulimit -f 1000 && exec "$0" "$@"`}, limited.Args...)
	r.want(limited, 125, "start the cluster: node n1: ", "--- log of n1", "file too large")
	r.awaitNothingLeft()
}

func TestRunEndsByTheSignalOfItsCommand(t *testing.T) {
	t.Parallel()
	r := newRunner(t)
	cmd := r.hold()
	syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
	if cmd.Wait(); cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("ended with %v", cmd.ProcessState)
	}
	r.awaitNothingLeft()
}

// The nodes exit without their controller, and the next run removes the folder.
func TestRunCleansUpAfterAKilledController(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("NOT TESTED: the controller is found through /proc")
	}
	r := newRunner(t)
	cmd := r.hold()
	killed := 0
	for _, pid := range r.found.processes() {
		if args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); strings.Contains(string(args), "\x00controller\x00") {
			syscall.Kill(pid, syscall.SIGKILL)
			killed++
		}
	}
	states, _ := filepath.Glob(filepath.Join(r.tmp, "*", "controller"))
	if killed != 1 || len(states) != 1 {
		t.Fatalf("found %d controllers and the folders %v", killed, states)
	}
	r.want(exec.CommandContext(t.Context(), wiberctl, "controller", "--state", states[0]), 1, `belongs to "wiberctl run"`)
	cmd.Process.Kill()
	cmd.Wait()
	r.awaitProcesses()
	r.want(r.command("true"), 0)
	r.awaitNothingLeft()
}

// BenchmarkRun measures "wiberctl run -- true". Use -benchtime 20x.
func BenchmarkRun(b *testing.B) {
	for _, replicas := range []string{"1", "3"} {
		b.Run("replicas="+replicas, func(b *testing.B) {
			r := newRunner(b)
			var times []time.Duration
			for b.Loop() {
				began := clock.Mono()
				r.want(r.command("--replicas", replicas, "true"), 0)
				times = append(times, clock.Mono()-began)
				b.StopTimer()
				r.awaitNothingLeft()
				b.StartTimer()
			}
			slices.Sort(times)
			b.ReportMetric(times[len(times)/2].Seconds()*1000, "median-ms")
		})
	}
}
