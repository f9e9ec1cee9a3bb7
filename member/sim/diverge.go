package sim

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

// alteredEntry is a log entry whose message was changed on one node. The checksums were recomputed,
// so they do not reveal the change.
type alteredEntry struct {
	group, index uint64
	data         []byte // the original data
}

// diverge changes a message in one node's log, so that the node's state differs from that of the
// other nodes. The node must stop as soon as it can compare its state with that of a majority (D5).
// After the node has stopped, nemesis.stopped puts the original message back.
func (m nemesis) diverge(n *node) {
	altered := slices.ContainsFunc(m.present(), func(o *node) bool { return o.altered != nil || o.dead })
	if !m.scaling.steady(3) || altered || n.superseded() || !n.up || n.engine == nil {
		return
	}
	a := alteredEntry{group: 1 + m.rnd.Uint64N(uint64(m.o.Shards))}
	last := m.syncedByAll(n, a.group)
	if last == 0 {
		return
	}
	from := 1 + m.rnd.Uint64N(last)
	n.kill()
	m.rewrite(n, func(group, index uint64, data []byte) []byte {
		if group != a.group || a.data != nil || index < from || index > last {
			return data
		}
		other := otherMessage(data, m.keyed)
		if other == nil {
			return data
		}
		a.index, a.data = index, data
		return other
	})
	if a.data != nil {
		n.altered = &a
		m.after(3*time.Second, func() { m.expose(n) })
	}
	m.restart(n)
}

// syncedByAll returns the index of the last entry of a group that is committed and is synced on all
// nodes. It is safe to change an entry up to that index on node n: the other nodes already have the
// entry, so n will never send them the changed copy.
func (m nemesis) syncedByAll(n *node, group uint64) uint64 {
	last := n.engine.Status()[group].Commit
	ours := n.durable[group]
	for _, o := range m.wanted() {
		theirs := o.durable[group]
		last = min(last, uint64(len(theirs)), uint64(len(ours)))
		for last > 0 && theirs[last-1] != ours[last-1] {
			last--
		}
	}
	return last
}

// expose repeatedly kills the group's leader until the damaged node has stopped. This forces new
// terms, and replicas compare their states at the start of each term.
func (m nemesis) expose(n *node) {
	if n.altered == nil {
		return
	}
	for _, l := range m.nodes {
		if l.up && !l.paused && l.engine != nil && l.engine.Status()[n.altered.group].Role == raftnode.Leader {
			m.crash(l, l.kill)
			break
		}
	}
	m.after(4*time.Second, func() { m.expose(n) })
}

// stopped handles a node whose engine has stopped with err. That is allowed only if diverge has
// changed a message on the node and the node has noticed the difference. In that case, stopped puts
// the original message back and restarts the node.
func (m nemesis) stopped(n *node, err error) {
	var diverged *topics.DivergedError
	a := n.altered
	if a == nil || !errors.As(err, &diverged) {
		m.checks.fail("%s: %v", n.name, err)
		return
	}
	m.count("damaged replicas that stopped")
	n.altered = nil
	n.kill()
	m.rewrite(n, func(group, index uint64, data []byte) []byte {
		if group == a.group && index == a.index {
			return a.data
		}
		return data
	})
	m.restart(n)
}

// rewrite replaces the disk of a node that is down. The new disk has the same identity and log
// entries, but no checkpoints. The data of each entry is passed through change.
func (m nemesis) rewrite(n *node, change func(group, index uint64, data []byte) []byte) {
	disk := emptyDisk(m.world)
	err := copyIdentity(disk, n.disk)
	var old, log *wal.WAL
	if err == nil {
		old, err = m.openLog(n.disk, n.name)
	}
	// Open the new log once for each earlier start of the node, so that it records the same start
	// numbers as the old log.
	for i := 0; err == nil && i < len(old.Starts())-1; i++ {
		o := m.logOptions(reader{m.seeded()})
		o.FS = disk
		o.Dir = logDir
		o.Start = old.Starts()[i]
		log, err = wal.Open(o)
	}
	if err == nil {
		log, err = m.openLog(disk, n.name)
	}
	if err == nil {
		err = errors.Join(copyLog(log, old, m.o.Shards+1, change), log.Idle(), log.Close(), old.Close())
	}
	if err != nil {
		m.checks.fail("rewrite the log of %s: %v", n.name, err)
	}
	n.disk = disk.Crash()
}

// copyIdentity copies a node's identity.
func copyIdentity(to, from *vfstest.Mem) error {
	file := vfs.Join(nodeDir, nodefile.Name)
	old, err := store.OpenMeta(from, file)
	if err != nil {
		return err
	}
	var identity member.Identity
	if _, err := old.Get("identity", &identity); err != nil {
		return err
	}
	meta, err := store.OpenMeta(to, file)
	if err != nil {
		return err
	}
	return meta.Update(map[string]any{"identity": identity})
}

func (m nemesis) openLog(disk *vfstest.Mem, name string) (*wal.WAL, error) {
	folder, err := member.OpenFolder(disk, nodeDir, name, reader{m.seeded()})
	if err != nil {
		return nil, err
	}
	return folder.OpenLog(m.logOptions(reader{m.seeded()}))
}

func copyLog(to, from *wal.WAL, groups int, change func(group, index uint64, data []byte) []byte) error {
	for id := range uint64(groups) {
		g := from.Group(id)
		last, _ := g.LastIndex()
		for next := uint64(1); next <= last; {
			entries, err := g.Entries(next, last+1, 16<<10)
			if err != nil {
				return err
			}
			for _, e := range entries {
				e.Data = change(id, e.GetIndex(), e.GetData())
			}
			if err := to.Append([]wal.Record{{Group: id, Entries: entries}}); err != nil {
				return err
			}
			next += uint64(len(entries))
		}
		if hs, _, _ := g.InitialState(); hs != nil {
			if err := to.Append([]wal.Record{{Group: id, HardState: hs}}); err != nil {
				return err
			}
		}
	}
	return nil
}

// otherMessage returns a copy of an entry's data in which the first message is changed and the
// checksums are recomputed. It returns nil if the entry has no message. Compacted topics are left
// out, because a leader that has not noticed the change yet would copy it to the other nodes.
func otherMessage(data []byte, keyed *keyed) []byte {
	const crc, covered = 17, 21 // byte positions in a record batch: of the checksum, and of the first byte it covers
	var out []byte
	changed := false
	for it := topics.Commands(data); it.Next(); {
		c := it.Command
		if out == nil {
			out = append(out, data[:c.Delta]...)
		}
		command := append([]byte(nil), data[c.Delta:c.Delta+c.Len]...)
		if stored, err := topics.DecodeStored(command); err == nil && !changed && !keyed.has(stored.UID) {
			records := batch.Iterate(stored.Batch, 1<<20)
			records.Next()
			records.Record().Value[0]++
			binary.BigEndian.PutUint32(stored.Batch[crc:], crc32.Checksum(stored.Batch[covered:], crc32.MakeTable(crc32.Castagnoli)))
			c.Body = command[topics.HeaderBytes:]
			changed = true
		}
		out = topics.AppendCommand(out, c)
	}
	if !changed {
		return nil
	}
	return out
}
