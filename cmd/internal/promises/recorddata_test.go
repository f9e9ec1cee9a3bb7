//go:build long

package promises

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TestRecordDataRoot lets a release write one of everything that it stores. Extend it when a
// release stores something new.
func TestRecordDataRoot(t *testing.T) {
	commit, _, program := release(t)
	c := newCluster(t, program, "n1", "n2", "n3")
	c.create("  segmentSize: 1MiB\n  dedupIds: 5000\n  access: [{name: billing, write: 'orders*'}]\n")
	c.pipe(recordedTopics, "apply", "-f", "-")

	// The first round ends up in store segments, the second in a segment with an index file, and the
	// third in the log after the last checkpoint.
	retries := c.writeRound(1)
	c.compact()
	c.rebuild("n3")
	retries += c.writeRound(2)
	c.pipe(strings.Repeat(strings.Repeat("large ", 20_000)+"\n", 10), "pub", "large", "-", "-q")
	c.awaitFiles("log/*.store", "log/*.idx", "state/*")
	c.run("create", "topic", "late", "--partitions", "2")
	c.pipe(strings.Replace(recordedTopics, "partitions: 2", "partitions: 3", 1), "apply", "-f", "-")
	retries += c.writeRound(3)
	c.deleteRecords("sparse", 2)
	c.awaitExpiry()

	r := record{Base: c.base, Retries: []byte(retries), Answers: c.answers(retries), Events: c.events()}
	for _, receipt := range r.Answers["retries"].([]string) {
		if !strings.HasSuffix(receipt, "duplicate=true") {
			t.Fatalf("a retry is no duplicate: %s", receipt)
		}
	}
	compare(t, asJSON(t, r.Answers), c.answers(retries)) // asking changes nothing
	c.run("backup", backupFolder)
	check(t, os.WriteFile(filepath.Join(c.dir, backupTar), []byte(c.run("backup", "-")), 0o600))
	c.stop()
	c.awaitFiles("log/*.store", "log/*.idx", "state/*")

	restored := newCluster(t, program, "n1")
	restored.create("")
	restored.run("restore", filepath.Join(c.dir, backupFolder))
	r.Restored = restored.restoredAnswers()

	check(t, os.WriteFile(filepath.Join(c.dir, recordFile), must(json.Marshal(r))(t), 0o600))
	if !t.Failed() {
		check(t, os.WriteFile(filepath.Join("testdata", commit+".tar.gz"), pack(t, c.dir), 0o644))
	}
}

func asJSON(t *testing.T, answers map[string]any) (decoded map[string]any) {
	check(t, decode(string(must(json.Marshal(answers))(t)), &decoded))
	return decoded
}

const recordedTopics = `apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: orders, annotations: {note: "café"}}
spec: {partitions: 2, dedupWindow: 24h, maxMessageBytes: 50000, deletionPolicy: Delete, retention: {bytes: 1GB}}
---
apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: kafka}
spec: {dedupWindow: 0s}
---
apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: newest}
spec: {retention: {messages: 4}}
---
apiVersion: wiber.dev/v1alpha1
kind: Topic
metadata: {name: expired}
spec: {retention: {age: 1s}}
`

// writeRound writes messages and offsets of every kind. It returns the requests that are
// deduplicated if they are sent again.
func (c *cluster) writeRound(round int) (retries string) {
	producer := fmt.Sprint("till-", round)
	epoch := strings.Fields(c.say("PRODUCER orders/0 " + producer + "\n")[0])[2]
	var others string
	for i := range 5 {
		retries += fmt.Sprintf("PUBN orders/1 5 id=invoice-%d-%d key=table-%[2]d hdr.lang=caf%%C3%%A9 hdr.empty=\n\x00\xff\n%[1]d%[2]d\n", round, i)
		retries += fmt.Sprintf("PUBN orders/0 2 p=%s seq=%d %s\n%d%d\n", producer, i+1, epoch, round, i)
		others += fmt.Sprintf("PUB newest %d-%d\nPUB expired %[1]d-%[2]d\n", round, i)
	}
	others += "PUBN orders 0 key=gone null=1\n\nPUBN orders 0 created=1700000000000\n\n"
	for _, reply := range c.say(retries + others) {
		if !strings.HasPrefix(reply, "+ACK") {
			c.t.Fatalf("publish: %s", reply)
		}
	}

	for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		client := c.kafka(kgo.DefaultProduceTopic(idempotentTopic), kgo.ProducerBatchCompression(codec), kgo.ProducerLinger(100*time.Millisecond))
		headers := []kgo.RecordHeader{{Key: "trace", Value: []byte("a")}, {Key: "trace", Value: []byte{0, 255}}, {Key: "null"}}
		check(c.t, client.ProduceSync(c.context(),
			&kgo.Record{Key: fmt.Append(nil, "round-", round), Value: bytes.Repeat([]byte("compressible "), 40), Headers: headers},
			&kgo.Record{Key: []byte("tombstone")},
			&kgo.Record{Value: []byte("no key"), Timestamp: time.UnixMilli(1_600_000_000_000)},
		).FirstErr())
		client.Close()
	}

	admin := kadm.NewClient(c.kafka())
	defer admin.Close()
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "orders", Partition: 1, At: int64(2 * round), LeaderEpoch: -1, Metadata: producer})
	offsets.Add(kadm.Offset{Topic: idempotentTopic, At: int64(3 * round), LeaderEpoch: -1})
	c.eventually("offsets are committed", func() error { return admin.CommitAllOffsets(c.context(), fmt.Sprint("audit-", round), offsets) })
	c.run("sub", "orders", "--group", "billing", "--from", "earliest", "--limit", "4")
	return retries
}

// compact fills segments with a topic and deletes it. Each segment also has a message that stays, so
// it can be freed only by compaction.
func (c *cluster) compact() {
	for i := range 12 {
		c.say(fmt.Sprintf("PUB deleted %s\n", strings.Repeat("x", 400_000)))
		c.say(fmt.Sprintf("PUB sparse %d\n", i))
	}
	c.run("delete", "topic", "deleted", "--allow-data-loss")
	for _, node := range c.nodes {
		c.eventually(node+" has compacted its log", func() error {
			if s := c.status(node).Storage; s.CompactedBytes == 0 || s.FreedBytes == 0 {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})
	}
}

// rebuild erases a node, so that it gets a new raft id and its data from snapshots.
func (c *cluster) rebuild(node string) {
	c.run("stop", node)
	check(c.t, os.RemoveAll(filepath.Join(c.dir, dataRoot, node)))
	c.run("start", node)
	c.eventually(node+" is rebuilt", func() error {
		if _, err := c.try("", "wait", "node/"+node, "--for", "condition=Ready"); err != nil {
			return err
		}
		if s := c.status(node); s.Replacement != nil || s.Storage.Snapshots == 0 {
			return fmt.Errorf("%+v %+v", s.Replacement, s.Storage)
		}
		return nil
	})
}

func (c *cluster) deleteRecords(topic string, before int64) {
	admin := kadm.NewClient(c.kafka())
	defer admin.Close()
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: topic, At: before})
	check(c.t, must(admin.DeleteRecords(c.context(), offsets))(c.t).Error())
}

func (c *cluster) awaitFiles(patterns ...string) {
	for _, node := range c.nodes {
		for _, pattern := range patterns {
			c.eventually(node+" has "+pattern, func() error {
				if len(must(fs.Glob(os.DirFS(c.dir), path.Join(dataRoot, node, pattern)))(c.t)) == 0 {
					return fs.ErrNotExist
				}
				return nil
			})
		}
	}
}

func (c *cluster) awaitExpiry() {
	c.eventually("messages have expired", func() error {
		for _, topic := range c.topics() {
			p := topic.Status.Partitions[0]
			if kept, ok := map[string]uint64{"expired": 0, "newest": 4}[topic.Name]; ok && p.Next-p.First != kept {
				return fmt.Errorf("%s has the offsets from %d to %d", topic.Name, p.First, p.Next)
			}
		}
		return nil
	})
}

// pack returns the archive of a folder, without logs, locks and the copy of the program. It replaces
// the folder's path with a neutral one of the same length.
func pack(t *testing.T, dir string) []byte {
	neutral := ("/srv/wiber" + strings.Repeat("_", len(dir)))[:len(dir)]
	var b bytes.Buffer
	compressed := must(gzip.NewWriterLevel(&b, gzip.BestCompression))(t)
	archive, tree := tar.NewWriter(compressed), os.DirFS(dir)
	check(t, fs.WalkDir(tree, ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && slices.Contains([]string{"bin", "logs"}, e.Name()):
			return fs.SkipDir
		case e.IsDir() || strings.HasSuffix(name, "lock"):
			return nil
		}
		data := bytes.ReplaceAll(must(fs.ReadFile(tree, name))(t), []byte(dir), []byte(neutral))
		check(t, archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))}))
		_, err = archive.Write(data)
		return err
	}))
	check(t, archive.Close())
	check(t, compressed.Close())
	return b.Bytes()
}
