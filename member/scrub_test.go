package member

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// scrubbed starts a node on the given disk, with a scrub interval of an hour and a fake clock. The
// node writes its log output to the given buffer. To advance the clock, call the returned node's
// wait function.
func scrubbed(t *testing.T, disk *vfstest.Mem, said *bytes.Buffer) *single {
	t.Helper()
	s, err := startSingle(t, disk, slog.New(slog.NewTextHandler(said, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return s.withClock()
}

// withClock starts the fake clock, and waits until the node leads.
func (s *single) withClock() *single {
	s.wait = func(d time.Duration) { s.now += d }
	for range 40 {
		s.tick()
	}
	return s
}

// scrubFor runs the scrub for some time.
func (s *single) scrubFor(d time.Duration) {
	s.t.Helper()
	for end := s.c.Mono() + d; s.c.Mono() < end; {
		pause, err := s.Scrub()
		if err != nil {
			s.t.Fatal(err)
		}
		s.wait(pause)
	}
}

// settleAll runs the settle loop until all sealed segments have index files and the checkpoint is
// saved.
func (s *single) settleAll() {
	s.t.Helper()
	for range 2 {
		for s.settle() {
		}
		for range 5 {
			s.tick()
		}
		s.idle()
	}
	for s.settle() {
	}
}

// readAll reads all messages of topic "a", and returns their number.
func (s *single) readAll() (n uint64, err error) {
	topic, _ := s.Topic("a")
	stream := topics.Stream{UID: topic.UID}
	_, next, err := s.Bounds(stream)
	for err == nil && n < next {
		var batches []topics.StoredBatch
		if batches, err = s.Read(stream, n, 1<<20); err == nil {
			n = batches[len(batches)-1].Next()
		}
	}
	return n, err
}

// While messages are being written, one pass of the scrub finds a flipped bit in any file, and
// reports no other file. The node then repairs whatever it can.
func TestScrubFindsAndRepairsDamage(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many faults")
	}
	rng := rand.New(rand.NewPCG(1, 9))
	whole := checkpointed(t, 9).disk.Kill()
	files := scrubbed(t, whole.Crash(), new(bytes.Buffer)).ScrubFiles()
	kinds := make(map[string]int)
	for _, f := range files {
		for range 3 {
			kinds[path.Ext(f.Name)]++
			var said bytes.Buffer
			s := scrubbed(t, whole.Crash(), &said)
			messages, err := s.readAll()
			if err != nil {
				t.Fatal(err)
			}
			off, bit := rng.Int64N(f.Bytes), uint(rng.IntN(8))
			if err := s.disk.Flip(f.Name, off, bit); err != nil {
				t.Fatal(err)
			}
			for range 7 {
				s.scrubFor(10 * time.Minute)
				s.publishUntilSealed()
				s.settleAll()
			}
			if strings.Count(said.String(), "level=ERROR") != 1 || !strings.Contains(said.String(), f.Name) {
				t.Fatalf("bit %d of byte %d of %s: the node says %s", bit, off, f.Name, said.String())
			}
			problems := s.problems()
			if repaired := path.Ext(f.Name) != ".wal"; repaired != (len(problems) == 0) || !repaired && (len(problems) != 1 || problems[0].File != f.Name) {
				t.Errorf("%s: the problems are %v", f.Name, problems)
			}

			if path.Ext(f.Name) == ".wal" && off < 4096 {
				continue // for a restart with a damaged header, see TestOldSegmentWithADamagedHeaderIsRepaired
			}
			said.Reset()
			again := scrubbed(t, s.disk.Kill(), &said)
			again.settleAll()
			again.scrubFor(time.Minute)
			if segment := path.Ext(f.Name) == ".wal"; segment != (len(again.problems()) == 1) || strings.Contains(said.String(), "level=ERROR") {
				t.Errorf("%s: the problems after a restart are %v; %s", f.Name, again.problems(), said.String())
			} else if segment {
				if err := again.disk.Flip(f.Name, off, bit); err != nil {
					t.Fatal(err)
				}
				again = scrubbed(t, again.disk.Kill(), &said)
				again.scrubFor(time.Minute)
			}
			if n, err := again.readAll(); err != nil || n <= messages || len(again.problems()) != 0 {
				t.Errorf("%s: %d messages, %v; the problems are %v", f.Name, n, err, again.problems())
			}
		}
	}
	if kinds[".wal"] == 0 || kinds[".idx"] == 0 || kinds[".state"] == 0 {
		t.Errorf("files: %v", kinds)
	}
}

// A reader finds damage in a segment. The client gets an error for the damaged messages, and
// everything else keeps working.
func TestReadOfDamagedMessages(t *testing.T) {
	var said bytes.Buffer
	s := scrubbed(t, checkpointed(t, 10).disk.Kill(), &said)
	s.settleAll()
	topic, _ := s.Topic("a")
	stream := topics.Stream{UID: topic.UID}
	damaged, err := s.Read(stream, 3, 1)
	if err != nil {
		t.Fatal(err)
	}
	file, at := path.Join("log", damaged[0].Pos.File()), damaged[0].Pos.Offset+200
	if err := s.disk.Flip(file, at, 1); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		_, err = s.Read(stream, 3, 1)
		var e *wire.Error
		if !errors.As(err, &e) || e.Code != wire.Internal || !e.Code.Retryable() || !strings.Contains(e.Text, "damaged") || !strings.Contains(e.Text, file) {
			t.Fatalf("err = %v", err)
		}
	}
	if p := s.problems(); len(p) != 1 || p[0].Reason != "DataDamaged" || p[0].File != file || strings.Count(said.String(), "level=ERROR") != 1 {
		t.Errorf("problems: %v; the node says %s", p, said.String())
	}
	if _, err := s.Read(stream, 4, 1); err != nil {
		t.Errorf("the next message: %v", err)
	}
	var got answered
	s.Publish(&backend.Publish{Topic: "a", UID: topic.UID, Batch: batch.AppendRecord(nil, &batch.Record{Value: []byte("x")}), Done: &got})
	if s.pump(); got.err != nil {
		t.Error(got.err)
	}

	// Flip the bit back, as if the read errors had been caused by faulty memory and not by the
	// disk. The scrub must then find the file intact, and stop reporting it as a problem.
	if err := s.disk.Flip(file, at, 1); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Scrub(); err != nil || len(s.problems()) != 0 {
		t.Errorf("problems: %v, %v", s.problems(), err)
	}
}

// While the node merges its state files, it finds that one of them is damaged. It replaces the file
// and continues.
func TestMergeOfDamagedStateFiles(t *testing.T) {
	var said bytes.Buffer
	s := scrubbed(t, checkpointed(t, 11).disk.Kill(), &said)
	for _, f := range s.ScrubFiles() {
		if path.Dir(f.Name) != "state" {
			continue
		}
		if err := s.disk.Flip(f.Name, f.Bytes/2, 1); err != nil {
			t.Fatal(err)
		}
	}
	for i := 0; !strings.Contains(said.String(), "a state file is damaged"); i++ {
		if i > 20 {
			t.Fatal("nothing was merged")
		}
		s.publishUntilSealed()
		s.settleAll()
	}
	said.Reset()
	again := scrubbed(t, s.disk.Kill(), &said)
	if n, err := again.readAll(); err != nil || n == 0 || strings.Contains(said.String(), "level=ERROR") {
		t.Errorf("%d messages, %v; the node says %s", n, err, said.String())
	}
}

// A message is published with the id of a stored message that is damaged. The node cannot compare
// the two, so it cannot tell whether the new one is a duplicate or a different message. It must
// return an error instead of acknowledging the message.
func TestDuplicateOfADamagedMessageIsNotAcknowledged(t *testing.T) {
	s := newSingle(t, 11)
	topic, _ := s.Topic("a")
	publish := func(value string) error {
		var got answered
		s.Publish(&backend.Publish{Topic: "a", UID: topic.UID, ID: "1", Batch: batch.AppendRecord(nil, &batch.Record{Value: []byte(value)}), Done: &got})
		s.pump()
		return got.err
	}
	if err := publish("first"); err != nil {
		t.Fatal(err)
	}
	stored, err := s.Read(topic.Stream(0), 0, 1)
	if err == nil {
		err = s.disk.Flip(path.Join("log", stored[0].Pos.File()), stored[0].Pos.Offset+20, 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	if e, ok := errors.AsType[*wire.Error](publish("second")); !ok || e.Code != wire.Internal {
		t.Errorf("err = %v", e)
	}
}

// The scrub must reach an old, long-lived file within about one scrub interval, even though new
// segments are written and expire much faster than the scrub reads them.
func TestScrubReachesLongLivedFilesDuringTurnover(t *testing.T) {
	m := newStoreModel(t, 1)
	m.retain("events", 8)
	turnOver := func() {
		m.publish("events", 50_000)
		m.run(1)
		m.scrubFor(time.Minute)
	}
	for range 20 {
		m.publish("settings", 500)
		m.publish("events", 50_000)
		m.run(1)
	}
	for range 30 {
		turnOver()
	}
	files := m.ScrubFiles()
	name := files[slices.IndexFunc(files, func(f ScrubFile) bool { return path.Ext(f.Name) == ".store" })].Name
	if err := m.disk.Flip(name, 100, 1); err != nil {
		t.Fatal(err)
	}
	for end := m.c.Mono() + m.c.ScrubInterval*11/10; !slices.Contains(m.DamagedFiles(), name); turnOver() {
		if m.c.Mono() > end {
			t.Fatalf("%s was not read", name)
		}
	}
}

// The scrub must also find damage in the segment that is still being written, because on a quiet
// node all messages can stay in that segment for months.
func TestScrubReadsTheActiveSegment(t *testing.T) {
	m := newStoreModel(t, 1)
	// Start the scrub while the log is almost empty. Its first step then reads a large share of all
	// data, so a long pause follows. That pause must get shorter when the log grows.
	m.scrubFor(time.Minute)
	for range 10 {
		m.publish("orders", 4000)
	}
	topic, _ := m.Topic("orders")
	last, err := m.Read(topic.Stream(0), 9, 1)
	if err != nil {
		t.Fatal(err)
	}
	name := path.Join("log", last[0].Pos.File())
	if err := m.disk.Flip(name, last[0].Pos.Offset+200, 1); err != nil {
		t.Fatal(err)
	}
	if m.scrubFor(m.c.ScrubInterval); !slices.Equal(m.DamagedFiles(), []string{name}) {
		t.Errorf("the damaged files are %v, want %s", m.DamagedFiles(), name)
	}
}
