package member

import (
	"log/slog"
	"path"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics"
)

// If index files are missing, the node rebuilds them by replaying the whole log instead of starting
// from the checkpoint.
func TestMissingIndexFilesAreRebuilt(t *testing.T) {
	s := newSingle(t, 3)
	checkpoint := func() {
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
	for range 4 {
		checkpoint()
	}
	topic, _ := s.Topic("a")
	stream := topics.Stream{UID: topic.UID}
	_, next := s.groups[s.group(stream)].broker.Offsets(stream)
	chain, applied := s.Chain(s.groups[s.group(stream)].id)

	disk := s.disk.Kill()
	names, err := disk.ReadDir("log")
	if err != nil {
		t.Fatal(err)
	}
	gone := 0
	for _, name := range names {
		if strings.HasSuffix(name, ".idx") {
			gone++
			if err := disk.Remove(path.Join("log", name)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if gone == 0 {
		t.Fatal("there are no index files")
	}
	again, err := startSingle(t, disk, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for range 40 {
		again.tick()
	}
	for again.settle() {
	}
	g := again.groups[again.group(stream)]
	for from := uint64(0); from < next; {
		batches, err := g.reader.Read(stream, from, 1<<20)
		if err != nil || len(batches) == 0 {
			t.Fatalf("offset %d of %d: %v", from, next, err)
		}
		from = batches[len(batches)-1].Next()
	}
	if c, ok := g.broker.ChainAt(applied); !ok || c != chain {
		t.Errorf("the chain at %d is %s (found: %t), want %s", applied, c, ok, chain)
	}
}

// group returns the position in s.groups of the group that stores the stream.
func (s *single) group(stream topics.Stream) int {
	return int(s.Group(stream))
}
