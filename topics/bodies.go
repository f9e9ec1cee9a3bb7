package topics

import (
	"math"
	"slices"
	"strings"

	"github.com/wiber/wiber/topics/wire"
)

// configure is the body of a Configure command. It contains all topic settings that a shard needs.
type configure struct {
	UID uint64
	// The shard's leader reads the settings from its copy of the catalogue. The field Catalogue is
	// the applied index of that copy at that time.
	Catalogue     uint64
	Partitions    uint32
	Generation    uint64
	DedupWindowUS uint64
}

func (c *configure) fields(x *coder) {
	x.u64(&c.UID, &c.Catalogue)
	x.u32(&c.Partitions)
	x.u64(&c.Generation, &c.DedupWindowUS)
	if c.Partitions > wire.MaxPartitions {
		x.fail()
	}
}

// configureRequest is the body of a request for a Configure command. It only names the topic. The
// leader of the shard adds the settings from its copy of the catalogue.
type configureRequest struct{ UID uint64 }

func (c *configureRequest) fields(x *coder) { x.u64(&c.UID) }

// drop is the body of a Drop command. Catalogue is the index of the catalogue's entry that
// deleted the topic.
type drop struct{ UID, Catalogue uint64 }

func (c *drop) fields(x *coder) { x.u64(&c.UID, &c.Catalogue) }

// Replica records how much of a group's log a replica has on disk.
type Replica struct {
	RaftID uint64
	// Synced is the index of the newest committed entry known to be on the replica's disk.
	Synced uint64
}

func (r *Replica) fields(x *coder) { x.u64(&r.RaftID, &r.Synced) }

// clock is the body of a Clock command. It carries the chain hash that the leader had after it
// applied the entry at Index. Each replica compares that hash with its own. The command also
// records how much of the log each replica has on disk.
type clock struct {
	Leader   uint64 // the leader's raft id
	Index    uint64
	Chain    Chain
	Replicas []Replica
}

func (c *clock) fields(x *coder) {
	x.u64(&c.Leader, &c.Index)
	x.bytes(c.Chain[:])
	repeated(x, &c.Replicas, maxNodes, (*Replica).fields)
}

// Replicas returns the replicas listed in a Clock command, or false if c is not a valid Clock.
func (c *Command) Replicas() ([]Replica, bool) {
	var f clock
	if c.Kind != KindClock || decode(c.Body, &f) != nil {
		return nil, false
	}
	return f.Replicas, true
}

// before reports whether all indexes in c are below index.
func (c *clock) before(index uint64) bool {
	return c.Index < index && !slices.ContainsFunc(c.Replicas, func(r Replica) bool { return r.Synced >= index })
}

// refused is the body of a Refused command. The leader writes it in place of a request that it
// refuses, so that the request's sequence number is still consumed.
type refused struct {
	Code      Code
	UID       uint64
	Partition uint32
}

func (c *refused) fields(x *coder) {
	x.u8((*uint8)(&c.Code))
	x.u64(&c.UID)
	x.u32(&c.Partition)
	if c.Code == OK {
		x.fail()
	}
}

// limits is the body of a Limits command.
type limits struct{ DedupIDs uint64 }

func (c *limits) fields(x *coder) {
	if x.u64(&c.DedupIDs); c.DedupIDs > maxDedupIDs {
		x.fail()
	}
}

// Form is the body of the catalogue's first command. It describes the cluster and its nodes.
type Form struct {
	ClusterInfo
	Nodes []Node
}

// NewForm returns the request that forms the cluster. Only the first Form command in the log has an
// effect; the result of a later one is Unchanged.
func NewForm(f Form) Request { return Request{Kind: KindForm, Body: encode(&f)} }

func (f *Form) fields(x *coder) {
	x.bytes(f.ID[:])
	x.u32(&f.Shards)
	repeated(x, &f.Nodes, maxNodes, (*Node).fields)
	if f.Shards == 0 || f.Shards > maxShards {
		x.fail()
	}
}

func (n *Node) fields(x *coder) {
	x.str(&n.Name, maxNodeNameBytes)
	x.u64(&n.RaftID)
	x.bytes(n.UID[:])
}

// Enter is the body of an Enter command. It records the uid of the folder of a node that was added
// later, or was not running when the cluster was formed.
type Enter struct {
	Name string
	UID  [16]byte
}

// NewEnter returns the request that records a node's uid. It is refused with
// Conflict if the name is unknown, was removed, or already has another uid.
func NewEnter(e Enter) Request { return Request{Kind: KindEnter, Body: encode(&e)} }

func (e *Enter) fields(x *coder) {
	x.str(&e.Name, maxNodeNameBytes)
	x.bytes(e.UID[:])
}

// Replace is the body of a Replace command. It records that a node continues with a new folder,
// because its previous one is lost or damaged. The node gets a new raft id: it no longer knows how
// it voted under the old id, and must not vote twice in one term.
type Replace struct {
	Name     string
	From, To [16]byte // the uids of the old folder and of the new one
}

// NewReplace returns the request that replaces a node's folder. Result.Offset is the node's new
// raft id. Repeating the request returns the same id. The request is refused with Conflict if the
// node is unknown, or if the uid that the catalogue has for its folder is neither From nor To.
func NewReplace(p Replace) Request { return Request{Kind: KindReplace, Body: encode(&p)} }

func (p *Replace) fields(x *coder) {
	x.str(&p.Name, maxNodeNameBytes)
	x.bytes(p.From[:])
	x.bytes(p.To[:])
}

// looseNameBytes is the longest topic name that a decoder accepts. It is above the real limit, so a
// slightly too long name gets the error BadTopic rather than Malformed.
const looseNameBytes = 4096

// TopicChange is the body of a Create or Put command.
type TopicChange struct {
	Name string
	Spec Spec
	// If SetAnnotations is set, Annotations replaces the topic's annotations.
	SetAnnotations bool
	Annotations    []Annotation
	// A Spec without a compaction policy keeps the topic's, unless RemoveCompaction is set. A program
	// that does not know the policy thus cannot expose the topic to retention.
	RemoveCompaction bool
}

// NewCreate returns the request that creates a topic. If the topic already exists, the result has
// the effect Unchanged and the existing topic's uid.
func NewCreate(c TopicChange) Request { return c.request(KindCreate) }

// NewPut returns the request that creates a topic, or gives an existing topic the spec in c. The
// topic's generation increases only if the spec changes.
func NewPut(c TopicChange) Request { return c.request(KindPut) }

func (c TopicChange) request(k Kind) Request {
	c.Annotations = slices.Clone(c.Annotations[:min(len(c.Annotations), math.MaxUint16)])
	slices.SortFunc(c.Annotations, func(x, y Annotation) int { return strings.Compare(x.Key, y.Key) })
	return Request{Kind: k, Body: encode(&c)}
}

func (c *TopicChange) fields(x *coder) {
	x.str(&c.Name, looseNameBytes)
	c.Spec.fields(x)
	if x.bool(&c.SetAnnotations); c.SetAnnotations {
		x.annotations(&c.Annotations)
	}
	if x.optional(c.setsCompaction()) {
		c.Spec.Compaction.fields(x)
		c.RemoveCompaction = !c.Spec.Compacted()
	}
}

func (c *TopicChange) setsCompaction() bool { return c.Spec.Compacted() || c.RemoveCompaction }

func (x *coder) annotations(as *[]Annotation) {
	n := uint16(len(*as))
	x.u16(&n)
	repeatedN(x, as, int(n), maxAnnotations, (*Annotation).fields)
	for i := 1; i < len(*as); i++ {
		if (*as)[i-1].Key >= (*as)[i].Key {
			x.fail()
		}
	}
}

func (a *Annotation) fields(x *coder) {
	x.str(&a.Key, maxAnnotationBytes)
	x.str(&a.Value, maxAnnotationBytes)
}

// fields leaves out Compaction, which is at the end of the command or record.
func (s *Spec) fields(x *coder) {
	x.u32(&s.Partitions)
	x.u64(&s.AgeUS, &s.Bytes, &s.Messages, &s.DedupWindowUS)
	x.u32(&s.MaxMessageBytes)
	x.bool(&s.DeleteData)
	if s.Partitions == 0 || s.Partitions > wire.MaxPartitions {
		x.fail()
	}
}

// NewStart returns the request with which a node records in the catalogue that it has started. The
// request needs no body, because its forwarding session already identifies the node and the start.
func NewStart() Request { return Request{Kind: KindStart} }

// Delete is the body of a Delete command.
type Delete struct {
	Name string
	// UID, if not 0, must match the topic's uid. This keeps a delayed request from deleting a newer
	// topic with the same name.
	UID uint64
}

// NewDelete returns the request that deletes a topic.
func NewDelete(d Delete) Request { return Request{Kind: KindDelete, Body: encode(&d)} }

func (d *Delete) fields(x *coder) {
	x.str(&d.Name, looseNameBytes)
	x.u64(&d.UID)
}

// Confirm is the body of a Confirm command. It states that the shards of a topic have applied the
// change made by the catalogue entry at Index.
type Confirm struct{ UID, Index uint64 }

// NewConfirm returns the request that confirms a change.
func NewConfirm(c Confirm) Request { return Request{Kind: KindConfirm, Body: encode(&c)} }

func (c *Confirm) fields(x *coder) { x.u64(&c.UID, &c.Index) }
