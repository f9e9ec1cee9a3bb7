package sim

import (
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

// backup is a copy of a node's disk.
type backup struct {
	disk  *vfstest.Mem
	start member.Start
	last  []uint64 // for each group, the index of the last synced entry in the copy
}

// backUp copies the disk of a running node.
func (m nemesis) backUp(n *node) {
	if !n.up || n.engine == nil || n.disk.Off() || n.altered != nil || n.rotten != nil || n.wounded != nil {
		return
	}
	b := &backup{disk: n.disk.Crash(), start: n.identity().Start}
	for _, terms := range n.durable {
		b.last = append(b.last, uint64(len(terms)))
	}
	n.backup = b
}

// restoreBackup turns a node off and starts it from its backup. It does so only if a peer knows
// that the node has made progress since the backup. The process must notice that its folder is
// outdated and exit before it sends anything, even if it is started several times. Afterwards the
// node is started from its up-to-date disk again.
func (m nemesis) restoreBackup(n *node) {
	if m.calm || n.backup == nil || !n.up || n.engine == nil || !m.known(n) {
		return
	}
	n.powerCut()
	old := newNode(m.world, n.name, n.id, n.backup.disk)
	old.skew = n.skew
	old.machine = n.machine
	old.original = n
	n.replaced = true
	old.start()
}

// known reports whether a connected peer could tell that n's backup is outdated. A peer can tell if
// it knows that n has restarted, or has synced more entries, since the backup was made.
func (m nemesis) known(n *node) bool {
	for _, o := range m.nodes {
		if o == n || !o.up || o.paused || !o.dials(n) || m.net.Severed(o.id, n.id) {
			continue
		}
		known := o.engine.Greetings(transport.Receiver{}, nil).Hello(n.id)
		if known.ID != n.id {
			continue
		}
		if member.Start(known.Start) > n.backup.start {
			return true
		}
		for g, index := range known.Synced {
			if index > n.backup.last[g] {
				return true
			}
		}
	}
	return false
}

// exposed ends a process that was started from a backup and has detected that its folder is
// outdated. It then either tries the backup once more, or restarts the node from its real disk.
func (m nemesis) exposed(old *node) {
	n := old.original
	m.count("refused backups")
	old.kill()
	n.replaced = false
	m.after(m.between(0, time.Second), func() {
		if !n.up && m.known(n) && m.chance(0.7) { // try the backup again
			n.replaced = true
			old.start()
			return
		}
		n.backup = nil
		m.restart(n)
	})
}
