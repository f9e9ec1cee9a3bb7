package raftnode

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// The lower nodeBits of a raft id hold the node's number, starting at 1. The upper bits count how
// often the node's folder was replaced.
const nodeBits = 16

// NodeOf returns the number of the node to which a raft id belongs.
func NodeOf(id uint64) uint64 { return id & (1<<nodeBits - 1) }

// Replacement returns the raft id that a node gets when its folder is replaced.
func Replacement(id uint64) uint64 { return id + 1<<nodeBits }

// ConfState is the configuration of a group: its voters and learners. While a change of the voters
// is in progress, VotersOutgoing has the previous voters. This is called a joint configuration: a
// decision needs both a majority of Voters and a majority of VotersOutgoing.
type ConfState = raftpb.ConfState

// maxConfBytes limits the size of an encoded configuration.
const maxConfBytes = 64 << 10

// EncodeConf encodes a configuration for checkpoints and Entry.Conf. The encoding is the same on
// all nodes.
func EncodeConf(c *ConfState) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(normalized(c))
}

// DecodeConf is the inverse of EncodeConf. It returns an error if raft would refuse the
// configuration.
func DecodeConf(b []byte) (*ConfState, error) {
	if len(b) > maxConfBytes {
		return nil, fmt.Errorf("raftnode: a configuration has %d bytes, and the maximum is %d", len(b), maxConfBytes)
	}
	c := new(ConfState)
	if err := proto.Unmarshal(b, c); err != nil {
		return nil, fmt.Errorf("raftnode: decode a configuration: %w", err)
	}
	if err := checkConf(c); err != nil {
		return nil, err
	}
	return normalized(c), nil
}

// Members returns the raft ids of all voters, outgoing voters and learners in e.Conf.
func (e *Entry) Members() ([]uint64, error) {
	c, err := DecodeConf(e.Conf)
	if err != nil {
		return nil, err
	}
	return slices.Concat(c.Voters, c.VotersOutgoing, c.Learners), nil
}

// normalized returns a copy of c in which the ids are sorted, and AutoLeave is nil unless it is
// true. Equal configurations then have the same encoding.
func normalized(c *ConfState) *ConfState {
	sorted := func(ids []uint64) []uint64 { return slices.Sorted(slices.Values(ids)) }
	n := &ConfState{Voters: sorted(c.GetVoters()), Learners: sorted(c.GetLearners()), VotersOutgoing: sorted(c.GetVotersOutgoing()), LearnersNext: sorted(c.GetLearnersNext())}
	if c.GetAutoLeave() {
		n.AutoLeave = new(true)
	}
	return n
}

// checkConf returns an error for a configuration that no group can have. Voters never become
// learners, so LearnersNext is always empty.
func checkConf(c *ConfState) error {
	joint := len(c.GetVotersOutgoing()) > 0
	members := slices.Concat(c.GetVoters(), c.GetLearners())
	switch {
	case len(c.GetVoters()) == 0:
		return errors.New("raftnode: a configuration has no voters")
	case slices.Contains(members, 0) || slices.Contains(c.GetVotersOutgoing(), 0):
		return errors.New("raftnode: a configuration has a member with id 0")
	case !distinct(members) || !distinct(slices.Concat(c.GetVotersOutgoing(), c.GetLearners())):
		return fmt.Errorf("raftnode: configuration %v: a member is listed twice", c)
	case len(c.GetLearnersNext()) > 0 || c.GetAutoLeave() != joint:
		return fmt.Errorf("raftnode: configuration %v is not one that this version creates", c)
	}
	return nil
}

// IsFullVoter reports whether id is a voter, and has been one before any change that is in
// progress. So no majority depends on an earlier replica of its node.
func (g GroupStatus) IsFullVoter(id uint64) bool {
	return slices.Contains(g.Voters, id) && (len(g.Outgoing) == 0 || slices.Contains(g.Outgoing, id))
}

// membership is a group's configuration, and the change that this node has started as leader.
type membership struct {
	conf  *ConfState
	index uint64   // see GroupStatus.ConfIndex
	past  []confAt // the configuration after each committed change, kept to fill in Entry.Conf

	change   *raftpb.ConfChangeV2 // the change that waits to be proposed; nil if there is none
	changing bool                 // a change was proposed in this term and is not committed
}

// confAt is the encoded configuration after an entry.
type confAt struct {
	index uint64
	conf  []byte
}

// at returns the configuration that results from the change at index. It discards the
// configurations of earlier entries: entries are delivered in order, so those are no longer needed.
func (m *membership) at(index uint64) []byte {
	for m.past[0].index < index {
		m.past = m.past[1:]
	}
	return m.past[0].conf
}

func (c *core) setConf(conf *ConfState) {
	c.members.conf, c.peers = conf, newPeers(c.group, conf, c.peers)
}

// alone reports whether this node is the only voter.
func (c *core) alone() bool {
	conf := c.members.conf
	return len(conf.Voters) == 1 && conf.Voters[0] == c.cfg.ID && len(conf.VotersOutgoing) == 0
}

// majority reports whether the members for which counts returns true can make a decision. In a
// joint configuration they must be a majority of the new voters and of the outgoing ones.
func (c *core) majority(counts func(*peer) bool) bool {
	among := func(voters []uint64) bool {
		n := 0
		for _, id := range voters {
			if counts(c.peers.find(id)) {
				n++
			}
		}
		return n > len(voters)/2
	}
	conf := c.members.conf
	return among(conf.Voters) && (len(conf.VotersOutgoing) == 0 || among(conf.VotersOutgoing))
}

// changeConf applies a configuration change once its entry is committed and on this node's disk.
//
// It must run before the Ready that contains the entry is advanced. If the new configuration is
// joint, raft then proposes the change that ends it. Raft would not do so if changeConf ran later.
func (c *core) changeConf(e *raftpb.Entry) {
	change, err := decodeChange(e)
	if err != nil {
		panic(fmt.Sprintf("raftnode: group %s: %v", c.group, err))
	}
	conf := normalized(c.rn.ApplyConfChange(change))
	b, err := EncodeConf(conf)
	if err != nil {
		panic(fmt.Sprintf("raftnode: group %s: encode configuration %v: %v", c.group, conf, err))
	}
	c.setConf(conf)
	c.members.past = append(c.members.past, confAt{e.GetIndex(), b})
	c.members.index, c.members.changing = e.GetIndex(), false
	if c.alone() {
		// No heartbeat response will confirm the pending reads, so pass them to raft again.
		for i := range c.reads.asked {
			c.reads.asked[i].parked = true
		}
	}
	c.touch()
}

// decodeChange decodes the configuration change in an entry.
func decodeChange(e *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	change := new(raftpb.ConfChangeV2)
	if e.GetType() != raftpb.EntryConfChangeV2 {
		return nil, fmt.Errorf("entry %d has the unknown type %d", e.GetIndex(), e.GetType())
	}
	if err := proto.Unmarshal(e.GetData(), change); err != nil {
		return nil, fmt.Errorf("entry %d has no valid change of the configuration: %w", e.GetIndex(), err)
	}
	return change, nil
}

// want prepares the next change towards the wanted voters; see Host.Want.
func (c *core) want(voters []uint64) {
	b := c.rn.BasicStatus()
	if c.members.changing || b.LeadTransferee != 0 || !c.proposing(b) {
		return
	}
	var changes []*raftpb.ConfChangeSingle // to raft, an empty list means "end the joint configuration"
	if len(c.members.conf.VotersOutgoing) == 0 {
		changes = nextChange(c.members.conf, voters, c.caughtUp)
		if changes == nil {
			return
		}
	} else if !c.quiet(b) {
		return
	}
	for _, s := range changes {
		if s.GetNodeId() == c.cfg.ID { // the change removes this node, so hand over and let the next leader make it
			c.drain(CauseRemoval)
			return
		}
	}
	c.members.change, c.idle = &raftpb.ConfChangeV2{Changes: changes}, false
}

// quiet reports whether raft has applied all entries of its log and has no other work. Raft
// normally ends a joint configuration by itself when it applies an entry, but not during a
// leadership transfer. If the transfer fails and no entry is left to apply, the joint configuration
// would remain. So in a quiet group, the method want proposes the change that ends it.
func (c *core) quiet(b raft.BasicStatus) bool {
	last, err := c.log.LastIndex()
	return err == nil && b.Applied == last && !c.taken && !c.rn.HasReady()
}

// proposeChange proposes the prepared change. If raft drops the proposal, the next call of the
// method want prepares the change again.
func (c *core) proposeChange(b raft.BasicStatus) {
	change := c.members.change
	if c.members.change = nil; change == nil || b.LeadTransferee != 0 || !c.proposing(b) {
		return
	}
	if c.rn.ProposeConfChange(change) == nil {
		c.members.changing, c.dirty = true, true
	}
}

// nextChange returns the next change that moves a configuration towards the wanted voters, or nil.
// A wanted voter that is not a member yet is first added as a learner. When it has caught up, a
// single change makes it a voter and removes the previous raft id of the same node.
//
// A wanted id is ignored if the configuration already has a newer id of the same node. So a leader
// whose list of wanted voters is outdated never reverts a replacement.
func nextChange(c *ConfState, wanted []uint64, caughtUp func(uint64) bool) []*raftpb.ConfChangeSingle {
	change := func(t raftpb.ConfChangeType, id uint64) *raftpb.ConfChangeSingle {
		return &raftpb.ConfChangeSingle{Type: t.Enum(), NodeId: new(id)}
	}
	for _, id := range wanted {
		older := func(other uint64) bool { return NodeOf(other) == NodeOf(id) && other < id }
		newer := func(other uint64) bool { return NodeOf(other) == NodeOf(id) && other > id }
		if slices.Contains(c.Voters, id) || slices.ContainsFunc(c.Voters, newer) || slices.ContainsFunc(c.Learners, newer) {
			continue
		}
		if i := slices.IndexFunc(c.Learners, older); i >= 0 { // the node's folder was replaced again, so its earlier learner is obsolete
			return []*raftpb.ConfChangeSingle{change(raftpb.ConfChangeRemoveNode, c.Learners[i])}
		}
		if !slices.Contains(c.Learners, id) {
			return []*raftpb.ConfChangeSingle{change(raftpb.ConfChangeAddLearnerNode, id)}
		}
		if !caughtUp(id) {
			continue
		}
		changes := []*raftpb.ConfChangeSingle{change(raftpb.ConfChangeAddNode, id)}
		for _, v := range c.Voters {
			if older(v) {
				changes = append(changes, change(raftpb.ConfChangeRemoveNode, v))
			}
		}
		return changes
	}
	return nil
}
