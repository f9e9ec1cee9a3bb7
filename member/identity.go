package member

import (
	"cmp"
	"errors"
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

// UID identifies a folder: 16 random bytes in hex. A folder that is erased gets a new one.
type UID string

// NodeIdentity identifies one node of a cluster.
type NodeIdentity struct {
	Name   string `json:"name"`
	RaftID uint64 `json:"raftId"`        // changes when the node's folder is replaced
	UID    UID    `json:"uid,omitempty"` // empty if the node has not run yet, or was removed
	// State and Address exist from feature level 4 on.
	State   topics.NodeState `json:"state,omitempty"`
	Address topics.Address   `json:"address,omitzero"`
}

// Membership describes the cluster that a folder belongs to. It is synced to disk before the node's
// first vote (invariant D6).
type Membership struct {
	ClusterID string         `json:"clusterId"`
	Cluster   string         `json:"cluster"`
	Shards    int            `json:"shards"`
	Nodes     []NodeIdentity `json:"nodes"` // in the order of their numbers, including removed ones
	// Level is the feature level with which the cluster was formed. It is 0 for level 1.
	Level topics.Level `json:"level,omitempty"`
	// Founders, Revision, Recovery and Index are those of the topics.Layout that Nodes is a copy of.
	// They are 0 until the cluster's nodes are changed, and all of Nodes are then founders.
	Founders int    `json:"founders,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
	Recovery uint64 `json:"recovery,omitempty"`
	Index    uint64 `json:"index,omitempty"`
	// RecoveryID identifies the last recovery from a lost majority that the folder has taken part in,
	// or has joined after. Nodes with different values do not connect.
	RecoveryID uint64 `json:"recoveryId,omitempty"`
}

// olderThan reports whether m describes an earlier state of the cluster than other.
func (m *Membership) olderThan(other *Membership) bool {
	return cmp.Or(cmp.Compare(m.RecoveryID, other.RecoveryID), cmp.Compare(m.Recovery, other.Recovery), cmp.Compare(m.Index, other.Index)) < 0
}

// Present returns the nodes that have not been removed.
func (m *Membership) Present() []NodeIdentity {
	return slices.DeleteFunc(slices.Clone(m.Nodes), func(n NodeIdentity) bool { return n.State == topics.NodeRemoved })
}

// canReplace reports whether the cluster can give a node a new replica in place of a lost one.
func (m *Membership) canReplace(n NodeIdentity) bool {
	voters := 0
	for _, v := range m.Nodes {
		if v.State == topics.NodeMember || v.State == topics.NodeLeaving {
			voters++
		}
	}
	return n.State == topics.NodeJoining || replaceable(voters)
}

// mayHaveMoreVoters reports whether canReplace may have counted too few voters. A joining node with
// a folder may already be one, or still be one from before it was leaving.
func (m *Membership) mayHaveMoreVoters() bool {
	return slices.ContainsFunc(m.Nodes, func(n NodeIdentity) bool { return n.State == topics.NodeJoining && n.UID != "" })
}

// layout returns the layout that the folder knows without its catalogue.
func (m *Membership) layout(file ...v1alpha1.NodeSpec) *layout.Layout {
	nodes := make([]layout.Node, len(m.Nodes))
	for i, n := range m.Nodes {
		nodes[i] = layout.Node{Name: n.Name, RaftID: n.RaftID, UID: string(n.UID), State: n.State, Address: n.Address}
		if j := slices.IndexFunc(file, func(s v1alpha1.NodeSpec) bool { return s.ID == n.Name }); j >= 0 {
			nodes[i].Address = addressOf(file[j])
		}
	}
	return layout.From(layout.Origin{Founders: m.Founders, Revision: m.Revision, Recovery: m.Recovery, Index: m.Index}, nodes, m.Shards)
}

// byName returns the node with a name.
func (m *Membership) byName(name string) (NodeIdentity, bool) {
	for _, n := range m.Nodes {
		if n.Name == name {
			return n, true
		}
	}
	return NodeIdentity{}, false
}

// Identity is what a node stores about itself in its folder (docs/internals/formats/identity.md).
type Identity struct {
	Node   string      `json:"node"`
	UID    UID         `json:"uid"`
	Start  Start       `json:"start"`            // the number of the latest start
	Member *Membership `json:"member,omitempty"` // nil if the node has not joined a cluster yet
	// Replacement is set while the node is being replaced by a new replica.
	Replacement *Replacement `json:"replacement,omitempty"`
}

// Start identifies a start of a node. The upper 32 bits count the starts of the folder. The lower
// 32 bits are random, so that two starts get different numbers even if the folder was replaced by
// an older copy.
type Start uint64

// next returns the number of the start after s.
func (s Start) next(random uint32) Start { return Start((s.Count()+1)<<32 | uint64(random)) }

// Count returns the number of starts of the folder, including this one.
func (s Start) Count() uint64 { return uint64(s >> 32) }

// raftID returns the node's raft id, 0 if it has not joined a cluster yet.
func (id Identity) raftID() uint64 {
	if id.Member == nil {
		return 0
	}
	n, _ := id.Member.byName(id.Node)
	return n.RaftID
}

// ErrNotRestartable marks errors that a restart cannot fix. The process exits with
// v1alpha1.ExitNoRestart, and the controller does not restart it.
var ErrNotRestartable = errors.New("cannot be fixed by a restart")

// RefusedError is the reason why this node must not run. It is an ErrNotRestartable.
type RefusedError struct{ Reason string }

func (e *RefusedError) Error() string { return e.Reason }

// Unwrap returns ErrNotRestartable.
func (e *RefusedError) Unwrap() error { return ErrNotRestartable }

// ExitCode returns the exit code of the process for this error.
func (e *RefusedError) ExitCode() int { return v1alpha1.ExitNoRestart }

// LostError means that data the node has acknowledged is missing or damaged, so the node must not
// vote. If the other nodes form a majority, they can replace this node with a new replica.
// Otherwise the error is permanent, and a restart does not help.
type LostError struct{ Reason string }

func (e *LostError) Error() string { return e.Reason }

// Unwrap returns ErrNotRestartable.
func (e *LostError) Unwrap() error { return ErrNotRestartable }

// ExitCode returns the exit code of the process for this error.
func (e *LostError) ExitCode() int { return v1alpha1.ExitNoRestart }

// refusal returns the RefusedError that is reported instead of e if the cluster is too small to
// replace the node.
func (e *LostError) refusal() error {
	return &RefusedError{e.Reason + ": the node must not vote without the data that it has acknowledged, and the other nodes are no majority that could replace it; nothing was changed; " + restoreAdvice}
}

// supersededError is a LostError for a folder whose raft id the cluster has given up, because the
// node was replaced or removed.
type supersededError struct{ *LostError }

func (e supersededError) Unwrap() error { return e.LostError }

// replaceable reports whether a cluster of this size can replace a node, which requires that the
// remaining nodes form a majority.
func replaceable(nodes int) bool { return nodes-1 > nodes/2 }

// refusal classifies err. It returns a LostError if this node's data is damaged, and a RefusedError
// for a permanent problem that replacing the node with a new replica would not solve. Other errors
// are returned unchanged.
func refusal(err error) error {
	var log *wal.CorruptError
	var version *wal.VersionError
	var state *store.CorruptError
	var diverged *topics.DivergedError
	switch {
	case errors.Is(err, raftnode.ErrOthersLost):
		return &RefusedError{err.Error()}
	case errors.As(err, &log) || errors.As(err, &state) || errors.As(err, &diverged) || errors.Is(err, nodefile.ErrDamaged) || errors.Is(err, raftnode.ErrLost):
		return &LostError{err.Error()}
	case errors.As(err, &version) || errors.As(err, new(*store.VersionError)) || errors.Is(err, nodefile.ErrVersion) || errors.Is(err, topics.ErrMalformed):
		return &RefusedError{err.Error()}
	}
	return err
}
