package raftnode

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/cockroachdb/datadriven"
	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3/raftpb"
)

// TestStories runs the scripts in testdata, which control Hosts step by step. A message is
// delivered, an append is completed, or entries are reported as applied only when a command of the
// script says so. Each command prints the output of the Hosts, which must match the text in the
// script.
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		cryptotest.SetGlobalRandom(t, 1)
		var s *story
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "cluster" {
				s = newStory(t, d)
				return s.said()
			}
			return s.do(t, d)
		})
	})
}

type story struct {
	hosts  []*Host
	logs   []map[GroupID]*memLog
	work   []map[GroupID]*backlog
	append [][]wal.Record // the records of each node's outstanding append
	wire   []Message      // the messages in flight, in the order in which they were sent
	apply  []map[GroupID]uint64
	quiet  bool // do not print messages and appends
	out    strings.Builder
}

func newStory(t *testing.T, d *datadriven.TestData) *story {
	size, groups := 3, 1
	d.MaybeScanArgs(t, "nodes", &size)
	d.MaybeScanArgs(t, "groups", &groups)
	s := &story{
		hosts: make([]*Host, size), logs: make([]map[GroupID]*memLog, size), work: make([]map[GroupID]*backlog, size),
		append: make([][]wal.Record, size), apply: make([]map[GroupID]uint64, size),
	}
	for id := range uint64(size) {
		s.start(t, id+1, groups)
	}
	return s
}

// start starts a node with an empty log.
func (s *story) start(t *testing.T, id uint64, groups int) {
	var voters []uint64
	for i := range s.hosts {
		voters = append(voters, uint64(i)+1)
	}
	logs, work := make(map[GroupID]*memLog), make(map[GroupID]*backlog)
	cfg := Config{ID: id, Conf: founding(voters...), Incarnation: 1, Proposer: func(g GroupID) Proposer { return work[g] }}
	for g := range groups {
		cfg.Groups = append(cfg.Groups, GroupID(g))
		logs[GroupID(g)] = &memLog{}
		work[GroupID(g)] = &backlog{}
	}
	cfg, err := cfg.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	h, err := newHost(cfg, func(g GroupID) storage { return logs[g] })
	if err != nil {
		t.Fatal(err)
	}
	i := NodeOf(id) - 1
	s.hosts[i], s.logs[i], s.work[i], s.append[i], s.apply[i] = h, logs, work, nil, make(map[GroupID]uint64)
	s.pump(int(i))
}

func (s *story) said() string {
	text := s.out.String()
	s.out.Reset()
	if text == "" {
		return "nothing\n"
	}
	return text
}

// do runs one command. Nodes are counted from 1.
func (s *story) do(t *testing.T, d *datadriven.TestData) string {
	node := func() int {
		var n int
		if _, err := fmt.Sscan(d.CmdArgs[0].Key, &n); err != nil || n < 1 || n > len(s.hosts) {
			d.Fatalf(t, "which node? %v", d.CmdArgs)
		}
		return n - 1
	}
	var g, ctx, to uint64
	d.MaybeScanArgs(t, "group", &g)
	d.MaybeScanArgs(t, "ctx", &ctx)
	d.MaybeScanArgs(t, "to", &to)
	switch d.Cmd {
	case "tick":
		s.hosts[node()].Tick()
	case "alone":
		ticks := 1
		d.MaybeScanArgs(t, "ticks", &ticks)
		s.alone(node(), ticks)
		return s.said()
	case "deliver", "lose":
		s.deliver(t, d)
		return s.said()
	case "appended":
		s.appended(node())
	case "settle":
		s.settle(t, d)
		return s.said()
	case "replace":
		s.start(t, Replacement(s.hosts[node()].cfg.ID), len(s.logs[node()]))
		return s.said()
	case "want":
		var ids []uint64
		for _, h := range s.hosts {
			ids = append(ids, h.cfg.ID)
		}
		s.hosts[node()].Want(GroupID(g), ids)
	case "applied":
		s.hosts[node()].Applied(GroupID(g), s.apply[node()][GroupID(g)])
	case "propose":
		w := s.work[node()][GroupID(g)]
		w.wait = append(w.wait, strings.Fields(d.Input)...)
		s.hosts[node()].Wake(GroupID(g))
	case "read":
		s.hosts[node()].ReadIndex(GroupID(g), ctx)
	case "release":
		s.hosts[node()].Release()
	case "closed":
		s.hosts[node()].PeerClosed(to)
	case "transfer":
		s.hosts[node()].transfer(GroupID(g), to)
	case "drain":
		s.hosts[node()].TransferAll()
	case "status":
		for _, g := range s.hosts[node()].Status() {
			fmt.Fprintf(&s.out, "%s: %s, leader %d, term %d, commit %d, applied %d, last %d, peers %v\n", g.Group, g.Role, g.Leader, g.Term, g.Commit, g.Applied, g.Last, g.Peers)
		}
	default:
		d.Fatalf(t, "no command %s", d.Cmd)
	}
	s.pump(node())
	return s.said()
}

// appended completes the outstanding append of a node.
func (s *story) appended(i int) {
	for _, r := range s.append[i] {
		s.logs[i][GroupID(r.Group)].write(r)
	}
	s.append[i] = nil
	s.hosts[i].Appended()
}

// settle delivers all messages and completes all appends and applies, until nothing is left. It
// prints only states and applies.
func (s *story) settle(t *testing.T, d *datadriven.TestData) {
	s.quiet = true
	defer func() { s.quiet = false }()
	for more := true; more; {
		more = len(s.wire) > 0
		s.deliver(t, d)
		for i, h := range s.hosts {
			if s.append[i] != nil {
				s.appended(i)
				more = true
			}
			for g, index := range s.apply[i] {
				h.Applied(g, index)
			}
			h.Release()
			s.pump(i)
		}
	}
}

// alone advances the clock of node i by the given number of ticks and drops all messages, as if the
// node were isolated. The node's messages and appends are not printed.
func (s *story) alone(i, ticks int) {
	for range ticks {
		s.hosts[i].Tick()
		s.quiet = true
		s.pump(i)
		s.quiet = false
		s.wire = nil
		if s.append[i] != nil {
			s.append[i] = nil
			s.hosts[i].Appended()
		}
	}
}

// deliver delivers the messages that are in flight now, or drops them if the command is "lose".
// Responses to these messages stay in flight. The argument "to=N" selects only the messages for
// node N, and "type=T" only those of type T.
func (s *story) deliver(t *testing.T, d *datadriven.TestData) {
	var to uint64
	var kind string
	d.MaybeScanArgs(t, "to", &to)
	d.MaybeScanArgs(t, "type", &kind)
	wire := s.wire
	s.wire = nil
	var stay []Message
	for _, m := range wire {
		if to != 0 && m.To != to || kind != "" && m.Raft.GetType().String() != kind {
			stay = append(stay, m)
			continue
		}
		if d.Cmd == "lose" {
			continue
		}
		i := int(NodeOf(m.To)) - 1
		if s.hosts[i].cfg.ID != m.To {
			continue // the receiver's folder was replaced, so its raft id no longer exists
		}
		if err := s.hosts[i].Receive(m.Group, m.Raft); err != nil {
			fmt.Fprintf(&s.out, "%d refuses: %v\n", m.To, err)
		}
		s.pump(i)
	}
	s.wire = append(stay, s.wire...)
}

// pump prints and records the Host's output.
func (s *story) pump(i int) {
	say := func(format string, v ...any) {
		fmt.Fprintf(&s.out, "%d: %s\n", i+1, fmt.Sprintf(format, v...))
	}
	for {
		out, ok := s.hosts[i].Next()
		if !ok {
			return
		}
		for _, x := range out.States {
			say("%s: %s, leader %d, term %d, proposing %v", x.Group, x.Role, x.Leader, x.Term, x.Proposing)
		}
		for _, m := range out.Send {
			if !s.quiet {
				say("send %s", describe(m))
			}
		}
		if out.Append != nil {
			var recs []string
			for _, r := range out.Append {
				recs = append(recs, describeRecord(r))
			}
			if !s.quiet {
				say("append %s", strings.Join(recs, "; "))
			}
			s.append[i] = out.Append
		}
		for _, a := range out.Apply {
			var ents []string
			for _, e := range a.Entries {
				text := fmt.Sprintf("%d/%d %q", e.Term, e.Index, e.Data)
				if e.Conf != nil {
					conf, err := DecodeConf(e.Conf)
					text = fmt.Sprintf("%d/%d voters %v, previous %v, learners %v, %v", e.Term, e.Index, conf.Voters, conf.VotersOutgoing, conf.Learners, err)
				}
				ents = append(ents, text)
				s.apply[i][a.Group] = e.Index
			}
			say("apply %s: %s, on %d of %d", a.Group, strings.Join(ents, ", "), a.Synced, a.Replicas)
		}
		for _, r := range out.Reads {
			say("read %d of %s: index %d, %v", r.Ctx, r.Group, r.Index, r.Err)
		}
		if out.Held {
			say("holds back commits")
		}
		if out.Drained {
			say("drained")
		}
		s.wire = append(s.wire, out.Send...)
	}
}

func describe(m Message) string {
	r := m.Raft
	var b strings.Builder
	fmt.Fprintf(&b, "%s to %d: group %s, term %d", r.GetType(), m.To, m.Group, r.GetTerm())
	switch r.GetType() {
	case raftpb.MsgApp:
		fmt.Fprintf(&b, ", after %d/%d, commit %d", r.GetLogTerm(), r.GetIndex(), r.GetCommit())
		for _, e := range r.GetEntries() {
			b.WriteString(", " + describeEntry(e))
		}
	case raftpb.MsgAppResp:
		fmt.Fprintf(&b, ", index %d", r.GetIndex())
	case raftpb.MsgVote, raftpb.MsgPreVote:
		fmt.Fprintf(&b, ", log ends %d/%d", r.GetLogTerm(), r.GetIndex())
	case raftpb.MsgHeartbeat:
		fmt.Fprintf(&b, ", commit %d", r.GetCommit())
	}
	if r.GetReject() {
		b.WriteString(", reject")
	}
	return b.String()
}

func describeRecord(r wal.Record) string {
	parts := []string{"group " + GroupID(r.Group).String()}
	if h := r.HardState; h != nil {
		parts = append(parts, fmt.Sprintf("term %d vote %d commit %d", h.GetTerm(), h.GetVote(), h.GetCommit()))
	}
	for _, e := range r.Entries {
		parts = append(parts, describeEntry(e))
	}
	return strings.Join(slices.Clip(parts), ", ")
}

func describeEntry(e *raftpb.Entry) string {
	if e.GetType() == raftpb.EntryNormal {
		return fmt.Sprintf("%d/%d %q", e.GetTerm(), e.GetIndex(), e.GetData())
	}
	change, err := decodeChange(e)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d/%d change [%s]", e.GetTerm(), e.GetIndex(), raftpb.ConfChangesToString(change.Changes))
}
