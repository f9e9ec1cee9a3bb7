package sim

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// moves follows the layout and the configurations of all groups, and checks how they change. It
// reads only log entries, messages and disks.
type moves struct {
	w *world
	// catalogue applies each entry when the first node does, so no node has a newer layout.
	catalogue *topics.Catalogue
	layout    topics.Layout
	targets   []topics.Target // by version; the first has the founders

	confs    [][]conf               // for each group, its first configuration and the committed ones
	assigns  [][]assign             // for each group, the committed Assign commands
	proposed map[proposalKey]uint64 // for each proposed change, the oldest target that it can serve
	// needed has the numbers of the nodes without which one of the configurations since the last
	// completed move has no majority.
	needed  map[uint64]bool
	arrived map[uint64]bool // the raft ids in the targets of all completed moves
	ended   bool            // the cluster has come to rest, so no layout or configuration may change any more
}

type (
	conf struct {
		*raftnode.ConfState
		index, term uint64
		version     uint64 // the group has not followed an older target since this entry
	}
	assign      struct{ index, term, version uint64 }
	proposalKey struct {
		indexKey
		term uint64
	}
)

// silentTicks is the number of a leader's ticks after which a peer without a message does not respond.
const silentTicks = 25

func newMoves(w *world) *moves {
	m := &moves{w: w, catalogue: topics.NewCatalogue(), proposed: map[proposalKey]uint64{}, needed: map[uint64]bool{}, arrived: map[uint64]bool{}}
	var founders []uint64
	for id := range uint64(w.o.Nodes) {
		founders = append(founders, id+1)
	}
	m.targets = []topics.Target{{Voters: founders}}
	for range w.o.Shards + 1 {
		m.confs = append(m.confs, []conf{{ConfState: &raftnode.ConfState{Voters: founders}}})
		m.assigns = append(m.assigns, nil)
	}
	m.need(founders)
	return m
}

// node returns what the layout says about a node. A name that it never had counts as removed.
func (m *moves) node(n *node) topics.Node {
	if i := slices.IndexFunc(m.layout.Nodes, func(l topics.Node) bool { return l.Name == n.name }); i >= 0 {
		return m.layout.Nodes[i]
	}
	if len(m.layout.Nodes) == 0 { // the cluster is being formed
		return topics.Node{Name: n.name, RaftID: n.id}
	}
	return topics.Node{Name: n.name, State: topics.NodeRemoved}
}

func (m *moves) need(voters []uint64) {
	for _, id := range voters {
		if len(voters) < 3 {
			m.needed[raftnode.NodeOf(id)] = true
		}
	}
}

// committed is called when a node's raft loop learns that entries are committed.
func (m *moves) committed(a raftnode.Apply) {
	for _, e := range a.Entries {
		confs := m.confs[a.Group]
		if last := confs[len(confs)-1]; e.Conf != nil && e.Index > last.index {
			state, err := raftnode.DecodeConf(e.Conf)
			if err != nil {
				m.w.checks.fail("group %s: entry %d: %v", a.Group, e.Index, err)
				return
			}
			version := max(last.version, m.proposed[proposalKey{indexKey{a.Group, e.Index}, e.Term}])
			m.confs[a.Group] = append(confs, conf{state, e.Index, e.Term, version})
		}
	}
}

// applying is called when the first node applies an entry.
func (m *moves) applying(g raftnode.GroupID, e raftnode.Entry) {
	for it := topics.Commands(e.Data); it.Next(); {
		if it.Command.Kind != topics.KindAssign {
			continue
		}
		v := slices.IndexFunc(m.targets, func(t topics.Target) bool {
			return t.Version > 0 && bytes.Equal(topics.NewAssign(t).Body, it.Command.Body)
		})
		if v < 0 {
			m.w.checks.fail("group %s: entry %d has a target that the catalogue never had", g, e.Index)
			return
		}
		m.assigns[g] = append(m.assigns[g], assign{e.Index, e.Term, uint64(v)})
	}
	if g != raftnode.Catalogue {
		return
	}
	if _, err := m.catalogue.Apply(e); err != nil {
		m.w.checks.fail("entry %d of the catalogue: %v", e.Index, err)
	}
	before := m.layout
	if m.layout = m.catalogue.Layout(); m.layout.Index != before.Index {
		m.changed(&before)
	}
}

// changed checks a change of the layout, and tells the operator about it.
func (m *moves) changed(before *topics.Layout) {
	l := &m.layout
	if m.ended {
		m.w.checks.fail("the layout changes from %+v to %+v after the cluster has come to rest", *before, *l)
	}
	if l.Target.Version != before.Target.Version {
		m.targets = append(m.targets, l.Target)
		if len(before.Moving) > 0 {
			m.w.count("superseded moves")
		}
	}
	for _, g := range before.Moving {
		if !slices.Contains(l.Moving, g) {
			m.moved(raftnode.GroupID(g))
		}
	}
	if len(before.Moving) > 0 && len(l.Moving) == 0 {
		clear(m.needed)
		m.need(l.Target.Voters)
		for _, id := range l.Target.Voters {
			m.arrived[id] = true
		}
		m.w.count("completed moves")
	}
	m.w.scaling.changed(before)
}

// moved is called when the catalogue no longer waits for a group, so that the previous voters may
// be turned off. The group must then have the target's voters, and a majority of them must know
// that even after a power failure.
func (m *moves) moved(g raftnode.GroupID) {
	want, confs := m.layout.Target.Voters, m.confs[g]
	first := len(confs)            // from this configuration on, only the learners have changed
	arrived := func(c conf) bool { // a change of several learners is a joint one
		return slices.Equal(c.Voters, want) && (len(c.VotersOutgoing) == 0 || slices.Equal(c.VotersOutgoing, want))
	}
	for first > 0 && arrived(confs[first-1]) {
		first--
	}
	// After the catalogue has settled, it may get and lose learners: the nodes that enter while shards move.
	last := confs[len(confs)-1]
	if !slices.ContainsFunc(confs[first:], func(c conf) bool { return len(c.Learners) == 0 }) || g != raftnode.Catalogue && len(last.Learners) > 0 {
		m.w.checks.fail("group %s has moved to %v according to the catalogue, but its configuration is %v", g, want, last.ConfState)
	} else if !m.majority(want, func(r *record) bool { return r.commits[g] >= confs[first].index }) {
		m.w.checks.fail("group %s has moved to %v according to the catalogue, but after a power failure most of them would need the previous voters", g, want)
	}
}

// majority reports whether has returns true for more than half of the voters.
func (m *moves) majority(voters []uint64, has func(*record) bool) bool {
	have := 0
	for _, id := range voters {
		if r := m.w.replica(id); r != nil && has(r) {
			have++
		}
	}
	return have > len(voters)/2
}

// since returns the configurations that may have decided an entry, and the later ones. A
// configuration takes effect when it is committed, so the entries that follow it may still be
// decided by the previous one.
func (m *moves) since(g raftnode.GroupID, index uint64) []conf {
	confs := m.confs[g]
	before, _ := slices.BinarySearchFunc(confs, index, func(c conf, index uint64) int { return cmp.Compare(c.index, index) })
	return confs[max(before-2, 0):]
}

// durable reports whether the voters that may have decided an entry have it on disk.
func (m *moves) durable(g raftnode.GroupID, index, term uint64) bool {
	has := func(r *record) bool { return r.has(g, index, term) }
	return slices.ContainsFunc(m.since(g, index), func(c conf) bool {
		if c.index >= index {
			return false
		}
		return m.majority(c.Voters, has) && (len(c.VotersOutgoing) == 0 || m.majority(c.VotersOutgoing, has))
	})
}

// proposing is called for the entries that a node sends or writes. The first node that has a change
// of the configuration is the leader that proposes it.
func (m *moves) proposing(n *node, g raftnode.GroupID, entries []*raftpb.Entry) {
	for _, e := range entries {
		if e.GetType() != raftpb.EntryConfChangeV2 {
			continue
		}
		k := proposalKey{indexKey{g, e.GetIndex()}, e.GetTerm()}
		if _, seen := m.proposed[k]; seen {
			continue
		}
		var change raftpb.ConfChangeV2
		if err := proto.Unmarshal(e.GetData(), &change); err != nil {
			m.w.checks.fail("group %s: entry %d: %v", g, e.GetIndex(), err)
		}
		if m.ended {
			m.w.checks.fail("group %s: %s proposes %v after the cluster has come to rest", g, n.name, change.Changes)
		}
		m.proposed[k] = m.checkChange(n, k, change.Changes)
	}
}

// checkChange checks that a majority of the new voters responds to the leader, and that the change
// does not lead to a target that the group has given up. It returns the version of the oldest
// target that explains the change.
func (m *moves) checkChange(leader *node, k proposalKey, changes []*raftpb.ConfChangeSingle) uint64 {
	from := m.confs[k.group][0]
	for _, c := range m.confs[k.group][1:] {
		if c.index < k.index && leader.has(k.group, c.index, c.term) {
			from = c
		}
	}
	oldest := from.version
	for _, a := range m.assigns[k.group] {
		if a.term < k.term && leader.has(k.group, a.index, a.term) {
			oldest = max(oldest, a.version)
		}
	}
	voters := slices.Clone(from.Voters)
	for _, c := range changes {
		voters = slices.DeleteFunc(voters, func(id uint64) bool { return id == c.GetNodeId() })
		if c.GetType() == raftpb.ConfChangeAddNode {
			voters = append(voters, c.GetNodeId())
		}
	}
	slices.Sort(voters)
	serves := func(t topics.Target) bool { return addsLearnersOf(t, k.group, changes) }
	if !slices.Equal(voters, from.Voters) {
		m.need(voters)
		m.checkResponding(leader, k.group, voters)
		serves = func(t topics.Target) bool {
			return slices.Equal(numbers(voters), numbers(t.Voters)) || slices.Equal(numbers(voters), numbers(t.Voters, leader.id))
		}
	}
	i := slices.IndexFunc(m.targets[oldest:], serves)
	if i < 0 {
		m.w.checks.fail("group %s: %s proposes %v in %v, but the group was at target %d, and the targets are %v", k.group, leader.name, changes, from.ConfState, oldest, m.targets)
	}
	return oldest + uint64(max(i, 0))
}

func (m *moves) checkResponding(leader *node, g raftnode.GroupID, voters []uint64) {
	silent := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool {
		at, ok := leader.heard[id]
		return id == leader.id || ok && leader.ticks-at <= silentTicks
	})
	if len(voters)-len(silent) <= len(voters)/2 {
		m.w.checks.fail("group %s: %s proposes the voters %v, although %v do not respond", g, leader.name, voters, silent)
	}
}

// addsLearnersOf reports whether changes add only learners that a target has, and remove only those
// that it lacks. The catalogue may have any node as a learner.
func addsLearnersOf(t topics.Target, g raftnode.GroupID, changes []*raftpb.ConfChangeSingle) bool {
	return !slices.ContainsFunc(changes, func(c *raftpb.ConfChangeSingle) bool {
		if c.GetType() == raftpb.ConfChangeRemoveNode {
			return slices.Contains(t.Voters, c.GetNodeId())
		}
		return g != raftnode.Catalogue && !slices.Contains(numbers(t.Voters), raftnode.NodeOf(c.GetNodeId()))
	})
}

// numbers returns the sorted numbers of the nodes that have these raft ids.
func numbers(ids []uint64, more ...uint64) []uint64 {
	all := slices.Concat(ids, more)
	for i, id := range all {
		all[i] = raftnode.NodeOf(id)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// remain checks that the moves have ended for good, and not only paused. It watches the cluster for
// the given time; the check continues in later phases of the run.
func (m *moves) remain(d time.Duration) {
	m.ended = true
	m.w.until(m.w.now+d, func() bool { return false })
}

// settled reports whether no node is joining or leaving, and no group is moving.
func (m *moves) settled() bool {
	return len(m.layout.Moving) == 0 && !slices.ContainsFunc(m.layout.Nodes, func(n topics.Node) bool {
		return n.State == topics.NodeJoining || n.State == topics.NodeLeaving
	})
}

// done reports whether the layout is settled, and each group has exactly the members as voters.
func (m *moves) done() bool {
	if !m.settled() {
		return false
	}
	var ids []uint64
	for _, n := range m.w.wanted() {
		ids = append(ids, n.id)
	}
	slices.Sort(ids)
	return !slices.ContainsFunc(m.confs, func(confs []conf) bool {
		c := confs[len(confs)-1]
		return !slices.Equal(c.Voters, ids) || len(c.VotersOutgoing)+len(c.Learners) > 0
	})
}
