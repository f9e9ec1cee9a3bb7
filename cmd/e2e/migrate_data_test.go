//go:build long

package e2e

import (
	"archive/zip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

var writeMetaDB = flag.Bool("write-21388d6d", false, "replace "+metaDBArchive)

const metaDBTopics = `
{apiVersion: wiber.dev/v1alpha1, kind: Topic, metadata: {name: empty}, spec: {partitions: 2, deletionPolicy: Delete}}
---
{apiVersion: wiber.dev/v1alpha1, kind: Topic, metadata: {name: no-window}, spec: {dedupWindow: 0s}}
---
{apiVersion: wiber.dev/v1alpha1, kind: Topic, metadata: {name: short-window}, spec: {dedupWindow: 500ms}}
---
apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: orders, annotations: {team: "tills \"<&>\" ü", example.com/blank: ""}}
spec: {partitions: %d, dedupWindow: 1h, maxMessageBytes: %d}
`

// TestWriteMetaDBData lets release 21388d6d write a data root, and records what it answers about
// its topics and messages. It migrates the result. With -write-21388d6d it also replaces the
// archive that the other tests use:
//
//	go test -tags long ./cmd/e2e -run TestWriteMetaDBData -write-21388d6d
func TestWriteMetaDBData(t *testing.T) {
	c := newCluster(t, manifest{spec: "  shards: 3\n  dedupIds: 1000\n  terminationGracePeriod: 7s\n"})
	if *writeMetaDB { // the controller's file contains this path
		manifest := c.read("cluster.yaml")
		c.dir = "/tmp/wiber-21388d6d"
		if err := os.Mkdir(c.dir, 0o755); err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(c.dir)
		c.write("cluster.yaml", manifest)
	}
	old := newMetaDBCluster(c)
	old.writeWithController()
	old.writeByHand()

	data := t.TempDir()
	for _, err := range []error{
		os.RemoveAll(filepath.Join(c.dir, ".data", "controller", "bin")),
		os.Remove(filepath.Join(c.dir, ".data", "controller", "controller.log")),
		os.RemoveAll(filepath.Join(c.dir, ".data", "n1", "logs")),
		os.RemoveAll(filepath.Join(c.dir, ".data", "n2", "logs")),
		os.RemoveAll(filepath.Join(c.dir, ".data", "n3", "logs")),
		os.CopyFS(filepath.Join(data, "root"), os.DirFS(filepath.Join(c.dir, ".data"))),
		os.CopyFS(filepath.Join(data, "answers"), os.DirFS(filepath.Join(c.dir, "answers"))),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	to := newCluster(t, manifest{})
	to.run("up", "-d", "-f", "cluster.yaml")
	to.run("migrate", filepath.Join(data, "root"))
	to.hasMetaDBAnswers(filepath.Join(data, "answers"))
	if !*writeMetaDB || t.Failed() {
		return
	}
	f, err := os.Create(metaDBArchive)
	if err != nil {
		t.Fatal(err)
	}
	z := zip.NewWriter(f)
	if err := errors.Join(z.AddFS(os.DirFS(data)), z.Close(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// writeWithController creates, changes and deletes topics, and publishes every kind of message.
func (c *metaDBCluster) writeWithController() {
	// n3 joins after the cluster has formed.
	c.run("apply", "-f", c.write("two.yaml", strings.Replace(c.read("cluster.yaml"), "id: n3,", "id: n3, stopped: true,", 1)), "--wait")
	c.run("start", "n3")
	c.run("apply", "-f", c.write("topics.yaml", fmt.Sprintf(metaDBTopics, 2, 100_000)))
	for i := range 40 {
		c.publish("n1", fmt.Sprintf("orders key=k%d id=order-%d hdr.z=1 hdr.a=%d", i%7, i%30, i%30), fmt.Sprint("order ", i%30))
	}
	c.publish("n2", "orders/0", strings.Repeat("larger than the later limit ", 3000))
	c.run("apply", "-f", c.write("topics.yaml", fmt.Sprintf(metaDBTopics, 5, 1000)))
	for i := range 20 {
		c.publish("n3", fmt.Sprintf("orders key=k%d", i), fmt.Sprint("after growth ", i))
	}
	c.publish("n1", "odd key=%FF%00 id=%80 hdr.%C3%BC%3D=%00%0A hdr.empty=", "\x00\xff\r\n\"")
	c.publish("n1", "odd key=", "")
	c.publish("n1", "odd lam=1000000", "ü\u2028<&>")
	for _, name := range []string{".", "..", "_.", "-", strings.Repeat("x", 249), "deleted", "reborn"} {
		c.publish("n2", name, "first of "+name)
	}
	c.run("delete", "topic", "deleted", "reborn", "--allow-data-loss")
	c.publish("n2", "reborn", "second life")
	for _, options := range []string{"id=a", "id=a", "id=b"} {
		c.publish("n3", "no-window "+options, "stored each time")
		c.publish("n3", "ids "+options, "stored once")
	}
	for _, options := range []string{"seq=1", "seq=2", "seq=1", "seq=9", "seq=3 id=x", "seq=4 id=x", "seq=4 id=x", "seq=5"} {
		c.publish("n1", "numbered p=till "+options, options)
	}
	stored := 0
	eventually(c.t, time.Minute, "an id has expired several times", func() error {
		if !strings.Contains(c.ask("n1", "PUBN short-window 1 id=a\nx\n", ""), " dup=1") {
			stored++
		}
		if stored < 4 {
			return fmt.Errorf("stored %d times", stored)
		}
		return nil
	})
	for i := range 1001 { // more ids than a shard remembers
		c.publish("n1", fmt.Sprint("full id=", i), "")
	}
	eventually(c.t, time.Minute, "a leader has written its chain hash", func() error {
		if !c.hasClockCommand() {
			return errors.New("not yet")
		}
		return nil
	})
	c.publish("n1", "tail", "first")
	c.run("down")
}

// writeByHand leaves logs that differ: one has an entry that was overwritten, one lags, and one ends
// with an entry that no other has.
func (c *metaDBCluster) writeByHand() {
	c.startNodes(c.names...)
	c.publish("n1", "tail", "by hand")
	alone := c.publishAlone("overwritten", c.names)
	others := c.others(alone)
	c.startNodes(others...)
	c.publish(others[0], "tail", "instead")
	c.startNodes(alone)
	c.publish(alone, "tail", "all three")
	c.killNodes("n1")
	c.startNodes("n1")
	c.publish("n1", "tail", "after a restart")
	c.killNodes("n1")
	c.publish("n2", "tail", "without n1")
	c.publish("n2", "late", "without n1")
	c.publish("n3", "orders/4", "without n1")
	c.recordAnswers("n2")
	c.publishAlone("never acknowledged", []string{"n2", "n3"})
}

// publishAlone kills the running nodes, and lets the leader of the topic "tail" write one more
// message in between. It returns that node.
func (c *metaDBCluster) publishAlone(text string, running []string) (leader string) {
	for _, field := range strings.Fields(c.ask(running[0], "TOPICS\n", "TOPIC tail ")) {
		if name, ok := strings.CutPrefix(field, "leader="); ok {
			leader = name
		}
	}
	for _, name := range running {
		if name != leader {
			c.killNodes(name)
		}
	}
	if answer := c.ask(leader, fmt.Sprintf("PUBN tail %d timeout=300ms\n%s\n", len(text), text), ""); !strings.HasPrefix(answer, "-ERR ") {
		c.t.Fatalf("a leader without followers answers %s", answer)
	}
	c.killNodes(leader)
	if !c.logContains(leader, text) {
		c.t.Fatalf("the log of %s does not have the message %q", leader, text)
	}
	return leader
}

// hasClockCommand looks for the length and the kind of such a command, and its empty origin.
func (c *metaDBCluster) hasClockCommand() bool {
	return c.logContains("n1", "\x45\x00\x00\x00\x04"+strings.Repeat("\x00", 24))
}

func (c *metaDBCluster) logContains(node, text string) bool {
	dir := filepath.Join(c.dir, ".data", node, "log")
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if b, _ := os.ReadFile(filepath.Join(dir, e.Name())); strings.Contains(string(b), text) {
			return true
		}
	}
	return false
}

// recordAnswers writes the files topics.json and messages.jsonl to the folder "answers".
func (c *metaDBCluster) recordAnswers(node string) {
	var raw json.RawMessage
	var list v1alpha1.TopicList
	eventually(c.t, 10*time.Second, "the topics are listed", func() error {
		return errors.Join(getJSON(c.nodeURL(node, "/v1/topics"), &raw), json.Unmarshal(raw, &list))
	})
	var messages strings.Builder
	for _, t := range list.Items {
		for p := range t.Spec.Partitions {
			messages.WriteString(c.run("history", "-o", "json", "--nodes", c.addresses(node)[0], "--", fmt.Sprintf("%s/%d", t.Name, p)))
		}
	}
	if err := os.MkdirAll(filepath.Join(c.dir, "answers"), 0o755); err != nil {
		c.t.Fatal(err)
	}
	c.write("answers/topics.json", string(raw))
	c.write("answers/messages.jsonl", messages.String())
}

// startNodes starts nodes without a controller, and waits until they accept connections.
func (c *metaDBCluster) startNodes(names ...string) {
	for _, name := range names {
		c.spawnNode(name, c.command("node", "--id", name, "--config", filepath.Join(c.dir, "cluster.yaml")))
	}
	for _, name := range names {
		eventually(c.t, 30*time.Second, name+" is ready", func() error {
			resp, err := httpClient.Get(c.nodeURL(name, "/readyz"))
			if err == nil && resp.Body.Close() == nil && resp.StatusCode != 200 {
				err = errors.New(resp.Status)
			}
			return err
		})
	}
}

func (c *metaDBCluster) killNodes(names ...string) {
	for _, name := range names {
		c.byHand[name].end(syscall.SIGKILL)
	}
}
