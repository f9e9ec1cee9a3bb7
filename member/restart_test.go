package member

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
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

// raiseVersion changes a state file and its checksum in node.json, as if a later version had written it.
func raiseVersion(t *testing.T, disk *vfstest.Mem, file string) {
	t.Helper()
	content, err := disk.ReadFile(file, 1<<20)
	must(t, err)
	before := fmt.Appendf(nil, "%x", sha256.Sum256(content))
	content[7]++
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

// A new replica would discard data that the other version can still read.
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
	for name, s := range map[string]*single{"freed segments": freed.single, "whole log": checkpointed(t, 5)} {
		disk := s.disk.Kill()
		files := stateFiles(t, disk)
		for _, file := range files {
			raiseVersion(t, disk, file)
		}
		_, err := startSingle(t, disk, slog.New(slog.DiscardHandler))
		if _, ok := errors.AsType[*RefusedError](refusal(err)); !ok || !strings.Contains(err.Error(), "use the version that wrote it") {
			t.Errorf("%s: %T %v", name, refusal(err), err)
		}
		if now := stateFiles(t, disk); !slices.Equal(now, files) {
			t.Errorf("%s: the state files are %q, and were %q", name, now, files)
		}
	}
}

// Without its checkpoint the node has to apply the whole log again, and one of the entries is damaged.
func TestDamagedEntryInAReplayIsALostError(t *testing.T) {
	s := checkpointed(t, 5)
	topic, _ := s.Topic("a")
	g := s.shard(topic.Stream(0))
	pos, err := s.log.Group(uint64(g.id)).Pos(1)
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
