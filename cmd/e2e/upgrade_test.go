package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/nodestatus"
)

// A cluster of the release is upgraded under load, and goes back again. In between, each program
// frees segments, writes checkpoints, and catches up from snapshots of the other one.
func TestUpgradeAndBackUnderLoad(t *testing.T) {
	t.Parallel()
	released := releasedProgram(t, releaseLevel1)
	c := newCluster(t, smallSegments)
	c.controlWith(released)
	kept, expiring := longLived(), shortLived()
	expiring.burst = 2
	c.startFeeds(kept, expiring)
	c.awaitTurnover(c.names...)

	if _, stderr, _ := c.try("rollout", "restart"); !strings.Contains(stderr, "restart the controller with this one first") {
		t.Errorf("rollout restart with the released controller: %s", stderr)
	}
	pid := c.pid("n1")
	c.controlWith(wiberctl)
	c.run("wait", "cluster/e2e", "--for=condition=MixedVersions", "--for=condition=Ready")
	if now := c.pid("n1"); now != pid {
		t.Fatalf("the new controller has replaced pid %d by %d", pid, now)
	}

	for _, command := range []string{"restart", "undo"} {
		c.run("stop", "n1") // the others still run the other program, and free the entries that it lacks
		c.awaitTurnover(c.others("n1")...)
		c.run("rollout", command)
		c.run("rollout", "pause") // in time, because the quorum needs both running nodes
		c.run("start", "n1")
		c.awaitReady(c.names...)
		c.awaitBytes(expiring, 256<<10)
		c.checkFeeds(kept, expiring)
		if s := c.storage("n1"); s.Snapshots == 0 {
			t.Fatalf("n1 has caught up without a snapshot: %+v", s)
		}
		c.run("rollout", "resume")
		c.run("rollout", "status")
		c.run("wait", "cluster/e2e", "--for=condition=MixedVersions=False")
		for _, node := range c.names {
			c.checkProgram(node, command == "restart")
		}
		c.awaitTurnover(c.names...)
		c.checkNodeFiles(1, c.names...)
		c.controlWith(wiberctl) // it keeps the previous program
	}
	c.controlWith(released)
	c.run("restart", "n2")
	c.finishFeeds(kept, expiring)
	c.checkNoEvents(v1alpha1.EventReplacing, v1alpha1.EventDataDamaged, v1alpha1.EventDataRepaired)
	nodes, err := c.nodes()
	for name, n := range nodes {
		if n.Status.Restarts != 0 {
			t.Errorf("%s exited unexpectedly: %+v", name, n.Status.LastTermination)
		}
	}
	if len(nodes) != len(c.names) {
		t.Errorf("%d nodes: %v", len(nodes), err)
	}
	t.Logf("%d and %d acknowledged messages", kept.acked.Load(), expiring.acked.Load())
}

func TestRolloutFinish(t *testing.T) {
	t.Parallel()
	released := releasedProgram(t, releaseLevel1)
	c := newCluster(t, manifest{spec: smallSegments.spec, derivedPorts: true})
	c.controlWith(released)
	kept := longLived()
	c.startFeeds(kept)
	c.controlWith(wiberctl)
	c.awaitStatusLine("Feature level: 1; restart n1, n2, n3 with the program that supports level 6")
	c.refusesToFinish("n1: it supports only level 1")
	c.refusesCompaction()
	c.run("restart", "n1")
	c.run("restart", "n2")
	c.refusesToFinish("n3 supports only level 1")
	c.refusesCompaction()
	c.refusesToFinish("n3 supports only level 1", "--without", "n3")
	c.awaitStatusLine("Feature level: 1; restart n3 with the program that supports level 6")
	c.run("stop", "n3")
	c.refusesToFinish("skip it with --without n3")
	c.awaitFinish("feature level raised from 1 to 6 (dry run)", "--without", "n3", "--dry-run")
	c.checkNodeFiles(1, c.names...)

	c.awaitFinish("feature level raised from 1 to 6", "--without", "n3", "--nodes", strings.Join(c.addresses("n3", "n2"), ","))
	c.awaitFinish("feature level 6 unchanged: no node supports a higher one")
	c.checkNodeFiles(6, "n1", "n2")

	// The release stops before the first entry of level 6, and keeps its data.
	c.releaseExits(released, "n3", "an entry of version 14")
	c.checkNodeFiles(1, "n3")
	c.run("start", "n3")
	c.awaitReady(c.names...)
	c.checkNodeFiles(6, "n3")

	// From now on, it refuses the folder.
	c.run("stop", "n1")
	c.releaseExits(released, "n1", "it has version 6")
	c.run("start", "n1")
	c.awaitStatusLine("Feature level: 6")
	c.finishFeeds(kept)
	c.checkNoEvents(v1alpha1.EventReplacing, v1alpha1.EventDataDamaged, v1alpha1.EventDataRepaired)
}

// controlWith replaces the cluster's controller by one of the given program. Running nodes stay, and
// get that program at their next start.
func (c *cluster) controlWith(program string) {
	c.t.Helper()
	if c.up != nil {
		c.up.Process.Signal(syscall.SIGTERM)
		c.up.Wait()
	}
	cmd := c.command("controller", "-f", "cluster.yaml")
	cmd.Path = program
	c.spawn(cmd, "up.log")
	c.up = cmd
	c.awaitReady(c.names...)
}

// checkProgram checks which program a node runs. The release has no path /v1/level.
func (c *cluster) checkProgram(node string, current bool) {
	c.t.Helper()
	var levels nodestatus.Levels
	err := getJSON(c.nodeURL(node, "/v1/level"), &levels)
	if current && levels.Level != 1 || !current && !strings.Contains(fmt.Sprint(err), "404") {
		c.t.Fatalf("%s should run the current program: %v; it reports %+v, %v", node, current, levels, err)
	}
}

func (c *cluster) checkNodeFiles(version int, nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		eventually(c.t, 10*time.Second, fmt.Sprintf("the node.json of %s has version %d", node, version), func() error {
			b, err := os.ReadFile(filepath.Join(c.dir, ".data", node, nodefile.Name))
			if err != nil {
				return err
			}
			if _, got, err := nodefile.DecodeVersion(b); err != nil || got != version {
				return fmt.Errorf("version %d, %v", got, err)
			}
			return nil
		})
	}
}

// refusesToFinish waits for a reason, because a node learns only a moment later that a peer has
// connected or exited. The command must never succeed.
func (c *cluster) refusesToFinish(reason string, flags ...string) {
	c.t.Helper()
	eventually(c.t, 10*time.Second, "rollout finish says "+reason, func() error {
		out, stderr, err := c.try(append([]string{"rollout", "finish"}, flags...)...)
		if err == nil {
			c.t.Fatalf("rollout finish %v succeeded: %s", flags, out)
		}
		if !strings.Contains(stderr, reason) {
			return errors.New(stderr)
		}
		return nil
	})
}

// refusesCompaction checks that a compacted topic is refused with the command that raises the level.
func (c *cluster) refusesCompaction() {
	c.t.Helper()
	path := filepath.Join(c.t.TempDir(), "state.yaml")
	if err := os.WriteFile(path, []byte("{apiVersion: wiber.dev/v1alpha1, kind: Topic, metadata: {name: state}, spec: {compaction: {policy: Compact}}}"), 0o644); err != nil {
		c.t.Fatal(err)
	}
	eventually(c.t, 30*time.Second, "the refusal of a compacted topic", func() error {
		out, stderr, err := c.try("apply", "-f", path)
		if err == nil {
			c.t.Fatalf("a compacted topic was created: %s", out)
		}
		if !strings.Contains(stderr, `then run "wiberctl rollout finish"`) {
			return errors.New(stderr)
		}
		return nil
	})
}

// awaitFinish waits until the cluster accepts the command, and checks its output.
func (c *cluster) awaitFinish(want string, flags ...string) {
	c.t.Helper()
	args := append([]string{"rollout", "finish"}, flags...)
	eventually(c.t, 10*time.Second, "the level can be raised", func() error {
		if _, stderr, err := c.try(append(args, "--dry-run")...); err != nil {
			return errors.New(stderr)
		}
		return nil
	})
	if out := c.run(args...); out != want+"\n" {
		c.t.Fatalf("%v printed %q, want %q", args, out, want)
	}
}

func (c *cluster) awaitStatusLine(line string) {
	c.t.Helper()
	eventually(c.t, 10*time.Second, "status has the line "+line, func() error {
		if out := c.run("status"); !strings.Contains(out, "\n"+line+"\n") {
			return errors.New(out)
		}
		return nil
	})
}

// releaseExits starts a stopped node by hand with a released program, which must exit for good.
func (c *cluster) releaseExits(released, node, reason string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), busy*30*time.Second)
	defer cancel()
	cmd := c.commandContext(ctx, "node", "--id", node, "--config", filepath.Join(c.dir, "cluster.yaml"))
	cmd.Path = released
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != v1alpha1.ExitNoRestart || !bytes.Contains(out, []byte(reason)) {
		c.t.Fatalf("%s with the release: %v, want exit code 78 and %q\n%s", node, err, reason, out)
	}
}
