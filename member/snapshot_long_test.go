//go:build long

package member

import (
	"crypto/rand"
	"fmt"
	"path"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

type countAnswers int

func (n *countAnswers) Complete(wire.Receipt, error) { *n++ }

// heapGrowth returns by how many bytes the heap grows at most while f runs.
func heapGrowth(f func()) int64 {
	defer debug.SetGCPercent(debug.SetGCPercent(2))
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	live := func() int64 { metrics.Read(sample); return int64(sample[0].Value.Uint64()) }
	runtime.GC()
	before := live()
	done, peak := make(chan bool), make(chan int64)
	go func() {
		ticker := time.NewTicker(time.Millisecond)
		defer ticker.Stop()
		for most := before; ; most = max(most, live()) {
			select {
			case <-ticker.C:
			case <-done:
				peak <- most
				return
			}
		}
	}()
	f()
	close(done)
	return <-peak - before
}

// A node with a large catalogue and a large shard has missed entries that the others have freed.
// Sending and installing the snapshots must take much less memory than a copy of them. The files
// are on disk, because a disk in memory would count too.
func TestSnapshotsNeedLittleMemory(t *testing.T) {
	const ids, annotated, annotationBytes = 900_000, 40_000, 1000
	c, root := newEngines(t, 1), t.TempDir()
	m := &Membership{ClusterID: string(testUID(9)), Cluster: "demo", Shards: 1, Level: topics.HighestLevel()}
	for i := range 3 {
		m.Nodes = append(m.Nodes, NodeIdentity{Name: fmt.Sprint("n", i+1), RaftID: uint64(i + 1), UID: testUID(i + 1)})
	}
	start := func(name string) *networked {
		dir := vfs.Join(root, name)
		if err := (vfs.OS{}).MkdirAll(dir); err != nil {
			t.Fatal(err)
		}
		f, err := OpenFolder(vfs.OS{}, dir, name, rand.Reader)
		if err == nil && f.Identity().Member == nil {
			err = f.Join(m)
		}
		if err == nil {
			_, err = f.CountStart()
		}
		if err != nil {
			t.Fatal(err)
		}
		return c.startIn(name, f, func(f *Folder) (*wal.WAL, error) {
			return f.OpenLog(wal.Options{SegmentBytes: 4 << 20, TailBytes: 1 << 20})
		})
	}
	n1, _, n3 := start("n1"), start("n2"), start("n3")
	c.until("the cluster is not formed", func() {}, n1.cat.IsFormed)
	var sent, answered countAnswers
	wait := func() {
		c.until("no answer", func() {}, func() bool { return answered == sent })
		for _, n := range c.nodes {
			n.Expire()
			if err := n.Reclaim(); err != nil {
				t.Fatal(err)
			}
		}
	}
	spec := topics.DefaultSpec
	spec.Messages, spec.DedupWindowUS = 1, uint64(time.Hour.Microseconds())
	put := func(name, note string) {
		sent++
		change := topics.TopicChange{Name: name, Spec: spec, SetAnnotations: true, Annotations: []topics.Annotation{{Key: "note", Value: note}}}
		n1.Change(topics.NewPut(change), 0, func(topics.Result, error) { answered++ })
	}
	for i := range annotated {
		if put(fmt.Sprint("t", i), strings.Repeat(".", annotationBytes)); i%1000 == 999 {
			wait()
		}
	}
	topic, _ := n1.Topic("t0")
	publish := func(id string, bytes int) {
		sent++
		n1.Publish(&backend.Publish{Topic: topic.Name, UID: topic.UID, ID: id, Done: &answered, Batch: batch.AppendRecord(nil, &batch.Record{Value: make([]byte, bytes)})})
	}
	for i := range ids {
		if publish(fmt.Sprint(i), 1); i%4000 == 3999 {
			wait()
		}
	}
	c.until("n3 is behind", func() {}, func() bool { return n3.groups.Get(1).AppliedIndex() == n1.groups.Get(1).AppliedIndex() })

	last := n3.Status()
	c.net.Crash(n3.id)
	c.nodes = c.nodes[:2]
	if err := n3.log.Close(); err != nil {
		t.Fatal(err)
	}
	c.until("nothing is freed", func() {
		put("t1", c.now.String())
		publish("", 500_000)
		wait()
	}, func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *networked) bool {
			return n.log.Group(0).Base() <= last[0].Last || n.log.Group(1).Base() <= last[1].Last
		})
	})
	n3 = start("n3")
	grown := heapGrowth(func() {
		c.until("n3 has no snapshots", func() {}, func() bool { return n3.Storage().Snapshots == 2 })
	})

	if _, remembered := brokerOf(n3.groups.Get(1)).DedupIDs(); remembered != ids {
		t.Errorf("n3 remembers %d of %d ids", remembered, ids)
	}
	var state int64
	for _, f := range n3.ScrubFiles() {
		if path.Dir(f.Name) == "state" {
			state += f.Bytes
		}
	}
	t.Logf("snapshots of %d MB take %d MB of heap on the source and the receiver together", state/1e6, grown/1e6)
	if grown > state/2 {
		t.Error("that is more than half of their size")
	}
}
