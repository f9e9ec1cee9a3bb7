package supervise

import (
	"cmp"
	"time"
)

const (
	// resync is the interval between looks at a node on this machine that has no process.
	resync = 10 * time.Second
	// probeEvery is the interval between looks at a running node. For a new process the interval
	// is an eighth of its age, from probeFirst to probeStarting, until the node is ready or has run for
	// startingFor.
	probeEvery    = time.Second
	probeFirst    = 10 * time.Millisecond
	probeStarting = 200 * time.Millisecond
	startingFor   = 30 * time.Second
	// awaitAddress is how long a node stays on this machine after its IP address has disappeared
	// from it. A network link may be down only briefly.
	awaitAddress = 10 * time.Second
)

// look keeps track of the looks at a node.
type look struct {
	// began and finished are the numbers of the last look that has begun, and of the last one that
	// has finished. See Cluster.looks.
	began, finished uint64
	// under is the spec's generation when the last look began, and observed is that of the last
	// finished look.
	under, observed int64
	// due is the time of the next look.
	due time.Duration
}

// place says on which machine a node belongs.
type place struct {
	host string // the node's host at the last lookup
	// address is the address of this machine that host stands for, or "" if there is none.
	address string
	// located is set once any lookup has ended, and known once host has been resolved. If a later
	// lookup fails, known and address keep their values, and unresolved is set.
	located, known, unresolved bool
	// keepUntil is 0 unless address has disappeared from this machine. It is then the end of
	// awaitAddress.
	keepUntil time.Duration
	// elsewhere is set if the controller only observes the node. When a node moves away, it is set
	// only after the process on this machine has exited.
	elsewhere bool
}

// lookIfDue begins a look. Each begins with a lookup, because a name may get a new address at any
// time, and the machine may gain or lose one.
func (n *Node) lookIfDue(s *step) {
	if n.task != noTask || n.look.due > s.now.Mono {
		return
	}
	s.looks++
	n.task, n.look.began, n.look.under = looking, s.looks, s.Object.Generation
	locate := Locate{Node: n.Spec.ID, Host: n.Spec.Host}
	if n.place.host == n.Spec.Host {
		locate.Previous = n.place.address
	}
	if e, _ := s.scaling.Entry(n.Spec.ID); !e.Listed && n.Record.DataDir == "" {
		locate.Folder = dataDir(s.Object, n.Spec.ID)
	}
	s.emit(locate)
}

// lookedAfter reports whether a look with a number above mark has finished. If none has begun, it
// makes one due.
func (n *Node) lookedAfter(mark uint64) bool {
	if n.look.finished <= mark && (n.task != looking || n.look.began <= mark) {
		n.look.due = 0
	}
	return n.look.finished > mark
}

// finishLook ends a look and schedules the next.
func (n *Node) finishLook(s *step) {
	n.task, n.look.finished, n.look.observed = noTask, n.look.began, n.look.under
	n.look.due = s.now.Mono + n.lookInterval(s.now.Mono)
	if n.Process != nil || n.place.elsewhere {
		n.look.due = min(n.look.due, s.now.Mono+s.scaling.interval(n.Spec.ID, s.now.Mono))
	}
	if n.look.under != s.Object.Generation {
		n.look.due = 0
	}
}

// abandonLook ends a look whose result is outdated.
func (n *Node) abandonLook() { n.task, n.look.due = noTask, 0 }

func (n *Node) lookInterval(now time.Duration) time.Duration {
	p := n.Process
	switch {
	case n.place.elsewhere:
		// Nothing reports the exit or start of such a node, so look more often while one is expected.
		if (!n.remote.settled || n.draining()) && now-n.remote.changedAt < startingFor {
			return probeStarting
		}
	case n.attempts.hidden:
		return probeStarting
	case p == nil:
		return resync
	case !p.everReady && now-p.startedAt < startingFor:
		return min(max((now-p.startedAt)/8, probeFirst), probeStarting)
	}
	return probeEvery
}

func (in Located) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil {
		return
	}
	if in.Host != n.Spec.Host {
		n.abandonLook()
		return
	}
	n.locate(s, in)
	switch {
	case n.place.elsewhere:
		n.observe(s)
	case n.Process == nil:
		s.emit(Search{s.Object, n.Spec})
	case n.moved():
		n.Process.Ready, n.Process.NotReady = false, "its address changed"
		n.finishLook(s)
	default:
		n.probe(s)
	}
}

// resultFor returns the node that a result belongs to, or nil if results no longer matter.
func (s *step) resultFor(id string) *Node {
	if s.stage >= deleting {
		return nil
	}
	return s.Nodes[id]
}

// locate updates the node's place.
func (n *Node) locate(s *step, in Located) {
	was, p := n.place, &n.place
	if in.Host != was.host {
		*p = place{host: in.Host, elsewhere: was.elsewhere}
	}
	p.located, p.unresolved = true, in.Unresolved
	if !in.Unresolved && !p.awaitsAddress(in, s.now.Mono) {
		p.address, p.known, p.keepUntil = in.Address, true, 0
	}
	if n.Process != nil && !was.elsewhere {
		n.Record.Address = cmp.Or(n.Record.Address, p.address) // older controllers did not store it
		return
	}
	p.elsewhere = p.address == ""
	if p.elsewhere {
		n.noteLogLock(s, false) // no Search follows
	}
	if p.elsewhere != was.elsewhere || was.elsewhere && in.Host != was.host {
		n.changeMachine(s)
	}
}

// awaitsAddress reports whether to wait for the node's address to return to this machine. If the
// machine still has that address, the name now stands for another machine, which starts the node.
func (p *place) awaitsAddress(in Located, now time.Duration) bool {
	if in.Address != "" || p.address == "" || in.HasPrevious {
		return false
	}
	p.keepUntil = cmp.Or(p.keepUntil, now+awaitAddress)
	return now < p.keepUntil
}

// changeMachine forgets everything about the node's processes on its previous machine, and ends
// any back-off, halt or hold.
func (n *Node) changeMachine(s *step) {
	n.detach()
	n.remote = remote{lostAt: s.now.Mono}
	n.attempts.failure = ""
	n.Record.Again = false
	n.Record.LastTermination = nil
	n.forgetFailures()
	n.release()
}

// moved reports whether the node's process runs on this machine, but listens on an address that the
// node's host no longer stands for.
func (n *Node) moved() bool {
	p := n.place
	return n.Process != nil && !p.elsewhere && p.known && (p.address == "" || p.address != n.Record.Address)
}
