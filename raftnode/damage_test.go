package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3/raftpb"
)

// A follower that was down needs an entry that is damaged on the leader's disk. The follower gets
// the entry from another node, and the leader keeps running.
func TestFollowerCatchesUpDespiteADamagedLeader(t *testing.T) {
	reported := 0
	c := newCluster(t, options{nodes: 3, seed: 5, wal: true, change: func(c *Config) { c.Damaged = func(error) { reported++ } }})
	c.untilLeader(0)
	c.run(20 * time.Second) // long enough for the group's preferred voter to become the leader
	leader := c.leader(0)
	down := c.node(leader.id%3 + 1)
	down.crash()
	for i := range 100 {
		p := fmt.Sprintf("m%d-%s", i, strings.Repeat("x", 2000))
		leader.propose(0, p)
		c.untilDone(p)
	}
	disk := leader.disk.(*walDisk)
	pos, err := disk.w.Group(0).Pos(20)
	if err != nil {
		t.Fatal(err)
	}
	if err := disk.fs.Flip("wal/"+pos.File(), pos.Offset, 1); err != nil {
		t.Fatal(err)
	}
	down.start()
	c.until(time.Minute, "the follower has everything", func() bool { return down.applied[0] >= leader.applied[0] })
	if !leader.up || leader.gen != 1 || reported == 0 {
		t.Errorf("the damaged node runs: %v; it has reported the damage %d times", leader.up, reported)
	}
}

// rottingLog is a log in which exactly one read (a call of Entries or Pos) fails with a damage
// error. All other reads succeed.
type rottingLog struct {
	*memLog
	intact int // how many more reads succeed before one fails; negative after the failure
}

var errRotten = &wal.CorruptError{Err: errors.New("the checksum is wrong")}

func (l *rottingLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if l.intact--; l.intact == -1 {
		return nil, errRotten
	}
	return l.memLog.Entries(lo, hi, maxSize)
}

func (l *rottingLog) Pos(index uint64) (wal.Pos, error) {
	if l.intact--; l.intact == -1 {
		return wal.Pos{}, errRotten
	}
	return l.memLog.Pos(index)
}

// At startup, a node reads its log in order to apply the entries. The test repeats the start,
// making the first read fail, then the second, and so on. Each time, the Host must stop with the
// error of that read. The test also runs with a single voter, because such a voter campaigns at
// once, and the campaign causes further reads of the log.
func TestDamagedEntryToApplyStopsTheHost(t *testing.T) {
	for _, voters := range [][]uint64{{1}, {1, 2, 3}} {
		for intact := 0; ; intact++ {
			hard := &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(10))}
			log := &rottingLog{&memLog{hard: hard, ents: entries(10)}, intact}
			err := replay(t, voters, log)
			if log.intact >= 0 && err == nil {
				break
			}
			if !errors.Is(err, errRotten) {
				t.Fatalf("%d voters, read %d: %v", len(voters), intact, err)
			}
		}
	}
}

// replay starts a host, checks the entries that it delivers, and returns the result of Host.Err.
func replay(t *testing.T, voters []uint64, log storage) error {
	cfg, err := Config{ID: 1, Conf: founding(voters...), Groups: []GroupID{0}, Incarnation: 1, MaxApplyBytes: 1}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	// With the following limit, raft reads three entries for each Ready. Because MaxApplyBytes is 1,
	// the Host cannot deliver all entries at once, and reads some of them from the log a second time.
	cfg.maxMessageBytes = 40
	h, err := newHost(cfg, func(GroupID) storage { return log })
	if err != nil {
		t.Fatal(err)
	}
	for out, ok := h.Next(); ok; out, ok = h.Next() {
		for _, a := range out.Apply {
			for _, e := range a.Entries {
				if string(e.Data) != "x" || e.Pos.Offset == 0 {
					t.Fatalf("delivered %+v", e)
				}
				h.Applied(0, e.Index)
			}
		}
	}
	return h.Err()
}
