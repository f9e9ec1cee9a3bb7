package member

import (
	"bytes"
	"hash/crc32"
	"testing"
	"time"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// asker sends requests to a source, as another node does.
type asker struct {
	*storeModel
	g    *group.Replica
	next uint64 // the first entry that has no index file
}

func newAsker(t *testing.T) asker {
	m := newStoreModel(t, 1)
	m.publish("a", 10)
	topic, _ := m.Topic("a")
	g := m.groups.Of(topic.Stream(0))
	m.run(1)
	return asker{m, g, m.log.Group(uint64(g.ID())).Stored().Through + 1}
}

func (a asker) ask(f topics.Fetch) (c topics.Chunk) {
	a.t.Helper()
	a.c.Transport = outside(func(_ uint64, m transport.Message) {
		var err error
		if c, err = topics.DecodeChunk(m.Body); err != nil {
			a.t.Fatal(err)
		}
	})
	f.ID = 1
	a.Receive(2, transport.Message{Kind: transport.KindFetch, Group: uint64(a.g.ID()), Body: f.Encode()})
	for range 20 {
		if _, err := a.Settle(); err != nil {
			a.t.Fatal(err)
		}
		if c.ID == f.ID {
			return c
		}
		a.tick()
		a.idle()
	}
	a.t.Fatalf("no response to %+v", f)
	return c
}

func TestRepeatedRequestTakesNoNewSnapshot(t *testing.T) {
	a := newAsker(t)
	first := a.ask(topics.Fetch{First: a.next})
	if first.Snapshot.Term == 0 || len(first.Batches) != 1 {
		t.Fatalf("%+v", first)
	}
	a.publish("a", 10)
	if again := a.ask(topics.Fetch{First: a.next}); again.Last != first.Last || again.Snapshot != first.Snapshot || !bytes.Equal(again.Data, first.Data) {
		t.Errorf("the same request gets a snapshot at entry %d after one at %d", again.Last, first.Last)
	}
	// A replica that has stored the range starts over after it.
	if rest := a.ask(topics.Fetch{First: first.Last + 1, MinIndex: first.Last}); rest.Last != first.Last || len(rest.Batches) != 0 {
		t.Errorf("starting over gets %d batches and a snapshot at entry %d after one at %d", len(rest.Batches), rest.Last, first.Last)
	}
	for range 2 {
		c := a.ask(topics.Fetch{First: first.Last + 1, Last: first.Last, Snapshot: true})
		if c.Refused || c.More || crc32.Checksum(c.Data, crc32.MakeTable(crc32.Castagnoli)) != first.Snapshot.Sum {
			t.Errorf("refused: %v, more: %v, %d bytes", c.Refused, c.More, len(c.Data))
		}
	}
	if newer := a.ask(topics.Fetch{First: first.Last + 1, MinIndex: first.Last + 1}); newer.Last <= first.Last || len(newer.Batches) != 1 {
		t.Errorf("a replica that needs a later entry gets %d batches up to entry %d", len(newer.Batches), newer.Last)
	}
}

// A replica with a full disk repeats its request until the batches have expired.
func TestRepeatedRequestStopsOfferingDeletedBatches(t *testing.T) {
	a := newAsker(t)
	if c := a.ask(topics.Fetch{First: a.next}); len(c.Batches) != 1 {
		t.Fatalf("%+v", c)
	}
	a.cut("a", 0)
	for range 30 {
		if len(a.ask(topics.Fetch{First: a.next}).Batches) == 0 {
			return
		}
		a.wait(time.Second)
	}
	t.Error("the batch is still offered")
}

func TestSourceRefusesAReplicaWithAnotherHistory(t *testing.T) {
	a := newAsker(t)
	last := a.g.AppliedIndex()
	var own topics.Point
	a.g.View(func(v group.View) { own = v.Broker.PointAt(last) })
	if c := a.ask(topics.Fetch{First: 1, Last: last, Point: own}); c.Refused {
		t.Error("the same history is refused")
	}
	own.Lineage += 2
	if c := a.ask(topics.Fetch{First: 1, Last: last, Point: own}); !c.Refused {
		t.Error("a repair gets the batches of another history")
	}
}
