package member

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
)

// fullOfFiveTopics returns a node whose disk is full, with the messages of five topics (t0 to t4)
// interleaved in its log. *capacity is the size of the disk in bytes. fullOfFiveTopics lowers it to
// the space in use, and the caller may change it later. The node's logger writes to said.
func fullOfFiveTopics(t *testing.T, capacity *int64, said *bytes.Buffer) *storeModel {
	t.Helper()
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 2)))
	s, err := startSingleWith(t, disk, slog.New(slog.NewTextHandler(said, nil)), func(f *Folder) (*wal.WAL, error) {
		return f.OpenLog(wal.Options{SegmentBytes: 1 << 20, FirstSegmentBytes: 64 << 10})
	})
	if err != nil {
		t.Fatal(err)
	}
	s.fault.Limit(func() int64 { return *capacity - disk.Bytes() })
	m := &storeModel{s.withClock(), map[string][]string{}, map[string]int{}, map[string]uint64{}}
	for i := 0; disk.Bytes() < 12<<20; i++ {
		if err := m.log.PrepareSpare(); err != nil {
			t.Fatal(err)
		}
		if m.publish(fmt.Sprint("t", i%5), 20_000); i%50 == 0 {
			m.run(1)
		}
	}
	m.run(2)
	*capacity = disk.Bytes()
	if m.run(5); !m.keeper.DiskFull() || m.Storage().CompactedBytes > 0 {
		t.Fatalf("full: %v; %+v", m.keeper.DiskFull(), m.Storage())
	}
	return m
}

func TestDeletingOneOfFiveTopicsFreesAFullDisk(t *testing.T) {
	var said bytes.Buffer
	capacity := int64(1 << 30)
	m := fullOfFiveTopics(t, &capacity, &said)
	m.delete("t0")
	if m.run(10); m.keeper.DiskFull() {
		t.Fatalf("the disk is still full: %+v", m.Storage())
	}
	m.publish("t1", 10)

	// Simulate another program that takes all space as soon as it becomes free. Although the disk
	// stays full, compaction must not copy any message twice.
	for range 30 {
		capacity = m.disk.Bytes()
		m.run(1)
	}
	copied := m.Storage().CompactedBytes
	if m.run(10); m.Storage().CompactedBytes != copied || copied > uint64(m.messageBytes()) {
		t.Errorf("%d and then %d bytes were copied, of %d", copied, m.Storage().CompactedBytes, m.messageBytes())
	}
	if strings.Contains(said.String(), "the reserve is used up") {
		t.Error(said.String())
	}
	m.check()
}

// On a full disk, compaction uses the space of the reserve for its copies. When compaction has
// freed a file, the node must remove that file at once. If the node kept the file for reuse and
// removed it later, another program could take the space before the reserve gets it back.
func TestFullNodeKeepsNoFilesForReuse(t *testing.T) {
	capacity := int64(1 << 30)
	m := fullOfFiveTopics(t, &capacity, new(bytes.Buffer))
	m.delete("t0")
	for range 10 {
		m.run(1)
		capacity = m.disk.Bytes()
		must(t, m.log.Shrink())
		if kept := capacity - m.disk.Bytes(); kept > 0 && m.keeper.DiskFull() {
			t.Fatalf("%d bytes were kept for reuse", kept)
		}
	}
	if m.Storage().FreedBytes == 0 {
		t.Error("nothing was freed")
	}
}

func TestCopyThatDoesNotFitIsNotStarted(t *testing.T) {
	var said bytes.Buffer
	capacity := int64(1 << 30)
	m := fullOfFiveTopics(t, &capacity, &said)
	m.delete("t0")
	if err := m.c.Folder.fs.Hold(300 << 10); err != nil { // shrink the reserve, as if most of it had been used up
		t.Fatal(err)
	}
	capacity = m.disk.Bytes()
	m.wait(time.Second) // so that Settle measures the free space before anything is planned
	m.settle()
	if m.run(10); strings.Contains(said.String(), "the reserve is used up") {
		t.Error(said.String())
	}
}
