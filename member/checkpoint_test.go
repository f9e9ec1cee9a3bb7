package member

import (
	cryptorand "crypto/rand"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

// standing is a clock that does not advance.
func standing() (time.Duration, uint32) { return 0, 0 }

// single is a cluster of one node, on a simulated disk that can lose power. The node's loops do not
// run; the test calls the engine's methods itself.
type single struct {
	*Engine
	t     *testing.T
	log   *wal.WAL
	disk  *vfstest.Mem
	fault *vfstest.Fault // wraps disk to inject faults
	inbox inbox
	now   time.Duration
	wait  func(time.Duration) // advances the clock, which stands until withClock sets this
}

// onlyN1 is the membership of a cluster whose only node is n1.
var onlyN1 = &Membership{ClusterID: "c", Cluster: "demo", Shards: 2, Nodes: []NodeIdentity{{Name: "n1", RaftID: 1, UID: "uid-n1"}}}

// startFolder does what a node does when it starts. It opens a folder, joins the cluster if the
// folder is empty, and counts the start.
func startFolder(t *testing.T, disk vfs.FS, node string, m *Membership) *Folder {
	t.Helper()
	f, err := OpenFolder(disk, ".", node, cryptorand.Reader)
	if err == nil && f.Identity().Member == nil {
		err = f.Join(m)
	}
	if err == nil {
		_, err = f.CountStart()
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// openSmallLog opens a log with small segments.
func openSmallLog(f *Folder) (*wal.WAL, error) {
	return f.OpenLog(wal.Options{SegmentBytes: 64 << 10, FirstSegmentBytes: 64 << 10})
}

// startSingle starts a node on a disk.
func startSingle(t *testing.T, disk *vfstest.Mem, logger *slog.Logger) (*single, error) {
	t.Helper()
	return startSingleWith(t, disk, logger, openSmallLog)
}

// startSingleWith is like startSingle, but opens the log with openLog.
func startSingleWith(t *testing.T, disk *vfstest.Mem, logger *slog.Logger, openLog func(*Folder) (*wal.WAL, error)) (*single, error) {
	t.Helper()
	s := &single{t: t, disk: disk, fault: vfstest.NewFault(disk), inbox: newInbox()}
	folder := startFolder(t, s.fault, "n1", onlyN1)
	var err error
	if s.log, err = openLog(folder); err != nil {
		return nil, err
	}
	s.Engine, err = NewEngine(EngineConfig{
		Folder: folder, Log: s.log, Transport: outside(func(uint64, transport.Message) {}),
		Reference: func() (int64, int64) { return 1_000_000, 0 },
		Raw:       standing, Mono: s.mono, ScrubInterval: time.Hour,
		Wake: s.inbox.wake, Logger: logger,
	})
	return s, err
}

func (s *single) mono() time.Duration {
	if s.wait != nil {
		s.now++
	}
	return s.now
}

// logIsWhole reports whether no group has freed the beginning of its log.
func (s *single) logIsWhole() bool {
	return !slices.ContainsFunc(s.Status(), func(g raftnode.GroupStatus) bool { return s.log.Group(uint64(g.Group)).Base() > 0 })
}

// newSingle returns a node that leads all of its groups, with a topic named "a".
func newSingle(t *testing.T, seed uint64) *single {
	t.Helper()
	s, err := startSingle(t, vfstest.NewMem(rand.New(rand.NewPCG(seed, 2))), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for range 40 {
		s.tick()
	}
	s.Change(made("a"), 0, func(topics.Result, error) {})
	s.pump()
	if _, ok := s.Topic("a"); !ok {
		t.Fatal("the node does not lead")
	}
	return s
}

// pump does the work of the raft, append and apply loops until none is left. It does not call Tick.
func (s *single) pump() {
	s.t.Helper()
	for {
		w := s.Pump()
		if w.Append == nil && len(w.Apply) == 0 {
			return
		}
		if w.Append != nil {
			if err := s.Append(w.Append); err != nil {
				s.t.Fatal(err)
			}
			s.Appended()
		}
		for _, a := range w.Apply {
			if err := s.Apply(a); err != nil {
				s.t.Fatal(err)
			}
			s.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
		}
	}
}

func (s *single) tick() {
	s.t.Helper()
	s.Tick()
	s.pump()
}

// idle does what the append loop does when nothing has been appended for a while: it syncs the log.
func (s *single) idle() {
	s.t.Helper()
	if err := s.log.Idle(); err != nil {
		s.t.Fatal(err)
	}
}

// publishUntilSealed publishes messages until the log's last segment is full and gets sealed. When
// the function returns, the last messages are applied, but the log does not record yet that they
// are committed.
func (s *single) publishUntilSealed() {
	s.t.Helper()
	topic, _ := s.Topic("a")
	for n := len(s.log.Sealed()); len(s.log.Sealed()) == n; {
		var got answered
		b := batch.AppendRecord(nil, &batch.Record{Value: make([]byte, 10<<10)})
		s.Publish(&backend.Publish{Topic: "a", UID: topic.UID, Batch: b, Done: &got})
		s.pump()
		if got.err != nil {
			s.t.Fatal(got.err)
		}
	}
}

func (s *single) settle() bool {
	s.t.Helper()
	did, err := s.Settle()
	if err != nil {
		s.t.Fatal(err)
	}
	return did
}

// A message is applied once a majority has it on disk, but the log records that commit only with
// the next append. The checkpoint must wait for that append, so that it never contains an entry
// that the log on disk does not show as committed.
func TestD2CheckpointWaitsForTheDurableCommit(t *testing.T) {
	s := newSingle(t, 1)
	s.publishUntilSealed()
	ahead := 0
	for _, g := range s.groups.All() {
		if !raftnode.CanCheckpoint(s.log, g.ID(), g.AppliedIndex()) {
			ahead++
		}
	}
	if ahead == 0 {
		t.Fatal("the durable commit is not behind: this test shows nothing")
	}
	if !s.settle() {
		t.Fatal("the sealed segment was not settled")
	}
	want := make([]uint64, len(s.groups.All())) // the applied indexes when the checkpoint was taken
	for i, g := range s.groups.All() {
		want[i] = g.AppliedIndex()
	}
	for range 3 {
		if s.settle() {
			t.Fatal("something was saved before its commit was durable")
		}
	}
	if names, err := s.disk.ReadDir("state"); err != nil || len(names) != 0 {
		t.Fatalf("there are state files: %q, %v", names, err)
	}

	// After a few ticks without appends, the node writes and syncs the last commits.
	for range 5 {
		s.tick()
	}
	s.idle()
	if !s.settle() {
		t.Fatal("the commit is durable, and the checkpoint still waits")
	}
	for i, g := range s.groups.All() {
		if got := s.keeper.Checkpointed(g.ID()); got != want[i] {
			t.Errorf("group %v is checkpointed at %d, the copy was of %d", g.ID(), got, want[i])
		}
	}
}

// The power may fail at any point while a checkpoint is saved. Afterwards the disk has either the
// old manifest or the new one. All state files that this manifest lists must be complete, and the
// log must show every entry in the checkpoint as committed.
func TestD2CheckpointIsValidAfterAnyCrash(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many faults")
	}
	s := newSingle(t, 2)
	transactions := 0
	look := func() {
		for range 10 {
			if err := holds(s.disk.Crash(), len(s.groups.All())); err != nil {
				t.Fatalf("transaction %d: %v", transactions, err)
			}
		}
	}
	s.fault.Add(vfstest.Rule{Op: vfstest.OpRename, Name: nodefile.Name, Do: func() { transactions++; look() }})
	s.fault.Add(vfstest.Rule{Op: vfstest.OpSyncDir, Do: look})
	removed := false
	for range 12 { // enough checkpoints to cause a merge into a new base
		s.publishUntilSealed()
		for s.settle() {
		}
		for range 5 {
			s.tick()
		}
		s.idle()
		before, err := s.disk.ReadDir("state")
		if err != nil || !s.settle() {
			t.Fatalf("no checkpoint was saved: %v", err)
		}
		after, err := s.disk.ReadDir("state")
		if err != nil {
			t.Fatal(err)
		}
		removed = removed || len(after) < len(before)+len(s.groups.All())
	}
	if transactions != 2*12 || !removed { // each of the 12 rounds has one transaction for the new segment and one for the checkpoint
		t.Errorf("%d transactions; files were merged and removed: %v", transactions, removed)
	}
}

// holds checks that a node could start from this disk, and that the log shows every checkpointed
// entry as committed.
func holds(disk *vfstest.Mem, groups int) error {
	f, err := OpenFolder(disk, ".", "n1", cryptorand.Reader)
	if err != nil {
		return err
	}
	log, err := openSmallLog(f)
	if err != nil {
		return err
	}
	state, err := store.OpenState(f.fs, f.path("state"), f.meta)
	if err != nil {
		return err
	}
	for i := range groups {
		id := raftnode.GroupID(i)
		m, ok := state.Manifest(uint64(id))
		if !ok {
			continue
		}
		var into store.Machine = topics.NewBroker()
		if id == raftnode.Catalogue {
			into = topics.NewCatalogue()
		}
		if err := state.Restore(uint64(id), into); err != nil {
			return err
		}
		if !raftnode.CanCheckpoint(log, id, m.Applied) {
			return fmt.Errorf("group %v is checkpointed at %d, which the log on the disk does not know to be committed", id, m.Applied)
		}
	}
	return nil
}
