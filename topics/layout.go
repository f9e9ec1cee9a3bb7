package topics

import (
	"fmt"
	"slices"
)

// LayoutLevel is the feature level from which the nodes of a cluster can change.
const LayoutLevel Level = 4

// NodeState says whether a node is part of the cluster. The values are part of the state format.
type NodeState uint8

// The states of a node.
const (
	// NodeMember is a node that is wanted, and has been a voter of all groups.
	NodeMember NodeState = iota
	// NodeJoining is a node that is wanted, but is not a member yet.
	NodeJoining
	// NodeLeaving is a node that is not wanted, but that groups may still have.
	NodeLeaving
	// NodeRemoved is a node that no group has. It keeps its number, in case it is wanted again.
	NodeRemoved
)

var nodeStates = []string{NodeMember: "member", NodeJoining: "joining", NodeLeaving: "leaving", NodeRemoved: "removed"}

// String returns the state's name in lower case.
func (s NodeState) String() string { return nodeStates[s] }

// MarshalText implements encoding.TextMarshaler.
func (s NodeState) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *NodeState) UnmarshalText(text []byte) error {
	i := slices.Index(nodeStates, string(text))
	if i < 0 {
		return fmt.Errorf("unknown state of a node: %q", text)
	}
	*s = NodeState(i)
	return nil
}

// Wanted reports whether the layout lists a node in this state.
func (s NodeState) Wanted() bool { return s == NodeMember || s == NodeJoining }

// Address is where a node listens. The catalogue has it only for nodes that a Layout command listed.
type Address struct {
	Host              string `json:"host"`
	Port              uint16 `json:"port"`
	PeerPort          uint16 `json:"peerPort"`
	HTTPPort          uint16 `json:"httpPort"`
	KafkaPort         uint16 `json:"kafkaPort"`
	KafkaAdvertise    string `json:"kafkaAdvertise,omitempty"`
	KafkaInternalPort uint16 `json:"kafkaInternalPort,omitempty"`
}

const maxHostBytes = 1024

func (a *Address) fields(x *coder) {
	x.str(&a.Host, maxHostBytes)
	for _, port := range []*uint16{&a.Port, &a.PeerPort, &a.HTTPPort, &a.KafkaPort, &a.KafkaInternalPort} {
		x.u16(port)
	}
	x.str(&a.KafkaAdvertise, maxHostBytes)
}

// Layout is the catalogue's record of the cluster's nodes, and of the voters that the groups should
// have. Its slices are never modified.
type Layout struct {
	// Revision is that of the last Layout command. Before the first, all fields but Nodes and
	// Founders are zero.
	Revision uint64
	// Recovery counts the recoveries from a lost majority; see Recovered.
	Recovery uint64
	// Index is the catalogue's entry that last changed this record. It may fall when Recovery rises.
	Index uint64
	// Nodes has every node that the cluster has had. The number of a node is its position plus 1.
	Nodes []Node
	// Founders is the number of nodes with which the cluster was formed.
	Founders uint32
	// Target is that of the last Place command. It applies to all groups.
	Target Target
	// Moving lists the groups that have not reported that they have reached Target, in ascending order.
	Moving []uint32
}

// Layout returns the cluster's layout.
func (c *Catalogue) Layout() Layout { return c.layout }

// LayoutChange is the body of a Layout command. It lists all nodes that the cluster should have.
type LayoutChange struct {
	Revision uint64
	Nodes    []WantedNode
}

// WantedNode is a node of a LayoutChange.
type WantedNode struct {
	Name string
	Address
}

// NewLayout returns the request that changes the cluster's nodes. It is refused with Conflict unless
// the revision is higher than the catalogue's, and with Busy if the cluster would have had more than
// 1,024 names. Repeating the last accepted request has no effect.
func NewLayout(l LayoutChange) Request { return Request{Kind: KindLayout, Body: encode(&l)} }

func (l *LayoutChange) fields(x *coder) {
	x.u64(&l.Revision)
	repeated(x, &l.Nodes, maxNodes, func(n *WantedNode, x *coder) {
		x.str(&n.Name, maxNodeNameBytes)
		n.Address.fields(x)
	})
	seen := make(map[string]bool, len(l.Nodes))
	for _, n := range l.Nodes {
		seen[n.Name] = true
	}
	if l.Revision == 0 || len(l.Nodes) == 0 || len(seen) < len(l.Nodes) || seen[""] {
		x.fail()
	}
}

// With returns the nodes as they are when a change has been accepted.
func (l *Layout) With(change LayoutChange) []Node {
	nodes := slices.Clone(l.Nodes)
	for i := range nodes {
		n := &nodes[i]
		if n.State.Wanted() && !slices.ContainsFunc(change.Nodes, func(w WantedNode) bool { return w.Name == n.Name }) {
			n.State = NodeLeaving
		}
	}
	for _, w := range change.Nodes {
		i := slices.IndexFunc(nodes, func(n Node) bool { return n.Name == w.Name })
		if i < 0 {
			i, nodes = len(nodes), append(nodes, Node{Name: w.Name, RaftID: uint64(len(nodes) + 1), State: NodeJoining})
		}
		if nodes[i].Address = w.Address; !nodes[i].State.Wanted() {
			nodes[i].State = NodeJoining
		}
	}
	return nodes
}

func (c *Catalogue) changeLayout(e *Entry, cmd *Command, r *Result) {
	var change LayoutChange
	if !cmd.read(&change, r) {
		return
	}
	l := &c.layout
	nodes := l.With(change)
	switch {
	case !c.formed:
		r.Code = NotFormed
	case change.Revision == l.Revision && slices.Equal(nodes, l.Nodes):
	case change.Revision <= l.Revision:
		r.Code = Conflict
	case len(nodes) > maxNodes:
		r.Code = Busy
	default:
		l.Revision, l.Nodes, r.Effect = change.Revision, nodes, Configured
		l.changed(e.Index)
	}
	r.Offset = l.Revision
}

// Place is the body of a Place command, which gives all groups a new target.
type Place struct {
	// Revision is that of the layout for which the target was chosen.
	Revision uint64
	Target
}

// NewPlace returns the request that gives all groups a new target. It is refused with Conflict
// unless the revision is the catalogue's, the version is the next one, and each voter is in the
// current target or is the current raft id of a node that has a folder.
func NewPlace(p Place) Request { return Request{Kind: KindPlace, Body: encode(&p)} }

func (p *Place) fields(x *coder) {
	x.u64(&p.Revision)
	p.Target.fields(x)
}

func (c *Catalogue) place(e *Entry, cmd *Command, r *Result) {
	var p Place
	if !cmd.read(&p, r) {
		return
	}
	l := &c.layout
	unknown := func(id uint64) bool {
		return !slices.Contains(l.Voters(), id) &&
			!slices.ContainsFunc(l.Nodes, func(n Node) bool { return n.RaftID == id && n.UID != [16]byte{} })
	}
	if l.Revision == 0 || p.Revision != l.Revision || p.Version != l.Target.Version+1 || len(p.Voters) == 0 || slices.ContainsFunc(p.Voters, unknown) {
		r.Code = Conflict
		return
	}
	l.aim(p.Target, c.info.Shards)
	l.changed(e.Index)
	r.Effect, r.Offset = Configured, p.Version
}

// aim gives all groups a new target.
func (l *Layout) aim(t Target, shards uint32) {
	l.Target, l.Moving = t, make([]uint32, shards+1)
	for g := range l.Moving {
		l.Moving[g] = uint32(g)
	}
}

// Voters returns the voters of the target. Before the first Place, they are the founding nodes.
func (l *Layout) Voters() []uint64 {
	if l.Target.Version > 0 {
		return l.Target.Voters
	}
	voters := make([]uint64, l.Founders)
	for i := range voters {
		voters[i] = l.Nodes[i].RaftID
	}
	slices.Sort(voters)
	return voters
}

// Moved is the body of a Moved command: a group has settled on the target with this version.
type Moved struct {
	Group   uint32
	Version uint64
}

// NewMoved returns the request that reports the end of a group's move. It is refused with Conflict
// if the catalogue has another target.
func NewMoved(m Moved) Request { return Request{Kind: KindMoved, Body: encode(&m)} }

func (m *Moved) fields(x *coder) {
	x.u32(&m.Group)
	x.u64(&m.Version)
}

func (c *Catalogue) moved(e *Entry, cmd *Command, r *Result) {
	var m Moved
	if !cmd.read(&m, r) {
		return
	}
	l := &c.layout
	if m.Version != l.Target.Version {
		r.Code = Conflict
	} else if i, ok := slices.BinarySearch(l.Moving, m.Group); ok {
		l.Moving, r.Effect = slices.Concat(l.Moving[:i], l.Moving[i+1:]), Configured
		l.changed(e.Index)
	}
}

// changed must be called after each change of the layout. If all groups have reached the target,
// the joining nodes in it become members, and the leaving nodes outside it are removed. A removed
// node loses its uid and gets its next raft id, so that its folder never votes again.
func (l *Layout) changed(index uint64) {
	if l.Revision == 0 {
		return
	}
	if l.Index = index; l.Target.Version == 0 || len(l.Moving) > 0 {
		return
	}
	l.Nodes = slices.Clone(l.Nodes)
	for i := range l.Nodes {
		switch n := &l.Nodes[i]; {
		case n.State == NodeJoining && slices.Contains(l.Target.Voters, n.RaftID):
			n.State = NodeMember
		case n.State == NodeLeaving && !slices.ContainsFunc(l.Target.Voters, n.Is):
			n.State, n.UID, n.RaftID = NodeRemoved, [16]byte{}, n.RaftID+replacement
		}
	}
}

// Is reports whether a raft id belongs to this node, with any of its folders.
func (n Node) Is(raftID uint64) bool { return n.RaftID%replacement == raftID%replacement }

func (l *Layout) key(*coder) {}

// value codes what the catalogue's first record lacks. That record has the names, raft ids and uids.
func (l *Layout) value(x *coder) {
	x.u64(&l.Revision, &l.Index)
	x.u32(&l.Founders)
	for i := range l.Nodes {
		if x.u8((*uint8)(&l.Nodes[i].State)); l.Nodes[i].State > NodeRemoved {
			x.fail()
		}
		l.Nodes[i].Address.fields(x)
	}
	l.Target.fields(x)
	repeated(x, &l.Moving, maxShards+1, func(g *uint32, x *coder) { x.u32(g) })
	if x.optional(l.Recovery != 0) {
		x.u64(&l.Recovery)
	}
	if l.Revision == 0 || l.Founders == 0 || int(l.Founders) > len(l.Nodes) || !slices.IsSorted(l.Moving) {
		x.fail()
	}
}
