package migrate

import (
	"maps"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// Limits of the commands.
const (
	maxPartitions  = 65536
	maxAnnotations = 64
	maxTextBytes   = 4096
	maxNodeName    = 253
)

// catalogue is the state machine with the topics.
type catalogue struct {
	machine
	formed    bool
	hasSecret bool
	nodes     map[string]node
	topics    map[string]*topic
	nextUID   uint64
}

type node struct {
	raftID uint64
	uid    [16]byte // zero if the node has never run
}

type topic struct {
	uid, generation uint64
	spec            v1alpha1.TopicSpec
	annotations     map[string]string
}

func newCatalogue() *catalogue {
	c := &catalogue{topics: map[string]*topic{}, nextUID: 1}
	c.machine = machine{origins: map[uint64]origin{}, execute: func(cmd *command) (result, error) { return c.execute(cmd), nil }}
	return c
}

func (c *catalogue) execute(cmd *command) result {
	switch cmd.kind {
	case kindForm:
		return c.form(&cmd.body)
	case kindEnter:
		return c.enter(&cmd.body)
	case kindCreate, kindPut:
		return c.put(&cmd.body, cmd.kind == kindPut)
	case kindDelete:
		return c.delete(&cmd.body)
	case kindSecret:
		return c.secret(cmd)
	}
	return malformed
}

func (c *catalogue) form(r *reader) result {
	_, shards, count := r.hash(), r.u32(), r.u32()
	r.require(shards > 0 && shards <= maxShards && count <= maxNodes)
	nodes := map[string]node{}
	for i := uint32(0); i < count && !r.failed; i++ {
		name := r.text(maxNodeName)
		nodes[name] = node{r.u64(), r.hash()}
	}
	switch {
	case !r.done():
		return malformed
	case c.formed:
		return result{}
	}
	c.formed, c.nodes = true, nodes
	return result{effect: effectCreated, count: count}
}

func (c *catalogue) enter(r *reader) result {
	name, uid := r.text(maxNodeName), r.hash()
	n, known := c.nodes[name]
	switch {
	case !r.done() || uid == [16]byte{}:
		return malformed
	case !c.formed:
		return result{code: codeNotFormed}
	case known && n.uid == uid:
		return result{base: n.raftID}
	case !known || n.uid != [16]byte{}:
		return result{code: codeConflict}
	}
	c.nodes[name] = node{n.raftID, uid}
	return result{effect: effectConfigured, base: n.raftID}
}

func (c *catalogue) secret(cmd *command) result {
	zero := [2][16]byte{cmd.body.hash(), cmd.body.hash()} == [2][16]byte{}
	switch {
	case !cmd.body.done() || zero || cmd.version < 2:
		return malformed
	case !c.formed:
		return result{code: codeNotFormed}
	case c.hasSecret:
		return result{}
	}
	c.hasSecret = true
	return result{effect: effectCreated}
}

// put creates a topic. If the topic exists and change is set, put changes it.
func (c *catalogue) put(r *reader, change bool) (res result) {
	name, spec := r.text(maxTextBytes), readSpec(r)
	annotations, annotate := readAnnotations(r)
	t := c.topics[name]
	switch {
	case !r.done():
		return malformed
	case !c.formed:
		return result{code: codeNotFormed}
	case wire.CheckTopicName(name) != nil:
		return result{code: codeBadTopic}
	case t == nil:
		t = &topic{c.nextUID, 1, spec, annotations}
		c.topics[name], res.effect = t, effectCreated
		c.nextUID++
	case !change:
	case spec.Partitions < t.spec.Partitions:
		res.code = codeShrink
	default:
		if spec != t.spec {
			t.spec, res.effect = spec, effectConfigured
			t.generation++
		}
		if annotate && !maps.Equal(annotations, t.annotations) {
			t.annotations, res.effect = annotations, effectConfigured
		}
	}
	res.uid, res.base, res.count = t.uid, t.generation, uint32(t.spec.Partitions)
	return res
}

func readSpec(r *reader) v1alpha1.TopicSpec {
	duration := func() v1alpha1.Duration { return v1alpha1.Duration(time.Duration(r.u64()) * time.Microsecond) }
	s := v1alpha1.TopicSpec{
		Partitions:      int(r.u32()),
		Retention:       v1alpha1.Retention{Age: duration(), Bytes: int64(r.u64()), Messages: int64(r.u64())},
		DedupWindow:     duration(),
		MaxMessageBytes: int(r.u32()),
		DeletionPolicy:  v1alpha1.DeletionRetain,
	}
	if r.bool() {
		s.DeletionPolicy = v1alpha1.DeletionDelete
	}
	r.require(s.Partitions > 0 && s.Partitions <= maxPartitions)
	return s
}

func readAnnotations(r *reader) (all map[string]string, present bool) {
	if !r.bool() {
		return nil, false
	}
	count := int(r.number(2))
	r.require(count <= maxAnnotations)
	all = map[string]string{}
	for i, previous := 0, ""; i < count && !r.failed; i++ {
		key := r.text(maxTextBytes)
		r.require(i == 0 || key > previous)
		all[key], previous = r.text(maxTextBytes), key
	}
	return all, true
}

func (c *catalogue) delete(r *reader) result {
	name, uid := r.text(maxTextBytes), r.u64()
	t := c.topics[name]
	switch {
	case !r.done():
		return malformed
	case t == nil || uid != 0 && uid != t.uid:
		return result{code: codeNoTopic}
	}
	delete(c.topics, name)
	return result{effect: effectDeleted, uid: t.uid}
}
