package member

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
)

// withFreedSegments returns a node whose log no longer begins with its first entry, so that a replay
// cannot create its index files again. The topic "settings" is in store segments, "events" is not.
func withFreedSegments(t *testing.T) *storeModel {
	m := newStoreModel(t, 1)
	for range 10 {
		m.publishBatches("settings", 100, 3, 2)
		m.publish("freed", 30_000)
	}
	m.delete("freed")
	m.run(5)
	for range 10 {
		m.publishBatches("events", 5000, 2, 3)
	}
	m.cut("events", 44) // inside a batch
	m.cut("settings", 51)
	m.run(2)
	if segments := m.log.Segments(); m.logIsWhole() || !slices.ContainsFunc(segments, wal.Segment.IsStore) {
		t.Fatalf("%+v", segments)
	}
	return m
}

// indexFiles returns the index files of the node.
func (m *storeModel) indexFiles() []ScrubFile {
	return slices.DeleteFunc(m.ScrubFiles(), func(f ScrubFile) bool { return path.Ext(f.Name) != ".idx" })
}

func (m *storeModel) restart() { m.single = scrubbed(m.t, m.disk.Kill(), new(bytes.Buffer)) }

func (m *storeModel) checkRepaired(what string) {
	m.t.Helper()
	if p := m.problems(); len(p) > 0 {
		m.t.Fatalf("%s: %v", what, p)
	}
	m.check()
}

func TestSingleNodeRebuildsAnyIndexFile(t *testing.T) {
	t.Parallel()
	m := withFreedSegments(t)
	whole := m.disk.Kill()
	for _, f := range m.indexFiles() {
		for at := int64(-4096); at < f.Bytes; at += 4096 {
			what := fmt.Sprintf("%s at %d", f.Name, at)
			m.single = scrubbed(t, whole.Crash(), new(bytes.Buffer))
			if at < 0 {
				must(t, m.disk.Remove(f.Name))
			} else {
				must(t, m.disk.Flip(f.Name, at+9, 1))
			}
			if at/4096%2 != 0 {
				m.restart()
			}
			m.scrubFor(2 * m.c.ScrubInterval)
			m.settleAll()
			m.checkRepaired(what)
			if s := m.Storage(); !slices.Equal(s.Repaired, []string{f.Name}) || s.CompactedBytes > 0 {
				t.Fatalf("%s: %+v", what, s)
			}
			m.restart()
			m.checkRepaired(what)
		}
	}
}

func TestRetentionContinuesAfterAllIndexFilesWereLost(t *testing.T) {
	t.Parallel()
	m := withFreedSegments(t)
	for _, f := range m.indexFiles() {
		must(t, m.disk.Remove(f.Name))
	}
	m.restart()
	m.retain("events", 1)
	m.Expire() // too early
	m.settleAll()
	m.checkRepaired("all files")
	m.run(5)
	topic, _ := m.Topic("events")
	if first, next, _ := m.Bounds(topic.Stream(0)); next-first != 3 {
		t.Errorf("offsets %d to %d are left", first, next)
	}
	m.delete("events")
	m.delete("settings")
	if m.run(5); len(m.log.Segments()) > 0 {
		t.Errorf("segments without topics: %+v", m.log.Segments())
	}
}

// Without a scrub and without readers, only retention reads the index files.
func TestRetentionFindsADamagedIndexFile(t *testing.T) {
	t.Parallel()
	m := withFreedSegments(t)
	for _, f := range m.indexFiles() {
		must(t, m.disk.Flip(f.Name, f.Bytes-2*4096, 1))
	}
	m.restart()
	m.retain("events", 1)
	topic, _ := m.Topic("events")
	for i := 0; m.Storage().Repairs == 0 && i < 5; i++ {
		m.Expire()
		m.settleAll()
	}
	if m.Storage().Repairs == 0 {
		t.Fatal("nothing was repaired")
	}
	m.run(10)
	if first, next, _ := m.Bounds(topic.Stream(0)); next-first != 3 {
		t.Errorf("offsets %d to %d are left", first, next)
	}
}

// A rebuilt index file of the raft log has the same content as the first one.
func TestRebuiltIndexFileIsIdentical(t *testing.T) {
	t.Parallel()
	m := newStoreModel(t, 1)
	for range 10 {
		m.publishBatches("events", 1000, 30, 1)
	}
	m.settleAll()
	for _, f := range m.indexFiles() {
		want, err := m.disk.ReadFile(f.Name, f.Bytes)
		must(t, err)
		must(t, m.disk.Remove(f.Name))
		m.scrubFor(2 * m.c.ScrubInterval)
		m.settleAll()
		if got, err := m.disk.ReadFile(f.Name, 1<<20); !bytes.Equal(got, want) {
			t.Errorf("%s differs: %v", f.Name, err)
		}
	}
	if m.checkRepaired("all files"); !m.logIsWhole() {
		t.Error("the log has lost entries")
	}
}

// The node exits after it has written an index file, but before the checkpoint. It needs that file
// to apply the segment's entries again.
func TestDamagedIndexFileAfterTheCheckpointDoesNotStopTheStart(t *testing.T) {
	t.Parallel()
	m := newStoreModel(t, 1)
	for len(m.log.Sealed()) < 3 {
		m.publish("events", 30_000)
	}
	for len(m.log.Sealed()) > 0 {
		m.settle()
	}
	for _, f := range m.indexFiles() {
		if f.Bytes > 3*4096 {
			must(t, m.disk.Flip(f.Name, 2*4096, 1)) // the positions of the entries
		}
	}
	m.restart()
	m.checkRepaired("the start")
}

// A single node has no copy of the damaged message. But it seals the segment, so that it still
// starts and serves the other messages.
func TestSingleNodeRestartsAfterDamageInTheActiveSegment(t *testing.T) {
	t.Parallel()
	m := newStoreModel(t, 1)
	for range 3 {
		m.publish("orders", 300)
	}
	topic, _ := m.Topic("orders")
	s := topic.Stream(0)
	b, err := m.Read(s, 0, 1)
	must(t, err)
	must(t, m.disk.Flip(path.Join("log", b[0].Pos.File()), b[0].Pos.Offset+200, 1))
	if _, err := m.Read(s, 0, 1); err == nil {
		t.Fatal("the damaged message was read")
	}
	m.settleAll()
	m.restart()
	if rest, err := m.Read(s, 1, 1<<20); len(rest) != 2 || len(m.problems()) != 1 {
		t.Errorf("%d messages, %v; problems: %v", len(rest), err, m.problems())
	}
}

// publishAs publishes one message, and adds it to the model if it is stored.
func (m *storeModel) publishAs(name, id string, size int) {
	topic, _ := m.Topic(name)
	value := fmt.Sprint(id, strings.Repeat(".", size))
	m.Publish(&backend.Publish{Topic: name, UID: topic.UID, ID: id, Batch: batch.AppendRecord(nil, &batch.Record{Value: []byte(value)}), Done: new(answered)})
	m.pump()
	if _, next, _ := m.Bounds(topic.Stream(0)); int(next) > len(m.sent[name]) {
		m.sent[name] = append(m.sent[name], value)
	}
}

func TestRebuiltIndexFilesLeaveOutDuplicates(t *testing.T) {
	t.Parallel()
	m, rnd := withFreedSegments(t), rand.New(rand.NewPCG(1, 2))
	for i := range 200 {
		m.publishAs("events", fmt.Sprint(i-rnd.IntN(2)*rnd.IntN(i+1)), 2000)
	}
	m.settleAll()
	for _, f := range m.indexFiles() {
		must(t, m.disk.Remove(f.Name))
		m.restart()
		m.settleAll()
		m.checkRepaired(f.Name)
	}
}

// The node cannot tell which of two publishes was refused. It must not guess, and must say so until
// retention has removed the messages.
func TestMessagesWithUnknownOffsetsAreUnreadableUntilTheyExpire(t *testing.T) {
	t.Parallel()
	m := withFreedSegments(t)
	m.publish("orders", 10)
	topic, _ := m.Topic("orders")
	s, seal := topic.Stream(0), func() {
		files := m.log.Files()
		must(t, m.log.Seal(files[len(files)-1].Name))
		m.settleAll()
	}
	seal()
	unknown := topics.Publish{UID: s.UID, HasProducer: true, Seq: 7, Batch: batch.AppendRecord(nil, &batch.Record{})}
	m.groups.SenderOf(s).Submit(topics.NewPublish(unknown, 0, m.CatalogueVersion()), 0, func(topics.Result, error) {})
	m.publish("orders", 10)
	m.publish("events", 10)
	seal()
	m.publish("orders", 10)
	must(t, m.disk.Remove(m.indexFiles()[0].Name))
	for range 2 {
		m.restart()
		m.run(2)
		_, lost := m.Read(s, 1, 1)
		_, later := m.Read(s, 2, 1)
		if p := m.problems(); lost == nil || later != nil || len(p) != 1 || !strings.Contains(p[0].Message, "the offsets of some messages cannot be determined") {
			t.Fatalf("%v; %v; problems: %v", lost, later, p)
		}
	}
	m.retain("orders", 1)
	m.wait(2 * m.c.ScrubInterval)
	m.run(5)
	m.checkRepaired("after retention")
}

// A reader meets one damaged file after another. It must not have to wait between them.
func TestReadsRepairSeveralIndexFilesWithoutDelay(t *testing.T) {
	t.Parallel()
	m := withFreedSegments(t)
	files := m.indexFiles()
	for _, f := range files {
		must(t, m.disk.Flip(f.Name, f.Bytes-2*4096, 1))
	}
	m.restart()
	topic, _ := m.Topic("events")
	var err error
	for range files {
		_, err = m.Read(topic.Stream(0), 0, 1<<30)
		m.settleAll()
	}
	if err != nil {
		t.Error(err)
	}
}
