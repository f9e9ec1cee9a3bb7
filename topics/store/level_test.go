package store

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
)

func nodeFolder(t *testing.T) *vfstest.Mem {
	t.Helper()
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 2)))
	if err := disk.MkdirAll("node"); err != nil {
		t.Fatal(err)
	}
	return disk
}

func nodeFileVersion(t *testing.T, disk vfs.FS) int {
	t.Helper()
	b, err := disk.ReadFile("node/node.json", nodefile.MaxBytes)
	if err != nil {
		t.Fatal(err)
	}
	_, version, err := nodefile.DecodeVersion(b)
	if err != nil {
		t.Fatal(err)
	}
	return version
}

func TestVersionOfNodeFileOnlyRises(t *testing.T) {
	disk := nodeFolder(t)
	faults := vfstest.NewFault(disk)
	meta := open(t, faults).meta
	faults.Add(vfstest.Rule{Op: vfstest.OpRename, Count: 1, Err: syscall.ENOSPC})
	if err := meta.Raise(2); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	if err := meta.Update(map[string]any{"a": 1}); err != nil || nodeFileVersion(t, disk) != 1 {
		t.Fatalf("version %d after a failed Raise: %v", nodeFileVersion(t, disk), err)
	}
	if err := meta.Raise(topics.HighestLevel()); err != nil {
		t.Fatal(err)
	}
	meta = open(t, disk).meta
	if found, err := meta.Get("a", new(int)); !found {
		t.Fatalf("Raise has lost a value: %v", err)
	}
	if err := errors.Join(meta.Raise(1), meta.Reset(map[string]any{"b": 1})); err != nil {
		t.Fatal(err)
	}
	if got, want := nodeFileVersion(t, disk), topics.HighestLevel().Formats().NodeFile; got != want {
		t.Errorf("version %d, want %d", got, want)
	}
}

// Deltas and merged bases have the version of their group's level. The versions 8 and 9 differ in
// one bit, so the search for damage must know which one a file has.
func TestStateFilesHaveTheVersionOfTheirLevel(t *testing.T) {
	disk := nodeFolder(t)
	state, catalogue, index := open(t, disk), topics.NewCatalogue(), uint64(0)
	for level := topics.Level(1); level <= topics.HighestLevel(); level++ {
		for range state.maxDeltas + 1 {
			index++
			data := topics.AppendCommand(nil, topics.Command{Kind: topics.KindStart, Stamp: topics.Stamp{TS: index}})
			data[0] = level.Formats().Entry
			if _, err := catalogue.Apply(topics.Entry{Index: index, Term: 1, Data: data}); err != nil {
				t.Fatal(err)
			}
			if err := state.Save([]GroupState{{State: catalogue.Checkpoint()}}, nil); err != nil {
				t.Fatal(err)
			}
			restored := topics.NewCatalogue()
			if err := open(t, disk).Restore(0, restored); err != nil || restored.Level() != level {
				t.Fatalf("level %d was restored as %d: %v", level, restored.Level(), err)
			}
			files := state.Files()
			checkVersionByte(t, state, disk, files[len(files)-1], level.Formats().State)
		}
	}
}

func checkVersionByte(t *testing.T, state *State, disk *vfstest.Mem, file File, want byte) {
	t.Helper()
	path := "node/state/" + file.Name
	if b, err := disk.ReadFile(path, 1<<20); err != nil || b[len(fileMagic)] != want {
		t.Fatalf("%s does not have version %d: %v", path, want, err)
	}
	for _, damaged := range []bool{true, false} {
		if err := disk.Flip(path, int64(len(fileMagic)), 0); err != nil {
			t.Fatal(err)
		}
		if _, err := state.Check(file, 0, file.Size); errors.As(err, new(*CorruptError)) != damaged {
			t.Fatalf("%s, damaged %v: %v", path, damaged, err)
		}
	}
}
