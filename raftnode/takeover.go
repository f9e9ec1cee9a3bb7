package raftnode

import (
	"fmt"
	"slices"

	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Takeover describes how one replica takes over a group whose majority is lost for good.
type Takeover struct {
	// ID is the replica's raft id. It need not be a member of the group.
	ID uint64
	// Term is the term of the new entries. No surviving replica may have an entry of that term.
	Term uint64
	// Conf is the configuration that was in effect at the index Applied; see Config.Conf.
	Conf    *ConfState
	Applied uint64
	// Data, unless it is nil, is the data of an entry that follows the changes of the configuration.
	Data []byte
	// Last is the index up to which the log is then filled with empty entries.
	Last uint64
}

// TakeOver makes a replica the only voter of a group, without the agreement of a majority. It
// appends the changes of the configuration to the log, and commits them with all earlier entries.
// It must be called before New. A second call, also after a crash or much later, only completes
// the first.
//
// Entries that only the other replicas have are lost, even if they were committed. Such replicas
// must never exchange messages with this one again.
func TakeOver(log *wal.WAL, g GroupID, t Takeover) error {
	if err := takeOver(log, log.Group(uint64(g)), g, t); err != nil {
		return fmt.Errorf("raftnode: take over %s: %w", g.Name(), err)
	}
	return nil
}

// fillEntries limits the empty entries in one append of TakeOver.
const fillEntries = 1 << 16

func takeOver(w *wal.WAL, log *wal.Group, g GroupID, t Takeover) error {
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	term, err := log.Term(last)
	if err != nil {
		return err
	}
	var entries []*raftpb.Entry
	if term < t.Term {
		if entries, err = forcedChanges(log, t, last); err != nil {
			return err
		}
		if t.Data != nil {
			entries = append(entries, &raftpb.Entry{Data: t.Data})
		}
		term = max(t.Term, log.Durable().GetTerm()+1)
	}
	for len(entries) > 0 || last < t.Last {
		for len(entries) < fillEntries && last+uint64(len(entries)) < t.Last {
			entries = append(entries, &raftpb.Entry{})
		}
		for _, e := range entries {
			last++
			e.Index, e.Term = new(last), new(term)
		}
		hard := &raftpb.HardState{Term: new(term), Vote: new(t.ID), Commit: new(last)}
		if err := w.Append([]wal.Record{{Group: uint64(g), Entries: entries, HardState: hard}}); err != nil {
			return err
		}
		entries = nil
	}
	return nil
}

// forcedChanges returns the entries that leave t.ID as the only member, if they follow the entry at
// last: one that begins a joint configuration and one that ends it. If the log ends in a joint
// configuration, one more ends that first.
func forcedChanges(log *wal.Group, t Takeover, last uint64) ([]*raftpb.Entry, error) {
	members := slices.Concat(t.Conf.GetVoters(), t.Conf.GetLearners()) // may include former members, which raft ignores
	joint := len(t.Conf.GetVotersOutgoing()) > 0
	for next := t.Applied + 1; next <= last; {
		entries, err := log.Entries(next, last+1, maxAppendBytes)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if next++; e.GetType() == raftpb.EntryNormal {
				continue
			}
			change, err := decodeChange(e)
			if err != nil {
				return nil, err
			}
			_, joint = change.EnterJoint()
			for _, c := range change.GetChanges() {
				members = append(members, c.GetNodeId())
			}
		}
	}
	slices.Sort(members)
	self := []uint64{t.ID}
	changes := []*raftpb.ConfChangeV2{{
		Transition: raftpb.ConfChangeTransitionJointImplicit.Enum(),
		Changes:    slices.Concat(changesOf(raftpb.ConfChangeAddNode, self, nil), changesOf(raftpb.ConfChangeRemoveNode, slices.Compact(members), self)),
	}, {}}
	if joint {
		changes = slices.Insert(changes, 0, &raftpb.ConfChangeV2{})
	}
	entries := make([]*raftpb.Entry, len(changes))
	for i, change := range changes {
		data, err := proto.Marshal(change)
		if err != nil {
			return nil, err
		}
		entries[i] = &raftpb.Entry{Type: raftpb.EntryConfChangeV2.Enum(), Data: data}
	}
	return entries, nil
}
