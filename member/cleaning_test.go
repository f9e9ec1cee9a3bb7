package member

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
)

// cleaningNode is a single node with a topic "a", and with clocks that all show single.now.
type cleaningNode struct{ *single }

func startCleaningNode(t *testing.T, disk *vfstest.Mem, now time.Duration) cleaningNode {
	t.Helper()
	s, m := &single{t: t, disk: disk, inbox: newInbox(), now: now}, *onlyN1
	m.Level = topics.CompactionLevel
	folder := startFolder(t, disk, "n1", &m)
	var err error
	if s.log, err = openSmallLog(folder); err != nil {
		t.Fatal(err)
	}
	s.Engine, err = NewEngine(EngineConfig{
		Folder: folder, Log: s.log, Transport: outside(func(uint64, transport.Message) {}),
		Reference: func() (int64, int64) { return 1e15 + s.now.Microseconds(), 0 },
		Raw:       func() (time.Duration, uint32) { return s.now, 0 },
		Mono:      s.mono, Wake: s.inbox.wake, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	for range 40 {
		s.tick()
	}
	return cleaningNode{s}
}

func (n cleaningNode) configure(c topics.Compaction, annotations ...topics.Annotation) {
	spec := topics.DefaultSpec
	spec.Compaction = c
	n.Change(topics.NewPut(topics.TopicChange{Name: "a", Spec: spec, SetAnnotations: true, Annotations: annotations}), 0, func(r topics.Result, err error) {
		if err != nil || r.Code != topics.OK {
			n.t.Errorf("configure the topic: %v, %v", r.Code, err)
		}
	})
	n.pump()
}

func (n cleaningNode) stream() topics.Stream {
	topic, _ := n.Topic("a")
	return topic.Stream(0)
}

func (n cleaningNode) put(key string, value []byte) {
	n.t.Helper()
	var got answered
	n.Publish(&backend.Publish{Topic: "a", UID: n.stream().UID, Batch: batch.AppendRecord(nil, &batch.Record{Key: []byte(key), Value: value}), Done: &got})
	if n.pump(); got.err != nil {
		n.t.Fatal(got.err)
	}
}

// run does the work of all loops the given number of times, and lets time pass before each.
func (n cleaningNode) run(times int, every time.Duration) {
	n.t.Helper()
	for range times {
		n.now += every
		n.tick()
		n.Expire()
		if err := n.Reclaim(); err != nil {
			n.t.Fatal(err)
		}
		for busy := true; busy; {
			written := n.log.Bytes()
			busy = n.Clean()
			n.pump()
			n.idle()
			busy = n.settle() || busy || n.log.Bytes() != written
		}
	}
}

func (n cleaningNode) want(when string, offsets ...uint64) {
	n.t.Helper()
	var got []uint64
	state, problem := n.Cleaning(n.stream()), n.CleaningProblem(n.stream())
	for from := state.First; from < state.Next; {
		ranges, err := n.Ranges(n.stream(), from, 1)
		if err != nil {
			n.t.Fatal(err)
		}
		if _, from = ranges[0].Range(); ranges[0].Batch != nil {
			got = append(got, ranges[0].Base)
		}
	}
	if !slices.Equal(got, offsets) || problem != "" {
		n.t.Fatalf("%s: the offsets are %v, want %v; problem %q", when, got, offsets, problem)
	}
}

func TestSettingThePolicyCleansATopicAndFreesItsSegments(t *testing.T) {
	t.Parallel()
	n := startCleaningNode(t, vfstest.NewMem(rand.New(rand.NewPCG(1, 2))), 0)
	n.configure(topics.Compaction{})
	for i := range 100 {
		n.put("abc"[i%3:][:1], make([]byte, 10<<10))
	}
	compact := topics.Compaction{Policy: topics.Compact, DirtyPercent: 50}
	n.configure(compact, topics.Annotation{Key: v1alpha1.AnnotationRestoring, Value: "backup"})
	n.run(3, time.Second)
	if n.Cleaning(n.stream()).Pass != 0 {
		t.Fatal("the topic was cleaned during a restore")
	}
	n.configure(compact)
	n.run(10, time.Second)
	n.want("after the pass", 97, 98, 99)
	if freed := n.Storage().FreedBytes; freed < 800<<10 {
		t.Errorf("%d bytes were freed, want most of 1000 KiB", freed)
	}
}

// An entry records at most 71 minutes, so an idle leader has to write some while a tombstone waits.
func TestATombstoneIsKeptForADayAcrossIdleTimesAndARestart(t *testing.T) {
	t.Parallel()
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 2)))
	n := startCleaningNode(t, disk, 0)
	n.configure(topics.Compaction{Policy: topics.Compact, DirtyPercent: 50, IntervalUS: 2 * 3600e6, KeepTombstonesUS: 24 * 3600e6})
	n.put("a", []byte("1"))
	n.put("a", nil)
	n.put("b", []byte("2"))
	n.run(11, 10*time.Minute)
	n.want("within the interval", 0, 1, 2)
	n.run(3, 10*time.Minute)
	n.want("after the interval", 1, 2)
	n = startCleaningNode(t, disk, n.now)
	n.run(23*6, 10*time.Minute)
	n.want("within keepTombstones", 1, 2)
	n.run(2*6, 10*time.Minute)
	n.want("after keepTombstones", 2)

	n.run(3*6, 10*time.Minute)
	written := n.log.Bytes()
	if n.run(5*6, 10*time.Minute); n.log.Bytes() != written {
		t.Error("the node keeps writing after the tombstone has gone")
	}
}

// Otherwise a tombstone that is copied at that moment would be dropped too early.
func TestElapsedTimeIncludesEntriesThatAreNotApplied(t *testing.T) {
	t.Parallel()
	n := startCleaningNode(t, vfstest.NewMem(rand.New(rand.NewPCG(1, 2))), 0)
	n.configure(topics.Compaction{})
	n.now += 50 * time.Minute
	n.Publish(&backend.Publish{Topic: "a", UID: n.stream().UID, Batch: batch.AppendRecord(nil, &batch.Record{}), Done: &answered{}})
	if w := n.Pump(); w.Append == nil {
		t.Fatal("no entry was proposed")
	}
	if _, us := n.groups.Of(n.stream()).Cleanable().Ages(0); us != 50*60e6 {
		t.Errorf("the elapsed time is %d µs, want 50 minutes", us)
	}
}
