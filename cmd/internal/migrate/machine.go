package migrate

import (
	"crypto/sha256"
	"errors"

	"github.com/wiber/wiber/topics/wire"
)

// Kinds of commands: those of a shard, then those of the catalogue.
const (
	kindPublish = 1 + iota
	kindConfigure
	kindDrop
	kindClock
	kindRefused
	kindLimits
)

const (
	kindForm = 16 + iota
	kindEnter
	kindCreate
	kindPut
	kindDelete
	kindSecret
)

// Codes of results.
const (
	codeOK = iota
	codeNoTopic
	codeOutOfRange
	codeGap
	codeBusy
	codeBadTopic
	codeShrink
	codeConflict
	codeMalformed
	codeNotFormed
	codeDisorder
)

// Effects of commands.
const (
	effectCreated = 1 + iota
	effectConfigured
	effectDeleted
)

// chain is a running hash of the results of a group's commands. The nodes wrote it to their logs
// and checkpoints, which proves that this package decides each command as they did.
type chain = [16]byte

type command struct {
	kind, version uint8
	stamp         wire.Stamp
	body          reader
}

// result has the fields that the chain covers.
type result struct {
	code, effect, flags uint8
	uid, base           uint64
	partition, count    uint32
}

// Flags of results.
const (
	flagDuplicate = 1
	flagNoOffset  = 2
)

var malformed = result{code: codeMalformed}

// machine is what the state machines of the catalogue and of a shard have in common.
type machine struct {
	execute func(*command) (result, error)

	applied uint64
	lastTS  uint64
	elapsed uint64            // microseconds along the log, by which ids and producers expire
	origins map[uint64]origin // by raft id
	chain   chain
	recent  [256]checkpoint // by index modulo the length
	hashing []byte
}

// origin is a start of a node that numbers its requests. A request that was forwarded twice is in
// the log twice, and counts once.
type origin struct{ counter, applied uint64 }

func (m *machine) apply(e entry) error {
	m.hashing = le.AppendUint64(append(m.hashing[:0], m.chain[:]...), e.index)
	empty := len(m.hashing)
	r := reader{rest: e.data}
	var version uint8
	if len(e.data) > 0 {
		version = r.u8()
		r.require(version >= 1 && version <= 3)
	}
	if version == 3 {
		m.elapsed += uint64(r.u32())
	}
	for len(r.rest) > 0 {
		c := command{version: version, body: reader{rest: r.take(int(r.u32()))}}
		c.kind = c.body.u8()
		raftID, counter, number := c.body.u64(), c.body.u64(), c.body.u64()
		c.stamp = wire.Stamp{TS: c.body.u64(), Eps: int64(int32(c.body.u32())), Lamport: c.body.u64()}
		if r.require(!c.body.failed); r.failed {
			break
		}
		inOrder := m.advance(&c)
		if raftID != 0 && !m.isNext(raftID, counter, number) {
			continue
		}
		res := result{code: codeDisorder}
		if inOrder {
			var err error
			if res, err = m.execute(&c); err != nil {
				return err
			}
		}
		m.hashing = le.AppendUint64(append(m.hashing, c.kind, res.code, res.effect, res.flags), res.uid)
		m.hashing = le.AppendUint32(le.AppendUint64(le.AppendUint32(m.hashing, res.partition), res.base), res.count)
	}
	if r.failed {
		return errors.New("it is malformed")
	}
	if len(m.hashing) > empty {
		sum := sha256.Sum256(m.hashing)
		m.chain = chain(sum[:])
	}
	m.applied = e.index
	m.recent[e.index%uint64(len(m.recent))] = checkpoint{e.index, m.chain}
	return nil
}

// advance moves the time to a command's stamp, and reports whether the stamp is in order.
func (m *machine) advance(c *command) bool {
	if c.stamp.TS <= m.lastTS {
		return c.stamp.TS == m.lastTS && c.kind > kindPublish && c.kind < kindForm
	}
	if c.version < 3 {
		m.elapsed += c.stamp.TS - m.lastTS
	}
	m.lastTS = c.stamp.TS
	return true
}

// isNext reports whether a request is the next one of its node, and if so counts it.
func (m *machine) isNext(raftID, counter, number uint64) bool {
	o := m.origins[raftID]
	if o.counter < counter {
		o = origin{counter: counter}
	}
	if o.counter != counter || number != o.applied+1 {
		return false
	}
	m.origins[raftID] = origin{counter, number}
	return true
}
