package topics

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/wiber/wiber/topics/wire"
)

// When a majority is lost for good, each group continues from the best surviving log. The shards
// may then know of changes that the catalogue has lost. Traces collects these, and the Recovered
// command repeats them in the catalogue.

// MaxTopicTraces limits the topics of a Recovered command.
const MaxTopicTraces = 1 << 14

// uidGap is the number of topic uids that a recovery skips beyond the known ones. Clients and the
// offsets of consumer groups may refer to topics of which no other trace has survived.
const uidGap = 1 << 20

// maxTracedUID keeps the uids of later topics from reaching those of hidden streams.
const maxTracedUID = 1 << (uidBits - 1)

// Recovered is the body of a Recovered command.
type Recovered struct {
	// Number counts the cluster's recoveries, including this one.
	Number uint64
	// Nodes are all nodes that any survivor knows, in the order of their numbers, with their newest
	// raft ids. Only the survivors have a uid. The states are ignored.
	Nodes []Node
	// TargetVersion is the highest version of a target that any survivor knows.
	TargetVersion uint64
	Topics        []TopicTrace
}

// TopicTrace is what a shard knows of a topic's latest change.
type TopicTrace struct {
	UID        uint64 `json:"uid"`
	Generation uint64 `json:"generation,omitempty"`
	Partitions uint32 `json:"partitions,omitempty"`
	Deleted    bool   `json:"deleted,omitempty"`
}

// NewRecovered returns the request that gives up the folders of all nodes but the survivors, and
// makes the survivors the target of all groups. It has no effect if the catalogue already has the
// recovery's number.
func NewRecovered(r Recovered) Request { return Request{Kind: KindRecovered, Body: encode(&r)} }

// RecoveredEntry returns the data of an entry with the body of a NewRecovered request. It is for a
// catalogue without a leader, so the command has no timestamp.
func RecoveredEntry(body []byte) []byte {
	return AppendCommand(beginEntry(nil, LayoutLevel, 0), Command{Kind: KindRecovered, Body: body})
}

func (r *Recovered) fields(x *coder) {
	x.u64(&r.Number, &r.TargetVersion)
	repeated(x, &r.Nodes, maxNodes, func(n *Node, x *coder) {
		n.fields(x)
		n.Address.fields(x)
	})
	repeated(x, &r.Topics, MaxTopicTraces, func(t *TopicTrace, x *coder) {
		x.u64(&t.UID, &t.Generation)
		x.u32(&t.Partitions)
		if x.bool(&t.Deleted); t.Partitions > wire.MaxPartitions || t.UID == 0 || t.UID > maxTracedUID {
			x.fail()
		}
	})
	for i, n := range r.Nodes {
		if n.RaftID%replacement != uint64(i+1) {
			x.fail()
		}
	}
	if !slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.UID != [16]byte{} }) {
		x.fail()
	}
}

func (c *Catalogue) recover(e *Entry, cmd *Command, r *Result) {
	var rec Recovered
	switch {
	case !cmd.read(&rec, r):
	case !c.formed:
		r.Code = NotFormed
	case rec.Number > c.layout.Recovery:
		c.layout.recover(&rec, c.info.Shards)
		c.layout.changed(e.Index)
		next := c.nextUID
		for _, t := range rec.Topics {
			c.repeat(e, t)
			next = max(next, t.UID+1)
		}
		c.nextUID, r.Effect = next+uidGap, Configured
	}
}

// recover gives each lost node a new raft id and no uid, so that it can only return as a new replica.
func (l *Layout) recover(r *Recovered, shards uint32) {
	nodes := slices.Clone(l.Nodes)
	for i, known := range r.Nodes {
		if i == len(nodes) {
			nodes = append(nodes, Node{Name: known.Name, State: NodeJoining})
		}
		n := &nodes[i]
		if n.Address == (Address{}) {
			n.Address = known.Address
		}
		n.RaftID = max(n.RaftID, known.RaftID)
	}
	target := Target{Version: max(l.Target.Version, r.TargetVersion) + 1}
	for i := range nodes {
		switch n := &nodes[i]; {
		case i < len(r.Nodes) && r.Nodes[i].UID != [16]byte{}:
			n.RaftID, n.UID = r.Nodes[i].RaftID, r.Nodes[i].UID
			target.Voters = append(target.Voters, n.RaftID)
			if n.State == NodeRemoved {
				n.State = NodeLeaving
			}
		case n.State != NodeRemoved:
			n.RaftID, n.UID = n.RaftID+replacement, [16]byte{}
			if n.State == NodeMember {
				n.State = NodeJoining
			}
		}
	}
	slices.Sort(target.Voters)
	l.Recovery, l.Revision, l.Nodes = r.Number, max(l.Revision, 1), nodes
	l.aim(target, shards)
}

// repeat brings the catalogue's record of a topic up to what a shard knows.
func (c *Catalogue) repeat(e *Entry, t TopicTrace) {
	rec := c.byUID[t.UID]
	switch {
	case rec == nil && t.Partitions > 0:
		// The catalogue has lost the topic's creation, or a shard has lost its deletion.
		spec := DefaultSpec
		spec.Partitions = wire.MaxPartitions // the other shards may have had more partitions
		rec = c.modify(&topicRecord{uid: t.UID, name: fmt.Sprint("lost-", t.UID), settings: newSettings(spec, nil), partitions: spec.Partitions, deleted: true})
		c.wait(rec, e.Index)
	case rec == nil || rec.deleted:
	case t.Deleted:
		// The topic must not return: a shard that has dropped it would use its offsets again.
		c.remove(e, rec)
	case t.Generation > rec.generation:
		rec = c.modify(rec)
		spec := rec.spec
		spec.Partitions = max(spec.Partitions, t.Partitions)
		rec.generation, rec.settings = t.Generation+1, newSettings(spec, rec.annotations)
		c.wait(rec, e.Index)
	}
}

// Traces is what the groups of a node know beyond its copy of the catalogue.
type Traces struct {
	// CatalogueIndex is the last entry of the catalogue to which a shard refers.
	CatalogueIndex uint64       `json:"catalogueIndex"`
	TargetVersion  uint64       `json:"targetVersion"`
	Topics         []TopicTrace `json:"topics,omitempty"`
}

// AddState adds a shard's applied state. The caller must hold the shard's lock.
func (t *Traces) AddState(b *Broker, view CatalogueView) {
	t.TargetVersion = max(t.TargetVersion, b.assigned.Version)
	for _, s := range b.topics {
		t.configured(configure{UID: s.uid, Generation: s.generation, Partitions: s.partitions}, view)
	}
	for _, d := range b.drops.list {
		t.dropped(d, view)
	}
	t.CatalogueIndex = max(t.CatalogueIndex, b.catalogueIndex)
}

// AddEntry adds the data of an entry that is not applied, and returns its last timestamp, or 0.
func (t *Traces) AddEntry(data []byte, view CatalogueView) (ts uint64) {
	for it := Commands(data); it.Next(); {
		var settings configure
		var d drop
		var target Target
		switch c := &it.Command; {
		case c.Kind == KindConfigure && decode(c.Body, &settings) == nil:
			t.configured(settings, view)
		case c.Kind == KindDrop && decode(c.Body, &d) == nil:
			t.dropped(d, view)
		case c.Kind == KindAssign && decode(c.Body, &target) == nil:
			t.TargetVersion = max(t.TargetVersion, target.Version)
		}
		ts = max(ts, it.Command.Stamp.TS)
	}
	return ts
}

// Merge adds the traces of another node. Afterwards Topics is sorted, and has each uid once.
func (t *Traces) Merge(o Traces) {
	t.CatalogueIndex, t.TargetVersion = max(t.CatalogueIndex, o.CatalogueIndex), max(t.TargetVersion, o.TargetVersion)
	all := slices.Concat(t.Topics, o.Topics)
	slices.SortFunc(all, func(a, b TopicTrace) int { return cmp.Compare(a.UID, b.UID) })
	t.Topics = nil
	for _, x := range all {
		if n := len(t.Topics); n > 0 && t.Topics[n-1].UID == x.UID {
			y := &t.Topics[n-1]
			*y = TopicTrace{x.UID, max(x.Generation, y.Generation), max(x.Partitions, y.Partitions), x.Deleted || y.Deleted}
		} else {
			t.Topics = append(t.Topics, x)
		}
	}
}

func (t *Traces) configured(c configure, view CatalogueView) {
	t.CatalogueIndex = max(t.CatalogueIndex, c.Catalogue)
	if known, _ := view.Topic(c.UID); known.Generation < c.Generation {
		t.Topics = append(t.Topics, TopicTrace{UID: c.UID, Generation: c.Generation, Partitions: c.Partitions})
	}
}

func (t *Traces) dropped(d drop, view CatalogueView) {
	t.CatalogueIndex = max(t.CatalogueIndex, d.Catalogue)
	if d.Catalogue > view.Version() {
		t.Topics = append(t.Topics, TopicTrace{UID: d.UID, Deleted: true})
	}
}

// maxDrops limits a shard's list of dropped topics.
const maxDrops = 4096

// drops lists the topics that a shard has dropped most recently, from LayoutLevel on.
type drops struct {
	list    []drop
	unsaved bool // list has changed since the last checkpoint
}

func (d *drops) add(x drop) {
	d.list, d.unsaved = append(d.list[max(0, len(d.list)+1-maxDrops):], x), true
}

func (d *drops) checkpoint(c *Checkpoint) {
	if d.unsaved {
		c.add(stateDrops, d)
		d.unsaved = false
	}
}

func (d *drops) forgetCheckpoints() { d.unsaved = len(d.list) > 0 }

func (d *drops) restore(r *restoring) bool {
	if r.kind == stateDrops {
		r.read(d)
	}
	return r.kind == stateDrops
}

func (d *drops) key(*coder) {}

func (d *drops) value(x *coder) { repeated(x, &d.list, maxDrops, (*drop).fields) }
