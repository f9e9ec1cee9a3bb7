package member

import (
	cryptorand "crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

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

// One node of three starts with a clock that is ten years behind, and restarts with one that is ten
// years ahead. Both times it must lead its shard, recognise duplicates, and give messages the
// correct time.
func TestClockTenYearsOff(t *testing.T) {
	parallel(t)
	const tenYears = 10 * 365 * 24 * time.Hour
	c := testCluster(t, 3)
	c.Spec.Shards = 1
	c.Spec.ElectionTimeout = v1alpha1.Duration(200 * time.Millisecond) // n2 gets its shard back after three timeouts
	nodes := map[string]*testNode{"n1": startNode(t, c, "n1"), "n3": startNode(t, c, "n3")}
	defer endAll(t, nodes)
	publish := func(topic string) (ack string) {
		v := dialNode(t, c, "n2")
		defer v.c.Close() // an open connection delays the node's exit by a second
		eventually(t, 30*time.Second, func() bool {
			ack = v.ask("PUBN %s 1 id=a\nx", topic)
			return strings.HasPrefix(ack, "+ACK ")
		})
		return ack
	}
	for i, shift := range []time.Duration{-tenYears, tenYears} {
		if n := nodes["n2"]; n != nil {
			if err := n.end(t); err != nil {
				t.Fatal(err)
			}
		}
		nodes["n2"] = startNodeWith(t, c, "n2", func(o *Options) { o.Clock = timesvc.NewSystem(timesvc.Skew{Shift: shift}) })
		var s nodestatus.Status // of n2, when the loop has ended
		for _, id := range []string{"n1", "n3", "n2"} {
			eventually(t, 30*time.Second, func() bool {
				s = statusOf(t, c, id)
				return s.Clock.State == string(timesvc.Synchronised) && len(s.Groups) == 2 && s.Groups[1].Leader == "n2"
			})
		}
		topic := fmt.Sprint("t", i)
		var stamp int64
		if _, err := fmt.Sscanf(publish(topic), "+ACK "+topic+" 0 ts=%d", &stamp); err != nil {
			t.Fatal(err)
		}
		for what, wrong := range map[string]time.Duration{
			"the reported offset":             time.Duration(s.Clock.OffsetMicros)*time.Microsecond - shift,
			"the stamp":                       time.Until(time.UnixMicro(stamp)),
			"the timestamp for Kafka clients": time.Until(firstKafkaTimestamp(t, c, topic)),
		} {
			if wrong.Abs() > 24*time.Hour {
				t.Errorf("shift %v: %s is off by %v", shift, what, wrong)
			}
		}
		if ack := publish("t0"); !strings.HasPrefix(ack, "+ACK t0 0 ") || !strings.Contains(ack, " dup=1") {
			t.Errorf("shift %v: a duplicate gets %s", shift, ack)
		}
	}
}

// firstKafkaTimestamp returns the timestamp that Kafka clients see for a topic's first message.
func firstKafkaTimestamp(t *testing.T, c *v1alpha1.Cluster, topic string) time.Time {
	t.Helper()
	req := &kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1,
		Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: 0}}}}}
	var p kmsg.ListOffsetsResponseTopicPartition
	eventually(t, 30*time.Second, func() bool {
		return slices.ContainsFunc(c.Spec.Nodes, func(n v1alpha1.NodeSpec) bool {
			p = askKafka[*kmsg.ListOffsetsResponse](t, n, req).Topics[0].Partitions[0]
			return p.ErrorCode == 0 && p.Offset == 0
		})
	})
	return time.UnixMilli(p.Timestamp)
}
