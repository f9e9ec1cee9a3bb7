package member

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
)

// storeModel pairs a node with a reference model: a map of the messages published to each topic.
type storeModel struct {
	*single
	sent map[string][]string
	keep map[string]int    // the lowest retention limit, in messages, that each topic has ever had
	cuts map[string]uint64 // the offset below which a topic's messages were deleted
}

func newStoreModel(t *testing.T, seed uint64) *storeModel {
	return &storeModel{scrubbed(t, newSingle(t, seed).disk.Kill(), new(bytes.Buffer)), map[string][]string{}, map[string]int{}, map[string]uint64{}}
}

func (m *storeModel) change(r topics.Request) {
	m.Change(r, 0, func(topics.Result, error) {})
	m.tick()
}

func (m *storeModel) publish(name string, size int) { m.publishBatches(name, size, 1, 1) }

// publishBatches publishes several batches at once, so that they share an entry.
func (m *storeModel) publishBatches(name string, size, batches, records int) {
	if m.sent[name] == nil {
		m.change(made(name))
	}
	topic, _ := m.Topic(name)
	answers := make([]answered, batches)
	for i := range answers {
		var list []batch.Record
		for range records {
			value := fmt.Sprint(name, len(m.sent[name]), strings.Repeat(".", size))
			list = append(list, batch.Record{Value: []byte(value)})
			m.sent[name] = append(m.sent[name], value)
		}
		b, err := batch.Build(nil, list)
		if err != nil {
			m.t.Fatal(err)
		}
		m.Publish(&backend.Publish{Topic: name, UID: topic.UID, Batch: b, Done: &answers[i]})
	}
	m.pump()
	for _, got := range answers {
		if got.err != nil {
			m.t.Fatal(got.err)
		}
	}
}

// cut removes the oldest messages of a topic, as DeleteMessages does, so that only the given number
// of messages remains.
func (m *storeModel) cut(name string, messages int) {
	topic, ok := m.Topic(name)
	if !ok || len(m.sent[name]) <= messages {
		return
	}
	s, offset := topic.Stream(0), uint64(len(m.sent[name])-messages)
	c, err := m.groups.Of(s).Reader().CutBefore(s, offset)
	m.groups.SenderOf(s).Submit(topics.NewTrim(c), 0, func(topics.Result, error) {})
	m.pump()
	if first, _, _ := m.Bounds(s); err != nil || first != max(offset, c.From) {
		m.t.Fatalf("%s starts at %d after a cut before %d: %v", name, first, offset, err)
	}
	m.cuts[name] = max(m.cuts[name], offset)
}

func (m *storeModel) retain(name string, messages int) {
	if m.keep[name] == 0 || messages < m.keep[name] {
		spec := topics.DefaultSpec
		spec.Messages, m.keep[name] = uint64(messages), messages
		m.change(topics.NewPut(topics.TopicChange{Name: name, Spec: spec}))
	}
}

func (m *storeModel) delete(name string) {
	if topic, ok := m.Topic(name); ok {
		m.change(topics.NewDelete(topics.Delete{Name: name, UID: topic.UID}))
	}
	delete(m.sent, name)
	delete(m.keep, name)
	delete(m.cuts, name)
}

// run simulates the given number of seconds of the settle loop.
func (m *storeModel) run(seconds int) {
	for range seconds {
		m.Expire()
		m.pump()
		if err := m.Reclaim(); err != nil {
			m.t.Fatal(err)
		}
		m.wait(time.Second)
		m.settleAll()
	}
}

// check reads all topics forwards, backwards and by time.
func (m *storeModel) check() {
	m.t.Helper()
	for name, sent := range m.sent {
		topic, _ := m.Topic(name)
		s := topic.Stream(0)
		first, next, _ := m.Bounds(s)
		if keep := m.keep[name]; int(next) != len(sent) || first > m.cuts[name] && (keep == 0 || int(next-first) < keep) {
			m.t.Fatalf("%s has offsets %d to %d of %d messages, and keeps %d", name, first, next, len(sent), keep)
		}
		forwards, err := m.Read(s, first, 1<<30)
		backwards, berr := m.ReadBack(s, next, 1<<30)
		if slices.Reverse(backwards); err != nil || len(backwards) != len(forwards) {
			m.t.Fatalf("%s: %d and %d batches: %v, %v", name, len(forwards), len(backwards), err, berr)
		}
		offset := first
		for i, b := range forwards {
			at, err := m.Seek(s, b.TS)
			if max(b.Base, first) != offset || b.Next() <= offset || at != offset || !bytes.Equal(b.Batch, backwards[i].Batch) {
				m.t.Fatalf("%s has a batch at %d instead of %d, whose time is found at %d, %v", name, b.Base, offset, at, err)
			}
			it := batch.Iterate(b.Batch, 1<<20)
			for offset = b.Base; offset < b.Next(); offset++ {
				if !it.Next() || string(it.Record().Value) != sent[offset] {
					m.t.Fatalf("%s has %.20q at %d", name, it.Record().Value, offset)
				}
			}
		}
		if offset != next {
			m.t.Fatalf("%s: the read ends at %d instead of %d", name, offset, next)
		}
	}
}

// checkSpace checks that dead bytes take up little of the sealed segments: at most a third of the
// size of the live messages, plus one segment.
func (m *storeModel) checkSpace() {
	m.t.Helper()
	var total int64
	for _, s := range m.log.Segments() {
		total += s.Bytes - 4096
	}
	if live := int64(m.messageBytes()); total > live*4/3+m.log.SegmentBytes() {
		m.t.Errorf("%d bytes in segments for %d bytes of messages", total, live)
	}
}

func TestStoreEqualsAMap(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many faults")
	}
	for seed := range uint64(3) {
		m, rnd := newStoreModel(t, seed), rand.New(rand.NewPCG(seed, 1))
		for range 1500 {
			name := fmt.Sprint("t", rnd.IntN(6))
			switch n := rnd.IntN(100); {
			case n < 70:
				m.publish(name, rnd.IntN(8000))
			case n < 89:
				m.publishBatches(name, rnd.IntN(1000), 1+rnd.IntN(4), 1+rnd.IntN(3))
			case n < 90:
				m.cut(name, rnd.IntN(30))
			case n < 91:
				m.retain(name, 1+rnd.IntN(30))
			case n < 92:
				m.delete(name)
			case n < 93:
				m.single = scrubbed(t, m.disk.Crash(), new(bytes.Buffer))
				m.check()
			default:
				m.run(1)
				m.check()
			}
		}
		m.run(5)
		m.checkSpace()
		for _, name := range slices.Sorted(maps.Keys(m.sent)) {
			m.delete(name)
		}
		if m.run(5); len(m.log.Segments()) > 0 {
			t.Errorf("segments without topics: %+v", m.log.Segments())
		}
	}
}

// Compaction copies whole stretches, including any removed messages at the start of a stretch. Here
// each partition's first offset is inside a stretch, so compacting again would free nothing, and
// the node must not keep trying.
func TestPartlyRemovedBatchesAreNotCopiedOverAndOver(t *testing.T) {
	m := newStoreModel(t, 1)
	for i := range 10 {
		name := fmt.Sprint("t", i)
		m.publishBatches(name, 500, 1, 100)
		m.cut(name, 1)
	}
	m.run(20)
	before := m.Storage().CompactedBytes
	if m.run(10); m.Storage().CompactedBytes != before {
		t.Errorf("%d bytes were copied, and later %d", before, m.Storage().CompactedBytes)
	}
	m.check()
}

func TestRetentionAloneCopiesNothing(t *testing.T) {
	m := newStoreModel(t, 1)
	m.retain("events", 20)
	for range 30 {
		for range 10 {
			m.publish("events", 4000)
		}
		m.run(1)
	}
	if s := m.Storage(); s.FreedBytes < 1e6 || s.CompactedBytes != 0 {
		t.Errorf("%+v", s)
	}
	m.check()
}

// Each segment has one message that never expires. Compaction must gather these messages in a few
// files, without copying them many times.
func TestLongLivedTopicEndsUpInFewFiles(t *testing.T) {
	m := newStoreModel(t, 1)
	m.retain("events", 1)
	for range 100 {
		m.publish("settings", 10)
		m.publish("events", 50_000)
		m.run(1)
	}
	if n, copied := len(m.log.Segments()), m.Storage().CompactedBytes; n > 10 || copied > 10*100*200 {
		t.Errorf("%d segments, %d bytes copied", n, copied)
	}
	m.check()
}
