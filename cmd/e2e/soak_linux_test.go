//go:build long

package e2e

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// soak is a run of TestSoak.
type soak struct {
	*cluster
	feeds []*feed
	began time.Duration
	// known has each node's identity, by node name. An identity may change only when the test kills
	// or erases that node.
	known map[string]nodestatus.Identity
	usage sample // measured use of each resource on each node
}

// TestSoak is run by "make soak-real". It kills and erases nodes while clients publish. Retention
// limits the log to about 16 MiB, so the log's content is replaced several times a minute. After
// each fault, every node must have exactly one copy of each message that was acknowledged and has
// not expired. The use of disk and memory must not grow.
//
// n1 is not killed until the end, because restarting it would hide a leak.
func TestSoak(t *testing.T) {
	duration := time.Duration(setting("WIBER_SOAK_MINUTES", 30)) * time.Minute
	killEvery := time.Duration(setting("WIBER_SOAK_KILL_SECONDS", 60)) * time.Second
	wipeEvery := time.Duration(setting("WIBER_SOAK_WIPE_SECONDS", 300)) * time.Second
	s := startSoak(t)
	ticker := clock.NewTicker(min(killEvery, wipeEvery, time.Minute) / 4)
	defer ticker.Stop()
	kills, wipes := 0, 0
	for s.elapsed() < duration {
		<-ticker.C()
		s.measure()
		if int(s.elapsed()/killEvery) > kills {
			s.fault("killed", s.names[1+kills%2], s.kill)
			kills++
		}
		if int(s.elapsed()/wipeEvery) > wipes {
			s.fault("erased", s.names[2-wipes%2], s.wipe)
			wipes++
		}
	}
	work := s.storage("n1")
	s.fault("killed", "n1", s.kill)
	s.finishFeeds(s.feeds...)
	s.checkFlat()
	fmt.Printf("acked=%d kills=%d wipes=%d; n1 freed %d MiB and compacted %d KiB\n", s.acked(), kills+1, wipes, work.FreedBytes>>20, work.CompactedBytes>>10)
	if work.FreedBytes == 0 || work.CompactedBytes == 0 {
		t.Error("the run proves nothing: it freed or compacted nothing")
	}
}

func startSoak(t *testing.T) *soak {
	s := &soak{cluster: newCluster(t, smallSegments), known: map[string]nodestatus.Identity{}, usage: sample{}}
	s.start()
	limited := func(topic string, r v1alpha1.Retention) *feed {
		return &feed{topic: topic, retention: r, size: 1 << 10, burst: 16, every: 50 * time.Millisecond}
	}
	s.feeds = []*feed{
		limited("by-messages", v1alpha1.Retention{Messages: 4096}),
		limited("by-bytes", v1alpha1.Retention{Bytes: 4 << 20}),
		limited("by-age", v1alpha1.Retention{Age: v1alpha1.Duration(12 * time.Second)}),
		// This topic keeps its messages longer than the other topics do, so compaction has to copy
		// these messages before their segments can be freed. None of its messages expires in the
		// first 80 minutes.
		{topic: "kept", retention: v1alpha1.Retention{Messages: 10_000}, size: 32, burst: 1, every: 500 * time.Millisecond},
	}
	s.startFeeds(s.feeds...)
	for _, node := range s.names {
		s.known[node] = s.identity(node)
	}
	s.began = clock.Mono()
	return s
}

// fault calls do to kill or erase a node. do returns when the node is ready again, and fault then
// checks that all nodes have all messages.
func (s *soak) fault(what, node string, do func(node string)) {
	began := s.elapsed()
	do(node)
	took := s.elapsed() - began
	s.known[node] = s.identity(node)
	s.awaitBytes(s.feeds[0], 1<<10)
	s.checkFeeds(s.feeds...)
	s.checkNoEvents(v1alpha1.EventDataDamaged, v1alpha1.EventDataRepaired)
	fmt.Printf("%7s  %s %s: ready after %s; all nodes have all messages\n", began.Round(time.Second), what, node, took.Round(100*time.Millisecond))
}

// kill kills a node, and waits until its next process is ready with the same data.
func (s *soak) kill(node string) {
	before := s.known[node]
	s.signal(node, syscall.SIGKILL)
	eventually(s.t, 30*time.Second, node+" has restarted", func() error {
		if s.pid(node) == before.PID {
			return fmt.Errorf("its pid is still %d", before.PID)
		}
		return nil
	})
	s.awaitReady(s.names...)
	if now := s.identity(node); now.UID != before.UID || now.Incarnation != before.Incarnation+1 {
		s.t.Errorf("%s has lost its data or crashed after a kill: it was %+v, and is %+v", node, before, now)
	}
}

// measure records and prints how much disk space and memory each node uses, and how many files it
// has.
func (s *soak) measure() {
	line := fmt.Sprintf("%7s  acked %7d", s.elapsed().Round(time.Second), s.acked())
	for _, node := range s.names {
		id := s.identity(node)
		if id != s.known[node] {
			s.t.Fatalf("%s has restarted unexpectedly: it was %+v, and is %+v", node, s.known[node], id)
		}
		size, files := s.diskUse(node)
		rss, _ := memoryOf(s.t, id.PID)
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", id.PID))
		if err != nil {
			s.t.Fatal(err)
		}
		s.usage.add(node+" disk, MB", float64(size)/1e6)
		s.usage.add(node+" memory, MB", rss)
		s.usage.add(node+" files", float64(files))
		s.usage.add(node+" open files", float64(len(open)))
		line += fmt.Sprintf(" | %s disk %4.1f MB, %3d files, memory %3.0f MB", node, float64(size)/1e6, files, rss)
	}
	fmt.Println(line)
}

// checkFlat fails the test if the use of a resource has grown significantly from the second quarter
// of the run to the last quarter. It ignores the first quarter, in which the log and the caches
// fill up.
func (s *soak) checkFlat() {
	median := func(v []float64) float64 { return slices.Sorted(slices.Values(v))[len(v)/2] }
	for _, what := range slices.Sorted(maps.Keys(s.usage)) {
		v := s.usage[what]
		early, late := median(v[len(v)/4:len(v)/2+1]), median(v[3*len(v)/4:])
		fmt.Printf("%-14s  second quarter %5.1f, last quarter %5.1f (medians), maximum %5.1f\n", what, early, late, slices.Max(v))
		limit := 1.25 * early
		if strings.HasSuffix(what, "files") {
			limit = 1.5 * early // the number of files varies a lot between checkpoints
		}
		if late > limit {
			s.t.Errorf("%s: grew to more than %.1f", what, limit)
		}
	}
}

func (s *soak) identity(node string) (id nodestatus.Identity) {
	eventually(s.t, 10*time.Second, node+" responds", func() error { return getJSON(s.nodeURL(node, "/v1/identity"), &id) })
	return id
}

func (s *soak) elapsed() time.Duration { return clock.Mono() - s.began }

func (s *soak) acked() (n uint64) {
	for _, f := range s.feeds {
		n += f.acked.Load()
	}
	return n
}
