package topics

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
)

// The kinds of records in state files, which are the files that store checkpoints. The kind is the
// first byte of a record's key. docs/internals/formats/state.md describes the records.
const (
	stateMeta         = 1
	stateTopic        = 2
	statePartition    = 3
	stateProducer     = 4
	stateID           = 5
	stateSession      = 6
	stateResult       = 7
	stateItem         = 8
	stateReplica      = 9
	stateBatcher      = 10
	stateGroup        = 11
	stateCommitted    = 12
	stateLevel        = 13
	stateLineage      = 14
	stateAssigned     = 15
	stateLayout       = 16
	stateDrops        = 17
	stateWithheld     = 18
	stateDeletedNames = 19

	stateKinds = 20 // above all kinds
)

// resultKeyBytes is the size of the key of a stateResult.
const resultKeyBytes = 13

// MaxStateValueBytes limits the size of a record's value.
const MaxStateValueBytes = 4 << 20

// Checkpoint holds the changes of a state machine since its previous checkpoint. The first
// checkpoint holds the whole state. The machine may keep applying entries while a Checkpoint is
// read.
type Checkpoint struct {
	// Applied, Term and Chain are the index, term and chain hash of the last applied entry.
	Applied, Term uint64
	Chain         Chain
	// Full is set if this checkpoint holds the whole state. It then replaces all earlier
	// checkpoints.
	Full bool
	// Level is the machine's feature level, which determines the version of the state file.
	Level Level

	coder
	records []stateRef
	// deferred holds encoding work that is put off until Sort is called. The group's lock is held
	// while a checkpoint is taken. To release the lock sooner, the data is only copied at that time.
	deferred []func()
	// filters has the function that tells obsolete records apart, for the kinds that have one.
	filters map[byte]func(*StateFilter) bool
}

// stateRef locates one encoded record in the buffer of a Checkpoint. A record is a key followed by
// a value. The field "at" is the record's position, and "key" and "value" are the two lengths.
type stateRef struct {
	at, key, value int
	deleted        bool
}

// Len returns the number of records.
func (c *Checkpoint) Len() int { return len(c.records) }

// Sort finishes encoding the records, sorts them by key, and keeps only the newest record for each
// key. Call it before Len and Record. It does not need the group's lock.
func (c *Checkpoint) Sort() {
	for _, encode := range c.deferred {
		encode()
	}
	c.deferred = nil
	key := func(r stateRef) []byte { return c.b[r.at : r.at+r.key] }
	slices.SortFunc(c.records, func(a, b stateRef) int { return cmp.Or(bytes.Compare(key(a), key(b)), cmp.Compare(b.at, a.at)) })
	c.records = slices.CompactFunc(c.records, func(a, b stateRef) bool { return bytes.Equal(key(a), key(b)) })
}

// Record returns record number i. If deleted is set, the record marks its key as deleted and has no
// value.
func (c *Checkpoint) Record(i int) (key, value []byte, deleted bool) {
	r := c.records[i]
	return c.b[r.at : r.at+r.key], c.b[r.at+r.key : r.at+r.key+r.value], r.deleted
}

// stateRecord is a record of a state file. Its methods encode or decode the key and the value.
type stateRecord interface {
	key(x *coder)
	value(x *coder)
}

func (c *Checkpoint) add(kind byte, r stateRecord) {
	c.delete(kind, r)
	ref := &c.records[len(c.records)-1]
	r.value(&c.coder)
	ref.value, ref.deleted = len(c.b)-ref.at-ref.key, false
}

// delete adds a record that marks the key of r as deleted. It hides any record with the same key in
// earlier checkpoints.
func (c *Checkpoint) delete(kind byte, r stateRecord) {
	at := len(c.b)
	c.b = append(c.b, kind)
	r.key(&c.coder)
	c.records = append(c.records, stateRef{at: at, key: len(c.b) - at, deleted: true})
}

// grow makes room for n records of the given size.
func (c *Checkpoint) grow(n, size int) {
	c.b, c.records = slices.Grow(c.b, n*size), slices.Grow(c.records, n)
}

// state is the part of a state machine that Broker and Catalogue implement differently.
type state interface {
	execute(e *Entry, c *Command, r *Result)
	// meta encodes or decodes this state machine's own fields in the metaRecord. They follow the
	// fields that both state machines share (see machine).
	meta(x *coder)
	restoreRecord(r *restoring)
}

// metaRecord is the first record of a saved state. It holds the fields that a state machine has
// only once, such as the applied index and the chain hash.
type metaRecord struct {
	*machine
	state
}

func (r metaRecord) key(*coder) {}

func (r metaRecord) value(x *coder) {
	x.u64(&r.applied, &r.term)
	x.bytes(r.chain[:])
	x.stamp(&r.last)
	r.meta(x)
}

func (s *session) key(x *coder)   { x.key64(&s.RaftID) }
func (s *session) value(x *coder) { x.u64(&s.Start, &s.next) }
func (r *Replica) key(x *coder)   { x.key64(&r.RaftID) }
func (r *Replica) value(x *coder) { x.u64(&r.Synced) }

// resultRecord is a remembered result of a session.
type resultRecord struct {
	raftID uint64
	place  uint32 // index into session.ring
	Result
}

func (r *resultRecord) key(x *coder) {
	x.key64(&r.raftID)
	x.key32(&r.place)
}

func (r *resultRecord) value(x *coder) { r.fields(x) }

// checkpoint begins a checkpoint with the records that both state machines have.
func (m *machine) checkpoint(s state) *Checkpoint {
	c := &Checkpoint{Applied: m.applied, Term: m.term, Chain: m.chain, Full: !m.saved, Level: m.level}
	m.saved = true
	c.add(stateMeta, metaRecord{m, s})
	if m.level > 1 {
		c.add(stateLevel, levelRecord{&m.level})
	}
	if l := &m.lineage; l.unsaved || c.Full && len(l.marks) > 0 {
		c.add(stateLineage, l)
		l.unsaved = false
	}
	if m.assigned.Version > 0 {
		c.add(stateAssigned, &m.assigned)
	}
	for id := range m.removed {
		if m.sessions[id] == nil {
			c.delete(stateSession, &session{ForwardingSession: ForwardingSession{RaftID: id}})
			// Delete the record for every index of session.ring, even those that the last session did
			// not use, because earlier sessions may have left results there.
			for place := range uint32(rememberedResults) {
				c.delete(stateResult, &resultRecord{raftID: id, place: place})
			}
		}
		if m.synced[id] == nil {
			c.delete(stateReplica, &Replica{RaftID: id})
		}
	}
	clear(m.removed)
	for _, o := range m.sessions {
		c.add(stateSession, o)
		c.addResults(o.RaftID, o.unsaved())
		o.saved = o.next
	}
	for _, r := range m.synced {
		c.add(stateReplica, r)
	}
	return c
}

// addResults adds the remembered results of a node's forwarding session. They are encoded later, by
// Sort.
func (c *Checkpoint) addResults(raftID uint64, results []Result) {
	c.deferred = append(c.deferred, func() {
		c.grow(len(results), resultKeyBytes+resultBytes)
		var record resultRecord
		for _, r := range results {
			record = resultRecord{raftID, uint32((r.Sequence - 1) % rememberedResults), r}
			c.add(stateResult, &record)
		}
	})
}

// restoring is a record that is being restored into a state machine.
type restoring struct {
	kind       byte
	key, value coder
}

// read decodes the record into its argument. It returns false if the record is malformed.
func (r *restoring) read(into stateRecord) bool {
	into.key(&r.key)
	into.value(&r.value)
	return r.sound()
}

func (r *restoring) sound() bool { return r.key.end("") == nil && r.value.end("") == nil }

// restore rebuilds the state from the records that the function next returns. The records must come
// in the order of their keys. After an error the machine must not be used.
func (m *machine) restore(next func() (key, value []byte, err error), s state) error {
	if m.applied != 0 {
		return errors.New("topics: restore into a state that is not empty")
	}
	for found := false; ; found = true {
		key, value, err := next()
		if errors.Is(err, io.EOF) && found {
			return m.restoredSessions()
		}
		if errors.Is(err, io.EOF) {
			return malformed("an empty state")
		}
		if err != nil {
			return err
		}
		r := restoring{key: coder{b: key, decoding: true}, value: coder{b: value, decoding: true}}
		r.key.u8(&r.kind)
		if found != (r.kind != stateMeta) {
			return malformed("a state must have one first record")
		}
		m.restoreRecord(&r, s)
		if !r.sound() {
			return malformed("a state record of kind %d", r.kind)
		}
	}
}

func (m *machine) restoreRecord(r *restoring, s state) {
	switch r.kind {
	case stateMeta:
		r.read(metaRecord{m, s})
		m.recent[m.applied%recentChains] = chainAt{m.applied, m.chain}
		m.saved = true
	case stateLevel:
		r.read(levelRecord{&m.level})
	case stateLineage:
		r.read(&m.lineage)
	case stateAssigned:
		r.read(&m.assigned)
	case stateSession:
		o := &session{}
		r.read(o)
		o.next = max(o.next, 1)
		m.sessions[o.RaftID] = o
	case stateResult:
		m.restoreResult(r)
	case stateReplica:
		replica := &Replica{}
		r.read(replica)
		m.synced[replica.RaftID] = replica
	default:
		s.restoreRecord(r)
	}
}

// restoreResult restores a remembered result, unless it is left over from an earlier session of the
// node.
func (m *machine) restoreResult(r *restoring) {
	var result resultRecord
	if !r.read(&result) {
		return
	}
	o := m.sessions[result.raftID]
	if o == nil || result.place >= rememberedResults {
		r.key.fail()
		return
	}
	if result.Sequence < o.oldest() || result.Sequence >= o.next {
		return
	}
	if o.ring == nil {
		o.ring = make([]Result, min(o.next-1, rememberedResults))
	}
	if (result.Sequence-1)%rememberedResults != uint64(result.place) {
		r.key.fail()
		return
	}
	o.ring[result.place] = result.Result
}

// restoredSessions checks that no remembered result is missing.
func (m *machine) restoredSessions() error {
	for _, o := range m.sessions {
		for n := o.oldest(); n < o.next; n++ {
			if at := (n - 1) % rememberedResults; at >= uint64(len(o.ring)) || o.ring[at].Sequence != n {
				return malformed("the result of number %d of node %d is missing", n, o.RaftID)
			}
		}
		o.saved = o.next
	}
	return nil
}

// StateFilter decides which records to keep when several state files are merged into one file with
// the whole state (a base). It drops forgotten ids, forgotten producers, the partitions of deleted
// topics, and the positions of batches that index files now hold. Keep must be called for every
// record, in key order.
type StateFilter struct {
	c *Checkpoint
	// The current record. The key is what follows the kind.
	kind       byte
	key, value coder
	keep       func(*StateFilter) bool // the filter for kind, or nil

	uids []uint64 // the topics so far
	at   int      // the position of topicExists in uids
}

// filter registers the function that reports whether a filter's current record is kept, for one
// kind of record. It is called without the group's lock, so it must use only copied values.
func (c *Checkpoint) filter(kind byte, keep func(*StateFilter) bool) {
	if c.filters == nil {
		c.filters = map[byte]func(*StateFilter) bool{}
	}
	c.filters[kind] = keep
}

// Filter returns a new filter for the state at this checkpoint.
func (c *Checkpoint) Filter() *StateFilter { return &StateFilter{c: c} }

// Keep reports whether a record is kept.
func (f *StateFilter) Keep(key, value []byte) bool {
	f.key, f.value = coder{b: key, decoding: true}, coder{b: value, decoding: true}
	var kind uint8
	if f.key.u8(&kind); kind != f.kind {
		f.kind, f.keep, f.at = kind, f.c.filters[kind], 0
	}
	return f.keep == nil || f.keep(f)
}

// addTopic is the filter for topics. It keeps them all.
func (f *StateFilter) addTopic() bool {
	var uid uint64
	f.key.key64(&uid)
	f.uids = append(f.uids, uid)
	return true
}

// topicExists is the filter for records whose key begins with the uid of a topic.
func (f *StateFilter) topicExists() bool {
	var uid uint64
	f.key.key64(&uid)
	for f.at < len(f.uids) && f.uids[f.at] < uid {
		f.at++
	}
	return f.at < len(f.uids) && f.uids[f.at] == uid
}
