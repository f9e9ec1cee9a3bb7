package sim

import (
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

// rebuildStory is a cluster without random faults, whose usual clients have finished.
type rebuildStory struct {
	*world
	t          *testing.T
	n1, n2, n3 *node
	client     ballast // counts the acknowledgements
}

func newRebuildStory(t *testing.T, shards int) *rebuildStory {
	cryptotest.SetGlobalRandom(t, 1)
	w := newWorld(Options{Seed: 1, Shards: shards})
	w.calm, w.reclaims = true, true
	s := &rebuildStory{world: w, t: t, n1: w.nodes[0], n2: w.nodes[1], n3: w.nodes[2]}
	s.await("messages are stored", func() bool { return w.report.Counts["acknowledgements"] > 20 })
	w.work.stopped = true
	return s
}

func (s *rebuildStory) await(what string, done func() bool) {
	s.t.Helper()
	if s.until(s.now+restWithin, done); s.checks.violation != nil {
		s.t.Fatal(s.checks.violation)
	} else if !done() {
		s.t.Fatalf("timed out waiting until %s: %s", what, s.unrest())
	}
}

func (s *rebuildStory) pass(d time.Duration) { s.until(s.now+d, func() bool { return false }) }

func (s *rebuildStory) create(name string, keep topics.Retention) {
	spec := topics.DefaultSpec
	spec.Retention = keep
	s.n2.putTopic(name, spec)
	s.await(name+" exists", func() bool { _, ok := s.n2.engine.Topic(name); return ok })
}

func (s *rebuildStory) delete(name string) {
	s.n2.engine.Change(topics.NewDelete(topics.Delete{Name: name}), restWithin, func(topics.Result, error) {})
}

func (s *rebuildStory) send(name string, size int) {
	t, _ := s.n2.engine.Topic(name)
	s.n2.publish(&backend.Publish{Topic: name, UID: t.UID, Done: &s.client}, strings.Repeat("b", size))
}

// store publishes a message, and waits for its acknowledgement.
func (s *rebuildStory) store(name string, size int) {
	s.t.Helper()
	before := s.client.stored
	s.send(name, size)
	s.await("a message is stored", func() bool { return s.client.stored > before })
}

// freeLogs makes all nodes free the start of their logs, so that a new replica needs a snapshot.
func (s *rebuildStory) freeLogs() {
	s.create("gone", topics.Retention{})
	for range 40 {
		s.store("gone", 8<<10)
	}
	s.delete("gone")
	s.await("the logs are freed", func() bool { return s.n2.log.Group(1).Base() > 0 && s.n3.log.Group(1).Base() > 0 })
}

func (s *rebuildStory) limitDisk(n *node, size int64) {
	n.space = func() int64 { return size - n.disk.Bytes() }
	n.limit()
}

// expectMessages checks that n1 catches up, and can read the given number of messages of a topic.
func (s *rebuildStory) expectMessages(name string, want int) {
	s.t.Helper()
	s.await("n1 has caught up", s.checks.atRest)
	t, _ := s.n1.engine.Topic(name)
	if got, err := s.n1.engine.Read(t.Stream(0), 0, 1<<30); len(got) != want || err != nil {
		s.t.Errorf("n1 has %d messages of %s, want %d: %v", len(got), name, want, err)
	}
}

// One node has a slow disk. n1 is erased, and as soon as it is ready, n2 is erased and the other
// nodes lose power. n1 and n3 have everything, so they must elect leaders and rebuild n2.
func TestClusterSurvivesASecondLossWhenTheFirstIsReady(t *testing.T) {
	for _, slow := range []string{"n1", "n2", "n3"} {
		t.Run(slow, func(t *testing.T) {
			s := newRebuildStory(t, 2)
			m := nemesis{s.world}
			s.byName(slow).slow = 500 * time.Millisecond
			m.erase(s.n1)
			s.await("n1 is ready", func() bool { return !s.n1.erased })
			m.erase(s.n2)
			m.crash(s.n1, s.n1.powerCut)
			m.crash(s.n3, s.n3.powerCut)
			s.byName(slow).slow = 0
			s.await("n2 is ready", s.checks.atRest)
			if got := s.report.Counts["new replicas of erased folders"]; got != 2 {
				t.Errorf("%d nodes were rebuilt, want 2", got)
			}
		})
	}
}

// The disk of n1 is too small for the topic "big". Every segment also has messages of "kept", so
// after the deletion n1 must compact what it has fetched, even if it has restarted.
func TestRebuildOnAFullDiskContinuesAfterADeletion(t *testing.T) {
	const messages = 250
	s := newRebuildStory(t, 1)
	s.freeLogs()
	s.create("big", topics.Retention{})
	s.create("kept", topics.Retention{})
	for range messages {
		s.store("big", 8<<10)
		s.store("kept", 1<<10)
	}
	nemesis{s.world}.erase(s.n1)
	s.limitDisk(s.n1, 1<<20)
	if s.pass(5 * time.Second); !s.n1.erased || s.n1.engine.Storage().FetchedBytes < 512<<10 {
		t.Fatalf("the rebuild has not filled the disk: %+v", s.n1.engine.Storage())
	}
	nemesis{s.world}.crash(s.n1, s.n1.powerCut)
	s.delete("big")
	s.expectMessages("kept", messages)
}

// n1 fills its disk with "big" and falls behind. It can apply the deletion only with a snapshot,
// and has no room for the messages of "kept" that come first.
func TestFullReplicaCatchesUpAfterADeletion(t *testing.T) {
	const messages = 80
	s := newRebuildStory(t, 1)
	s.create("big", topics.Retention{})
	s.create("kept", topics.Retention{})
	s.limitDisk(s.n1, 2<<20)
	for range 250 {
		s.store("big", 8<<10)
		s.store("big", 100)
	}
	for range messages {
		s.store("kept", 8<<10)
	}
	s.delete("big")
	s.expectMessages("kept", messages)
}

// The network is so slow that n1 gains little on the client, and fetches several times the size of
// the topic.
func TestRebuildFreesWhatExpires(t *testing.T) {
	const size = 1 << 20
	s := newRebuildStory(t, 1)
	s.create("events", topics.Retention{Bytes: size})
	for range 160 {
		s.store("events", 8<<10)
	}
	s.pass(3 * time.Second)
	s.net.SetFaults(transporttest.MemFaults{MinDelay: 50 * time.Millisecond, MaxDelay: 50 * time.Millisecond})
	nemesis{s.world}.erase(s.n1)
	var peak int64
	for end := s.now + 3*restWithin; s.n1.erased && s.now < end; s.pass(80 * time.Millisecond) {
		s.send("events", 8<<10)
		if s.n1.log != nil {
			peak = max(peak, s.n1.log.UsedBytes())
		}
	}
	s.await("n1 is ready", func() bool { return !s.n1.erased })
	fetched := s.n1.engine.Storage().FetchedBytes
	t.Logf("n1 fetched %d KiB, and its log had up to %d KiB", fetched>>10, peak>>10)
	if fetched < 3*size || peak > 2*size {
		t.Errorf("want more than %d KiB fetched, and at most %d KiB in the log", 3*size>>10, 2*size>>10)
	}
}
