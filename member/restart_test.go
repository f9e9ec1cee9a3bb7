package member

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/member/internal/storage"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
	"github.com/wiber/wiber/topics/wire"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stateFiles returns the paths of the files in the folder of the checkpoints.
func stateFiles(t *testing.T, disk *vfstest.Mem) (files []string) {
	t.Helper()
	names, err := disk.ReadDir("state")
	must(t, err)
	for _, name := range names {
		files = append(files, path.Join("state", name))
	}
	return files
}

// raiseVersion makes a state file look as if a later version of Wiber had written it. It raises the
// version number in the file, and updates the file's checksum in node.json.
func raiseVersion(t *testing.T, disk *vfstest.Mem, file string) {
	t.Helper()
	content, err := disk.ReadFile(file, 1<<20)
	must(t, err)
	before := fmt.Appendf(nil, "%x", sha256.Sum256(content))
	content[7] = topics.HighestLevel().Formats().State + 1
	after := fmt.Appendf(nil, "%x", sha256.Sum256(content))
	must(t, disk.WriteFile(file, content))
	meta, err := store.OpenMeta(disk, nodefile.Name)
	must(t, err)
	var checkpoints json.RawMessage
	_, err = meta.Get("checkpoints", &checkpoints)
	must(t, err)
	checkpoints = bytes.Replace(checkpoints, before, after, 1)
	must(t, meta.Update(map[string]any{"checkpoints": checkpoints}))
}

// A node that has freed segments cannot rebuild its state from the log. If its checkpoint was
// written by another version of Wiber, the node must refuse to start. It must not rejoin as a new
// replica, because that would discard data that the other version can still read.
func TestCheckpointOfAnotherVersionIsRefused(t *testing.T) {
	freed := newStoreModel(t, 1)
	for range 5 {
		freed.publish("events", 50_000)
	}
	freed.delete("events")
	freed.run(5)
	if freed.logIsWhole() {
		t.Fatal("no segment was freed")
	}
	disk := freed.disk.Kill()
	files := stateFiles(t, disk)
	for _, file := range files {
		raiseVersion(t, disk, file)
	}
	_, err := startSingle(t, disk, slog.New(slog.DiscardHandler))
	if _, ok := errors.AsType[*RefusedError](refusal(err)); !ok || !strings.Contains(err.Error(), "use the version that wrote it") {
		t.Errorf("%T %v", refusal(err), err)
	}
	if now := stateFiles(t, disk); !slices.Equal(now, files) {
		t.Errorf("the state files are %q, and were %q", now, files)
	}
}

// A node that has not freed any segment still has its whole log. After an upgrade, it sets aside
// the checkpoint that the previous version of Wiber wrote, and rebuilds its state from the log.
func TestCheckpointOfAnotherVersionIsRebuiltFromAWholeLog(t *testing.T) {
	disk := checkpointed(t, 5).disk.Kill()
	for _, file := range stateFiles(t, disk) {
		raiseVersion(t, disk, file)
	}
	n := scrubbed(t, disk, new(bytes.Buffer))
	if _, ok := n.Topic("a"); !ok || n.Storage().Repairs != 0 {
		t.Errorf("the topic exists: %v; repairs: %d", ok, n.Storage().Repairs)
	}
}

// Without its checkpoint the node has to apply the whole log again, and one of the entries is
// damaged. The node must report a LostError that names the damaged file.
func TestDamagedEntryInAReplayIsALostError(t *testing.T) {
	s := checkpointed(t, 5)
	topic, _ := s.Topic("a")
	g := s.groups.Of(topic.Stream(0))
	pos, err := s.log.Group(uint64(g.ID())).Pos(1)
	must(t, err)
	disk := s.disk.Kill()
	must(t, disk.Flip(path.Join("log", pos.File()), pos.Offset-1, 1))
	for _, file := range stateFiles(t, disk) {
		must(t, disk.Remove(file))
	}
	n, err := startSingle(t, disk, slog.New(slog.DiscardHandler))
	must(t, err)
	err = n.Pump().Err
	if _, ok := errors.AsType[*LostError](refusal(err)); !ok || !strings.Contains(err.Error(), pos.File()) {
		t.Errorf("%T %v", refusal(err), err)
	}
}

func TestRebuiltFilesAreReportedAsRepaired(t *testing.T) {
	whole := checkpointed(t, 5).disk.Kill()
	if got := scrubbed(t, whole.Crash(), new(bytes.Buffer)).Storage(); got.Repairs != 0 {
		t.Errorf("without damage: %+v", got)
	}
	for _, file := range []string{stateFiles(t, whole)[0], "log/000000000002.idx"} {
		size, err := whole.Size(file)
		must(t, err)
		damaged, missing := whole.Crash(), whole.Crash()
		must(t, damaged.Flip(file, size-1, 0))
		must(t, missing.Remove(file))
		for name, disk := range map[string]*vfstest.Mem{"damaged": damaged, "missing": missing} {
			if got := scrubbed(t, disk, new(bytes.Buffer)).Storage(); got.Repairs != 1 || got.Repaired[0] != file {
				t.Errorf("%s is %s: %+v", file, name, got)
			}
		}
	}
}

func TestOldSegmentWithADamagedHeaderIsRepaired(t *testing.T) {
	s := checkpointed(t, 5)
	want, err := s.readAll()
	must(t, err)
	whole := s.disk.Kill()
	for _, file := range []string{"log/000000000001.wal", "log/000000000002.wal"} {
		disk := whole.Crash()
		must(t, disk.Flip(file, 20, 0))
		m := &storeModel{single: scrubbed(t, disk, new(bytes.Buffer))}
		m.run(5)
		if got := m.Storage().Repaired; !slices.Equal(got, []string{file}) {
			t.Errorf("%s: repaired %q", file, got)
		}
		again := scrubbed(t, disk.Kill(), new(bytes.Buffer))
		if got, err := again.readAll(); got != want || err != nil || len(again.DamagedFiles()) > 0 {
			t.Errorf("%s: %d of %d messages, %v; damaged: %q", file, got, want, err, again.DamagedFiles())
		}
	}
}

// Two of three nodes lose an old segment while they are down. They must repair their logs by
// fetching the missing data. Replacing both with new replicas is not possible, because the cluster
// would have no majority.
func TestMissingOldSegmentsAreFetched(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	c := testCluster(t, 3)
	c.Spec.SegmentSize, c.Spec.Shards = 1<<20, 1
	nodes := startAll(t, c)
	x := &traffic{t: t, ctx: t.Context(), cluster: c}
	x.writer = x.connect("n1")
	const file = "log/000000000001.wal"
	damaged := []string{"n1", "n2"}
	for id := range nodes {
		x.await(func() bool {
			meta, err := store.OpenMeta(vfs.OS{}, filepath.Join(c.Spec.DataRoot, id, nodefile.Name))
			must(t, err)
			indexed, err := storage.Indexed(meta)
			return err == nil && indexed > 1
		})
	}
	x.writer.Close()
	endAll(t, nodes)
	for _, id := range damaged {
		must(t, os.Remove(filepath.Join(c.Spec.DataRoot, id, file)))
	}
	defer endAll(t, startAll(t, c))
	for _, id := range damaged {
		eventually(t, 30*time.Second, func() bool { return slices.Contains(statusOf(t, c, id).Storage.Repaired, file) })
		reader := x.connect(id)
		defer reader.Close()
		h := reader.History(x.ctx, "kept", client.HistoryOptions{Read: wire.ReadLinearizable})
		defer h.Close()
		n := uint64(0)
		for h.Next() && bytes.Equal(h.Message().Value, valueAt("kept", n)) {
			n++
		}
		if n != x.acked || h.Err() != nil {
			t.Errorf("%s has %d of %d messages: %v", id, n, x.acked, h.Err())
		}
	}
}
