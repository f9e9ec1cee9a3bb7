package sim

import (
	"bytes"
	"strings"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// flipServed checks that a running node never serves a damaged message. It repeatedly flips one bit
// of a stored message on the node's disk, reads the message, and flips the bit back. Each read must
// return an error or the correct message.
func (m nemesis) flipServed(n *node) {
	msg := m.ackedMessage()
	if msg == nil || !n.up || n.paused || n.engine == nil || n.altered != nil {
		return
	}
	_, next, err := n.engine.Bounds(msg.stream)
	file, at := m.find(n.disk, []byte(msg.payload))
	if err != nil || next <= msg.receipt.Offset || file == "" {
		return
	}
	const before = 53 + 57 + 61 + 8 // the number of bytes from the start of a command to its record's value
	for range 20 {
		off, bit := at-before+m.rnd.Int64N(before+int64(len(msg.payload))), uint(m.rnd.IntN(8))
		if err := n.disk.Flip(file, off, bit); err != nil {
			m.checks.fail("flip: %v", err)
			return
		}
		m.served(n, msg)
		if err := n.disk.Flip(file, off, bit); err != nil {
			m.checks.fail("flip back: %v", err)
			return
		}
	}
}

// ackedMessage picks a random message. It returns the message if it is short and was acknowledged
// with an offset, and nil otherwise.
func (m nemesis) ackedMessage() *message {
	p := m.work.publishers[m.rnd.IntN(len(m.work.publishers))]
	if len(p.messages) == 0 {
		return nil
	}
	msg := p.messages[m.rnd.IntN(len(p.messages))]
	if !msg.acked || msg.receipt.Offset == wire.NoOffset || len(msg.payload) > 100 {
		return nil
	}
	return msg
}

// find returns the position of a value in a node's log.
func (m nemesis) find(disk *vfstest.Mem, value []byte) (file string, at int64) {
	// Also match the zero byte that follows a value in its record, so that the value "p1:1" is not
	// found inside "p1:10".
	value = append(value, 0)
	names, err := disk.ReadDir(logDir)
	if err != nil {
		return "", 0
	}
	for _, name := range names {
		if !strings.HasSuffix(name, ".wal") && !strings.HasSuffix(name, ".store") {
			continue
		}
		b, err := disk.ReadFile(vfs.Join(logDir, name), 1<<30)
		if err != nil {
			m.checks.fail("read a log: %v", err)
		}
		if i := bytes.Index(b, value); i > 0 {
			return vfs.Join(logDir, name), int64(i)
		}
	}
	return "", 0
}

// served reads an acknowledged message from a node. The read must either fail, or return the
// message with the same offset and stamp as in its receipt.
func (m nemesis) served(n *node, msg *message) {
	batches, err := n.engine.Read(msg.stream, msg.receipt.Offset, 1)
	if err != nil {
		m.count("refused reads of flipped bits")
		return
	}
	b, r := batches[0], msg.receipt
	it := batch.Iterate(b.Batch, 1<<20)
	if !it.Next() || string(it.Record().Value) != msg.payload || b.Base != r.Offset || b.TS != r.TS || b.Eps != r.Eps || b.Lamport != r.Lamport || b.Term != r.Term || b.Index != r.Index {
		m.checks.fail("%s returns a wrong message for %s: %+v, and its receipt is %+v", n.name, msg.payload, b, r)
	}
}
