package member

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
)

// fullOfFiveTopics returns a node whose disk is full of five interleaved topics, t0 to t4. The disk
// has capacity bytes, and the node logs to said.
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
	m := &storeModel{s.withClock(), map[string][]string{}, map[string]int{}}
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
	if m.run(5); !m.diskFull() || m.Storage().CompactedBytes > 0 {
		t.Fatalf("full: %v; %+v", m.diskFull(), m.Storage())
	}
	return m
}

func TestDeletingOneOfFiveTopicsFreesAFullDisk(t *testing.T) {
	var said bytes.Buffer
	capacity := int64(1 << 30)
	m := fullOfFiveTopics(t, &capacity, &said)
	m.delete("t0")
	if m.run(10); m.diskFull() {
		t.Fatalf("the disk is still full: %+v", m.Storage())
	}
	m.publish("t1", 10)

	// Another program takes all space that becomes free. No message is copied twice.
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

func TestCopyThatDoesNotFitIsNotStarted(t *testing.T) {
	var said bytes.Buffer
	capacity := int64(1 << 30)
	m := fullOfFiveTopics(t, &capacity, &said)
	m.delete("t0")
	if err := m.c.Folder.fs.Hold(300 << 10); err != nil { // most of the reserve was used
		t.Fatal(err)
	}
	capacity = m.disk.Bytes()
	m.measureSpace()
	if m.run(10); strings.Contains(said.String(), "the reserve is used up") {
		t.Error(said.String())
	}
}
