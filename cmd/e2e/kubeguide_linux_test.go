//go:build long

package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// pauseGoal is the longest that a publisher should wait during a scaling or a rolling update.
const pauseGoal = 500 * time.Millisecond

var anyPassword = regexp.MustCompile(`^[0-9a-f]{32}$`)

// The commands in docs/kubernetes.md work with a real control plane. The test
// prints each command with its output. Clients publish throughout each scaling and rolling update,
// which is over when the next command returns. No publisher may have to wait as long as pauseGoal.
func TestGuideOnKubernetes(t *testing.T) {
	needKubernetes(t)
	c := newControlPlane(newKubelet(t))
	if err := os.CopyFS(filepath.Join(c.dir, "manifests", "kubernetes"), os.DirFS("../../manifests/kubernetes")); err != nil {
		t.Fatal(err)
	}
	const page = "docs/kubernetes.md"
	steps := consoleSteps(page, strings.ReplaceAll(readPage(t, page), "```shell-session", "```console"))
	if len(steps) == 0 {
		t.Fatal("the guide has no commands")
	}
	var finish func() time.Duration
	for _, s := range steps {
		disrupts := strings.HasPrefix(s.command, "kubectl rollout restart") || strings.HasPrefix(s.command, "kubectl scale")
		if disrupts {
			finish = c.startLoad()
		}
		got := c.terminal(s.command)
		want := strings.Join(s.output, "\n")
		if !matches(normal(anyPassword.ReplaceAllString(want, "…")), normal(got)) {
			t.Errorf("the guide shows this instead:\n%s", want)
		}
		if finish != nil && !disrupts {
			checkPause(t, finish())
			finish = nil
		}
	}
	machines := map[string]bool{}
	for _, name := range podNodes {
		machines[c.pod(name).Spec.NodeName] = true
	}
	if len(machines) != len(podNodes) {
		t.Errorf("the nodes share machines: %v", machines)
	}

	// The Pods of both scale-ups return to the volumes of removed nodes.
	first := c.pod("wiber-0")
	for _, count := range []int{1, 3, 5, 3} {
		c.scaleUnderLoad(count)
	}
	if c.pod("wiber-0") != first || first.restarts.Load() != 0 {
		t.Error("scaling has restarted wiber-0")
	}
}

// scaleUnderLoad runs "kubectl scale" while clients publish, until the cluster has count nodes.
func (c *controlPlane) scaleUnderLoad(count int) {
	c.t.Helper()
	finish := c.startLoad()
	c.terminal(fmt.Sprint("kubectl scale statefulset/wiber --replicas ", count))
	for _, field := range []string{"replicas", "readyReplicas"} {
		c.terminal(fmt.Sprintf("kubectl wait statefulset/wiber --for=jsonpath={.status.%s}=%d --timeout 2m", field, count))
	}
	c.awaitNodes(c.pod("wiber-page"), count, true)
	checkPause(c.t, finish())
	c.terminal("kubectl exec deployment/wiber-page -- /wiberctl get nodes")
}

func checkPause(t *testing.T, pause time.Duration) {
	t.Helper()
	fmt.Printf("longest pause of a publisher: %v; the goal is below %v\n", pause.Round(time.Millisecond), pauseGoal)
	if pause >= pauseGoal {
		t.Error("publishing has paused for too long")
	}
}

// terminal runs a shell command, prints it with its output, and returns the output. If the command
// ends with &, it keeps running until the test ends, and terminal returns only the first line of
// its output.
func (c *controlPlane) terminal(line string) string {
	c.t.Helper()
	fmt.Println("$", line)
	command, background := strings.CutSuffix(line, "&")
	ctx := limited(c.t)
	if background {
		ctx = c.t.Context()
	}
	cmd := exec.CommandContext(ctx, "sh", "-c", command)
	cmd.Dir = c.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "KUBECONFIG=" + c.kubeconfig}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		cmd.Stderr = cmd.Stdout
		err = c.net.bridge.inside(cmd.Start)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	var out bytes.Buffer
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		fmt.Println(lines.Text())
		fmt.Fprintln(&out, lines.Text())
		if background {
			c.t.Cleanup(func() { cmd.Wait() })
			return out.String()
		}
	}
	if err := cmd.Wait(); err != nil {
		c.t.Fatalf("%s: %v", line, err)
	}
	return out.String()
}
