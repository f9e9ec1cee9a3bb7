package e2e

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

var smallSegments = manifest{spec: "  segmentSize: 1MiB\n"}

func TestDeletingATopicFreesItsSpace(t *testing.T) {
	t.Parallel()
	c := newCluster(t, smallSegments)
	c.start()
	kept, large := longLived(), &feed{topic: "large", size: 16 << 10, burst: 8, every: 5 * time.Millisecond}
	c.startFeeds(kept, large)
	c.awaitBytes(large, 32<<20)
	c.finishFeeds(kept, large)
	c.run("delete", "topic", large.topic, "--allow-data-loss")
	for _, node := range c.names {
		eventually(t, 15*time.Second, node+" has freed the space", func() error {
			if size, files := c.diskUse(node); size > 12<<20 {
				return fmt.Errorf("it has %d bytes in %d files\n%s", size, files, c.describeStorage(node))
			}
			return nil
		})
	}
	c.checkFeeds(kept)
}

func TestFollowerBehindTheLogCatchesUpUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t, smallSegments)
	c.start()
	kept, expiring := longLived(), shortLived()
	c.startFeeds(kept, expiring)
	c.awaitBytes(expiring, 1<<20)
	c.run("stop", "n3")
	c.awaitTurnover("n1", "n2")
	c.run("start", "n3")
	c.awaitReady("n3")
	c.checkFeeds(kept, expiring)
	if s := c.storage("n3"); s.Snapshots == 0 || s.FetchedBytes == 0 {
		t.Errorf("n3 has caught up without a transfer: %+v", s)
	}
	c.finishFeeds(kept, expiring)
	c.checkNoEvents(v1alpha1.EventReplacing, v1alpha1.EventDataDamaged, v1alpha1.EventDataRepaired)
}

func TestErasedNodeIsRebuiltAfterSegmentsWereFreed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, smallSegments)
	c.start()
	kept, expiring := longLived(), shortLived()
	c.startFeeds(kept, expiring)
	c.awaitTurnover(c.names...)
	c.wipe("n2")
	c.checkFeeds(kept, expiring)
	if s := c.storage("n2"); s.Snapshots == 0 || s.FetchedBytes == 0 {
		t.Errorf("n2 was rebuilt without a transfer: %+v", s)
	}
	// After a restart, the new replica still has the data that it fetched, and forms a majority
	// with n1.
	c.run("restart", "n2")
	c.finishFeeds(kept, expiring)
	c.run("stop", "n3")
	c.run("pub", kept.topic, "after")
}

// longLived returns a feed (a background publisher) whose messages never expire. It leaves a few
// messages in every segment, so that a segment can be freed only by compaction.
func longLived() *feed {
	return &feed{topic: "kept", size: 32, burst: 1, every: 50 * time.Millisecond}
}

// shortLived returns a feed that publishes 4 MiB a second. Its topic's retention keeps only the
// latest 1 MiB.
func shortLived() *feed {
	return &feed{topic: "expiring", retention: v1alpha1.Retention{Messages: 128}, size: 8 << 10, burst: 5, every: 10 * time.Millisecond}
}

// awaitTurnover waits until each node has created a new segment and freed it again. After that, the
// raft log has no entry from before the call, although older segments may remain in the archive.
func (c *cluster) awaitTurnover(nodes ...string) {
	c.t.Helper()
	data := os.DirFS(filepath.Join(c.dir, ".data"))
	newest, before := map[string]string{}, map[string][]string{}
	turned := func(node string) bool {
		now, _ := fs.Glob(data, node+"/log/[0-9]*.wal")
		if len(now) == 0 {
			c.t.Fatalf("%s has no segments", node)
		}
		newest[node] = cmp.Or(newest[node], slices.Max(now))
		freed := slices.ContainsFunc(before[node], func(name string) bool { return name > newest[node] && !slices.Contains(now, name) })
		before[node] = now
		return freed
	}
	left := slices.Clone(nodes)
	eventually(c.t, 30*time.Second, "new segments are freed", func() error {
		if left = slices.DeleteFunc(left, turned); len(left) > 0 {
			return fmt.Errorf("the segments are %v", before[left[0]])
		}
		return nil
	})
}

// wipe stops a node, erases its folder, and waits until it has been rebuilt.
func (c *cluster) wipe(node string) {
	c.t.Helper()
	c.run("stop", node)
	c.erase(node)
	c.run("start", node)
	c.awaitReady(c.names...)
}

func (c *cluster) erase(node string) {
	c.t.Helper()
	if err := os.RemoveAll(filepath.Join(c.dir, ".data", node)); err != nil {
		c.t.Fatal(err)
	}
}

// storage returns the storage counters from the status of a running node.
func (c *cluster) storage(node string) nodestatus.Storage {
	c.t.Helper()
	var status nodestatus.Status
	eventually(c.t, 10*time.Second, node+" reports its status", func() (err error) {
		status, err = c.nodeStatus(node)
		return err
	})
	return status.Storage
}

// files returns the files in a node's folder and its subfolders.
func (c *cluster) files(node string) (files []fs.FileInfo) {
	filepath.Walk(filepath.Join(c.dir, ".data", node), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() { // the running node may remove a file during the walk
			files = append(files, info)
		}
		return nil
	})
	return files
}

// diskUse returns the size and number of the files in a node's folder.
func (c *cluster) diskUse(node string) (size int64, files int) {
	for _, f := range c.files(node) {
		size += f.Size()
		files++
	}
	return size, files
}

// describeStorage returns four lines that show why a node uses its disk space: its files by kind,
// its segments, its storage counters and its groups.
func (c *cluster) describeStorage(node string) string {
	sizes, counts := map[string]int64{}, map[string]int{}
	var kinds, segments []string
	for _, f := range c.files(node) {
		kind := cmp.Or(filepath.Ext(f.Name()), f.Name())
		sizes[kind] += f.Size()
		counts[kind]++
		if kind == ".wal" || kind == ".store" {
			segments = append(segments, fmt.Sprintf("%s %d", strings.TrimLeft(f.Name(), "0"), f.Size()))
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(sizes)) {
		kinds = append(kinds, fmt.Sprintf("%s %d in %d", kind, sizes[kind], counts[kind]))
	}
	text := fmt.Sprintf("files: %s\nsegments: %s\n", strings.Join(kinds, ", "), strings.Join(segments, ", "))
	status, err := c.nodeStatus(node)
	if err != nil {
		return text + "no status: " + err.Error()
	}
	text += fmt.Sprintf("storage: %+v\ngroups:", status.Storage)
	for _, g := range status.Groups {
		text += fmt.Sprintf(" %s: leader %s, applied %d of %d;", g.ID, g.Leader, g.Applied, g.Commit)
	}
	return text
}

// checkNoEvents fails the test if the cluster has an event with one of the given reasons. Tests use
// it to detect that a node has lost data. They would not notice the loss otherwise, because the
// node fetches the data again from its peers.
func (c *cluster) checkNoEvents(reasons ...string) {
	c.t.Helper()
	for line := range strings.Lines(c.run("events")) {
		for _, reason := range reasons {
			if strings.Contains(line, " "+reason+" ") {
				c.t.Fatalf("unexpected event: %s", line)
			}
		}
	}
}
