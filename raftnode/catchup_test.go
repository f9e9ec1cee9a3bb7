package raftnode

import (
	cryptorand "crypto/rand"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/timesvc"
	"go.etcd.io/raft/v3/raftpb"
)

// When followers are far behind in all groups, the leader reads only a limited amount from files in
// each step (see stepBytes). The followers still catch up.
func TestReadsForFollowersAreLimited(t *testing.T) {
	const size, tail = 20_000, 64 << 10
	c := newCatchUp(t, wal.Options{FS: vfstest.NewMem(rand.New(rand.NewPCG(1, 1))), Dir: "wal", Rand: cryptorand.Reader, TailBytes: tail}, 4, 200, size)
	c.run()
	if c.mostSent < stepBytes/2 || c.mostSent > stepBytes+size+tail {
		t.Errorf("up to %d bytes were sent in one step, of %d in total", c.mostSent, 4*200*size)
	}
}

// A leader that is busy with new entries limits how much faster it sends old entries to a learner.
// The learner still gains several megabytes in ten ticks, which are a second by default.
func TestABusyLeaderThrottlesALearner(t *testing.T) {
	const size, old = 100_000, 200
	c := newCatchUp(t, wal.Options{FS: vfstest.NewMem(rand.New(rand.NewPCG(1, 1))), Dir: "wal", Rand: cryptorand.Reader, TailBytes: 1 << 20}, 1, old, size)
	leader, load := c.hosts[0], &steadyLoad{entry: make([]byte, size)}
	leader.cores[0].proposer = load
	ticks, total := 0, 0
	for ; !c.settled(); ticks++ {
		if ticks > old*size/(400<<10) {
			t.Fatalf("the learner has not caught up after %d ticks", ticks)
		}
		leader.Want(0, []uint64{1, 2})
		load.due = true
		leader.Wake(0)
		c.sent, c.tickInAppend = 0, true
		for c.step(0); len(c.inbox[1]) > 0; c.step(0) {
			c.step(1)
		}
		c.hosts[1].Tick()
		total += c.sent
		// The limit includes an extra 1 MiB for the newest entries, which the log keeps in memory
		// (TailBytes). Only reads from files are throttled.
		if most := learnerBurstBytes + 1<<20 + (ticks+1)*(learnerTickBytes+size*8/7); total > most {
			t.Fatalf("after %d ticks, the leader has sent %d bytes; the limit is %d", ticks, total, most)
		}
	}
}

// steadyLoad proposes one entry each time due is set.
type steadyLoad struct {
	entry []byte
	due   bool
}

func (l *steadyLoad) NextEntry(uint64) []byte {
	if !l.due {
		return nil
	}
	l.due = false
	return l.entry
}

// BenchmarkCatchUp adds a new node to a cluster whose leader has a long log on this machine's disk.
// It measures how long each step of the leader takes, because during a step the leader can do
// nothing else. In a step, the leader processes all messages that have arrived, as a node's raft
// loop does. Time spent in appends is not counted.
func BenchmarkCatchUp(b *testing.B) {
	for _, size := range []int{1 << 10, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("entry=%d", size), func(b *testing.B) {
			const total = 256 << 20
			b.SetBytes(total)
			for b.Loop() {
				b.StopTimer()
				c := newCatchUp(b, wal.Options{Dir: b.TempDir()}, 4, total/4/size, size)
				b.StartTimer()
				c.run()
				b.StopTimer()
				slices.Sort(c.steps)
				b.ReportMetric(float64(c.steps[len(c.steps)-1].Microseconds()), "max-us/step")
				b.ReportMetric(float64(c.steps[len(c.steps)/2].Microseconds()), "p50-us/step")
				b.ReportMetric(float64(len(c.steps)), "steps")
				_ = c.log.Close()
				b.StartTimer()
			}
		})
	}
}

// catchUp is a test cluster of two nodes. The leader has a real log. The new node keeps its log in
// memory, so that its appends complete instantly.
type catchUp struct {
	t        testing.TB
	log      *wal.WAL // the leader's log
	logs     map[GroupID]*memLog
	groups   []GroupID
	hosts    [2]*Host
	inbox    [2][]Message
	steps    []time.Duration
	appended time.Duration // duration of the leader's appends in this step
	sent     int           // bytes of entries that the leader sent in this step
	mostSent int
	clock    *timesvc.System
	// tickInAppend makes the leader's next tick happen during its next append.
	tickInAppend bool
}

func newCatchUp(t testing.TB, o wal.Options, groups, entries, size int) *catchUp {
	log, err := wal.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	c := &catchUp{t: t, log: log, logs: make(map[GroupID]*memLog), clock: timesvc.NewSystem(timesvc.Skew{})}
	for g := range GroupID(groups) {
		c.groups, c.logs[g] = append(c.groups, g), &memLog{}
	}
	data := make([]byte, size)
	const batch = 16 << 20
	for first := 0; first < entries; {
		n := min(entries-first, max(1, batch/groups/size))
		var recs []wal.Record
		for _, g := range c.groups {
			r := wal.Record{Group: uint64(g), HardState: &raftpb.HardState{Term: new(uint64(1)), Vote: new(uint64(1)), Commit: new(uint64(first))}}
			for i := range n {
				r.Entries = append(r.Entries, &raftpb.Entry{Term: new(uint64(1)), Index: new(uint64(first + i + 1)), Data: data})
			}
			recs = append(recs, r)
		}
		if err := log.Append(recs); err != nil {
			t.Fatal(err)
		}
		first += n
	}
	cfg := Config{ID: 1, Conf: founding(1), Groups: c.groups, Log: log, Incarnation: 1, Applied: func(GroupID) uint64 { return uint64(entries) - 1 }}
	if c.hosts[0], err = New(cfg); err != nil {
		t.Fatal(err)
	}
	cfg.ID, cfg.Applied = 2, nil
	if cfg, err = cfg.withDefaults(); err != nil {
		t.Fatal(err)
	}
	if c.hosts[1], err = newHost(cfg, func(g GroupID) storage { return c.logs[g] }); err != nil {
		t.Fatal(err)
	}
	return c
}

// run runs both nodes until the new node is a voter of all groups.
func (c *catchUp) run() {
	for !c.settled() {
		if len(c.inbox[0])+len(c.inbox[1]) == 0 {
			for _, g := range c.groups {
				c.hosts[0].Want(g, []uint64{1, 2})
			}
			c.hosts[0].Tick()
			c.hosts[1].Tick()
		}
		c.appended, c.sent = 0, 0
		begin := c.clock.Mono()
		c.step(0)
		c.steps = append(c.steps, c.clock.Mono()-begin-c.appended)
		c.mostSent = max(c.mostSent, c.sent)
		c.step(1)
	}
}

func (c *catchUp) settled() bool {
	return !slices.ContainsFunc(c.hosts[0].Status(), func(s GroupStatus) bool { return len(s.Voters) < 2 })
}

func (c *catchUp) step(i int) {
	in, h := c.inbox[i], c.hosts[i]
	c.inbox[i] = nil
	for _, m := range in {
		if err := h.Receive(m.Group, m.Raft); err != nil {
			c.t.Fatal(err)
		}
	}
	for {
		out, ok := h.Next()
		if !ok {
			return
		}
		for _, m := range out.Send {
			c.inbox[m.To-1] = append(c.inbox[m.To-1], m)
			for _, e := range m.Raft.GetEntries() {
				if i == 0 {
					c.sent += len(e.GetData())
				}
			}
		}
		for _, a := range out.Apply {
			h.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
		}
		if out.Append != nil {
			if i == 0 && c.tickInAppend {
				c.tickInAppend = false
				h.Tick()
			}
			c.append(i, out.Append)
			h.Appended()
		}
	}
}

func (c *catchUp) append(i int, recs []wal.Record) {
	if i == 1 {
		for _, r := range recs {
			c.logs[GroupID(r.Group)].write(r)
		}
		return
	}
	begin := c.clock.Mono()
	if err := c.log.Append(recs); err != nil {
		c.t.Fatal(err)
	}
	c.appended += c.clock.Mono() - begin
}
