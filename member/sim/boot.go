package sim

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

// This file starts a node's process: it opens the folder, joins the cluster, and starts the engine.

// start starts the node's process.
func (n *node) start() {
	if n.replaced || n.dead {
		return
	}
	n.life++
	n.up = true
	n.paused = false
	n.kept = nil
	n.woken = false
	n.held = false
	n.checkedLevel, n.holdUp = 0, holdUp{}
	n.heard, n.peers, n.following, n.left = map[uint64]int{}, nil, false, false
	n.forgetful = n.w.scaling.previous != nil && !n.w.calm && n.w.chance(0.3)
	n.closed = make([]closed, n.w.o.Shards+1)
	n.wall, n.synced = 0, n.w.now+n.w.between(0, 200*time.Millisecond)
	n.born, n.drift = n.w.now, n.w.rnd.Int64N(1001)-500
	if n.identity().Start > 0 && n.w.chance(0.5) {
		n.w.correctClock(n)
	}
	if !n.w.calm && n.w.chance(0.2) { // start with a wrong clock that takes a while to synchronise
		n.wall, n.synced = n.w.between(-20*time.Minute, 20*time.Minute), n.w.now+n.w.between(time.Second, 10*time.Second)
		if n.w.chance(0.2) {
			n.wall += 365 * 24 * time.Hour
		}
		n.w.count("wrong clocks at a start")
	}
	if err := n.open(); err != nil {
		n.openFailed(err)
	}
}

// open opens the node's folder, and then recovers the node, or joins the cluster if the folder is
// empty.
func (n *node) open() error {
	n.faults = vfstest.NewFault(n.disk)
	n.limit()
	folder, err := member.OpenFolder(n.faults, nodeDir, n.name, n.random())
	if err != nil {
		return err
	}
	n.folder = folder
	if n.hasData() {
		return n.recover()
	}
	c := member.BootstrapConfig{Self: n.identity(), Cluster: "sim", Shards: n.w.o.Shards,
		All: names(n.w.founders()), NewID: n.w.newID, Level: n.w.upgrade.program(n)}
	if slices.Contains(c.All, n.name) && n.w.moves.layout.Revision == 0 {
		c.Forming = c.All
	}
	n.boot = member.NewBootstrap(c)
	n.ask()
	return nil
}

// identity returns the identity that was in the node's folder when the node last started.
func (n *node) identity() (id member.Identity) {
	if n.folder != nil {
		id = n.folder.Identity()
	}
	return id
}

// hasData reports whether the node's folder belongs to the cluster, and is not retired.
func (n *node) hasData() bool { return n.identity().Member != nil && !n.identity().Retired() }

// random returns a source of random bytes for the node's process.
func (n *node) random() reader { return reader{rand.New(rand.NewPCG(n.w.rnd.Uint64(), n.id))} }

// ask contacts all other machines until the node has joined the cluster. Some of them may have been
// removed, and have an old layout.
func (n *node) ask() {
	if n.boot == nil {
		return
	}
	for _, peer := range n.w.filter(func(o *node) bool { return o.name != n.name }) {
		name := peer.name
		n.after(n.w.between(time.Millisecond, 5*time.Millisecond), func() {
			if n.boot == nil {
				return
			}
			if !peer.up || peer.paused {
				n.boot.Lost(name, errStopped)
				return
			}
			n.boot.Handle(name, peer.reply(n.boot.Info()))
			n.joined()
		})
	}
	n.joined()
	n.after(200*time.Millisecond, n.ask)
}

var errStopped = errors.New("the node is stopped")

func (n *node) reply(q member.PeerInfo) member.PeerInfo {
	a := member.PeerInfo{Cluster: "sim", Node: n.name, UID: n.identity().UID}
	if n.hasData() {
		a.Member = n.identity().Member
	}
	if n.engine != nil {
		a = n.engine.Reply(a, q, false)
		n.wake()
	}
	if n.boot != nil {
		info := n.boot.Info()
		a.Forming, a.Level = info.Forming, info.Level
	}
	return a
}

// joined checks whether the bootstrap has come to a result. If the node was accepted, it joins the
// cluster and starts its engine. If it was refused, its process ends.
func (n *node) joined() {
	if n.boot == nil {
		return
	}
	if err := n.boot.Err(); err != nil {
		n.refused(err)
		return
	}
	if m := n.boot.Decided(); m != nil {
		n.w.checks.joined(n, m)
		n.boot = nil
		err := n.folder.Join(m)
		if err == nil {
			err = n.recover()
		}
		if err != nil {
			n.openFailed(err)
		}
	}
}

// refused ends the node's process after it has found out that it must not take part in the cluster,
// for example because its folder is outdated. err gives the reason.
func (n *node) refused(err error) {
	if n.original != nil && errors.Is(err, member.ErrNotRestartable) {
		nemesis{n.w}.exposed(n)
		return
	}
	if _, lost := errors.AsType[*member.LostError](err); lost && n.engine != nil && n.superseded() {
		n.retire(err)
		return
	}
	n.w.checks.refused(n, err)
	n.die()
}

// recover starts the engine.
func (n *node) recover() error {
	if _, err := n.folder.CountStart(); err != nil {
		return err
	}
	log, err := n.folder.OpenLog(n.w.logOptions(n.random()))
	if err != nil {
		return err
	}
	n.log = log
	if log.Recovered().TornBytes > 0 {
		n.w.count("torn tails of logs")
	}
	n.w.checks.recovered(n, log)
	e, err := member.NewEngine(member.EngineConfig{
		Folder: n.folder, Log: log, Transport: spy{n},
		Reference: n.reference, Raw: n.raw,
		Mono: func() time.Duration { return n.w.now },
		Wake: n.wake, WakeSettle: func() { n.settleIn(n.w.diskDelay()) }, Logger: slog.New(slog.DiscardHandler),
		DedupIDs: n.w.dedupIDs, AutoCreateTopics: true, ScrubInterval: scrubInterval, Level: n.w.upgrade.program(n),
		Changed: n.layoutChanged, ClockFits: n.w.clockFits, Cleaning: cleanLimits,
	})
	if err != nil {
		return err
	}
	n.engine, n.peers = e, e.Membership().Present()
	n.layoutChanged()
	n.startCoordinator()
	n.w.fading.checkCheckpoint(n)
	n.w.keyed.started(n)
	n.link = n.w.net.Attach(n.id, uint64(n.identity().Start), n.receiver())
	if n.link.Greet(); n.engine == nil {
		return nil // the peers have refused this node
	}
	n.applyAt = make([]time.Duration, n.w.o.Shards+1)
	n.w.note(1, n.id, n.life)
	n.after(n.w.between(0, tickEvery), n.tick)
	n.settleAt = 0
	n.settleIn(n.w.between(0, tickEvery))
	n.after(n.w.between(0, tickEvery), n.expire)
	n.after(n.w.between(0, tickEvery), n.scrub)
	n.wake()
	return nil
}

// openFailed ends a process whose start has failed.
func (n *node) openFailed(err error) {
	if errors.Is(err, vfstest.ErrPowerOff) || errors.Is(err, errDisk) {
		n.fatal("start", err)
		return
	}
	if n.noSpace(err) {
		if n.hasData() {
			err = n.readOnly()
		}
		if err == nil || n.noSpace(err) {
			n.kill()
			nemesis{n.w}.restart(n)
			return
		}
	}
	n.w.checks.openFailed(n, err)
	n.die()
}
