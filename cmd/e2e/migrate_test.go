package e2e

import (
	"archive/zip"
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// metaDBArchive has a data root of release 21388d6d, and what that release answered about it.
// TestWriteMetaDBData writes it.
const metaDBArchive = "../internal/migrate/testdata/21388d6d.zip"

// withMetaDBData returns a cluster that has not been started, whose folder .data is the data root
// of the archive. The old controller's file gets the cluster's ports and data root.
func withMetaDBData(t *testing.T) (c *cluster, answers string) {
	t.Helper()
	t.Parallel()
	c = newCluster(t, manifest{})
	z, err := zip.OpenReader(metaDBArchive)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	root := filepath.Join(c.dir, ".data")
	if err := errors.Join(os.CopyFS(c.dir, z), os.Rename(filepath.Join(c.dir, "root"), root)); err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(filepath.Join(root, "controller", "controller.db"), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var cl v1alpha1.Cluster
	err = st.Get(store.Key{Kind: v1alpha1.KindCluster, Name: "e2e"}, &cl)
	for i := range cl.Spec.Nodes {
		n := &cl.Spec.Nodes[i]
		*n = n.WithPorts(c.node[n.ID].Ports())
	}
	cl.Spec.DataRoot = root
	_, putErr := st.Put(&cl, false)
	if err := errors.Join(err, putErr, st.Close()); err != nil {
		t.Fatal(err)
	}
	return c, filepath.Join(c.dir, "answers")
}

// hashTree returns the mode and checksum of everything in a folder, by relative path.
func hashTree(t testing.TB, dir string) map[string]string {
	t.Helper()
	tree := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		var content []byte
		if err == nil && !d.IsDir() {
			content, err = os.ReadFile(filepath.Join(dir, path))
		}
		if err == nil {
			tree[path] = fmt.Sprintf("%v %x", info.Mode(), sha256.Sum256(content))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

func expectTree(t testing.TB, dir string, want map[string]string, after string) {
	t.Helper()
	got := hashTree(t, dir)
	all := maps.Clone(got)
	maps.Copy(all, want)
	for path := range all {
		if got[path] != want[path] {
			t.Fatalf("%s has changed %s in %s", after, path, dir)
		}
	}
}

// refuses runs a command that must fail and print all the texts. It returns the error output.
func (c *cluster) refuses(texts []string, args ...string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	out, err := c.commandContext(ctx, args...).CombinedOutput()
	for _, text := range texts {
		if err == nil || !strings.Contains(string(out), text) {
			c.t.Fatalf("wiberctl %s: %v, want a failure with %q:\n%s", strings.Join(args, " "), err, text, out)
		}
	}
	return string(out)
}

// hasMetaDBAnswers compares the cluster's topics and messages with those that release 21388d6d had
// reported.
func (c *cluster) hasMetaDBAnswers(answers string) {
	c.t.Helper()
	renamed := map[string]string{".": "__.", "..": "_.."} // the data has a topic "_." too
	var want, got v1alpha1.TopicList
	topics, err := os.ReadFile(filepath.Join(answers, "topics.json"))
	messages, err2 := os.ReadFile(filepath.Join(answers, "messages.jsonl"))
	if err := errors.Join(err, err2, json.Unmarshal(topics, &want), json.Unmarshal([]byte(c.run("get", "topics", "-o", "json")), &got)); err != nil {
		c.t.Fatal(err)
	}
	if len(got.Items) != len(want.Items) || len(want.Items) == 0 {
		c.t.Errorf("%d topics, want %d", len(got.Items), len(want.Items))
	}
	cl := c.client(client.Options{}, c.names...)
	var read []string
	for _, old := range want.Items {
		name := cmp.Or(renamed[old.Name], old.Name)
		i := slices.IndexFunc(got.Items, func(t v1alpha1.Topic) bool { return t.Name == name })
		if i < 0 || got.Items[i].Spec != old.Spec || !maps.Equal(got.Items[i].Annotations, old.Annotations) {
			c.t.Fatalf("want %+v in %+v", old, got.Items)
		}
		for p := range old.Spec.Partitions {
			h := cl.History(c.t.Context(), fmt.Sprintf("%s/%d", name, p), client.HistoryOptions{Read: wire.ReadLinearizable})
			for h.Next() {
				m := h.Message()
				m.Topic = old.Name
				read = append(read, string(m.AppendJSON(nil)))
			}
			if err := errors.Join(h.Err(), h.Close()); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	lines := strings.Split(strings.TrimSuffix(string(messages), "\n"), "\n")
	for i := range min(len(lines), len(read)) {
		if read[i] != lines[i] {
			c.t.Fatalf("message %d is\n%.500s\nwant\n%.500s", i, read[i], lines[i])
		}
	}
	if len(read) != len(lines) {
		c.t.Errorf("%d messages, want %d", len(read), len(lines))
	}
}

// The user runs "wiberctl up" in the old folder, and then the command that the error gives.
func TestMigrateFollowingTheAdvice(t *testing.T) {
	c, answers := withMetaDBData(t)
	before := hashTree(t, filepath.Join(c.dir, ".data"))
	out := c.refuses([]string{"21388d6d"}, "up", "-d")
	_, advice, _ := strings.Cut(out, ": mv ")
	sh := c.command()
	sh.Path, sh.Args = "/bin/sh", []string{"sh", "-c", "mv " + advice}
	sh.Env = append(sh.Env, "PATH="+filepath.Dir(wiberctl)+":"+os.Getenv("PATH"))
	if out, err := sh.CombinedOutput(); err != nil || !strings.Contains(string(out), "messages migrated") {
		t.Fatalf("mv %s: %v\n%s", advice, err, out)
	}
	c.hasMetaDBAnswers(answers)
	expectTree(t, filepath.Join(c.dir, ".data.old"), before, "migrate")
	if got := c.run("get", "cluster", "e2e", "-o", "jsonpath={.spec.shards} {.spec.dedupIds} {.spec.terminationGracePeriod}"); got != "3 1000 7s" {
		t.Errorf("the settings of the new cluster: %s", got)
	}
	if receipt := c.run("pub", "reborn", "new"); !strings.HasPrefix(receipt, "reborn@1 ") {
		t.Errorf("the next message: %s", receipt)
	}
	c.refuses([]string{"already exists", "if an earlier run has migrated it"}, "migrate", ".data.old")
}

func TestInterruptedMigrationContinues(t *testing.T) {
	c, answers := withMetaDBData(t)
	if err := os.Rename(filepath.Join(c.dir, ".data"), filepath.Join(c.dir, "old")); err != nil {
		t.Fatal(err)
	}
	cmd := c.command("migrate", "old")
	stderr, err := cmd.StderrPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(stderr); lines.Scan() && !strings.Contains(lines.Text(), " created "); {
	}
	cmd.Process.Kill()
	if cmd.Wait() == nil {
		t.Fatal("migrate has finished before its cluster could be ready")
	}
	c.run("migrate", "old")
	c.hasMetaDBAnswers(answers)
}

func TestMetaDBDataIsNeverChanged(t *testing.T) {
	c, _ := withMetaDBData(t)
	root := filepath.Join(c.dir, ".data")
	before := hashTree(t, root)
	refuses := func(args ...string) {
		t.Helper()
		c.refuses([]string{"wiberctl migrate "}, args...)
		expectTree(t, root, before, strings.Join(args, " "))
	}
	refuses("up", "-d")
	refuses("up", "-f", "cluster.yaml")
	refuses("apply", "-f", "cluster.yaml")
	refuses("controller")
	refuses("controller", "-d")
	refuses("node", "--id", "n1", "--config", "cluster.yaml")
	refuses("migrate", ".data")

	c.run("controller", "-d", "--state", "state")
	refuses("apply", "-f", "cluster.yaml")
	refuses("migrate", ".data")

	// Two nodes of a new cluster with the same name would replace the third one.
	c.write("new.yaml", strings.Replace(c.read("cluster.yaml"), "spec:\n", "spec:\n  dataRoot: new\n", 1))
	c.run("apply", "-f", "new.yaml", "--wait")
	c.run("stop", "n1")
	node := []string{"node", "--id", "n1", "--config", "new.yaml", "--data-root", ".data", "--key-file", filepath.Join("state", key.File)}
	refuses(node...)
	if cmd := c.command(node...); cmd.Run() == nil || cmd.ProcessState.ExitCode() != v1alpha1.ExitNoRestart {
		t.Errorf("the node exits with %v", cmd.ProcessState)
	}

	// The same, if the old folder is put in the place of the node's own.
	own := filepath.Join(c.dir, "new", "n1")
	if err := errors.Join(os.RemoveAll(own), os.Rename(filepath.Join(root, "n1"), own)); err != nil {
		t.Fatal(err)
	}
	before = hashTree(t, own)
	c.refuses([]string{"wiberctl migrate "}, "start", "n1")
	if out, stderr, _ := c.try("down", "--purge-data"); !strings.Contains(out+stderr, "wiberctl migrate ") {
		t.Errorf("down --purge-data: %s%s", out, stderr)
	}
	expectTree(t, own, before, "start or down --purge-data")
}

// metaDBCluster is a cluster of release 21388d6d.
type metaDBCluster struct {
	*cluster
	program string
}

func newMetaDBCluster(c *cluster) *metaDBCluster {
	return &metaDBCluster{c, releasedProgram(c.t, releaseMetaDB)}
}

func (c *metaDBCluster) command(args ...string) *exec.Cmd {
	cmd := c.cluster.command(args...)
	cmd.Path, cmd.Args[0] = c.program, c.program
	return cmd
}

func (c *metaDBCluster) run(args ...string) string {
	c.t.Helper()
	var stderr strings.Builder
	cmd := c.command(args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("wiberctl %s of %s: %v\n%s%s", strings.Join(args, " "), releaseMetaDB, err, out, &stderr)
	}
	return string(out)
}

// ask sends a request to a node, and returns the first line of the answer that has a prefix.
func (c *metaDBCluster) ask(node, request, prefix string) string {
	c.t.Helper()
	conn, err := net.Dial("tcp", c.addresses(node)[0])
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(clock.Now().Add(time.Minute))
	fmt.Fprint(conn, request)
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		if line := lines.Text(); strings.HasPrefix(line, prefix) && !strings.HasPrefix(line, "+HELLO") {
			return line
		}
	}
	c.t.Fatalf("no answer to %q: %v", request, lines.Err())
	return ""
}

// publish publishes a message to a topic, which may be followed by options. The node may refuse it
// only because of its number or id.
func (c *metaDBCluster) publish(node, topic, value string) {
	c.t.Helper()
	name, options, _ := strings.Cut(topic, " ")
	answer := c.ask(node, fmt.Sprintf("PUBN %s %d %s\n%s\n", name, len(value), options, value), "")
	if !strings.HasPrefix(answer, "+") && !strings.HasPrefix(answer, "-ERR GAP ") && !strings.Contains(answer, "dedupIds") {
		c.t.Fatalf("PUBN %s: %s", topic, answer)
	}
}

func TestBackupOfARunningMetaDBCluster(t *testing.T) {
	t.Parallel()
	old := newMetaDBCluster(newCluster(t, manifest{nodes: 1}))
	c := old.cluster
	old.run("apply", "-f", "cluster.yaml", "--wait")
	old.run("apply", "-f", c.write("topic.yaml", "{apiVersion: wiber.dev/v1alpha1, kind: Topic, metadata: {name: orders}, spec: {partitions: 3}}"))
	old.run("pub", "orders/0", "first", "--count", "20")
	old.run("pub", "orders/2", "second", "--key", "k", "--id", "i", "--header", "a=b")
	want := old.run("history", "orders", "-o", "json")
	if out := c.run("backup", "backup"); !strings.HasPrefix(out, "1 topic with 21 messages backed up") {
		t.Errorf("backup: %s", out)
	}
	old.publish("n1", ".", "no backup can have this name")
	c.refuses([]string{"wiberctl migrate"}, "backup", "refused")
	c.refuses([]string{"refused"}, "restore", "--dry-run=client", "refused")
	c.refuses([]string{"is in use"}, "migrate", "--dry-run=client", ".data")

	to := newCluster(t, manifest{nodes: 1})
	to.run("up", "-d", "-f", "cluster.yaml")
	to.run("restore", filepath.Join(c.dir, "backup"))
	if got := to.run("history", "orders", "-o", "json"); got != want {
		t.Errorf("restored:\n%swant:\n%s", got, want)
	}
}
