package member

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// The servers look for this method at run time, and their tests have only the Fake's.
var _, _ interface {
	Cleaning(topics.Stream) topics.Cleaning
} = nodeBackend{}, new(backendtest.Fake)

func TestDuplicatesOfCleanedMessages(t *testing.T) {
	t.Parallel()
	n := startCleaningNode(t, vfstest.NewMem(rand.New(rand.NewPCG(1, 2))), 0)
	n.configure(topics.Compaction{Policy: topics.Compact, DirtyPercent: 50})
	messages := []struct {
		id       string // "" for a batch of a Kafka producer
		keys     string
		noOffset bool
		first    wire.Receipt
		batch    batch.Batch
	}{
		{keys: "ab"}, {keys: "ac"}, {keys: "d"}, // removed, thinned, kept
		{id: "removed", keys: "e", noOffset: true}, {id: "kept", keys: "f"}, {keys: "abe"},
	}
	publish := func(id string, b batch.Batch) wire.Receipt {
		t.Helper()
		var got answered
		n.Publish(&backend.Publish{Topic: "a", UID: n.stream().UID, ID: id, Batch: b, Done: &got})
		if n.pump(); got.err != nil {
			t.Errorf("id %q: %v", id, got.err)
		}
		return got.receipt
	}
	for i := range messages {
		m := &messages[i]
		var records []batch.Record
		for _, key := range []byte(m.keys) {
			records = append(records, batch.Record{Key: []byte{key}, Value: []byte("x")})
		}
		if m.batch, _ = batch.Build(nil, records); m.id == "" {
			m.batch.SetProducer(batch.Producer{ID: int64(i)})
		}
		m.first = publish(m.id, m.batch)
	}
	n.run(10, time.Second)
	n.want("after the pass", 2, 4, 6, 7)
	for _, m := range messages {
		got, want := publish(m.id, m.batch), m.first
		if m.noOffset {
			want.Offset = wire.NoOffset
		}
		if !got.Duplicate || got.Offset != want.Offset ||
			m.id == "kept" && (got.Stamp != want.Stamp || got.Term != want.Term || got.Index != want.Index) {
			t.Errorf("keys %s: got %+v, want a duplicate of %+v", m.keys, got, want)
		}
	}
}
