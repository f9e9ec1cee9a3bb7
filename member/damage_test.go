package member

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

// A node whose log was removed must be treated as if its whole folder had been erased. The log
// holds the node's votes, so a node that started with an empty log could vote a second time in the
// same term.
func TestNodeWithoutItsLogDoesNotVote(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 1)
	n := startNode(t, c, "n1")
	if got := dialNode(t, c, "n1").ask("PUB orders one"); !strings.HasPrefix(got, "+ACK orders 0 ") {
		t.Fatal(got)
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(c.Spec.DataRoot, "n1", "log")
	if err := os.Rename(log, log+".aside"); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second start must be refused too
		err := startNode(t, c, "n1").ends(t)
		if exitCode(err) != v1alpha1.ExitNoRestart || !strings.Contains(err.Error(), log) {
			t.Fatalf("err = %v", err)
		}
	}
	if err := os.RemoveAll(log); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(log+".aside", log); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, c, "n1")
	if got := dialNode(t, c, "n1").ask("PUB orders two"); !strings.HasPrefix(got, "+ACK orders 1 ") {
		t.Fatal(got)
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
}

// A log without its last segments looks complete, but lacks acknowledged entries and votes. The
// node must refuse such a log. It can tell that segments are missing, because node.json contains
// the number of the last segment.
func TestLogWithoutItsLastSegmentsIsRefused(t *testing.T) {
	s := newSingle(t, 4)
	for range 3 {
		s.publishUntilSealed() // no call of Settle: an index file would reveal the missing segment
	}
	disk := s.disk.Kill()
	names, err := disk.ReadDir("log")
	if err != nil || len(names) < 4 {
		t.Fatal(names, err)
	}
	newest := names[len(names)-1]
	if err := disk.Remove(path.Join("log", newest)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second start must be refused too
		_, err := openSmallLog(startFolder(t, disk, "n1", nil))
		if err == nil {
			t.Fatal("a log without its end was opened")
		}
		if code := exitCode(refusal(err)); code != v1alpha1.ExitNoRestart || !strings.Contains(err.Error(), newest) {
			t.Fatalf("exit code %d, %v", code, err)
		}
	}
	forget(t, disk, segmentKey)
	if _, err := openSmallLog(startFolder(t, disk, "n1", nil)); err != nil {
		t.Errorf("the log alone does not look whole, so this test shows nothing: %v", err)
	}
}

// checkpointed returns a node whose messages are in a checkpoint and in index files.
func checkpointed(t *testing.T, seed uint64) *single {
	t.Helper()
	s := newSingle(t, seed)
	for range 3 {
		s.publishUntilSealed()
		for s.settle() {
		}
		for range 5 {
			s.tick()
		}
		s.idle()
		for s.settle() {
		}
	}
	return s
}

// forget removes a value from node.json.
func forget(t *testing.T, disk vfs.FS, key string) {
	t.Helper()
	meta, err := store.OpenMeta(disk, nodefile.Name)
	if err == nil {
		err = meta.Update(map[string]any{key: nil})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A damaged checkpoint only slows down the start, because the node can rebuild the state from its
// complete log. The damaged files are kept, with the suffix ".damaged".
func TestDamagedCheckpointIsRebuiltFromTheLog(t *testing.T) {
	s := checkpointed(t, 5)
	topic, _ := s.Topic("a")
	stream := topics.Stream{UID: topic.UID}
	_, next := brokerOf(s.groups.Of(stream)).Offsets(stream)
	whole := s.disk.Kill()
	names, err := whole.ReadDir("state")
	if err != nil || len(names) < len(s.groups.All()) {
		t.Fatal(names, err)
	}
	for _, name := range names {
		for what, harm := range map[string]func(*vfstest.Mem) error{
			"a bit":       func(d *vfstest.Mem) error { return d.Flip(path.Join("state", name), 30, 3) },
			"the version": func(d *vfstest.Mem) error { return d.Flip(path.Join("state", name), 7, 0) },
			"the file":    func(d *vfstest.Mem) error { return d.Remove(path.Join("state", name)) },
		} {
			disk := whole.Crash() // everything is synced, so Crash returns a complete copy
			if err := harm(disk); err != nil {
				t.Fatal(err)
			}
			var said bytes.Buffer
			n, err := startSingle(t, disk, slog.New(slog.NewTextHandler(&said, nil)))
			if err != nil {
				t.Fatalf("%s of %s: %v", what, name, err)
			}
			for range 40 {
				n.tick()
			}
			for _, g := range n.groups.All() {
				want, at := s.Chain(g.ID())
				if chain, ok := chainAt(g, at); !ok || chain != want {
					t.Errorf("%s of %s: group %d has chain %s at %d, want %s", what, name, g.ID(), chain, at, want)
				}
			}
			if _, got := brokerOf(n.groups.Of(stream)).Offsets(stream); got != next {
				t.Errorf("%s of %s: %d messages, want %d", what, name, got, next)
			}
			g := n.groups.Of(stream)
			for from := uint64(0); from < next; {
				batches, err := g.Reader().Read(stream, from, 1<<20)
				if err != nil || len(batches) == 0 {
					t.Fatalf("%s of %s: offset %d of %d: %v", what, name, from, next, err)
				}
				from += uint64(len(batches))
			}
			if !strings.Contains(said.String(), name) || !strings.Contains(said.String(), "damaged;") {
				t.Errorf("%s of %s: the node says %q", what, name, said.String())
			}
			_, err = disk.Size(path.Join("state", name) + ".damaged")
			if kept := err == nil; kept != (what != "the file") {
				t.Errorf("%s of %s: kept: %v", what, name, kept)
			}

			// The next checkpoint is complete, and the next start is a normal one.
			n.publishUntilSealed()
			for n.settle() {
			}
			for range 5 {
				n.tick()
			}
			n.idle()
			for n.settle() {
			}
			said.Reset()
			if _, err := startSingle(t, n.disk.Kill(), slog.New(slog.NewTextHandler(&said, nil))); err != nil || said.Len() > 0 {
				t.Errorf("%s of %s: the start after that: %v, %q", what, name, err, said.String())
			}
		}
	}
}

// If the log ends before the index of the checkpoint, the node cannot use the log to rebuild a
// damaged checkpoint or missing index files. The node must refuse to start, and leave the state
// files in place.
func TestCheckpointBeyondTheLogIsNotRebuilt(t *testing.T) {
	for _, damaged := range []bool{true, false} {
		t.Run(fmt.Sprintf("damaged=%v", damaged), func(t *testing.T) { checkpointBeyondLog(t, damaged) })
	}
}

func checkpointBeyondLog(t *testing.T, damaged bool) {
	s := checkpointed(t, 6)
	disk := s.disk.Kill()
	logs, err := disk.ReadDir("log")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range logs {
		if name != "000000000001.wal" {
			if err := disk.Remove(path.Join("log", name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	names, err := disk.ReadDir("state")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if !damaged {
			continue
		}
		if err := disk.Flip(path.Join("state", name), 30, 3); err != nil {
			t.Fatal(err)
		}
	}
	forget(t, disk, segmentKey)
	_, err = startSingle(t, disk, slog.New(slog.DiscardHandler))
	if err == nil || exitCode(refusal(err)) != v1alpha1.ExitNoRestart {
		t.Fatalf("err = %v", err)
	}
	for _, name := range names {
		if _, err := disk.Size(path.Join("state", name)); err != nil {
			t.Errorf("%s was touched: %v", name, err)
		}
	}
}
