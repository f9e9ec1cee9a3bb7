package recovery

import (
	"fmt"
	"slices"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// Report describes what a survivor has.
type Report struct {
	Node   string   `json:"node"`
	RaftID uint64   `json:"raftId"`
	UID    [16]byte `json:"uid"`
	// Recovery is the last recovery that the node has begun, and Plan the last that it has stored.
	Recovery ID    `json:"recovery"`
	Plan     *Plan `json:"plan,omitempty"`
	// Connected names the nodes that have a link to this one.
	Connected []string `json:"connected"`

	// From the node's copy of the catalogue:
	Formed   bool          `json:"formed"`
	Level    topics.Level  `json:"level"`
	Recorded uint64        `json:"recorded"` // see topics.Layout.Recovery
	Nodes    []topics.Node `json:"nodes"`    // in the order of their numbers

	Groups []Log         `json:"groups"` // by group id
	Traces topics.Traces `json:"traces"`
}

// Log describes a survivor's replica of a group.
type Log struct {
	Term      uint64   `json:"term"`
	Last      uint64   `json:"last"`
	LastTerm  uint64   `json:"lastTerm"`
	Commit    uint64   `json:"commit"`
	CommitTS  uint64   `json:"commitTs"` // the last timestamp up to Commit
	Applied   uint64   `json:"applied"`
	Stored    uint64   `json:"stored"`    // the last entry that the node's index files depend on
	Stateless bool     `json:"stateless"` // see raftnode.Config.Stateless
	Applying  bool     `json:"applying"`  // Voters may be older than Commit
	Voters    []uint64 `json:"voters"`
	Outgoing  []uint64 `json:"outgoing"`
	// Topics names the first few of the TopicCount topics that have partitions in the group.
	Topics     []string `json:"topics"`
	TopicCount int      `json:"topicCount"`
}

// AddGroup adds the next group. applied and ts are the index and the timestamp of the last entry
// whose traces are in r.Traces. AddGroup reads the later ones from the log.
func (r *Report) AddGroup(s raftnode.GroupStatus, log *wal.Group, applied, ts uint64, stateless bool, view topics.CatalogueView) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("read the log of %s: %w", s.Group.Name(), err)
		}
	}()
	stored := log.Stored()
	l := Log{Term: s.Term, Commit: s.Commit, Applied: applied, CommitTS: ts, Stored: max(stored.Through, stored.AsOf),
		Stateless: stateless || applied < log.Base(), Applying: s.Applied < s.Commit, Voters: s.Voters, Outgoing: s.Outgoing}
	if l.Last, err = log.LastIndex(); err != nil {
		return err
	}
	if l.LastTerm, err = log.Term(l.Last); err != nil {
		return err
	}
	for next := max(applied, log.Base()) + 1; next <= l.Last; {
		entries, err := log.Entries(next, l.Last+1, 1<<20)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if next++; e.GetType() == 0 { // not a change of the configuration
				if ts := r.Traces.AddEntry(e.GetData(), view); e.GetIndex() <= l.Commit {
					l.CommitTS = max(l.CommitTS, ts)
				}
			}
		}
	}
	r.Groups = append(r.Groups, l)
	return nil
}

// namedTopics limits Log.Topics.
const namedTopics = 8

// AddTopic adds a topic of the catalogue to its shards. All groups must have been added.
func (r *Report) AddTopic(t *topics.Topic) {
	shards := uint32(len(r.Groups) - 1)
	for p := range min(t.Spec.Partitions, shards) {
		l := &r.Groups[raftnode.Shard(int(topics.Shard(t.Stream(p), shards)))]
		if l.TopicCount++; len(l.Topics) < namedTopics {
			l.Topics = append(l.Topics, t.Name)
		}
	}
}

func (r *Report) number() uint64 { return raftnode.NodeOf(r.RaftID) }

// valid reports whether r is from the named node, and matches the reports of other nodes.
func (r *Report) valid(name string, others []*Report) bool {
	for i, n := range r.Nodes {
		if raftnode.NodeOf(n.RaftID) != uint64(i+1) {
			return false
		}
	}
	return r.Node == name && r.number() > 0 && r.number() <= uint64(len(r.Nodes)) && r.Nodes[r.number()-1].Name == name &&
		len(r.Groups) > 1 && (len(others) == 0 || len(others[0].Groups) == len(r.Groups))
}

// sees returns the first of some nodes that is connected to this one, or "".
func (r *Report) sees(names []string) string {
	if i := slices.IndexFunc(names, func(name string) bool { return slices.Contains(r.Connected, name) }); i >= 0 {
		return names[i]
	}
	return ""
}

// knownNodes returns the newest record of each node in some reports.
func knownNodes(reports []*Report) []topics.Node {
	var nodes []topics.Node
	var asOf []uint64 // the applied index of the catalogue that each record is from
	for _, r := range reports {
		applied := r.Groups[raftnode.Catalogue].Applied
		for i, n := range r.Nodes {
			switch {
			case i == len(nodes):
				nodes, asOf = append(nodes, n), append(asOf, applied)
			case n.RaftID > nodes[i].RaftID || n.RaftID == nodes[i].RaftID && applied > asOf[i]:
				nodes[i], asOf[i] = n, applied
			}
		}
	}
	return nodes
}
