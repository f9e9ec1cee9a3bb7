package topics

import (
	"slices"

	"github.com/google/btree"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// Catalogue is the state machine of the catalogue group: the cluster, its nodes and its topics.
// Uids of topics are never reused. It is not safe for concurrent use. The slices that it returns
// are not modified later.
type Catalogue struct {
	machine
	info    ClusterInfo
	formed  bool
	layout  Layout
	nextUID uint64
	byName  map[string]*topicRecord // unlike byUID, this has no deleted topics
	byUID   map[uint64]*topicRecord
	sorted  *btree.BTreeG[*topicRecord] // the records of byName, sorted by name
	largest uint32                      // see LargestMessage
	// pending lists, in log order, the changes that shards still have to apply. It may also contain
	// changes that are already confirmed, because the method confirm cleans up the list only from
	// time to time. settled is the number of confirmations since the last cleanup.
	pending []place
	settled int
	grown   []uint64       // uids of topics that got more partitions; see the type "earlier"
	changed []*topicRecord // the records created or changed since the last checkpoint

	withheld withheldNames
	deleted  deletedNames
}

// topicRecord is a topic. To change a topic, its record is replaced by a copy, because a
// Checkpoint may still be reading it.
type topicRecord struct {
	uid, generation uint64
	created         uint64
	name            string
	*settings       // never modified, because many topics may share one value
	// pending is the index of the catalogue entry with the topic's latest change, until the topic's
	// shards have confirmed that change. Otherwise it is 0.
	pending    uint64
	deleted    bool   // a deleted topic keeps its record until the shards confirm the deletion
	partitions uint32 // number of partitions in use; see Topic.Partitions
	earlier    []earlier
	window     uint64 // the longest dedupWindow that the topic has had
}

type settings struct {
	spec        Spec
	annotations []Annotation
}

// isGone reports whether all shards have confirmed the topic's deletion.
func (t *topicRecord) isGone() bool { return t.deleted && t.pending == 0 }

// PublishAnnotation is the annotation of topics that were created by a publish.
var PublishAnnotation = Annotation{Key: v1alpha1.AnnotationCreatedBy, Value: v1alpha1.CreatedByPublish}

var publishAnnotations = []Annotation{PublishAnnotation}

// published has the settings of topics that were created by a publish.
var published = settings{DefaultSpec, publishAnnotations}

// NewCatalogue returns the catalogue of an empty log.
func NewCatalogue() *Catalogue {
	return &Catalogue{
		machine: newMachine(), nextUID: 1, byName: map[string]*topicRecord{}, byUID: map[uint64]*topicRecord{},
		sorted:  btree.NewG(16, func(a, b *topicRecord) bool { return a.name < b.name }),
		largest: DefaultSpec.MaxMessageBytes,
	}
}

// Apply applies a committed entry; see Broker.Apply.
func (c *Catalogue) Apply(e Entry) ([]Outcome, error) { return c.apply(&e, c) }

func (c *Catalogue) execute(e *Entry, cmd *Command, r *Result) {
	if execute := kindTable[cmd.Kind].catalogue; execute != nil {
		execute(c, e, cmd, r)
	} else {
		r.Code = Malformed
	}
}

// start only checks the command, because apply has already recorded the new forwarding session.
func (c *Catalogue) start(_ *Entry, cmd *Command, r *Result) {
	if len(cmd.Body) > 0 {
		r.Code = Malformed
	}
}

func (c *Catalogue) form(_ *Entry, cmd *Command, r *Result) {
	var f Form
	switch {
	case !cmd.read(&f, r):
	case c.formed:
		r.Effect = Unchanged
	default:
		c.info = f.ClusterInfo
		c.formed = true
		c.layout = Layout{Nodes: f.Nodes, Founders: uint32(len(f.Nodes))}
		r.Effect, r.Count = Created, uint32(len(f.Nodes))
	}
}

func (c *Catalogue) enter(e *Entry, cmd *Command, r *Result) {
	var n Enter
	if !cmd.read(&n, r) || n.UID == ([16]byte{}) {
		r.Code = Malformed
		return
	}
	i := slices.IndexFunc(c.layout.Nodes, func(have Node) bool { return have.Name == n.Name })
	switch {
	case !c.formed:
		r.Code = NotFormed
	case i < 0 || c.layout.Nodes[i].State == NodeRemoved:
		r.Code = Conflict
	case c.layout.Nodes[i].UID == n.UID:
		r.Offset = c.layout.Nodes[i].RaftID
	case c.layout.Nodes[i].UID != [16]byte{}:
		r.Code = Conflict
	default:
		c.layout.Nodes = slices.Clone(c.layout.Nodes) // callers of Nodes may still hold the old slice
		c.layout.Nodes[i].UID = n.UID
		c.layout.changed(e.Index)
		r.Effect, r.Offset = Configured, c.layout.Nodes[i].RaftID
	}
}

// replacement is added to a node's raft id each time its folder is replaced. It must match
// raftnode.Replacement.
const replacement = 1 << 16

func (c *Catalogue) replace(e *Entry, cmd *Command, r *Result) {
	var p Replace
	if !cmd.read(&p, r) || p.From == ([16]byte{}) || p.To == ([16]byte{}) {
		r.Code = Malformed
		return
	}
	i := slices.IndexFunc(c.layout.Nodes, func(have Node) bool { return have.Name == p.Name })
	switch {
	case !c.formed:
		r.Code = NotFormed
	case i >= 0 && c.layout.Nodes[i].UID == p.To:
		r.Offset = c.layout.Nodes[i].RaftID
	case i < 0 || c.layout.Nodes[i].UID != p.From:
		r.Code = Conflict
	default:
		c.layout.Nodes = slices.Clone(c.layout.Nodes) // callers of Nodes may still hold the old slice
		c.layout.Nodes[i].UID = p.To
		c.layout.Nodes[i].RaftID += replacement
		c.layout.changed(e.Index)
		r.Effect, r.Offset = Configured, c.layout.Nodes[i].RaftID
	}
}

// put creates a topic. With KindPut it also changes an existing one.
func (c *Catalogue) put(e *Entry, cmd *Command, r *Result) {
	var t TopicChange
	switch {
	case !cmd.read(&t, r):
		return
	case t.setsCompaction() && EntryLevel(e.Data) < CompactionLevel:
		r.Code = Malformed
		return
	case !c.formed:
		r.Code = NotFormed
		return
	case wire.CheckTopicName(t.Name) != nil:
		r.Code = BadTopic
		return
	}
	rec := c.byName[t.Name]
	if rec == nil {
		rec = c.create(t, cmd.Stamp.TS)
		r.Effect = Created
	} else if cmd.Kind == KindPut {
		rec = c.change(e, rec, t, r)
	}
	r.UID = rec.uid
	r.Offset = rec.generation
	r.Count = rec.spec.Partitions
}

func (c *Catalogue) create(t TopicChange, ts uint64) *topicRecord {
	rec := &topicRecord{
		uid: c.nextUID, generation: 1, created: ts, name: t.Name,
		settings: newSettings(t.Spec, t.Annotations), partitions: t.Spec.Partitions, window: t.Spec.DedupWindowUS,
	}
	c.nextUID++
	c.withheld.remove(t.Name)
	c.insert(rec)
	c.changed = append(c.changed, rec)
	return rec
}

// modify replaces a topic's record by a copy and returns the copy. The caller may modify it until
// the end of the current command.
func (c *Catalogue) modify(rec *topicRecord) *topicRecord {
	fresh := *rec
	c.insert(&fresh)
	c.changed = append(c.changed, &fresh)
	return &fresh
}

func (c *Catalogue) insert(rec *topicRecord) {
	c.byUID[rec.uid] = rec
	if !rec.deleted {
		c.byName[rec.name] = rec
		c.sorted.ReplaceOrInsert(rec)
		c.largest = max(c.largest, rec.spec.MaxMessageBytes)
	}
}

// change changes a topic if necessary, and returns its current record.
func (c *Catalogue) change(e *Entry, rec *topicRecord, t TopicChange, r *Result) *topicRecord {
	if !t.setsCompaction() {
		t.Spec.Compaction = rec.spec.Compaction
	}
	grows := t.Spec.Partitions > rec.spec.Partitions
	annotated := t.SetAnnotations && !slices.Equal(t.Annotations, rec.annotations)
	switch {
	case t.Spec.Partitions < rec.spec.Partitions:
		r.Code = Shrink
		return rec
	case grows && len(c.remembered(rec)) == MaxEarlier:
		r.Code = Busy
		return rec
	case t.Spec == rec.spec && !annotated:
		return rec
	}
	rec = c.modify(rec)
	r.Effect = Configured
	if grows || t.Spec.DedupWindowUS != rec.spec.DedupWindowUS || t.Spec.Retention != rec.spec.Retention || t.Spec.Compaction != rec.spec.Compaction {
		c.wait(rec, e.Index)
	}
	annotations := rec.annotations
	if annotated {
		annotations = t.Annotations
	}
	if t.Spec != rec.spec {
		c.largest = max(c.largest, t.Spec.MaxMessageBytes)
		rec.window = max(rec.window, t.Spec.DedupWindowUS)
		rec.generation++
	}
	rec.settings = newSettings(t.Spec, annotations)
	return rec
}

func (c *Catalogue) delete(e *Entry, cmd *Command, r *Result) {
	var d Delete
	if !cmd.read(&d, r) {
		return
	}
	rec := c.byName[d.Name]
	if rec == nil || d.UID != 0 && d.UID != rec.uid {
		r.Code = NoTopic
		return
	}
	c.remove(e, rec)
	r.Effect, r.UID = Deleted, rec.uid
}

func (c *Catalogue) remove(e *Entry, rec *topicRecord) {
	rec = c.modify(rec)
	rec.deleted = true
	delete(c.byName, rec.name)
	c.sorted.Delete(rec)
	if c.level >= KafkaLevel {
		c.deleted.add(rec.name)
	}
	c.wait(rec, e.Index)
}

func newSettings(s Spec, as []Annotation) *settings {
	if s == published.spec && slices.Equal(as, published.annotations) {
		return &published
	}
	return &settings{s, as}
}

func (c *Catalogue) topic(rec *topicRecord) Topic {
	return Topic{
		UID: rec.uid, Name: rec.name, Generation: rec.generation, CreatedTS: rec.created, Spec: rec.spec,
		Annotations: rec.annotations, Partitions: rec.partitions, Earlier: c.remembered(rec), Recreated: c.deleted.has(rec.name),
	}
}

// Version returns the applied index.
func (c *Catalogue) Version() uint64 { return c.applied }

// Cluster returns the id of the cluster and its number of shards. The second result is false if the
// cluster is not formed yet.
func (c *Catalogue) Cluster() (ClusterInfo, bool) { return c.info, c.formed }

// Nodes returns the nodes in the order of their numbers, with their current uids and raft ids. It
// includes nodes that are joining or leaving, or were removed.
func (c *Catalogue) Nodes() []Node { return c.layout.Nodes }

// Len returns the number of topics.
func (c *Catalogue) Len() int { return len(c.byName) }

// Topic returns the topic with this uid.
func (c *Catalogue) Topic(uid uint64) (Topic, bool) {
	if rec := c.byUID[uid]; rec != nil && !rec.deleted {
		return c.topic(rec), true
	}
	return Topic{}, false
}

// Deleted reports whether a topic with this uid was created and has been deleted.
func (c *Catalogue) Deleted(uid uint64) bool {
	_, exists := c.Topic(uid)
	return !exists && uid < c.nextUID
}

// Lookup returns the topic with this name.
func (c *Catalogue) Lookup(name string) (Topic, bool) {
	if rec := c.byName[name]; rec != nil {
		return c.topic(rec), true
	}
	return Topic{}, false
}

// Topics returns one page of the list of topics, which is sorted by name. The page starts with the
// first name that is greater than "after", and has at most "limit" topics.
func (c *Catalogue) Topics(after string, limit int) []Topic {
	ts := make([]Topic, 0, min(limit, len(c.byName)))
	c.sorted.AscendGreaterOrEqual(&topicRecord{name: after}, func(rec *topicRecord) bool {
		if rec.name != after && len(ts) < limit {
			ts = append(ts, c.topic(rec))
		}
		return len(ts) < limit
	})
	return ts
}

// LargestMessage returns the largest maxMessageBytes that any topic has had since the catalogue was
// created or restored. The result is at least the default.
func (c *Catalogue) LargestMessage() int { return int(c.largest) }

// Shard returns the data shard of a stream. A hidden stream is in the shard of its partition.
func Shard(s Stream, shards uint32) uint32 {
	return uint32((owner(s).UID + uint64(s.Partition)) % uint64(shards))
}
