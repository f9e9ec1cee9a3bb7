package store

import (
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
)

var update = flag.Bool("update", false, "write the golden files")

func TestCheckpointOfVersion7CanBeRestored(t *testing.T) {
	golden, err := os.ReadFile("testdata/golden/checkpoint-v7.hex")
	if err != nil {
		t.Fatal(err)
	}
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	open(t, disk)                                      // creates the folders
	parts := strings.SplitN(string(golden), "\n\n", 5) // four state files and the manifest
	files := map[string][]byte{"node/node.json": []byte(parts[4])}
	for _, part := range parts[:4] {
		name, dump, _ := strings.Cut(part, "\n")
		for line := range strings.Lines(dump) {
			b, err := hex.DecodeString(strings.ReplaceAll(line[10:59], " ", ""))
			if err != nil {
				t.Fatal(err)
			}
			files["node/state/"+name] = append(files["node/state/"+name], b...)
		}
	}
	for name, b := range files {
		if err := disk.WriteFile(name, b); err != nil {
			t.Fatal(err)
		}
	}
	st, catalogue, broker := open(t, disk), topics.NewCatalogue(), topics.NewBroker()
	if err := errors.Join(st.Restore(0, catalogue), st.Restore(1, broker)); err != nil {
		t.Fatal(err)
	}
	_, ids := broker.DedupIDs()
	if _, ok := catalogue.Lookup("orders"); !ok || ids != 3 {
		t.Errorf("topic found: %v; %d ids", ok, ids)
	}
	if found := checkAll(t, st, rand.New(rand.NewPCG(1, 1))); len(found) > 0 {
		t.Errorf("the scrub reports intact files as damaged: %v", found)
	}
}

// The test saves two checkpoints of the catalogue and of a shard, so that each has a base and a
// delta. It compares the files with testdata/golden/checkpoint.hex to detect changes of the format.
func TestGoldenCheckpoint(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	disk := vfstest.NewMem(rng)
	st := open(t, disk)
	shard, catalogue := newShard(t), topics.NewCatalogue()
	index := uint64(0)
	change := func(r topics.Request) {
		index++
		data := topics.AppendCommand(nil, topics.Command{Kind: r.Kind, Session: topics.ForwardingSession{RaftID: 2, Start: 3}, Sequence: index,
			Stamp: topics.Stamp{TS: 1795341600000000 + index, Eps: -1, Lamport: index}, Body: r.Body})
		if _, err := catalogue.Apply(topics.Entry{Index: index, Term: 1, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	save := func() {
		if err := st.Save([]GroupState{
			{Group: 0, ConfState: []byte{8, 1}, State: catalogue.Checkpoint()},
			{Group: 1, ConfState: []byte{8, 1}, State: shard.broker.Checkpoint()},
		}, nil); err != nil {
			t.Fatal(err)
		}
	}
	change(topics.NewForm(topics.Form{ClusterInfo: topics.ClusterInfo{ID: [16]byte{9}, Shards: 4}, Nodes: []topics.Node{{Name: "n1", RaftID: 1, UID: [16]byte{1}}}}))
	change(topics.NewCreate(topics.TopicChange{Name: "orders", Spec: topics.DefaultSpec}))
	change(topics.NewCreate(topics.TopicChange{Name: "gone", Spec: topics.DefaultSpec}))
	shard.publish(rng, 2)
	save()
	change(topics.NewDelete(topics.Delete{Name: "gone"}))
	shard.publish(rng, 1)
	save()

	var got strings.Builder
	names, err := disk.ReadDir("node/state")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		b, err := disk.ReadFile("node/state/"+name, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&got, "%s\n%s\n", name, hex.Dump(b))
	}
	manifest, err := disk.ReadFile("node/node.json", 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	got.Write(manifest)
	path := filepath.Join("testdata", "golden", "checkpoint.hex")
	if *update {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Fatalf("the format of checkpoints has changed: raise its version, or what is on disk can no longer be read\n%s", got.String())
	}
}
