package raftnode

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/timesvc"
)

// realNode runs a Host with a raft loop, an append loop, real files and real connections.
type realNode struct {
	host   *Host
	log    *wal.WAL
	net    *transport.TCP
	ln     net.Listener
	inputc chan func() // functions for the raft loop to run; senders block while the channel is full
	cancel context.CancelFunc
	wg     sync.WaitGroup

	// Only the raft loop may access the following fields.
	role    Role
	waiting [][]byte
	tell    map[uint64]chan struct{} // a channel for each proposal number, closed when that proposal is applied
	applied []uint64                 // numbers of the applied proposals, in order
}

func (n *realNode) NextEntry(uint64) []byte {
	var joined []byte
	for _, w := range n.waiting {
		joined = append(joined, w...)
	}
	n.waiting = nil
	return joined
}

const realBytes = 128

func startReal(t testing.TB, dir string, id, incarnation uint64, ln net.Listener, peers map[uint64]string) *realNode {
	t.Helper()
	log, err := wal.Open(wal.Options{Dir: filepath.Join(dir, fmt.Sprint("n", id))})
	if err != nil {
		t.Fatal(err)
	}
	n := &realNode{log: log, ln: ln, inputc: make(chan func(), 1024), tell: make(map[uint64]chan struct{})}
	var voters []uint64
	for id := range uint64(len(peers)) {
		voters = append(voters, id+1)
	}
	n.host, err = New(Config{ID: id, Conf: founding(voters...), Groups: []GroupID{0}, Log: log, Incarnation: incarnation, Proposer: func(GroupID) Proposer { return n }})
	if err != nil {
		t.Fatal(err)
	}
	var ctx context.Context
	ctx, n.cancel = context.WithCancel(context.Background())
	give := func(f func()) {
		select {
		case n.inputc <- f:
		case <-ctx.Done():
		}
	}
	n.net, err = transport.NewTCP(transport.TCPOptions{ID: id, Cluster: "real", Incarnation: incarnation, Peers: peers, Receiver: transport.Receiver{
		OnMessage: func(from uint64, m transport.Message) {
			give(func() {
				if err := n.host.Receive(GroupID(m.Group), m.Raft); err != nil {
					t.Error(err)
				}
			})
		},
		OnLink: func(peer uint64, up bool) { give(func() { n.host.Linked(peer, up) }) },
		OnDown: func(peer uint64) { give(func() { n.host.PeerClosed(peer) }) },
	}})
	if err != nil {
		t.Fatal(err)
	}
	n.wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			n.wg.Go(func() { n.net.Serve(c) })
		}
	})
	workc := make(chan []wal.Record, 1)
	n.wg.Go(func() {
		for {
			select {
			case recs := <-workc:
				if err := log.Append(recs); err != nil {
					t.Error(err)
					return
				}
				give(n.host.Appended)
			case <-ctx.Done():
				return
			}
		}
	})
	n.wg.Go(func() { n.loop(ctx, workc) })
	return n
}

func (n *realNode) loop(ctx context.Context, workc chan<- []wal.Record) {
	clock := timesvc.NewSystem(timesvc.Skew{})
	tick := clock.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	release := clock.NewTimer(time.Hour)
	defer release.Stop()
	for {
		select {
		case f := <-n.inputc:
			f()
			for range len(n.inputc) {
				(<-n.inputc)()
			}
		case <-tick.C():
			n.host.Tick()
		case <-release.C():
			n.host.Release()
		case <-ctx.Done():
			return
		}
		for {
			out, ok := n.host.Next()
			if !ok {
				break
			}
			for _, m := range out.Send {
				n.net.Send(m.To, transport.Message{Kind: transport.KindRaft, Group: uint64(m.Group), Raft: m.Raft})
			}
			if out.Append != nil {
				workc <- out.Append // never blocks: at most one append is outstanding
			}
			for _, s := range out.States {
				n.role = s.Role
			}
			for _, a := range out.Apply {
				n.apply(a)
			}
			if out.Held {
				release.Reset(time.Millisecond)
			}
		}
	}
}

func (n *realNode) apply(a Apply) {
	for _, e := range a.Entries {
		for d := e.Data; len(d) >= realBytes; d = d[realBytes:] {
			number := binary.LittleEndian.Uint64(d)
			n.applied = append(n.applied, number)
			if c := n.tell[number]; c != nil {
				delete(n.tell, number)
				close(c)
			}
		}
	}
	n.host.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
}

// do runs f in the raft loop and waits for it.
func (n *realNode) do(f func()) {
	done := make(chan struct{})
	n.inputc <- func() { f(); close(done) }
	<-done
}

// propose returns a channel that is closed when this node has applied the proposal.
func (n *realNode) propose(number uint64) <-chan struct{} { return n.proposeBytes(number, realBytes) }

// proposeBytes proposes size bytes that start with number. size must be a multiple of realBytes.
func (n *realNode) proposeBytes(number uint64, size int) <-chan struct{} {
	c := make(chan struct{})
	data := make([]byte, size)
	binary.LittleEndian.PutUint64(data, number)
	n.inputc <- func() {
		n.waiting, n.tell[number] = append(n.waiting, data), c
		n.host.Wake(0)
	}
	return c
}

// stop stops the node like a killed process: connections are closed, and nothing is synced.
func (n *realNode) stop() {
	_ = n.ln.Close()
	n.cancel()
	n.net.Close()
	n.wg.Wait()
	_ = n.log.Close()
}

type realCluster struct {
	t     testing.TB
	dir   string
	peers map[uint64]string
	nodes map[uint64]*realNode
}

func newReal(t testing.TB, size int) *realCluster {
	c := &realCluster{t: t, dir: t.TempDir(), peers: make(map[uint64]string), nodes: make(map[uint64]*realNode)}
	lns := make(map[uint64]net.Listener)
	for i := range uint64(size) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		lns[i+1], c.peers[i+1] = ln, ln.Addr().String()
	}
	for id, ln := range lns {
		c.nodes[id] = startReal(t, c.dir, id, 1, ln, c.peers)
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.stop()
		}
	})
	return c
}

// leader waits for a leader and returns it.
func (c *realCluster) leader() (uint64, *realNode) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		for id, n := range c.nodes {
			lead := false
			n.do(func() { lead = n.role == Leader })
			if lead {
				return id, n
			}
		}
	}
	c.t.Fatal("no node leads")
	return 0, nil
}

// With real goroutines, files and connections, no applied proposal is lost when leaders stop
// and restart.
func TestRealClusterSurvivesItsLeaders(t *testing.T) {
	c := newReal(t, 3)
	number := uint64(0)
	var done []uint64
	for round := range 4 {
		id, n := c.leader()
		for range 5 {
			var waits []<-chan struct{}
			for range 20 {
				number++
				waits = append(waits, n.propose(number))
				done = append(done, number)
			}
			for _, w := range waits {
				<-w
			}
		}
		n.stop()
		delete(c.nodes, id)
		if round == 3 {
			break
		}
		other, _ := c.leader()
		if other == id {
			t.Fatal("a stopped node leads")
		}
		ln, err := net.Listen("tcp", c.peers[id])
		if err != nil {
			t.Fatal(err)
		}
		c.nodes[id] = startReal(t, c.dir, id, uint64(round)+2, ln, c.peers)
	}
	_, n := c.leader()
	number++
	<-n.propose(number)
	seen := make(map[uint64]int)
	n.do(func() {
		for _, x := range n.applied {
			seen[x]++
		}
	})
	for _, x := range done {
		if seen[x] != 1 {
			t.Errorf("proposal %d was applied %d times", x, seen[x])
		}
	}
}

// BenchmarkReal runs three nodes in one process on this machine's disk. Each node syncs an entry
// before acknowledging it.
func BenchmarkReal(b *testing.B) {
	for _, flight := range []int{1, 64, 1024} {
		b.Run(fmt.Sprintf("inflight=%d", flight), func(b *testing.B) {
			c := newReal(b, 3)
			_, n := c.leader()
			number := uint64(0)
			number++
			<-n.propose(number)
			window := make(chan (<-chan struct{}), flight-1)
			syncs := n.log.Syncs()
			b.ReportAllocs()
			b.SetBytes(realBytes)
			for b.Loop() {
				number++
				w := n.propose(number)
				if flight == 1 {
					<-w
					continue
				}
				if len(window) == cap(window) {
					<-<-window
				}
				window <- w
			}
			b.ReportMetric(float64(n.log.Syncs()-syncs)/float64(b.N), "syncs/op")
		})
	}
}

// BenchmarkPublishDuringCatchUp measures the latency of proposals that are made one at a time. It
// measures first while a follower is down, and then while that follower catches up on the 512 MiB
// that it missed.
func BenchmarkPublishDuringCatchUp(b *testing.B) {
	c := newReal(b, 3)
	id, n := c.leader()
	away := id%3 + 1
	c.nodes[away].stop()
	delete(c.nodes, away)
	number := uint64(0)
	clock := timesvc.NewSystem(timesvc.Skew{})
	measure := func(name string, until func() bool) {
		var took []time.Duration
		for !until() {
			number++
			begin := clock.Mono()
			<-n.propose(number)
			took = append(took, clock.Mono()-begin)
		}
		slices.Sort(took)
		b.ReportMetric(float64(took[len(took)/2].Microseconds()), name+"-p50-us")
		b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), name+"-p99-us")
	}
	for b.Loop() {
		for range 512 {
			number++
			<-n.proposeBytes(number, 1<<20)
		}
		end := clock.Mono() + 3*time.Second
		measure("away", func() bool { return clock.Mono() > end })
		ln, err := net.Listen("tcp", c.peers[away])
		if err != nil {
			b.Fatal(err)
		}
		begin := clock.Mono()
		c.nodes[away] = startReal(b, c.dir, away, 2, ln, c.peers)
		measure("catch-up", func() bool {
			behind := true
			n.do(func() {
				s := n.host.Status()[0]
				for _, p := range s.Peers {
					behind = behind && (p.ID != away || p.Match+1 < s.Commit)
				}
			})
			return !behind
		})
		b.ReportMetric(512/(clock.Mono()-begin).Seconds(), "MiB/s")
	}
}
