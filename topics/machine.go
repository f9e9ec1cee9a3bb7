package topics

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics/wire"
)

// Chain is a running hash of all commands of a group and their results. Replicas with the
// same log have the same hash at the same index.
type Chain [16]byte

// String returns the chain in hex.
func (c Chain) String() string { return fmt.Sprintf("%x", c[:]) }

// Machine is the common part of Broker and Catalogue.
type Machine interface {
	// Applied returns the index and term of the last applied entry.
	Applied() (index, term uint64)
	// NextSequence returns the sequence number of a session that Apply accepts next, or false
	// if the node has restarted since.
	NextSequence(from ForwardingSession) (uint64, bool)
	// LastStart returns the start number in a node's most recent applied request, or 0 if there is
	// none.
	LastStart(raftID uint64) uint64
	// Remembered returns the result of one of the newest applied requests of a session.
	Remembered(from ForwardingSession, sequence uint64) (Result, bool)
	// LastStamp returns the stamp of the last applied command.
	LastStamp() Stamp
	// Chain returns the chain hash at the applied index.
	Chain() Chain
	// Synced returns the highest index that the log records as being on a replica's disk, or 0 if
	// unknown. That entry was committed, so the replica must never lose it.
	Synced(raftID uint64) uint64
	// Compared tells how far the replicas have compared their state. Each Clock command carries the
	// leader's chain hash, and the log index at which the hash was taken. "index" is that log index
	// in the last applied Clock. "changed" is the index of the last entry with a command other than
	// Clock. Neither value is saved in checkpoints. In a new or restored machine, each is 0 until
	// an entry sets it.
	Compared() (index, changed uint64)
}

// recentChains is the number of chain hashes that ChainAt can return.
const recentChains = 256

// machine is the part of the replicated state that Broker and Catalogue share.
type machine struct {
	applied, term uint64
	last          Stamp // stamp of the last command in the log
	// elapsed is the sum of the times that leaders have measured between their entries, in
	// microseconds. It determines when ids and producers are forgotten.
	elapsed  uint64
	level    Level // see the method Level
	chain    Chain
	sessions map[uint64]*session // by raft id
	synced   map[uint64]*Replica // by raft id
	lineage  lineage
	assigned Assignment
	saved    bool            // a checkpoint was taken, or the state was restored from one
	removed  map[uint64]bool // replicas whose state was dropped since the last checkpoint

	// Not replicated:
	recent   [recentChains]chainAt // the chain hash of log index i is at i % recentChains
	compared uint64                // log index at which the last Clock's chain hash was taken
	changed  uint64                // index of the last entry with a command other than Clock

	// Reused by every apply:
	reports  []ChainReport
	outcomes []Outcome
	hashing  []byte
	result   Result
}

func newMachine() machine {
	return machine{level: 1, sessions: map[uint64]*session{}, synced: map[uint64]*Replica{}, removed: map[uint64]bool{}}
}

type chainAt struct {
	index uint64
	chain Chain
}

// The following methods implement Machine.

func (m *machine) Applied() (index, term uint64)     { return m.applied, m.term }
func (m *machine) LastStamp() Stamp                  { return m.last }
func (m *machine) Chain() Chain                      { return m.chain }
func (m *machine) Compared() (index, changed uint64) { return m.compared, m.changed }

func (m *machine) Synced(raftID uint64) uint64 {
	if r := m.synced[raftID]; r != nil {
		return r.Synced
	}
	return 0
}

// ChainAt returns the chain hash at one of the newest applied indexes.
func (m *machine) ChainAt(index uint64) (Chain, bool) {
	at := m.recent[index%recentChains]
	return at.chain, at.index == index && index != 0
}

// Reports returns the chain hashes in the last applied entry, valid until the next entry is
// applied.
func (m *machine) Reports() []ChainReport { return m.reports }

// apply executes the commands of an entry in order. It skips a session's command unless the command
// has the session's next sequence number.
func (m *machine) apply(e *Entry, s state) ([]Outcome, error) {
	if e.Index <= m.applied {
		return nil, nil // applied before the checkpoint
	}
	if m.applied != 0 && e.Index != m.applied+1 {
		return nil, fmt.Errorf("topics: entry %d follows entry %d", e.Index, m.applied)
	}
	m.outcomes, m.reports = m.outcomes[:0], m.reports[:0]
	m.hashing = append(m.hashing[:0], m.chain[:]...)
	m.hashing = binary.LittleEndian.AppendUint64(m.hashing, e.Index)
	m.hashing = binary.LittleEndian.AppendUint64(m.hashing, e.Term)
	it := Commands(e.Data)
	m.hashing = binary.LittleEndian.AppendUint32(m.hashing, uint32(it.Passed))
	level := EntryLevel(e.Data)
	if level > 1 {
		m.hashing = append(m.hashing, e.Data[0])
	}
	m.level = max(m.level, level)
	empty := len(m.hashing)
	m.elapsed += it.Passed
	if e.Conf != nil {
		members, err := e.Members()
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", e.Index, err)
		}
		m.retain(members)
		m.hashing = append(m.hashing, e.Conf...)
	}
	var sum uint32
	for it.Next() {
		if it.Command.Kind != KindPublish {
			sum ^= it.Command.Sum
		}
		m.command(e, level, &it.Command, s)
	}
	if it.Err() != nil {
		return nil, fmt.Errorf("entry %d: %w", e.Index, it.Err())
	}
	m.applied, m.term = e.Index, e.Term
	if m.level >= LineageLevel {
		m.lineage.note(e.Index, e.Term, m.last.TS, sum, m.changed == e.Index)
	}
	if len(m.hashing) > empty {
		sum := sha256.Sum256(m.hashing)
		m.chain = Chain(sum[:len(m.chain)])
	}
	m.recent[e.Index%recentChains] = chainAt{e.Index, m.chain}
	return m.outcomes, nil
}

func (m *machine) command(e *Entry, level Level, c *Command, s state) {
	if planted.Bug != planted.ChainWithoutMessages {
		m.hashing = binary.LittleEndian.AppendUint32(m.hashing, c.Sum)
	}
	if c.Kind != KindClock {
		m.changed = e.Index
	}
	rises := c.Stamp.TS > m.last.TS
	if rises {
		if planted.Bug == planted.TimeByStamps {
			m.elapsed += c.Stamp.TS - m.last.TS
		}
		m.last = c.Stamp
	}
	inOrder := rises || c.Stamp.TS == m.last.TS && c.Kind.repeatsStamp() || c.Kind == KindRecovered // see RecoveredEntry
	var from *session
	if c.Session.RaftID != 0 {
		if from = m.expecting(c.Session, c.Sequence); from == nil {
			return // the command was applied before, is out of order, or is from an earlier session
		}
	}
	r := &m.result
	*r = Result{Sequence: c.Sequence, Ack: wire.Ack{Stamp: c.Stamp, Term: e.Term, Index: e.Index}}
	switch {
	case !inOrder:
		r.Code = Disorder
	case c.Kind.Level() > level: // the result of a program that does not know the kind
		r.Code = Malformed
	case kindTable[c.Kind].any != nil:
		kindTable[c.Kind].any(m, e, c, r)
	default:
		s.execute(e, c, r)
	}
	m.hash(r)
	if from != nil {
		from.remember(*r)
		m.outcomes = append(m.outcomes, Outcome{Session: c.Session, Result: *r})
	}
}

func (m *machine) assign(_ *Entry, c *Command, r *Result) { m.assigned.assign(c, r) }
func (m *machine) settle(_ *Entry, c *Command, r *Result) { m.assigned.settle(c, r) }

func (m *machine) clock(e *Entry, c *Command, r *Result) {
	var f clock
	if !c.read(&f, r) || !f.before(e.Index) {
		r.Code = Malformed
		return
	}
	r.Offset = f.Index
	m.compared = f.Index
	m.reports = append(m.reports, ChainReport{RaftID: f.Leader, Index: f.Index, Chain: f.Chain})
	for _, s := range f.Replicas {
		if r := m.synced[s.RaftID]; r != nil {
			r.Synced = max(r.Synced, s.Synced)
		} else if len(m.synced) < maxNodes {
			m.synced[s.RaftID] = &s
		}
	}
}

// hash adds a result to the input of the chain hash. The command itself is already covered by its
// checksum.
func (m *machine) hash(r *Result) {
	b := m.hashing
	b = append(b, byte(r.Code), byte(r.Effect), r.flags())
	b = binary.LittleEndian.AppendUint64(b, r.UID)
	m.hashing = binary.LittleEndian.AppendUint64(b, r.Offset)
}
