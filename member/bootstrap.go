package member

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics"
)

// PeerInfo describes a node during bootstrap. A node with an empty folder sends its PeerInfo to
// each configured peer, which responds with its own.
type PeerInfo struct {
	Cluster string   `json:"cluster"`
	Node    string   `json:"node"`
	UID     UID      `json:"uid"`
	Forming []string `json:"forming,omitempty"` // the sender's BootstrapConfig.Forming
	// Member is nil if the node has not joined the cluster yet.
	Member *Membership `json:"member,omitempty"`
	// Replaces is set if the node has lost its data and asks to rejoin as a new replica. Replaces
	// then holds the node's old uid, and UID holds its new one.
	Replaces UID `json:"replaces,omitempty"`
	// Refused is set only in the response to a node that asks to rejoin as a new replica. It gives
	// the reason why that node cannot rejoin now.
	Refused string `json:"refused,omitempty"`
	// Level is the highest feature level that the node supports, or 0 if its program has no levels.
	Level topics.Level `json:"level,omitempty"`
}

// Bootstrap decides how a node becomes part of a cluster if its folder is empty or retired
// (invariant D6). A folder is retired when its data is lost and the node waits to rejoin as a new
// replica. The caller sends Info to the peers, passes their responses to Handle, and writes the
// decision to disk.
//
//   - If a peer already belongs to the cluster, this node joins with the raft id that is reserved
//     for this node's name. But if the cluster knows that name with another uid, this node has lost
//     its data. It then asks to rejoin as a new replica with another raft id. If the cluster's
//     layout does not list the name, this node waits until it does.
//   - A new cluster is formed when all nodes in BootstrapConfig.Forming have responded that their
//     folders are empty. The first node of that list makes the decision, and the other nodes learn
//     the decision from that node's responses.
//
// Not for concurrent use.
type Bootstrap struct {
	c       BootstrapConfig
	answers map[string]PeerInfo // responses of the nodes with empty folders
	lost    map[string]error    // for each peer that does not respond, the last error
	decided *Membership
	refused error
	formed  *Membership // the newest one that a peer has reported

	replaces UID // this node's old uid, if it has to be replaced
	// refusals holds each peer's reason for not replacing this node, or "" if the peer has agreed.
	refusals map[string]string
}

// BootstrapConfig configures a Bootstrap.
type BootstrapConfig struct {
	Self    Identity // this node's identity on disk; it must have no Member yet, or be retired
	Cluster string
	Shards  int
	Forming []string // the nodes that must all respond before a new cluster is formed; nil: never form one
	All     []string // all configured nodes; they get the raft ids 1, 2, … in this order
	// NewID returns a random cluster id.
	NewID func() string
	// Level is as in EngineConfig. A new cluster gets the highest level that all of Forming support.
	Level topics.Level
}

// NewBootstrap returns a new Bootstrap. If this node is the only one in c.Forming, the cluster is
// formed immediately.
func NewBootstrap(c BootstrapConfig) *Bootstrap {
	c.Level = cmp.Or(c.Level, topics.HighestLevel())
	b := &Bootstrap{c: c, answers: make(map[string]PeerInfo), lost: make(map[string]error), refusals: make(map[string]string)}
	b.form()
	return b
}

// Peers returns the nodes to which Info must be sent.
func (b *Bootstrap) Peers() []string {
	return slices.DeleteFunc(slices.Clone(b.c.All), func(name string) bool { return name == b.c.Self.Node })
}

// Info describes this node to its peers.
func (b *Bootstrap) Info() PeerInfo {
	a := PeerInfo{Cluster: b.c.Cluster, Node: b.c.Self.Node, UID: b.c.Self.nextUID(), Replaces: b.replaces, Level: b.c.Level}
	if !b.Replaced() {
		a.Forming = b.c.Forming
	}
	return a
}

// Replaced reports whether this node has to be replaced by a new replica.
func (b *Bootstrap) Replaced() bool { return b.replaces != "" || b.c.Self.Retired() }

// Handle processes the response of a peer.
func (b *Bootstrap) Handle(peer string, a PeerInfo) {
	if b.decided != nil || b.refused != nil {
		return
	}
	delete(b.lost, peer)
	switch {
	case a.Cluster != b.c.Cluster:
		b.refuse("the node at the address of %s belongs to cluster %q, but this node belongs to %q; correct the host and port of %s in the file", peer, a.Cluster, b.c.Cluster, peer)
	case a.Node != peer:
		b.refuse("node %s responded at the address of %s; correct the hosts and ports in the file", a.Node, peer)
	case a.Member != nil:
		b.join(peer, a)
	case b.Replaced():
		b.refusals[peer] = peer + " has not joined the cluster, either"
	case len(a.Forming) == 0:
		delete(b.answers, peer) // the peer has just started, and does not know its Forming list yet
	default:
		b.answers[peer] = a
		b.form()
	}
}

// Lost must be called when a peer does not respond. It discards the peer's earlier response, which
// may be outdated.
func (b *Bootstrap) Lost(peer string, err error) {
	b.lost[peer] = err
	delete(b.answers, peer)
	delete(b.refusals, peer)
}

// Decided returns the membership to write to disk, or nil if there is no decision yet.
func (b *Bootstrap) Decided() *Membership { return b.decided }

// Err returns the reason why this node must not run, or nil.
func (b *Bootstrap) Err() error { return b.refused }

// Waiting returns what the node is waiting for.
func (b *Bootstrap) Waiting() string {
	switch {
	case b.unwanted():
		return fmt.Sprintf("waiting to be added: cluster %q has %s, but not %s; apply a manifest that lists it (without a controller: wiberctl apply -f FILE --nodes HOST:PORT)",
			b.c.Cluster, names(wanted(b.formed.Nodes)), b.c.Self.Node)
	case b.Replaced():
		return "waiting to rejoin: " + b.waitingForAcceptance()
	case b.formed != nil || len(b.c.Forming) == 0:
		return "waiting to join: " + b.waitingForAcceptance()
	}
	var names []string
	for _, name := range b.c.Forming {
		if _, ok := b.answers[name]; !ok && name != b.c.Self.Node {
			names = append(names, name)
		}
	}
	if len(names) == 0 && len(b.c.Forming) > 0 && b.c.Forming[0] != b.c.Self.Node {
		names = b.c.Forming[:1] // the first node forms the cluster
	}
	return "waiting for " + b.withKeys(names) + " to form or join the cluster"
}

// unwanted reports whether the cluster exists, and its layout does not list this node.
func (b *Bootstrap) unwanted() bool {
	if b.formed == nil {
		return false
	}
	me, ok := b.formed.byName(b.c.Self.Node)
	return !ok || !me.State.Wanted()
}

// adding reports whether this node is to become a new part of a cluster, as far as it knows.
func (b *Bootstrap) adding() bool {
	if b.formed == nil {
		return len(b.c.Forming) == 0 && !b.Replaced()
	}
	me, ok := b.formed.byName(b.c.Self.Node)
	return !ok || me.State != topics.NodeMember
}

func (b *Bootstrap) waitingForAcceptance() string {
	refusals := slices.Sorted(maps.Values(b.refusals))
	silent := slices.Sorted(maps.Keys(b.lost))
	switch {
	case len(refusals) > 0 && refusals[0] != "":
		return strings.Join(slices.Compact(refusals), "; ")
	case len(refusals) == 0 && len(silent) > 0 && (b.formed == nil || b.Replaced()):
		return "no response from " + b.withKeys(silent)
	}
	return "the cluster has not accepted it yet"
}

// withKeys returns a comma-separated list of peer names. It adds a note to the name of each peer
// whose key differs from this node's key.
func (b *Bootstrap) withKeys(names []string) string {
	names = slices.Clone(names)
	for i, name := range names {
		if errors.Is(b.lost[name], key.ErrOtherKey) {
			names[i] = fmt.Sprintf("%s (%v)", name, key.ErrOtherKey)
		}
	}
	return strings.Join(names, ", ")
}

// join decides whether the node joins the cluster of a peer.
func (b *Bootstrap) join(peer string, a PeerInfo) {
	m := a.Member
	if b.formed == nil || !m.olderThan(b.formed) {
		b.formed = m
	}
	me, ok := m.byName(b.c.Self.Node)
	switch {
	case m.Shards != b.c.Shards:
		b.refuse("cluster %q was formed with shards: %d, but the file has shards: %d; the number of shards cannot be changed", b.c.Cluster, m.Shards, b.c.Shards)
	case !ok || m.olderThan(b.formed) || !me.State.Wanted() && me.UID != b.c.Self.nextUID():
	case me.UID == "":
		// This node is new, or was stopped when the cluster was formed, so the cluster does not know
		// its uid yet. Keep waiting: the peer writes this node's uid into the catalogue, and a later
		// response will contain that uid.
	case me.UID == b.c.Self.nextUID() || planted.Bug == planted.ErasedAccepted:
		b.decided = m
	case !m.canReplace(me) && !m.mayHaveMoreVoters():
		b.refused = (&LostError{fmt.Sprintf("the folder of %s is empty or not the original one, but %s reports that %s ran before with uid %s", b.c.Self.Node, peer, b.c.Self.Node, me.UID)}).refusal()
	default:
		b.replaces, b.refusals[peer] = me.UID, a.Refused
	}
}

// form decides to form a cluster if this node is the first in the Forming list, and all other nodes
// of the list have responded that their folders are empty.
func (b *Bootstrap) form() {
	if b.decided != nil || b.refused != nil || b.formed != nil || b.Replaced() || len(b.c.Forming) == 0 {
		return
	}
	if b.c.Forming[0] != b.c.Self.Node || len(b.answers) < len(b.c.Forming)-1 {
		return
	}
	uids := map[string]UID{b.c.Self.Node: b.c.Self.UID}
	level := b.c.Level
	for _, name := range b.c.Forming[1:] {
		a, ok := b.answers[name]
		if !ok {
			return
		}
		if !slices.Equal(a.Forming, b.c.Forming) {
			b.refuse("the nodes have different cluster files: %s has cluster %q with %s, but %s has %s; start all nodes with the same file",
				b.c.Self.Node, b.c.Cluster, strings.Join(b.c.Forming, ", "), name, strings.Join(a.Forming, ", "))
			return
		}
		uids[name], level = a.UID, min(level, a.Level)
	}
	m := &Membership{ClusterID: b.c.NewID(), Cluster: b.c.Cluster, Shards: b.c.Shards}
	if level > 1 {
		m.Level = level
	}
	for i, name := range b.c.All {
		m.Nodes = append(m.Nodes, NodeIdentity{Name: name, RaftID: uint64(i + 1), UID: uids[name]})
	}
	b.decided = m
}

func (b *Bootstrap) refuse(format string, args ...any) {
	b.refused = &RefusedError{Reason: fmt.Sprintf(format, args...)}
}

func wanted(nodes []NodeIdentity) []NodeIdentity {
	return slices.DeleteFunc(slices.Clone(nodes), func(n NodeIdentity) bool { return !n.State.Wanted() })
}

func names(nodes []NodeIdentity) string {
	s := make([]string, len(nodes))
	for i, n := range nodes {
		s[i] = n.Name
	}
	return strings.Join(s, ", ")
}
