package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
)

// nemesis causes faults.
type nemesis struct{ *world }

// faults is the number of case values in the switch statement of act. Some kinds of fault are
// listed under several values, so that they are chosen more often.
const faults = 33

// act periodically injects a random fault. It works in rounds: each round goes through all cases of
// the switch in random order, so that even a short run includes the rare faults.
func (m nemesis) act() {
	w := m.world
	if w.calm {
		return
	}
	defer w.after(w.between(100*time.Millisecond, 2*time.Second), m.act)
	if w.chance(0.25) {
		return
	}
	n := w.anyMachine()
	if len(w.deck) == 0 {
		w.deck = w.rnd.Perm(faults)
	}
	fault := w.deck[0]
	w.deck = w.deck[1:]
	switch fault {
	case 0, 1:
		m.crash(n, n.kill)
	case 2, 3: // a power failure during a write
		if n.up {
			n.disk.PowerOffAfter(1 + w.rnd.IntN(8))
			w.count("crashes")
			m.restart(n)
		}
	case 4:
		if l := m.leader(); l != nil {
			m.crash(l, l.powerCut)
		}
	case 5:
		m.blackout(nil)
	case 6:
		m.pause(n)
	case 7:
		if l := m.leader(); l != nil {
			m.pause(l)
		}
	case 8:
		w.net.Isolate(n.id)
		w.after(w.between(300*time.Millisecond, 4*time.Second), w.net.HealAll)
	case 9:
		o := w.anyMachine()
		w.net.Cut(n.id, o.id)
		if w.chance(0.5) {
			w.net.Cut(o.id, n.id)
		}
		w.after(w.between(300*time.Millisecond, 8*time.Second), func() {
			w.net.Heal(n.id, o.id)
			w.net.Heal(o.id, n.id)
		})
	case 10:
		w.net.SetFaults(transporttest.MemFaults{MinDelay: 50 * time.Microsecond, MaxDelay: w.between(time.Millisecond, 30*time.Millisecond),
			Loss: w.rnd.Float64() * 0.2, Duplicate: 0.05, Late: 0.02, LateBy: 2 * time.Second})
		w.after(w.between(500*time.Millisecond, 4*time.Second), func() { w.net.SetFaults(fairWeather) })
	case 11:
		n.skew = w.between(-time.Second, time.Second)
	case 13:
		if n.up && n.faults != nil {
			op := vfstest.OpSync
			if w.chance(0.3) {
				op = vfstest.OpWrite
			}
			n.faults.Add(vfstest.Rule{Op: op, After: w.rnd.IntN(4), Count: 1, Err: errDisk, Torn: w.chance(0.5)})
		}
	case 14:
		if w.reclaims {
			m.wound(n)
		} else {
			m.diverge(n)
		}
	case 15:
		m.flipServed(n)
	case 19, 20:
		m.forge(n)
	case 21, 22, 23:
		m.drift(n)
	case 16, 17, 18:
		if n.backup == nil {
			m.backUp(n)
		}
		w.after(w.between(0, 5*time.Second), func() { m.restoreBackup(n) })
	case 12:
		m.damage(n, m.flip)
	case 24:
		m.damage(n, m.loseTail)
	case 25:
		m.erase(n)
	case 26, 27, 28, 29:
		if w.reclaims && fault != 26 {
			m.wound(n)
		} else {
			m.rot(n)
		}
	case 30, 31:
		m.fill(n)
	case 32:
		m.silenceShard()
	}
}

// crash stops a node by calling how, and restarts it later.
func (m nemesis) crash(n *node, how func()) {
	if !n.up {
		return
	}
	m.count("crashes")
	how()
	m.restart(n)
}

// blackout cuts the power of all machines, and restarts them later, except one, which may be nil.
func (m nemesis) blackout(except *node) {
	for _, n := range m.nodes {
		if n == except {
			n.powerCut()
		}
		m.crash(n, n.powerCut)
	}
}

// restart starts a node after a random time, if it is down by then.
func (m nemesis) restart(n *node) {
	d := m.between(20*time.Millisecond, 1500*time.Millisecond)
	if m.chance(0.15) {
		d = m.between(3*time.Second, 8*time.Second)
	}
	m.after(d, func() {
		switch {
		case n.up && n.disk.Off():
			n.powerCut()
			n.start()
		case !n.up:
			n.start()
		}
	})
}

// drift stops a node from applying the catalogue's entries for a while, so that its copy of the
// catalogue falls behind. An outdated copy is most dangerous on the leader of a shard. To give n a
// chance to become one, drift sometimes also kills the node that leads the most groups.
func (m nemesis) drift(n *node) {
	n.holds = m.now + m.between(200*time.Millisecond, 5*time.Second)
	m.count("catalogues behind their shards")
	if l := m.leader(); l != nil && l != n && m.chance(0.5) {
		m.after(m.between(10*time.Millisecond, time.Second), func() { m.crash(l, l.kill) })
	}
}

// afterVote sometimes cuts a node's power right after it has voted, to check that the vote was
// already on disk.
func (m nemesis) afterVote(n *node) {
	if !m.calm && m.chance(0.05) {
		n.after(0, func() { m.crash(n, n.powerCut) })
	}
}

// afterClosed sometimes cuts a leader's power just after the leader has sent out a closed
// timestamp. This checks that the next leader gives no message a timestamp at or below it.
func (m nemesis) afterClosed(n *node) {
	if !m.calm && m.chance(0.02) {
		n.after(500*time.Microsecond, func() { m.crash(n, n.powerCut) })
	}
}

// pause stops a process for some time, as SIGSTOP does. Messages that arrive during the pause are
// handled when the process resumes.
func (m nemesis) pause(n *node) {
	if !n.up || n.paused {
		return
	}
	n.paused = true
	m.count("paused processes")
	life := n.life
	m.after(m.between(200*time.Millisecond, 4*time.Second), func() {
		if n.life == life {
			n.resume()
		}
	})
}

// leader returns the node that leads the most groups, or nil if no node is a leader.
func (m nemesis) leader() (best *node) {
	most := 0
	for _, n := range m.nodes {
		led := 0
		if n.engine != nil {
			for _, g := range n.engine.Status() {
				if g.Role == raftnode.Leader {
					led++
				}
			}
		}
		if led > most {
			best, most = n, led
		}
	}
	return best
}

// damage checks that a node refuses to start if synced data in its log is corrupt or missing (D4).
// It turns the node off, damages the log with the function how, and tries to start the node.
// Afterwards it restores the log and restarts the node.
func (m nemesis) damage(n *node, how func(disk *vfstest.Mem, synced string, off int64) error) {
	if !n.up || n.engine == nil || n.limited() {
		return
	}
	n.powerCut()
	if file, off, ok := m.syncedByte(n); ok {
		whole := n.disk
		n.disk = whole.Crash() // everything is synced, so Crash returns an exact copy
		if err := how(n.disk, file, off); err != nil {
			m.checks.fail("damage a log: %v", err)
		}
		n.damaged = true
		if n.start(); n.damaged {
			m.checks.fail("%s does not report that its log is damaged", n.name)
		}
		n.die()
		n.disk = whole
	}
	m.restart(n)
}

// flip flips a random bit of the byte at off in the file named synced.
func (m nemesis) flip(disk *vfstest.Mem, synced string, off int64) error {
	m.count("flipped bits in logs")
	return disk.Flip(synced, off, uint(m.rnd.IntN(8)))
}

// loseTail removes one or more segments from the end of a log.
func (m nemesis) loseTail(disk *vfstest.Mem, _ string, _ int64) error {
	m.count("logs without their last segments")
	names, err := disk.ReadDir(logDir)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".wal") })
	for _, name := range names[len(names)-1-m.rnd.IntN(len(names)):] {
		if err := disk.Remove(vfs.Join(logDir, name)); err != nil {
			return err
		}
	}
	return nil
}

// syncedByte returns the position of a random log byte that is known to be synced.
func (m nemesis) syncedByte(n *node) (file string, off int64, ok bool) {
	log, err := m.openLog(n.disk.Crash(), n.name)
	if err != nil {
		m.checks.fail("open a copy of a log: %v", err)
		return "", 0, false
	}
	synced := log.Recovered().Synced
	const start = 4096 + 16 // after the headers of the segment and of its first frame
	if synced.Offset <= start {
		return "", 0, false
	}
	return vfs.Join(logDir, fmt.Sprintf("%012d.wal", synced.Segment)), start + m.rnd.Int64N(synced.Offset-start), true
}

// erase restarts a node with an empty folder. The node must rejoin as a new replica, with a new
// raft id. Only one node is erased at a time, so that a majority always has all the data.
func (m nemesis) erase(n *node) {
	if !n.up || n.engine == nil || n.damaged || !m.scaling.mayLose(n) {
		return
	}
	n.powerCut()
	n.become(raftnode.Replacement(n.id))
	n.disk, n.folder = emptyDisk(m.world), nil
	m.count("erased folders")
	n.erased, m.scaling.lostAt = true, m.now
	n.start()
	// Damage or fill some disks now, while the new replica depends on the other nodes' files.
	for _, o := range m.nodes {
		fault := []func(*node){m.rot, m.fill, func(*node) {}}[m.rnd.IntN(3)]
		m.after(m.between(0, 300*time.Millisecond), func() {
			if !m.calm {
				fault(o)
			}
		})
	}
}

// heal ends all faults, and starts all nodes that are down.
func (m nemesis) heal() {
	w := m.world
	w.calm, w.silence = true, silence{}
	w.net.HealAll()
	w.net.SetFaults(fairWeather)
	for _, n := range w.nodes {
		n.resume()
		n.cure()
		n.holds = 0
		n.disk.PowerOffAfter(0)
		n.free()
		if n.disk.Off() {
			n.powerCut()
		}
	}
	m.restartAll()
}

// restartAll starts the nodes that are down and not removed, and keeps doing so until the run ends.
func (m nemesis) restartAll() {
	m.scaling.finish()
	for _, n := range m.nodes {
		if !n.up && n.state() != topics.NodeRemoved {
			n.start()
		}
	}
	m.after(500*time.Millisecond, m.restartAll)
}

var fairWeather = transporttest.MemFaults{MinDelay: 50 * time.Microsecond, MaxDelay: 400 * time.Microsecond}
