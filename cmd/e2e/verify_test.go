package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// verdict is the result of "wiberctl verify -o json".
type verdict struct {
	Verdict, Reason string
	Seed            uint64
	Counts          struct{ Acknowledged, Unknown, Suppressed, Faults int }
	Properties      []struct {
		Name       string
		Checked    bool
		Violations int
	}
	Unchecked []string

	status         int
	stdout, stderr bytes.Buffer
}

// startVerify starts a verify command, and returns the function that waits for its result.
func startVerify(t *testing.T, cmd *exec.Cmd) (result func() *verdict) {
	t.Helper()
	v := new(verdict)
	cmd.Args = append(cmd.Args, "-o", "json")
	cmd.Stdout, cmd.Stderr = &v.stdout, &v.stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() })
	return func() *verdict {
		t.Helper()
		cmd.Wait() // the exit status is part of the result
		v.status = cmd.ProcessState.ExitCode()
		if err := json.Unmarshal(v.stdout.Bytes(), v); err != nil {
			t.Fatalf("verify has no result: %v\n%s", err, v)
		}
		return v
	}
}

// verifyCommand returns a command that verifies a temporary cluster in the folder dir.
func verifyCommand(program, dir string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, append([]string{"verify"}, args...)...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "TMPDIR="+dir)
	return cmd
}

func (v *verdict) String() string {
	return fmt.Sprintf("exit status %d\n%s%s", v.status, &v.stderr, &v.stdout)
}

// mustPass fails the test unless the run has passed, and the clients got no unexpected errors. A
// slow machine may have missed the deadline for a fault.
func (v *verdict) mustPass(t *testing.T) {
	t.Helper()
	warnings := strings.Count(v.stderr.String(), "Warning: ") - strings.Count(v.stderr.String(), "Error from server (Timeout): fault")
	if v.status != 0 || v.Verdict != "pass" || warnings > 0 {
		t.Fatal(v)
	}
}

// Clients of all protocols publish and read while nodes are killed, paused and cut off. Every
// replica then has exactly the acknowledged messages.
func TestVerify(t *testing.T) {
	t.Parallel()
	need(t)
	dir := t.TempDir()
	args := []string{"--duration", "20s", "--rate", "1000", "--report", "run.html", "--plays", "leader-returns-last,stale-leader,lost-responses,restart-all,kill"}
	if seed != 0 {
		args = append(args, "--seed", strconv.Itoa(seed))
	}
	v := startVerify(t, verifyCommand(wiberctl, dir, args...))()
	v.mustPass(t)
	if v.Counts.Suppressed == 0 || len(v.Unchecked) > 0 {
		t.Errorf("the run left something out: %s", v)
	}
	if page, err := os.ReadFile(filepath.Join(dir, "run.html")); !bytes.Contains(page, []byte("<svg")) {
		t.Errorf("the report has no timeline: %v", err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) != 1 {
		t.Errorf("the folder has more than the report: %v", left)
	}
}

func TestVerifyLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	c := startScratch(t, 1)
	c.run("pub", "orders", "tea")
	c.write("fault.yaml", "apiVersion: wiber.dev/v1alpha1\nkind: Fault\nmetadata: {name: own}\nspec: {action: DropResponse, topic: orders, duration: 10m}\n")
	c.run("apply", "-f", "fault.yaml")

	cmd := c.command("verify", "--existing", "--plays", "slow-disk", "--rate", "200", "--duration", "10m")
	result := startVerify(t, cmd)
	eventually(t, time.Minute, "a fault of verify has had an effect", func() error {
		var faults v1alpha1.FaultList
		err := getJSON(c.url("/apis/wiber.dev/v1alpha1/faults"), &faults)
		for _, f := range faults.Items {
			if f.Name != "own" && f.Status.Hits > 0 {
				return nil
			}
		}
		return errors.Join(errors.New("none has"), err)
	})
	cmd.Process.Signal(os.Interrupt)
	// After an interrupt, verify does not wait long for a slow machine, and may then have no verdict.
	if v := result(); v.Verdict == "fail" || v.Counts.Faults == 0 || !strings.Contains(v.stdout.String(), "interrupted") {
		t.Error(v)
	}
	for resource, want := range map[string]string{"topics": "topic/orders", "faults": "fault/own", "groups": ""} {
		if got := strings.TrimSpace(c.run("get", resource, "-o", "name")); got != want {
			t.Errorf("the %s are %q, want %q", resource, got, want)
		}
	}
}

func TestVerifyWithoutFaults(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{nodes: 1})
	c.start()
	if _, stderr, err := c.try("verify", "--existing", "--plays", "kill"); err == nil || !strings.Contains(stderr, "does not have spec.allowFaults") {
		t.Errorf("a play without allowFaults: %v: %s", err, stderr)
	}
	for target, unchecked := range map[string]string{"--existing": "No faults were injected", "--bootstrap=" + c.broker("n1"): "diverged, stale, crash"} {
		v := startVerify(t, c.command("verify", target, "--duration", "1s", "--rate", "200"))()
		if v.mustPass(t); !strings.Contains(strings.Join(v.Unchecked, "\n"), unchecked) {
			t.Errorf("%s does not say what it left out: %s", target, v)
		}
	}
	if left := c.run("get", "topics", "-o", "name") + c.run("get", "groups", "-o", "name"); left != "" {
		t.Errorf("verify has left %s", left)
	}
}
