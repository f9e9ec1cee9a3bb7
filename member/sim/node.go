package sim

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/kafka"
)

const (
	tickEvery = 100 * time.Millisecond
	idleAfter = 100 * time.Millisecond
	nodeDir   = "node"
	logDir    = nodeDir + "/log"
	stateDir  = nodeDir + "/state"
)

// node is a simulated machine with a disk and a clock, together with the Wiber process that runs on
// it. The process is sometimes down.
type node struct {
	w    *world
	name string
	id   uint64 // its raft id; 0 until an added node has joined

	// The machine.
	disk    *vfstest.Mem
	skew    time.Duration // how far the node's reference time is from the cluster's time
	machine time.Duration // how wrong the machine's clock is; a restart may correct the clock
	full    bool          // if true, creating a file fails because the disk is full
	space   func() int64  // returns the disk's free bytes; nil if the disk is unlimited
	slow    time.Duration // added to the duration of each append
	ranOld  bool          // a process had a program of feature level 1
	dead    bool          // the machine does not start
	backup  *backup
	forge   func(transport.Message) // if set, the next raft message goes here, not to the engine
	// To run a node on its backup, restoreBackup creates a second, temporary node struct. replaced
	// is true in the real node while the temporary one runs. original is set only in the temporary
	// node, and points to the real one.
	replaced bool
	original *node
	record

	// The process. life is incremented at each start and exit, so that events from an earlier
	// process can be ignored.
	life     uint64
	born     time.Duration  // when the process started
	drift    int64          // drift of the clock that node.raw reads, in parts per million
	wall     time.Duration  // extra error of the node's clock, which lasts until it is synchronised
	synced   time.Duration  // when the clock becomes synchronised
	faults   *vfstest.Fault // wraps disk to inject faults
	folder   *member.Folder // the opened folder; after an exit, it is kept until the next start
	up       bool
	paused   bool     // true while the process is suspended, as if by SIGSTOP
	kept     []func() // events deferred during a pause
	boot     *member.Bootstrap
	engine   *member.Engine
	log      *wal.WAL
	link     *transporttest.MemNode
	woken    bool
	held     bool
	applyAt  []time.Duration // for each group, when its apply loop will have finished the queued work
	holds    time.Duration   // the node applies no entries of the catalogue until this time
	appends  uint64
	settleAt time.Duration // when the next step of the settle loop is due; 0 if none is scheduled

	ticks     int                   // the number of calls of Engine.Tick
	heard     map[uint64]int        // for each raft id, the value of ticks at its last message
	peers     []member.NodeIdentity // the nodes to which this one has links
	following bool                  // a step of the layout loop is scheduled
	forgetful bool                  // the layout reaches node.json only after a long time
	left      bool                  // the node has left a shard, and serves only Kafka clients

	coordinator  *kafka.Coordinator // valid while engine is set
	holdUp       holdUp             // see checks.checkpointing
	checkedLevel topics.Level       // see upgrade.applied
}

// record is what the checks know about a node. It survives the process.
type record struct {
	votes   []vote        // the node's last vote in each group
	durable [][]uint64    // for each group, the term of each synced entry, starting at index 1
	commits []uint64      // for each group, the synced commit index
	closed  []closed      // for each group, the closed timestamps seen since the node's last start
	behind  uint64        // how many entries the node was behind the others at its last start
	damaged bool          // the log is damaged, so the node must refuse to start
	erased  bool          // the folder was erased, and the new replica is not ready yet
	starved bool          // the node has needed a snapshot on a full disk, so it may free expired messages early
	altered *alteredEntry // an entry that differs from the other nodes' copy; the node must notice it
	rotten  *rot          // a damaged file; the node must detect the damage
	wounded *wound        // a damaged file; the node must repair it
	cured   []string      // files that were damaged and then restored since the node's last start
}

func newNode(w *world, name string, id uint64, disk *vfstest.Mem) *node {
	return &node{w: w, name: name, id: id, disk: disk, record: newRecord(w)}
}

func newRecord(w *world) record {
	groups := w.o.Shards + 1
	return record{votes: make([]vote, groups), durable: make([][]uint64, groups), commits: make([]uint64, groups), closed: make([]closed, groups)}
}

// has reports whether an entry is synced.
func (r *record) has(g raftnode.GroupID, index, term uint64) bool {
	return index > 0 && uint64(len(r.durable[g])) >= index && r.durable[g][index-1] == term
}

// become makes the node a new replica with another raft id.
func (n *node) become(id uint64) {
	old := n.record
	n.w.checks.former[n.id] = &old
	n.id, n.record, n.backup = id, newRecord(n.w), nil
	n.erased = old.erased
}

// emptyDisk returns the disk of a node that never ran.
func emptyDisk(w *world) *vfstest.Mem {
	disk := vfstest.NewMem(w.seeded())
	if err := disk.MkdirAll(nodeDir); err != nil {
		panic(err)
	}
	return disk
}

// do returns a function that runs f, unless the node's current process has exited by then. If the
// process is paused, f is deferred until it resumes.
func (n *node) do(f func()) func() {
	life := n.life
	return func() {
		switch {
		case n.life != life || !n.up:
		case n.paused:
			n.kept = append(n.kept, f)
		case n.disk.Off(): // the power failed during a call whose error the node may ignore
			n.powerCut()
		default:
			f()
		}
	}
}

func (n *node) after(d time.Duration, f func()) { n.w.after(d, n.do(f)) }

// reference returns the node's reference time and its eps, in microseconds. Until the node is
// synchronised, it returns the time of the node's own clock.
func (n *node) reference() (us, eps int64) {
	if n.w.now < n.synced {
		return truth(n.w.now + n.machine + n.wall + n.skew), timesvc.Unsynchronised
	}
	eps = n.skew.Abs().Microseconds()
	if eps > timesvc.MaxEps {
		eps = timesvc.Unsynchronised
	}
	return truth(n.w.now + n.w.middle() + n.skew), eps
}

// raw returns the time since the process started, as measured by a clock that drifts.
func (n *node) raw() (elapsed time.Duration, epoch uint32) {
	d := n.w.now - n.born
	return d + d*time.Duration(n.drift)/1_000_000, 0
}

// truth converts a time since the start of the run to the true Unix time in microseconds.
func truth(at time.Duration) int64 {
	return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(at).UnixMicro()
}

func (n *node) receiver() transport.Receiver {
	r := transport.Receiver{
		OnMessage: func(from uint64, m transport.Message) {
			n.do(func() {
				if n.engine == nil {
					return
				}
				if n.heard[from] = n.ticks; m.Kind != transport.KindRaft {
					n.engine.Receive(from, m)
				} else if forge := n.forge; forge != nil {
					n.forge = nil
					forge(m)
				} else if err := n.engine.Step(m); errors.Is(err, raftnode.ErrLost) {
					n.refused(&member.LostError{Reason: err.Error()})
					return
				} else if err != nil {
					n.w.checks.fail("%s refuses a message of %d: %v", n.name, from, err)
				}
				n.wake()
			})()
		},
		OnUp:   func(peer uint64) { n.do(func() { n.engine.PeerUp(peer); n.wake() })() },
		OnLink: func(peer uint64, up bool) { n.do(func() { n.engine.Linked(peer, up); n.wake() })() },
		OnDown: func(peer uint64) { n.do(func() { n.engine.PeerDown(peer); n.wake() })() },
	}
	return n.acceptDialled(n.engine.Greetings(r, func(err error) { n.do(func() { n.refused(err) })() }))
}

func (n *node) tick() {
	n.ticks++
	n.engine.Tick()
	n.w.checks.elected(n)
	n.w.checks.replaced(n)
	n.w.checks.checkpointing(n)
	n.awaitClosed()
	n.wake()
	n.after(tickEvery, n.tick)
	n.endReplacement()
}

// awaitClosed sometimes waits for a closed timestamp of a random shard, as a subscriber does. It
// records the node's closed timestamp before and after the wait. The checks then verify that no
// later message gets a timestamp at or below a recorded one.
func (n *node) awaitClosed() {
	if n.w.o.Shards == 0 || !n.w.chance(0.5) {
		return
	}
	g := raftnode.GroupID(1 + n.w.rnd.IntN(n.w.o.Shards))
	look := func() { n.w.checks.closed(n, g) }
	look()
	now, _ := n.reference()
	stop := n.engine.AwaitClosed(uint64(g), uint64(now+n.w.rnd.Int64N(200_000)-100_000), n.do(look))
	n.after(n.w.between(time.Millisecond, 300*time.Millisecond), func() {
		stop()
		look()
	})
}

// wake schedules the next round of the raft loop.
func (n *node) wake() {
	if !n.woken {
		n.woken = true
		n.after(0, func() {
			n.woken = false
			n.pump()
		})
	}
}

// pump is one round of the raft loop. It schedules the resulting appends and applies as later
// events.
func (n *node) pump() {
	if n.engine == nil {
		return
	}
	w := n.engine.Pump()
	if w.Err != nil {
		nemesis{n.w}.stopped(n, w.Err)
		return
	}
	for _, r := range w.Append {
		n.w.moves.proposing(n, raftnode.GroupID(r.Group), r.Entries)
	}
	if w.Append != nil {
		n.after(n.slow+n.w.diskDelay(), func() { n.append(w.Append) })
	}
	for _, a := range w.Apply {
		n.w.moves.committed(a)
		at := max(n.applyAt[a.Group], n.w.now)
		if a.Group == raftnode.Catalogue {
			at = max(at, n.holds)
		}
		at += n.w.between(20*time.Microsecond, 2*time.Millisecond)
		n.applyAt[a.Group] = at
		n.after(at-n.w.now, func() { n.apply(a) })
	}
	if w.Held && !n.held {
		n.held = true
		n.after(time.Millisecond, func() {
			n.held = false
			n.engine.Release()
			n.wake()
		})
	}
}

func (n *node) append(recs []wal.Record) {
	if err := n.engine.Append(recs); errors.Is(err, wal.ErrNoSpace) {
		n.w.count("appends that waited for space")
		n.after(tickEvery, func() { n.append(recs) })
		return
	} else if err != nil {
		n.fatal("append", err)
		return
	}
	n.w.checks.appended(n, recs)
	n.w.upgrade.appended(n, recs)
	n.engine.Appended()
	n.appends++
	last := n.appends
	n.after(idleAfter, func() {
		if n.appends == last {
			if err := n.log.Idle(); err != nil && !errors.Is(err, wal.ErrNoSpace) {
				n.fatal("idle", err)
			}
		}
	})
	if n.log.NeedsSpare() {
		n.after(n.w.diskDelay()*10, func() {
			if err := n.log.PrepareSpare(); errors.Is(err, vfstest.ErrPowerOff) {
				n.powerCut()
			}
		})
	}
	n.wake()
}

// publish publishes a message with one record.
func (n *node) publish(p *backend.Publish, value string) {
	p.Batch = batch.AppendRecord(nil, &batch.Record{Value: []byte(value)})
	n.engine.Publish(p)
	n.wake()
}

// putTopic creates or changes a topic, and ignores the result.
func (n *node) putTopic(name string, spec topics.Spec, annotations ...topics.Annotation) {
	n.engine.Change(topics.NewPut(topics.TopicChange{Name: name, Spec: spec, SetAnnotations: len(annotations) > 0, Annotations: annotations}), time.Second, func(topics.Result, error) {})
	n.wake()
}

func (n *node) apply(a raftnode.Apply) {
	n.w.checks.applying(n, a)
	if err := n.engine.Apply(a); errors.Is(err, syscall.ENOSPC) {
		// A real apply loop waits for space. Here later entries are already scheduled, so restart.
		nemesis{n.w}.crash(n, n.kill)
		return
	} else if err != nil {
		n.fatal("apply", err)
		return
	}
	n.w.upgrade.applied(n, a)
	n.w.checks.applied(n, a.Group)
	n.engine.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
	if slices.ContainsFunc(a.Entries, func(e raftnode.Entry) bool { return e.Conf != nil }) {
		n.w.checks.replaced(n) // the moment at which a new replica is likeliest to be ready too early
	}
	n.wake()
}

// fatal stops the process after a disk failure (D3). If err is not a simulated disk or power
// failure, the run fails.
func (n *node) fatal(what string, err error) {
	switch {
	case errors.Is(err, vfstest.ErrPowerOff):
		n.powerCut()
	case errors.Is(err, errDisk):
		n.w.count("disk errors")
		n.kill()
		nemesis{n.w}.restart(n)
	default:
		n.w.checks.fail("%s: %s: %v", n.name, what, err)
	}
}

// errDisk is the error of a failing disk.
var errDisk = errors.New("input/output error")

// die ends the process.
func (n *node) die() {
	if !n.up {
		return
	}
	n.cure()
	n.cured = nil
	n.up = false
	n.paused = false
	n.kept = nil
	n.life++
	n.engine = nil
	n.boot = nil
	n.log = nil
	if n.link != nil {
		n.w.net.Crash(n.id)
		n.link = nil
	}
	n.w.work.lost(n)
	for _, c := range n.w.consumers.consumers {
		c.lost(n)
	}
	n.w.note(2, n.id)
}

// kill ends the process as SIGKILL does. Data that was written but not synced is not lost.
func (n *node) kill() {
	n.die()
	n.disk = n.disk.Kill()
}

// powerCut turns the machine off. Data that is not synced may be lost.
func (n *node) powerCut() {
	n.die()
	n.disk = n.disk.Crash()
}

// resume ends a pause, and runs the deferred events.
func (n *node) resume() {
	if !n.paused {
		return
	}
	n.paused = false
	kept := n.kept
	n.kept = nil
	life := n.life
	for _, f := range kept {
		if n.life != life || !n.up {
			return
		}
		f()
	}
}

// spy is the node's transport. It passes each outgoing message to the checks before sending it.
type spy struct{ n *node }

func (s spy) Send(to uint64, m transport.Message) {
	if s.n.link == nil {
		return
	}
	s.n.w.checks.sending(s.n, to, m)
	if !s.n.w.silenced(m) {
		s.n.link.Send(to, m)
	}
}

func (s spy) Close() {}
