package supervise_test

import (
	"errors"
	"fmt"
	"time"

	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
)

var (
	errInjected = errors.New("injected failure")
	// errNoReply ends the requests of an owner that has crashed or dropped its state.
	errNoReply = errors.New("no reply")

	modelKey, _ = clusterkey.New([clusterkey.Bytes]byte{1})
	modelKeyID  = modelKey.ID()
)

// machine is a machine with a controller. It calls Step as the owner in package controller does.
type machine struct {
	w    *world
	host string
	disk disk
	// up is set while the controller runs. off is set once a user has shut it down.
	up, off bool
	// boots counts the controller's crashes. What an earlier controller has scheduled is dropped.
	boots int
	memory
}

// memory is what a crash loses.
type memory struct {
	// cluster is nil until it is read from the store, and after a failed save.
	cluster           *supervise.Cluster
	changed, deleting bool
	watched           map[proc.Identity]*process
	tasks             int
	waiting           map[uint64]func(error)
	lastID            uint64
	timer             int // the number of the WakeAt that counts
}

func newMachine(w *world, host string) *machine {
	m := &machine{w: w, host: host}
	m.disk.forgetNodes()
	m.boot()
	return m
}

func (m *machine) boot() {
	if m.off {
		return
	}
	m.up, m.watched, m.waiting = true, map[proc.Identity]*process{}, map[uint64]func(error){}
	m.exchange()
	m.load()
}

// crash ends the controller. The next one starts after a moment.
func (m *machine) crash() {
	m.dropState()
	m.up, m.memory = false, memory{}
	m.boots++
	m.w.after(m.w.moment(20*time.Millisecond), m.boot)
}

func (m *machine) dropState() {
	m.cluster = nil
	for id := range m.waiting {
		m.reply(id, errNoReply)
	}
}

// later runs do after d, unless the controller has crashed by then.
func (m *machine) later(d time.Duration, do func()) {
	boots := m.boots
	m.w.after(d, func() {
		if m.boots == boots {
			do()
		}
	})
}

// load passes the stored cluster to Step. It first restores the state if there is none.
func (m *machine) load() {
	if m.disk.cluster == nil || m.deleting || m.cluster == nil && m.tasks > 0 || m.cluster != nil && !m.changed {
		return
	}
	object := *m.disk.cluster.Cluster
	object.Status, m.changed = m.disk.status, false
	in := supervise.Applied{Object: &object, Nodes: m.disk.makeNodes(), Revisions: m.disk.revisions}
	in.Stored = map[string]supervise.Stored{}
	for _, n := range in.Nodes {
		if m.cluster == nil || m.cluster.Nodes[n.Name] == nil {
			in.Stored[n.Name] = m.stored(n.Name)
		}
	}
	if m.cluster != nil {
		m.advance(in)
		return
	}
	m.cluster = supervise.New(supervise.Options{Executable: "wiberctl", Key: datadir.KeyFile{Key: modelKey}, Seed: m.w.random.Uint64()})
	m.advance(in)
	m.advance(supervise.Begin{})
}

func (m *machine) stored(node string) supervise.Stored {
	s := supervise.Stored{Record: m.disk.records[node], Hold: m.disk.holds[node]}
	s.Record.Cluster, s.Record.Node = m.disk.cluster.Name, node
	if p := m.w.processOf(node); p != nil && m.recorded(p) {
		s.Running = true
		m.watch(p)
	}
	return s
}

// recorded reports whether p is the process in the stored record of its node.
func (m *machine) recorded(p *process) bool {
	id := m.disk.records[p.node].Process
	return id != nil && *id == p.id
}

// watch keeps a process for signals, and reports its exit after a moment.
func (m *machine) watch(p *process) {
	if m.watched[p.id] != nil {
		return
	}
	m.watched[p.id] = p
	boots := m.boots
	report := func() {
		if m.boots == boots {
			m.later(m.w.moment(3*time.Millisecond), func() {
				m.step(supervise.Exited{Node: p.node, Process: p.id, Exit: *p.exit})
				delete(m.watched, p.id)
			})
		}
	}
	if p.onExit = append(p.onExit, report); p.exit != nil {
		report()
	}
}

func (m *machine) step(in supervise.Input) {
	boots := m.boots
	if m.changed {
		m.load()
	}
	if m.boots == boots {
		m.advance(in)
	}
}

// advance runs one Step and carries out its effects, with the faults that the world injects.
func (m *machine) advance(in supervise.Input) {
	if m.cluster == nil || m.cluster.Ended() {
		return
	}
	w := m.w
	for _, e := range w.bug.step(m.cluster, w.time(), in) {
		f := w.faultFor(m, e)
		if f != crashBefore {
			m.carryOut(e, f == failure)
			w.checkProcesses()
		}
		if f == crashBefore || f == crashAfter {
			m.crash()
		}
		if m.cluster == nil {
			return
		}
	}
}

// faultFor returns the fault of an effect. Effects that only inform are left out: a crash
// next to one is a crash next to its neighbour.
func (w *world) faultFor(m *machine, e supervise.Effect) fault {
	switch e.(type) {
	case supervise.Record:
		w.note(m.host, e)
		return noFault
	case supervise.Log, supervise.AppendLog, supervise.WakeAt:
		return noFault
	}
	if w.inject == nil {
		return noFault
	}
	f := w.inject(w, e)
	if f != noFault {
		w.note(m.host, fmt.Sprintf("FAULT: %s %T", f, e))
	}
	return f
}

func (m *machine) carryOut(e supervise.Effect, fails bool) {
	if write := m.disk.write(e); write != nil && fails {
		m.dropState()
		m.later(5*time.Millisecond, m.load)
		return
	} else if write != nil {
		write()
		return
	}
	switch e := e.(type) {
	case supervise.Signal:
		m.checkSignal(e)
		if fails {
			m.reply(e.Request, errInjected)
		} else if p := m.watched[e.Process]; p != nil {
			m.w.signal(p, e.Signal)
		}
	case supervise.Reply:
		m.reply(e.ID, e.Err)
	case supervise.WakeAt:
		m.timer++
		timer := m.timer
		m.later(max(0, e.At-m.w.now), func() {
			if m.timer == timer {
				m.step(supervise.Tick{})
			}
		})
	default:
		m.beginTask(e, fails)
	}
}

// write returns the function that carries out an effect on the store, or nil for other effects.
func (d *disk) write(e supervise.Effect) func() {
	switch e := e.(type) {
	case supervise.SaveRecord:
		return func() { d.records[e.Record.Node] = e.Record }
	case supervise.SaveRevisions:
		return func() { d.revisions = e.Revisions }
	case supervise.SaveHold:
		return func() { d.holds[e.Node] = e.Hold }
	case supervise.SaveNode:
		return func() { d.nodes[e.Object.Name] = e.Object }
	case supervise.Forget:
		return func() { delete(d.nodes, e.Node); delete(d.records, e.Node); delete(d.holds, e.Node) }
	case supervise.SaveNodeStatus:
		return func() {
			n := d.nodes[e.Object.Name]
			n.Status = e.Object.Status
			d.nodes[e.Object.Name] = n
		}
	case supervise.SaveStatus:
		return func() { d.status = e.Object.Status }
	}
	return nil
}

// request passes a user's request to Step, and runs the world until it has ended.
func (m *machine) request(r supervise.Request) (err error) {
	ended := false
	m.submit(r, func(e error) { ended, err = true, e })
	m.w.await("a reply", func() bool { return ended })
	return err
}

func (m *machine) submit(r supervise.Request, end func(error)) {
	m.lastID++
	m.waiting[m.lastID] = end
	m.step(supervise.Requested{ID: m.lastID, Request: r})
}

func (m *machine) reply(id uint64, err error) {
	if end := m.waiting[id]; end != nil {
		delete(m.waiting, id)
		end(err)
	}
}
