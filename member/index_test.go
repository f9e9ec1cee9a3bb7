package member

import (
	"log/slog"
	"path"
	"strings"
	"testing"

	"github.com/wiber/wiber/member/internal/group"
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
	_, next := brokerOf(s.groups.Of(stream)).Offsets(stream)
	chain, applied := s.Chain(s.groups.Of(stream).ID())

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
	g := again.groups.Of(stream)
	for from := uint64(0); from < next; {
		batches, err := g.Reader().Read(stream, from, 1<<20)
		if err != nil || len(batches) == 0 {
			t.Fatalf("offset %d of %d: %v", from, next, err)
		}
		from = batches[len(batches)-1].Next()
	}
	if c, ok := chainAt(g, applied); !ok || c != chain {
		t.Errorf("the chain at %d is %s (found: %t), want %s", applied, c, ok, chain)
	}
}

// brokerOf returns the state of a shard, for tests in which no other goroutine uses the engine.
func brokerOf(g *group.Replica) (b *topics.Broker) {
	g.View(func(v group.View) { b = v.Broker })
	return b
}

func chainAt(g *group.Replica, index uint64) (chain topics.Chain, ok bool) {
	g.View(func(v group.View) {
		if v.Broker != nil {
			chain, ok = v.Broker.ChainAt(index)
		} else {
			chain, ok = v.Catalogue.ChainAt(index)
		}
	})
	return chain, ok
}
