package sim

import (
	"errors"
	"log/slog"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/member/internal/recovery"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

// plainNode is a node without the checks of type node, which assume that nothing committed is lost.
type plainNode struct {
	w       *world
	name    string
	cluster []*plainNode
	disk    *vfstest.Mem
	life    int // incremented at each exit, so that the events of an earlier process are ignored
	folder  *member.Folder
	engine  *member.Engine // nil unless the node runs with its data
	link    *transporttest.MemNode
	id      uint64
	woken   bool
	refusal error // why the node has last stopped by itself
}

func (n *plainNode) after(d time.Duration, f func()) {
	life := n.life
	n.w.after(d, func() {
		if n.life == life {
			f()
		}
	})
}

// ok fails the run after an error.
func (n *plainNode) ok(err error) bool {
	if err != nil {
		n.w.checks.fail("%s: %v", n.name, err)
	}
	return err == nil
}

func (n *plainNode) open() (err error) {
	n.folder, err = member.OpenFolder(n.disk, nodeDir, n.name, reader{n.w.seeded()})
	return err
}

// start starts the process. With an empty folder, it joins the cluster.
func (n *plainNode) start() {
	if n.refusal = nil; !n.ok(n.open()) {
		return
	}
	if id := n.folder.Identity(); id.Member == nil {
		n.join(member.NewBootstrap(member.BootstrapConfig{Self: id, Cluster: "sim", Shards: n.w.o.Shards}))
	} else {
		n.ok(n.startEngine())
	}
}

func (n *plainNode) join(b *member.Bootstrap) {
	for _, peer := range n.cluster {
		if peer.engine != nil {
			b.Handle(peer.name, peer.engine.Reply(member.PeerInfo{Cluster: "sim", Node: peer.name}, b.Info(), false))
			peer.wake()
		}
	}
	if b.Decided() == nil {
		n.ok(b.Err())
		n.after(tickEvery, func() { n.join(b) })
	} else if n.ok(n.folder.Join(b.Decided())) {
		n.ok(n.startEngine())
	}
}

func (n *plainNode) startEngine() error {
	w := n.w
	if _, err := n.folder.CountStart(); err != nil {
		return err
	}
	log, err := n.folder.OpenLog(w.logOptions(reader{w.seeded()}))
	if err != nil {
		return err
	}
	n.engine, err = member.NewEngine(member.EngineConfig{
		Folder: n.folder, Log: log, Transport: n, Wake: n.wake, Logger: slog.New(slog.DiscardHandler), DedupIDs: 1000, Cleaning: cleanLimits,
		Reference: func() (us, eps int64) { return truth(w.now), 0 },
		Raw:       func() (time.Duration, uint32) { return w.now, 0 },
		Mono:      func() time.Duration { return w.now },
	})
	if err != nil {
		return err
	}
	identity := n.folder.Identity()
	for _, m := range identity.Member.Nodes {
		if m.Name == n.name {
			n.id = m.RaftID
		}
	}
	n.link = w.net.Attach(n.id, uint64(identity.Start), n.receiver(n.engine))
	n.link.Greet()
	n.after(w.between(time.Millisecond, tickEvery), n.tick)
	return nil
}

func (n *plainNode) receiver(e *member.Engine) transport.Receiver {
	return e.Greetings(transport.Receiver{
		OnMessage: func(from uint64, m transport.Message) {
			if n.wake(); m.Kind == transport.KindRaft {
				n.ok(e.Step(m))
			} else {
				e.Receive(from, m)
			}
		},
		OnUp:   func(peer uint64) { e.PeerUp(peer); n.wake() },
		OnLink: func(peer uint64, up bool) { e.Linked(peer, up); n.wake() },
		OnDown: func(peer uint64) { e.PeerDown(peer); n.wake() },
	}, func(err error) {
		n.after(0, func() {
			if errors.Is(err, recovery.ErrRestart) {
				n.w.count("recoveries begun by a greeting")
				n.restart()
			} else {
				n.stop()
				n.refusal = err
			}
		})
	})
}

// Send implements transport.Transport.
func (n *plainNode) Send(to uint64, m transport.Message) {
	if n.link != nil {
		n.link.Send(to, m)
	}
}

// Close implements transport.Transport.
func (n *plainNode) Close() {}

func (n *plainNode) tick() {
	n.engine.Tick()
	for busy := true; busy; {
		var err error
		busy, err = n.engine.Settle()
		n.ok(err)
	}
	for range 10 {
		n.engine.Clean()
	}
	if n.w.chance(0.3) {
		n.ok(n.folder.Remember(n.engine.Membership()))
		n.engine.Expire()
		n.ok(n.engine.Reclaim())
	}
	n.wake()
	n.after(tickEvery, n.tick)
}

func (n *plainNode) wake() {
	if !n.woken {
		n.woken = true
		n.after(0, n.pump)
	}
}

func (n *plainNode) pump() {
	e := n.engine
	n.woken = false
	work := e.Pump()
	if n.ok(work.Err); work.Append != nil {
		n.after(n.w.diskDelay(), func() {
			n.ok(e.Append(work.Append))
			e.Appended()
			n.wake()
		})
	}
	for _, a := range work.Apply {
		n.after(time.Millisecond, func() {
			n.ok(e.Apply(a))
			e.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
			n.wake()
		})
	}
	if work.Held {
		e.Release()
		n.wake()
	}
}

// stop cuts the power.
func (n *plainNode) stop() {
	if n.life++; n.link != nil {
		n.w.net.Crash(n.id)
	}
	n.engine, n.link, n.woken, n.disk = nil, nil, false, n.disk.Crash()
}

// restart cuts the power, and starts the node again soon.
func (n *plainNode) restart() {
	n.stop()
	n.after(n.w.between(0, 500*time.Millisecond), n.start)
}
