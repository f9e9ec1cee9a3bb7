package raftnode

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

func entries(n int) (ents []*raftpb.Entry) {
	for i := range uint64(n) {
		ents = append(ents, &raftpb.Entry{Term: new(uint64(1)), Index: new(i + 1), Data: []byte("x")})
	}
	return ents
}

// The applied index of a checkpoint may be higher than the commit index in the log, because a new
// commit index is not synced at once. The Host then raises the commit index to the applied index.
// If either index is beyond the end of the log, the Host must refuse to start.
func TestTheCheckpointMayBeAheadOfTheCommit(t *testing.T) {
	for _, x := range []struct {
		name                  string
		last, commit, applied uint64
		err                   string
	}{
		{"the commit index is ahead", 10, 8, 5, ""},
		{"the state is ahead", 10, 3, 7, ""},
		{"the applied index is after the end of the log", 10, 3, 11, "applied index 11, but the log ends at 10"},
		{"the commit index is after the end of the log", 10, 12, 5, "committed index 12, but ends at 10"},
	} {
		t.Run(x.name, func(t *testing.T) {
			log := &memLog{
				hard: &raftpb.HardState{Term: new(uint64(1)), Vote: new(uint64(1)), Commit: new(x.commit)},
				ents: entries(int(x.last)),
			}
			cfg, err := Config{ID: 1, Conf: founding(1, 2, 3), Groups: []GroupID{0}, Incarnation: 1, Applied: func(GroupID) uint64 { return x.applied }}.withDefaults()
			if err != nil {
				t.Fatal(err)
			}
			h, err := newHost(cfg, func(GroupID) storage { return log })
			if x.err != "" {
				if err == nil || !strings.Contains(err.Error(), x.err) {
					t.Fatalf("%v", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if s := h.Status()[0]; s.Commit != max(x.commit, x.applied) || s.Applied != x.applied || s.Last != x.last {
				t.Errorf("%+v", s)
			}
			next := x.applied + 1
			for {
				out, ok := h.Next()
				if !ok {
					break
				}
				for _, a := range out.Apply {
					for _, e := range a.Entries {
						if e.Index != next {
							t.Errorf("entry %d was delivered, want %d", e.Index, next)
						}
						next++
					}
				}
			}
			if next != max(x.commit, x.applied)+1 {
				t.Errorf("delivered up to %d", next-1)
			}
		})
	}
}

func TestConfigErrors(t *testing.T) {
	good := Config{ID: 1, Conf: founding(1, 2, 3), Groups: []GroupID{0, 1}, Incarnation: 1}
	for name, change := range map[string]func(*Config){
		"the node's id":           func(c *Config) { c.ID = 0 },
		"configuration of the":    func(c *Config) { c.Conf = nil },
		"groups":                  func(c *Config) { c.Groups = nil },
		"each must be unique":     func(c *Config) { c.Groups = []GroupID{1, 1} },
		"incarnation":             func(c *Config) { c.Incarnation = 0 },
		"longer than a heartbeat": func(c *Config) { c.HeartbeatTicks = 10 },
		"has no log":              func(*Config) {},
	} {
		c := good
		change(&c)
		if _, err := New(c); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A node starts with a log that lacks entries that it has acknowledged. As soon as a message from
// the leader reveals the loss, the node must stop with an error. Its votes can no longer be
// trusted, and raft would panic on that message.
func TestANodeThatLostEntriesIsStopped(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 4})
	leader := c.untilLeader(0)
	stale := c.node(leader.id%3 + 1)
	log := stale.disk.(*sliceDisk).logs[0]
	before := slices.Clone(log.ents)
	for _, p := range []string{"a", "b", "c"} {
		leader.propose(0, p)
		c.untilDone(p)
	}
	c.run(time.Second)
	stale.crash()
	log.ents, log.hard = before, &raftpb.HardState{Term: log.hard.Term, Vote: log.hard.Vote, Commit: new(uint64(len(before)))}
	stale.start()
	c.until(10*time.Second, "the node is stopped", func() bool { return stale.lost != nil })
}

// A follower has a committed entry, and the leader has a different entry at the same index. This
// proves that acknowledged entries were lost, so the follower must report an error. Without that
// check, raft would ignore the leader's message, and the follower would stay behind forever.
func TestFollowerDetectsThatItsLeaderLostEntries(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 6})
	leader := c.untilLeader(0)
	leader.propose(0, "a")
	c.untilDone("a")
	c.run(time.Second)
	follower := c.node(leader.id%3 + 1)
	term, last := leader.states[0].Term, uint64(len(follower.disk.(*sliceDisk).logs[0].ents))
	message := func(index, logTerm, entryTerm uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(leader.id), To: new(follower.id), Term: new(term + 2), Index: new(index), LogTerm: new(logTerm),
			Entries: []*raftpb.Entry{{Index: new(index + 1), Term: new(entryTerm)}}}
	}
	if err := follower.host.Receive(0, message(last, term+1, term+1)); !errors.Is(err, ErrLost) {
		t.Errorf("the last entry is different: %v", err)
	}
	if err := follower.host.Receive(0, message(last-1, term, term+1)); !errors.Is(err, ErrLost) {
		t.Errorf("the last entry is replaced: %v", err)
	}
	if err := follower.host.Receive(0, message(last, term, term+1)); err != nil {
		t.Errorf("an entry is appended: %v", err)
	}
}

// A leader that lacks committed entries stops when a follower acknowledges them. The error is
// ErrElected rather than ErrLost: the leader has lost nothing itself, so it may restart.
func TestLeaderWithoutCommittedEntriesStops(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 5})
	leader := c.untilLeader(0)
	err := leader.host.Receive(0, &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), From: new(leader.id%3 + 1), To: new(leader.id),
		Term: new(leader.states[0].Term), Index: new(uint64(50))})
	if !errors.Is(err, ErrElected) {
		t.Errorf("entry 50 is acknowledged, but the log ends before it: %v", err)
	}
}

// The leader crashes. Config.Committed tells one of the two followers that entry 99 is committed,
// although neither follower has that entry. The informed follower must neither campaign nor vote
// for the other follower, so no leader is elected.
func TestNoLeaderWithoutCommittedEntries(t *testing.T) {
	reported := map[uint64]uint64{} // for each node, the index that its Config.Committed returns
	c := newCluster(t, options{nodes: 3, seed: 7, change: func(o *Config) {
		id := o.ID
		o.Committed = func(GroupID) uint64 { return reported[id] }
	}})
	leader := c.untilLeader(0)
	leader.propose(0, "a")
	c.untilDone("a")
	c.run(time.Second)
	elected := c.elected
	reported[leader.id%3+1] = 99
	leader.crash()
	c.run(20 * time.Second)
	if c.elected != elected {
		t.Error("a node without entry 99 was elected")
	}
	clear(reported)
	c.untilLeader(0)
}

// Messages that no Host would send are rejected before they reach raft.
func TestInvalidMessagesAreRejected(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 1})
	c.untilLeader(0)
	good := func() *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(uint64(3)), To: new(uint64(2)), Term: new(uint64(1)), Index: new(uint64(0)), LogTerm: new(uint64(0)), Entries: entries(2)}
	}
	for name, change := range map[string]func(*raftpb.Message){
		"for node 1":              func(m *raftpb.Message) { m.To = new(uint64(1)) },
		"not another node":        func(m *raftpb.Message) { m.From = new(uint64(2)) },
		"its sender is not":       func(m *raftpb.Message) { m.From = new(uint64(1 << nodeBits)) },
		"no term":                 func(m *raftpb.Message) { m.Term = nil },
		"its term":                func(m *raftpb.Message) { m.Term = new(uint64(1<<64 - 3)) },
		"above this node's":       func(m *raftpb.Message) { m.Term = new(uint64(1<<32 + 100)) },
		"commit index":            func(m *raftpb.Message) { m.Type, m.Commit = raftpb.MsgHeartbeat.Enum(), new(uint64(1<<63)) },
		"its index":               func(m *raftpb.Message) { m.Type, m.Index = raftpb.MsgAppResp.Enum(), new(uint64(1<<64-1)) },
		"entry 2 of term 1":       func(m *raftpb.Message) { m.Entries = m.Entries[1:] },
		"entry 1 of term 1":       func(m *raftpb.Message) { m.Index = new(uint64(5)) },
		"of term 7":               func(m *raftpb.Message) { m.Entries[1].Term = new(uint64(7)) },
		"unexpected message type": func(m *raftpb.Message) { m.Type = raftpb.MsgSnapStatus.Enum() },
		"no log begins":           func(m *raftpb.Message) { m.Type = raftpb.MsgSnap.Enum() },
		"MsgProp":                 func(m *raftpb.Message) { m.Type = raftpb.MsgProp.Enum() },
		"MsgStorageAppend":        func(m *raftpb.Message) { m.Type = raftpb.MsgStorageAppend.Enum() },
		"MsgTransferLeader":       func(m *raftpb.Message) { m.Type = raftpb.MsgTransferLeader.Enum() },
		"context has 3 bytes":     func(m *raftpb.Message) { m.Type, m.Context = raftpb.MsgHeartbeatResp.Enum(), []byte("abc") },
		"outside its list":        func(m *raftpb.Message) { m.Type = sharedHeartbeat.Enum() },
		"exactly one context":     func(m *raftpb.Message) { m.Type = raftpb.MsgReadIndex.Enum() },
		"MsgReadIndexResp":        func(m *raftpb.Message) { m.Type, m.Entries = raftpb.MsgReadIndexResp.Enum(), nil },
	} {
		m := good()
		change(m)
		if err := c.node(2).host.Receive(0, m); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, list := range map[string][]byte{
		"groups has 3 bytes":  []byte("abc"),
		"groups has 50 bytes": shared(listing{}, listing{}).Context,
		"unknown group 8":     shared(listing{group: 9}).Context,
		"its term":            shared(listing{term: 1 << 63, leader: true}).Context,
	} {
		m := shared()
		m.Context = list
		if err := c.node(2).host.Receive(0, m); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("a shared heartbeat, %s: %v", name, err)
		}
	}
	if err := c.node(2).host.Receive(9, good()); err == nil || !strings.Contains(err.Error(), "unknown group ") {
		t.Errorf("an unknown group: %v", err)
	}
	if err := c.node(2).host.Receive(0, good()); err != nil {
		t.Errorf("a valid message: %v", err)
	}
	if term := c.node(2).host.Status()[0].Term; term > 100 {
		t.Errorf("the term is %d", term)
	}
}

func TestGroupNames(t *testing.T) {
	if Catalogue.String() != "catalogue" || Shard(0).String() != "0" || Shard(3).String() != "3" || Shard(0) == Catalogue {
		t.Error(Catalogue, Shard(0), Shard(3))
	}
}

func TestCommitAllDeliversTheWholeLog(t *testing.T) {
	log := &memLog{hard: &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(3))}, ents: entries(10)}
	cfg, err := Config{ID: 1, Conf: founding(1, 2, 3), Groups: []GroupID{0}, Incarnation: 1, CommitAll: true}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	h, err := newHost(cfg, func(GroupID) storage { return log })
	if err != nil {
		t.Fatal(err)
	}
	delivered := 0
	for out, ok := h.Next(); ok; out, ok = h.Next() {
		for _, a := range out.Apply {
			delivered += len(a.Entries)
		}
	}
	if delivered != 10 {
		t.Errorf("%d of 10 entries were delivered", delivered)
	}
}
