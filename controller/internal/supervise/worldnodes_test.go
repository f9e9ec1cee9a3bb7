package supervise_test

import (
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

const (
	// A new process responds after listensAfter, and takes part in the quorum after joinsAfter.
	listensAfter = 60 * time.Millisecond
	joinsAfter   = 75 * time.Millisecond
	// requestTimeout is how long a request to a process that hangs takes.
	requestTimeout = time.Second
	// fatalDedupIDs is a setting with which a process exits before it responds.
	fatalDedupIDs = 666
)

// process is a process of a node. Unlike a real one, it exits without asking the other nodes for
// permission, so only the controller protects the quorum.
type process struct {
	id     proc.Identity
	node   string
	config *storedCluster // what it has read at its start
	born   time.Duration
	// start is the number of its start in the node's record. It is 0 if a user has started the
	// process, which then does not hold the lock on the log.
	start uint64

	hung, draining bool
	missed         bool // its last probe was made to fail
	exit           *proc.Exit
	onExit         []func()
}

// processOf returns the process of a node, or nil.
func (w *world) processOf(node string) *process {
	for _, p := range w.processes {
		if p.node == node {
			return p
		}
	}
	return nil
}

func (w *world) spawn(node string, config *storedCluster, start uint64) *process {
	w.lastPID++
	p := &process{id: proc.Identity{PID: w.lastPID}, node: node, config: config, born: w.now, start: start}
	w.processes, w.data[node] = append(w.processes, p), true
	w.note(node, "runs as "+p.id.String())
	if config.Spec.DedupIDs == fatalDedupIDs {
		w.after(listensAfter/2, func() { w.exit(p, proc.Exit{Known: true, Code: 1}) })
	}
	return p
}

func (w *world) exit(p *process, how proc.Exit) {
	if p.exit != nil {
		return
	}
	p.exit = &how
	w.processes = slices.DeleteFunc(w.processes, func(o *process) bool { return o == p })
	w.note(p.node, p.id.String()+" exits")
	for _, f := range p.onExit {
		f()
	}
}

func (w *world) signal(p *process, sig syscall.Signal) {
	if sig == syscall.SIGTERM {
		w.drain(p, 0)
	} else if proc.Ends(sig) && (sig == syscall.SIGKILL || !p.hung) {
		w.exit(p, proc.Exit{Known: true, Code: -1, Signal: proc.SignalName(sig)})
	}
}

// drain makes a process exit with this code after a moment, unless it hangs.
func (w *world) drain(p *process, code int) {
	if p.hung || p.draining || p.exit != nil {
		return
	}
	w.checkLeaves(p)
	w.checkQuorumWithout(p)
	p.draining = true
	w.after(w.moment(10*time.Millisecond), func() { w.exit(p, proc.Exit{Known: true, Code: code}) })
}

func (w *world) listens(p *process) bool { return p != nil && w.now >= p.born+listensAfter }

func (w *world) responds(p *process) bool { return w.listens(p) && !p.hung }

func (w *world) works(p *process) bool { return !p.hung && !p.draining && w.now >= p.born+joinsAfter }

func (w *world) votes(p *process) bool { return w.works(p) && w.catalogue.isVoter(p.node) }

func (w *world) voters() (count int) {
	for _, p := range w.processes {
		if w.votes(p) {
			count++
		}
	}
	return count
}

// situation describes the processes and what the users have stored.
func (w *world) situation() (s string) {
	for _, p := range w.processes {
		s += fmt.Sprintln(p, w.listens(p), w.votes(p), p.hung, p.draining)
	}
	if cl := w.machines[0].disk.cluster; cl != nil {
		s += fmt.Sprintln(cl.Generation, cl.DeletionTimestamp != nil, w.catalogue.Index)
	}
	return s
}

// ask returns what a request to the node's port finds.
func (w *world) ask(node string) supervise.Answer {
	p := w.processOf(node)
	switch {
	case !w.listens(p):
		return supervise.Answer{Miss: &supervise.Miss{Text: "connection refused", Refused: true}}
	case p.hung:
		return timedOut()
	}
	a := supervise.Answer{NotReady: "no quorum", Status: nodestatus.Status{Node: node, Cluster: p.config.Name, Incarnation: uint64(p.id.PID),
		Process: nodestatus.Process{Start: strconv.Itoa(p.id.PID), PID: p.id.PID, UptimeMillis: (w.now - p.born).Milliseconds(),
			Settings: p.config.settings, Revision: p.config.revision, Draining: p.draining, MaxLevel: roster.Level}}}
	if w.now >= p.born+joinsAfter {
		a.Status.Groups = []nodestatus.Group{{ID: v1alpha1.GroupCatalogue, Role: string(v1alpha1.RoleFollower)}}
		a.Status.Layout = w.catalogue.Layout
	}
	if w.votes(p) && w.voters() >= w.catalogue.quorum() {
		a.NotReady, a.Status.Groups[0].Leader = "", "n1"
	}
	return a
}

func timedOut() supervise.Answer { return supervise.Answer{Miss: &supervise.Miss{Text: "timed out"}} }

func (p *process) identity() nodestatus.Identity {
	return nodestatus.Identity{Cluster: p.config.Name, Node: p.node, Incarnation: uint64(p.id.PID), PID: p.id.PID, KeyID: modelKeyID}
}

func (p *process) String() string { return fmt.Sprintf("%s of %s", p.id, p.node) }
