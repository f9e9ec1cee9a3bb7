package recovery

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
)

// ID identifies a recovery, and is 0 before the first. The upper 32 bits count the recoveries. The
// lower ones are a checksum of the plan, so that nodes which have recovered separately stay apart.
type ID uint64

// Number returns the number of recoveries, including this one.
func (id ID) Number() uint64 { return uint64(id >> 32) }

// Plan is what the survivors do in a recovery. It is stored in node.json.
type Plan struct {
	ID ID `json:"id"`
	// Summary is what the user was told.
	Summary   nodestatus.Recovery `json:"summary"`
	Takeovers []Takeover          `json:"takeovers"`
	// CatalogueIndex is the last entry of the catalogue to which a shard refers. A shard's leader
	// waits for that entry, so the catalogue's log is filled up to it.
	CatalogueIndex uint64 `json:"catalogueIndex"`
	// Command is the body of the catalogue's Recovered command.
	Command []byte `json:"command"`
}

// Takeover names the replica that becomes the only voter of a group.
type Takeover struct {
	Group  raftnode.GroupID `json:"group"`
	RaftID uint64           `json:"raftId"`
	Term   uint64           `json:"term"`
}

// termGap is the number of terms that a takeover skips. The lost nodes may have used further terms,
// and Kafka clients ignore a leader with a lower epoch than they have seen.
const termGap = 1000

// choose returns the plan to carry out, and whether an earlier request has begun it.
func choose(lost []string, nodes []topics.Node, reports []*Report) (plan *Plan, started bool, err error) {
	earlier := begun(lost, reports)
	if earlier != nil && slices.ContainsFunc(reports, func(r *Report) bool { return r.Recovery != earlier.ID }) {
		return earlier, true, nil
	}
	// A group that had kept its majority may have lost it since, by a change of voters that was under way.
	if plan, err = decide(lost, nodes, reports); err != nil && earlier != nil {
		return earlier, true, nil
	}
	return plan, false, err
}

// begun returns the plan of a recovery from the loss of these nodes that a survivor has begun, if
// it needs only to be completed.
func begun(lost []string, reports []*Report) *Plan {
	latest := slices.MaxFunc(reports, func(a, b *Report) int { return cmp.Compare(a.Recovery, b.Recovery) })
	plan := latest.Plan
	if plan == nil || plan.ID != latest.Recovery || !slices.Equal(plan.Summary.Lost, lost) {
		return nil
	}
	rejoined := func(n topics.Node) bool { return slices.Contains(lost, n.Name) && n.UID != [16]byte{} }
	for _, r := range reports {
		// A node that has rejoined may have been lost again, which needs a new plan.
		if r.Plan == nil || r.Plan.ID != plan.ID || r.Recorded >= plan.ID.Number() && slices.ContainsFunc(r.Nodes, rejoined) {
			return nil
		}
	}
	return plan
}

// decide returns the plan for the survivors that have sent the reports.
func decide(lost []string, nodes []topics.Node, reports []*Report) (*Plan, error) {
	if err := checkSurvivors(lost, nodes, reports); err != nil {
		return nil, err
	}
	var traces topics.Traces
	var number uint64
	for _, r := range reports {
		traces.Merge(r.Traces)
		number = max(number, r.Recovery.Number()+1)
	}
	if len(traces.Topics) > topics.MaxTopicTraces {
		return nil, fmt.Errorf("the catalogue of a node lacks changes to %d topics; stop the node that is furthest behind, and add it to --lost", len(traces.Topics))
	}
	p := &Plan{Summary: nodestatus.Recovery{Number: number, Lost: lost}, CatalogueIndex: traces.CatalogueIndex}
	for g := range reports[0].Groups {
		if err := p.add(raftnode.GroupID(g), reports); err != nil {
			return nil, err
		}
	}
	if len(p.Takeovers) == 0 {
		return nil, fmt.Errorf("every group has a majority without %s, so no recovery is needed; remove a dead node from the manifest, or start it with an empty folder", strings.Join(lost, ", "))
	}
	nodes = slices.Clone(nodes)
	for i := range nodes {
		nodes[i].UID = [16]byte{}
	}
	for _, r := range reports {
		nodes[r.number()-1].UID = r.UID
	}
	p.Command = topics.NewRecovered(topics.Recovered{Number: number, Nodes: nodes, TargetVersion: traces.TargetVersion, Topics: traces.Topics}).Body
	encoded, err := json.Marshal(p)
	p.ID = ID(number<<32 | uint64(crc32.ChecksumIEEE(encoded)))
	return p, err
}

func checkLevel(reports []*Report) error {
	level := slices.MaxFunc(reports, func(a, b *Report) int { return cmp.Compare(a.Level, b.Level) }).Level
	if level < topics.LayoutLevel {
		return fmt.Errorf(`this needs feature level %d, but the cluster is at level %d, and "wiberctl rollout finish" needs a majority; copy the data with "wiberctl backup --node" and "wiberctl restore" instead`, topics.LayoutLevel, level)
	}
	return nil
}

// checkSurvivors returns an error if the nodes that have responded cannot recover together.
func checkSurvivors(lost []string, nodes []topics.Node, reports []*Report) error {
	latest := slices.MaxFunc(reports, func(a, b *Report) int { return cmp.Compare(a.Recovery, b.Recovery) })
	for _, r := range reports {
		switch {
		case r.sees(lost) != "":
			return fmt.Errorf("%s is connected to %s; stop it, or remove it from --lost", r.sees(lost), r.Node)
		case r.RaftID != nodes[r.number()-1].RaftID:
			return fmt.Errorf("%s runs with a folder that was replaced; stop it, and add it to --lost", r.Node)
		case r.Recovery != latest.Recovery && (r.Plan == nil || r.Plan.ID != latest.Recovery):
			return fmt.Errorf("%s did not take part in the last recovery of %s; stop it, and add it to --lost", r.Node, latest.Node)
		}
	}
	if !slices.ContainsFunc(reports, func(r *Report) bool { return r.Formed }) {
		return errors.New("no surviving node has a copy of the catalogue; restore a backup into a new cluster")
	}
	return nil
}

// add adds the takeover of a group, unless the survivors are a majority of it.
func (p *Plan) add(g raftnode.GroupID, reports []*Report) error {
	chosen := best(reports, int(g))
	log := chosen.Groups[g]
	if hasMajority(log, reports) {
		return nil
	}
	// Only committed entries tell up to when nothing is lost. A leader that is cut off keeps appending
	// while the majority acknowledges other messages.
	var term, ts uint64
	for _, r := range reports {
		// The node has stored or freed messages on behalf of entries that no longer exist.
		if own := r.Groups[g]; own.Stored > log.Last || r == chosen && own.Stateless {
			return fmt.Errorf(`%s was fetching a new copy of %s from a lost node; stop it, and add it to --lost, or copy its data with "wiberctl backup --node"`, r.Node, g.Name())
		}
		term, ts = max(term, r.Groups[g].Term), max(ts, r.Groups[g].CommitTS)
	}
	if log.Applying {
		return fmt.Errorf("%s is still applying entries of %s, which may change its voters; try again", chosen.Node, g.Name())
	}
	p.Takeovers = append(p.Takeovers, Takeover{Group: g, RaftID: chosen.RaftID, Term: term + termGap})
	names := best(reports, int(raftnode.Catalogue)).Groups[g]
	summary := nodestatus.RecoveryGroup{Group: g.Name(), Node: chosen.Node, Topics: names.Topics, TopicCount: names.TopicCount}
	if ts > 0 {
		summary.Last = time.UnixMicro(int64(ts)).UTC()
	}
	p.Summary.Groups = append(p.Summary.Groups, summary)
	return nil
}

// best returns the report with the most recent log of a group. That log has all entries that any
// survivor knows to be committed.
func best(reports []*Report, g int) *Report {
	usable := func(l Log) int {
		if l.Stateless {
			return 0
		}
		return 1
	}
	return slices.MaxFunc(reports, func(a, b *Report) int {
		x, y := a.Groups[g], b.Groups[g]
		return cmp.Or(cmp.Compare(x.LastTerm, y.LastTerm), cmp.Compare(x.Last, y.Last), cmp.Compare(usable(x), usable(y)),
			cmp.Compare(x.Commit, y.Commit), cmp.Compare(b.RaftID, a.RaftID))
	})
}

// hasMajority reports whether the survivors can elect a leader in the configuration of a log.
func hasMajority(l Log, reports []*Report) bool {
	among := func(voters []uint64) bool {
		n := 0
		for _, r := range reports {
			if slices.Contains(voters, r.RaftID) {
				n++
			}
		}
		return n > len(voters)/2
	}
	return among(l.Voters) && (len(l.Outgoing) == 0 || among(l.Outgoing))
}
