package member

import (
	"encoding/binary"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
)

// The chain hash of n1 differs from that of n2. At first, n1 cannot tell which of the two is
// correct, and only reports a problem. When n3 reports the same hash as n2, n1 is outvoted. It must
// then stop with an error that names the nodes that differ from it.
func TestReplicaThatDiffersFromAMajorityStops(t *testing.T) {
	m := &Membership{ClusterID: "c", Cluster: "demo", Shards: 1, Nodes: []NodeIdentity{{Name: "n1", RaftID: 1, UID: "a"}, {Name: "n2", RaftID: 2}, {Name: "n3", RaftID: 3}}}
	folder := startFolder(t, vfstest.NewMem(rand.New(rand.NewPCG(1, 1))), "n1", m)
	log, err := openSmallLog(folder)
	if err != nil {
		t.Fatal(err)
	}
	sent := map[uint64]int{} // the number of chain hash reports sent to each node
	e, err := NewEngine(EngineConfig{
		Folder: folder, Log: log,
		Transport: outside(func(to uint64, m transport.Message) {
			if m.Kind == transport.KindChain {
				sent[to]++
			}
		}),
		Reference: func() (int64, int64) { return 1_000_000, 0 }, Raw: standing, Mono: func() time.Duration { return 0 },
		Wake: func() {}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	theirs := topics.Chain{1}
	clock := binary.LittleEndian.AppendUint64(nil, 2) // the body of a Clock command starts with the leader's raft id
	clock = binary.LittleEndian.AppendUint64(clock, 1)
	clock = append(append(clock, theirs[:]...), 0, 0, 0, 0)
	err = e.Apply(raftnode.Apply{Group: 1, Entries: []raftnode.Entry{
		{Index: 1, Term: 1},
		{Index: 2, Term: 1, Data: topics.AppendCommand(nil, topics.Command{Kind: topics.KindClock, Body: clock})},
	}})
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Pump().Err; err != nil || sent[2] != 1 || sent[3] != 1 {
		t.Fatalf("%v; reports sent: %v", err, sent)
	}
	if p := e.problems(); len(p) != 1 || p[0].Reason != "ReplicasDiffer" || p[0].Group != "0" || !strings.Contains(p[0].Message, "no majority to decide which is correct") {
		t.Fatalf("%+v", p)
	}
	for range 2 {
		e.Receive(3, transport.Message{Kind: transport.KindChain, Group: 1, Body: topics.EncodeChain(nil, topics.ChainReport{Index: 1, Chain: theirs})})
	}
	if sent[3] != 2 {
		t.Errorf("n3 got %d reports: one for all, and one answer", sent[3])
	}
	err = refusal(e.Pump().Err)
	if !errors.Is(err, ErrNotRestartable) || !strings.Contains(err.Error(), "shard 0: the data of n1 differs from that of n2 and n3") {
		t.Fatal(err)
	}
}
