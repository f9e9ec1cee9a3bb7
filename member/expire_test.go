package member

import (
	"bytes"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// A changed retention also applies to the messages that a topic already has. If an expired message
// is published again with the same id, it is still recognised as a duplicate, but the receipt has
// no offset.
func TestRetentionOfAnExistingTopic(t *testing.T) {
	var said bytes.Buffer
	s, err := startSingle(t, vfstest.NewMem(rand.New(rand.NewPCG(1, 2))), slog.New(slog.NewTextHandler(&said, nil)))
	if err != nil {
		t.Fatal(err)
	}
	for range 40 {
		s.tick()
	}
	s.Change(made("a"), 0, func(topics.Result, error) {})
	s.pump()
	topic, _ := s.Topic("a")
	publish := func(n int) wire.Receipt {
		t.Helper()
		var got answered
		b := batch.AppendRecord(nil, &batch.Record{Value: []byte("x")})
		s.Publish(&backend.Publish{Topic: "a", UID: topic.UID, ID: strconv.Itoa(n), Batch: b, Done: &got})
		s.pump()
		if got.err != nil {
			t.Fatal(got.err)
		}
		return got.receipt
	}
	for n := range 5 {
		publish(n)
	}
	s.Expire()
	spec := topics.DefaultSpec
	spec.Messages = 2
	s.Change(topics.NewPut(topics.TopicChange{Name: "a", Spec: spec}), 0, func(topics.Result, error) {})
	s.pump()
	s.Expire()
	s.pump()
	if first, next, err := s.Bounds(topics.Stream{UID: topic.UID}); first != 3 || next != 5 || err != nil {
		t.Errorf("offsets %d to %d, %v, want 3 to 5", first, next, err)
	}
	if r := publish(1); !r.Duplicate || r.Offset != wire.NoOffset {
		t.Errorf("an expired message again: %+v", r)
	}
	if r := publish(4); !r.Duplicate || r.Offset != 4 {
		t.Errorf("the last message again: %+v", r)
	}
	if bytes.Contains(said.Bytes(), []byte("level=ERROR")) {
		t.Errorf("the node logs errors:\n%s", &said)
	}
}
