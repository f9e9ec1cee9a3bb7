package member

import (
	"bytes"
	cryptorand "crypto/rand"
	"encoding/binary"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
)

// stamped is a Broker whose last timestamp is set by a test.
type stamped struct {
	*topics.Broker
	last topics.Stamp
}

func (s *stamped) LastStamp() topics.Stamp { return s.last }

// One warning is logged when a group's timestamps get more than 500 ms ahead of the reference time,
// and one info line is logged when the reference time has caught up.
func TestTimestampsAhead(t *testing.T) {
	var said bytes.Buffer
	now := int64(1_795_341_600_000_000)
	sm := &stamped{Broker: topics.NewBroker()}
	g := &group{id: raftnode.GroupID(1), sm: sm}
	e := &Engine{groups: []*group{g}, c: EngineConfig{
		Logger: slog.New(slog.NewTextHandler(&said, nil)),
	}}
	for _, step := range []struct {
		passed, ahead int64 // in µs: the time since the last step, and how far the stamp is ahead
		reported      int64
		says          string
	}{
		{0, -1_000_000, 0, ""},
		{1_000, 500_000, 0, ""},
		{1_000, 500_001, 500_001, "level=WARN msg=\"stamps are more than 500 ms ahead"},
		{1_000, 3_000_000, 3_000_000, ""},
		{2_400_000, 600_000, 600_000, ""},
		{100_001, 499_999, 0, "level=INFO msg=\"stamps are no longer ahead"},
		{1_000, -5, 0, ""},
		{1_000, 700_000, 700_000, "level=WARN"},
		{1_000, -5, 0, "level=INFO"},
		// This node's own clock was wrong. After synchronising, the reference time is an hour
		// earlier, but the timestamps are unchanged.
		{-3_600_000_000, 3_600_000_000, 3_600_000_000, "level=WARN"},
	} {
		now += step.passed
		sm.last = topics.Stamp{TS: uint64(now + step.ahead), Lamport: 7}
		said.Reset()
		g.mu.Lock()
		e.watchStampsLocked(g, now)
		g.unlock()
		if got := e.ahead()[g.id]; got != step.reported {
			t.Fatalf("%+v: shows %d", step, got)
		}
		if text := said.String(); (text == "") != (step.says == "") || !strings.Contains(text, step.says) {
			t.Fatalf("%+v: says %q", step, text)
		}
	}
	if e.lamport() != 7 {
		t.Fatalf("Lamport %d", e.lamport())
	}
}

// A node's status has one line for each peer's clock. If the peer answers probes and its readings
// are consistent, the line shows the state that the peer reports about itself. The eps in the line
// is the larger of the peer's own eps and the error of the measured offset.
func TestClockLineOfAPeer(t *testing.T) {
	for want, p := range map[string]timesvc.PeerStatus{
		"synchronised 12":   {State: timesvc.PeerOK, Known: true, Bound: 12, Heard: true, Eps: 9, ReportedState: timesvc.Synchronised},
		"holdover 90":       {State: timesvc.PeerOK, Known: true, Bound: 12, Heard: true, Eps: 90, ReportedState: timesvc.Holdover},
		"unsynchronised -1": {State: timesvc.PeerAhead, Known: true, Bound: 12, Heard: true, Eps: -1, ReportedState: timesvc.Unsyncd},
		"silent 700":        {State: timesvc.PeerSilent, Known: true, Bound: 700, Heard: true, Eps: 9, ReportedState: timesvc.Synchronised},
		"unknown -1":        {State: timesvc.PeerUnknown, Eps: 0, ReportedState: timesvc.Unsyncd},
	} {
		l := clockLine("n2", &p)
		state, eps, _ := strings.Cut(want, " ")
		if l.State != state || (eps == "-1") != (l.Eps == -1) || eps == "12" && l.Eps != 12 || eps == "90" && l.Eps != 90 || eps == "700" && l.Eps != 700 {
			t.Errorf("want %s: %+v", want, l)
		}
	}
}

// Other nodes use the start number to tell a node's clock from those of its earlier starts, so the
// number must be on disk before the clock is used. Otherwise the node could reuse the number after
// a crash, and its peers would take the old and the new clock for one clock that has jumped.
func TestEachStartHasItsOwnClock(t *testing.T) {
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	member := &Membership{Nodes: []NodeIdentity{{Name: "n1", RaftID: 1}, {Name: "n2", RaftID: 2}}}
	last := Start(0)
	for range 3 {
		disk = disk.Kill()
		folder, err := OpenFolder(disk, ".", "n1", cryptorand.Reader)
		if err == nil {
			err = folder.Join(member)
		}
		if err != nil {
			t.Fatal(err)
		}
		n := &node{o: Options{Node: "n1", Cluster: testCluster(t, 2), Key: testKey}, log: slog.New(slog.DiscardHandler), folder: folder, clock: timesvc.NewSystem(timesvc.Skew{})}
		c, err := n.startClock()
		if err != nil {
			t.Fatal(err)
		}
		_, question, _ := c.ref.Request(nil)
		got := Start(binary.LittleEndian.Uint64(question[24:]))
		if got <= last || savedIdentity(t, disk).Start != got {
			t.Fatalf("the clock has number %x after %x, on the disk is %x", got, last, savedIdentity(t, disk).Start)
		}
		last = got
	}
}
