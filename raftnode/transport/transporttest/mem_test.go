package transporttest

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/wiber/wiber/raftnode/transport"
)

// virtual is a minimal simulation: a queue of events.
type virtual struct {
	now time.Duration
	seq int
	due dueEvents
}

type dueEvent struct {
	at  time.Duration
	seq int
	do  func()
}

type dueEvents []dueEvent

func (d dueEvents) Len() int { return len(d) }
func (d dueEvents) Less(i, j int) bool {
	return d[i].at < d[j].at || d[i].at == d[j].at && d[i].seq < d[j].seq
}
func (d dueEvents) Swap(i, j int) { d[i], d[j] = d[j], d[i] }
func (d *dueEvents) Push(x any)   { *d = append(*d, x.(dueEvent)) }
func (d *dueEvents) Pop() any {
	x := (*d)[len(*d)-1]
	*d = (*d)[:len(*d)-1]
	return x
}

func (v *virtual) schedule(after time.Duration, do func()) {
	v.seq++
	heap.Push(&v.due, dueEvent{v.now + after, v.seq, do})
}

func (v *virtual) run() { v.until(time.Hour) }

// until runs the events up to a time.
func (v *virtual) until(end time.Duration) {
	for len(v.due) > 0 && v.due[0].at <= end {
		e := heap.Pop(&v.due).(dueEvent)
		v.now = e.at
		e.do()
	}
}

// network is a Mem of three nodes with a record of the received messages.
type network struct {
	*Mem
	v     virtual
	nodes []*MemNode
	trace []string
}

func newNetwork(seed uint64, f MemFaults) *network {
	n := &network{}
	n.Mem = NewMem(MemOptions{Schedule: n.v.schedule, Rand: rand.New(rand.NewPCG(seed, 0)), Faults: f})
	for id := range uint64(3) {
		n.nodes = append(n.nodes, n.attach(id+1))
	}
	n.v.run()
	return n
}

func (n *network) attach(id uint64) *MemNode {
	say := func(format string, v ...any) {
		n.trace = append(n.trace, fmt.Sprintf("%v: ", n.v.now)+fmt.Sprintf(format, v...))
	}
	return n.Attach(id, 1, transport.Receiver{
		OnMessage: func(from uint64, m transport.Message) { say("%d->%d %s", from, id, m.Body) },
		OnUp:      func(p uint64) { say("%d sees %d up", id, p) },
		OnDown:    func(p uint64) { say("%d sees %d down", id, p) },
	})
}

// The same seed produces the same faults, a different seed produces different ones, and each
// configured fault occurs.
func TestMemRepeatsExactly(t *testing.T) {
	play := func(seed uint64) ([]string, MemStats) {
		n := newNetwork(seed, MemFaults{MinDelay: time.Millisecond, MaxDelay: 9 * time.Millisecond, Loss: 0.1, Duplicate: 0.1, Late: 0.1, LateBy: time.Second})
		for i := range 300 {
			n.nodes[i%3].Send(uint64(i%2)+1, transport.Message{Kind: transport.KindNack, Body: fmt.Append(nil, i)})
		}
		n.v.run()
		return n.trace, n.Stats()
	}
	a, stats := play(1)
	b, _ := play(1)
	c, _ := play(2)
	if !slices.Equal(a, b) {
		t.Error("the same seed gave two traces")
	}
	if slices.Equal(a, c) {
		t.Error("two seeds gave the same trace")
	}
	if stats.Sent != 300 || stats.Lost == 0 || stats.Duplicated == 0 || stats.Late == 0 || stats.Overtaken == 0 || stats.Delivered != stats.Sent-stats.Lost+stats.Duplicated {
		t.Errorf("%+v", stats)
	}
}

func TestMemCutsOneDirection(t *testing.T) {
	n := newNetwork(1, MemFaults{})
	n.trace = nil
	n.Cut(1, 2)
	n.nodes[0].Send(2, transport.Message{Kind: transport.KindNack, Body: []byte("lost")})
	n.nodes[1].Send(1, transport.Message{Kind: transport.KindNack, Body: []byte("there")})
	n.v.until(time.Second)
	n.Heal(1, 2)
	n.Isolate(3)
	n.nodes[2].Send(1, transport.Message{Kind: transport.KindNack, Body: []byte("lost")})
	n.nodes[0].Send(3, transport.Message{Kind: transport.KindNack, Body: []byte("lost")})
	n.nodes[0].Send(2, transport.Message{Kind: transport.KindNack, Body: []byte("back")})
	n.v.until(1500 * time.Millisecond)
	if want := []string{"200µs: 2->1 there", "300µs: 1->2 back"}; !slices.Equal(n.trace, want) || n.Stats().Cut != 3 {
		t.Errorf("%v, %+v", n.trace, n.Stats())
	}
}

// A long interruption ends the connections in both directions. When the interruption is over, the
// nodes connect again.
func TestMemEndsSilentConnections(t *testing.T) {
	n := newNetwork(1, MemFaults{})
	n.trace = nil
	n.Cut(1, 2)
	n.v.until(1900 * time.Millisecond)
	if len(n.trace) != 0 {
		t.Errorf("%v", n.trace)
	}
	n.v.run()
	n.nodes[1].Send(1, transport.Message{Kind: transport.KindNack, Body: []byte("lost")})
	n.v.run()
	n.Heal(1, 2)
	n.v.run()
	var what []string
	for _, line := range n.trace {
		_, event, _ := strings.Cut(line, ": ")
		what = append(what, event)
	}
	if want := []string{"1 sees 2 down", "2 sees 1 down", "1 sees 2 up", "2 sees 1 up"}; !slices.Equal(what, want) {
		t.Errorf("%v", n.trace)
	}
}

// Nodes that start during a short interruption are connected afterwards.
func TestMemConnectsAfterAShortCut(t *testing.T) {
	n := newNetwork(1, MemFaults{})
	n.Cut(1, 2)
	n.Crash(1)
	n.v.until(time.Second)
	n.attach(1)
	n.v.until(1500 * time.Millisecond)
	n.trace = nil
	n.Heal(1, 2)
	n.v.run()
	if all := strings.Join(n.trace, ", "); !strings.Contains(all, "1 sees 2 up") || !strings.Contains(all, "2 sees 1 up") {
		t.Error(all)
	}
}

func TestMemCrashIsReportedToConnectedNodes(t *testing.T) {
	n := newNetwork(1, MemFaults{})
	n.trace = nil
	n.Cut(1, 3)
	n.nodes[1].Send(1, transport.Message{Kind: transport.KindNack, Body: []byte("for the next one")})
	n.Crash(1)
	n.nodes[0].Send(2, transport.Message{Kind: transport.KindNack, Body: []byte("from the dead")})
	n.attach(1)
	n.nodes[0].Close() // closing the old incarnation must not crash the new one
	n.v.run()
	want := []string{"200µs: 2->1 for the next one", "200µs: 2 sees 1 down", "200µs: 1 sees 2 up", "200µs: 2 sees 1 up", "2.0001s: 3 sees 1 down"}
	if !slices.Equal(n.trace, want) {
		t.Errorf("%q", n.trace)
	}
}

func TestMemSharesNoMemory(t *testing.T) {
	n := newNetwork(1, MemFaults{})
	var got transport.Message
	n.Attach(2, 1, transport.Receiver{OnMessage: func(_ uint64, m transport.Message) { got = m }})
	m := transport.Message{Kind: transport.KindRaft, Group: 2, Raft: &raftpb.Message{Entries: []*raftpb.Entry{{Index: new(uint64(8)), Data: []byte("data")}}}}
	want := proto.Clone(m.Raft)
	n.nodes[0].Send(2, m)
	m.Raft.Entries[0].Data[0] = 'X'
	n.v.run()
	if got.Kind != m.Kind || got.Group != m.Group || !proto.Equal(got.Raft, want) {
		t.Errorf("%v", got)
	}
}

func TestMemNodeIsAddedAndDropped(t *testing.T) {
	n := newNetwork(1, MemFaults{})
	added := n.attach(7)
	n.v.run()
	n.trace = nil
	added.Send(1, transport.Message{Kind: transport.KindNack, Body: []byte("new")})
	n.v.run()
	greeted := 0
	added.recv.Accept = func(uint64, transport.Hello) error { greeted++; return fmt.Errorf("removed") }
	n.nodes[0].Drop(7)
	n.v.run()
	for i, want := range []string{"7->1 new", "1 sees 7 down", "7 sees 1 down"} {
		if len(n.trace) != 3 || !strings.HasSuffix(n.trace[i], want) || greeted != 1 {
			t.Fatalf("%q, and %d greetings after the drop", n.trace, greeted)
		}
	}
}
