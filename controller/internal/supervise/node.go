package supervise

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// awaitReady is how long a new process has to become ready before another node may be stopped.
const awaitReady = time.Minute

// Node is what a controller knows about a node.
type Node struct {
	Spec v1alpha1.NodeSpec
	// Object is the Node object, with the status that was last saved.
	Object v1alpha1.Node
	// Record and Hold are saved whenever a step changes them. What they point to is replaced, never
	// changed. Hold is nil unless a user keeps the node down.
	Record store.Run
	Hold   *store.Hold
	// Process is nil if the node has none, here or elsewhere.
	Process *Process
	// Report is the last status that the process has reported. After its exit, only Incarnation and
	// Version remain.
	Report nodestatus.Status
	// Next is what plan wants to happen next, and why. It is zero if nothing is to be done.
	Next plan.Action
	// Impact is what the faults do to the node.
	Impact faults.Impact

	saved     store.Run
	savedHold *store.Hold
	heldUntil time.Duration // the end of Hold; 0 if it has no time limit
	published bool          // this Cluster has computed the node's status
	// joining is set if the last status said so by a reported layout. Without one, the state comes from
	// the last request, which may be long complete.
	joining bool

	task   task
	look   look
	place  place
	remote remote // used only while the node is on another machine
	// chosen is the action that waits for fresh looks.
	chosen choice
	// request is the restart or forced stop that a user has asked for at the time requestedAt.
	request     plan.Request
	requestedAt time.Duration

	backoff  backoff
	attempts attempts
	// refused is why the process that responds on the node's port is not accepted, if there is one.
	refused string
	seen    seen
}

// task is the kind of a node's task that is in progress.
type task int

const (
	noTask task = iota
	looking
	preparing
	starting
	asking // Drain or AskToExit
)

// backoff delays the next start.
type backoff struct {
	until time.Duration
	wall  time.Time // until, on the wall clock
	why   string    // the exit or the failed start that caused it
}

// Process is the running process of a node.
type Process struct {
	// ID identifies the process. On another machine only its pid is known, which may be the same at
	// every start; Start tells those processes apart.
	ID    proc.Identity
	Start string
	// Ready is set if the last probe found it ready. Otherwise NotReady says why.
	Ready    bool
	NotReady string
	// Misses counts the failed probes in a row.
	Misses int
	// ProbedAt is when the last probe ended.
	ProbedAt time.Time
	// Stopping is set if it was asked to exit.
	Stopping bool

	adopted   bool          // another controller or a user has started it
	confirmed bool          // the identity that it reports matches the record
	startedAt time.Duration // when it was started or adopted
	everReady bool
	// unready is set if this controller has started it or seen it not ready. Only then is its
	// readiness an event.
	unready bool
	readyAt time.Duration // when a probe last found it ready
	// lag is how far it was behind at its last probe. A later commit index of another node says
	// nothing about it.
	lag  uint64
	stop stop
	// signal is the last terminating signal that a user has asked for, or 0.
	signal   syscall.Signal
	liveness liveness
	// allowsFaults is set once it is known to run with that setting. killedBy is the fault for which
	// it has got SIGKILL, or "".
	allowsFaults bool
	killedBy     string
}

func newNode(cluster string, obj v1alpha1.Node) *Node {
	record := store.Run{Cluster: cluster, Node: obj.Name}
	return &Node{Spec: obj.Spec.NodeSpec, Object: obj, Record: record, saved: record}
}

func (n *Node) clone() *Node {
	m := *n
	if n.Process != nil {
		p := *n.Process
		m.Process = &p
	}
	if m.task != noTask {
		m.task, m.look.began, m.look.due = noTask, m.look.finished, 0
	}
	return &m
}

// id returns the node's id, or "" if n is nil.
func (n *Node) id() string {
	if n == nil {
		return ""
	}
	return n.Spec.ID
}

// Lives reports whether the node has a process or is about to get one.
func (n *Node) Lives() bool { return n.Process != nil || n.task == starting || n.attempts.hidden }

// Ready reports whether the node serves requests and was not asked to exit.
func (n *Node) Ready() bool { return n.Process != nil && n.Process.Ready && !n.Process.Stopping }

// Member reports whether the node is running and has joined its cluster.
func (n *Node) Member() bool { return n.Process != nil && len(n.Report.Groups) > 0 }

// Elsewhere reports whether the node belongs on another machine. known is false until the first
// lookup of its host has ended.
func (n *Node) Elsewhere() (is, known bool) { return n.place.elsewhere, n.place.located }

// state returns the node's state in the form that package plan needs.
func (n *Node) state(s *step) plan.Node {
	state := plan.Node{
		ID:        n.Spec.ID,
		Elsewhere: n.place.elsewhere,
		Request:   n.request,
		Held:      n.held(),
		HeldUntil: n.heldTill(),
		Halted:    n.Record.Halted,
		NotBefore: n.backoff.until,
		Why:       n.backoff.why,
	}
	n.addRolloutState(s, &state)
	p := n.Process
	if p == nil {
		if n.place.elsewhere {
			state.AwaitedUntil = n.remote.lostAt + awaitReturn
		}
		return state
	}
	state.Alive, state.Ready = true, n.Ready()
	state.Moved = n.moved()
	state.OtherKey = n.hasOtherKey(s)
	state.Draining, state.KillAt = n.draining(), p.stop.killAt
	if !p.everReady {
		state.AwaitedUntil = p.startedAt + awaitReady
	}
	return state
}

// wanted reports whether the node should run: the spec says so, or it is leaving.
func (n *Node) wanted(s *step) bool {
	e, ok := s.scaling.Entry(n.Spec.ID)
	return ok && !e.Stopped
}

// specChanged is called for each new generation of the spec.
func (n *Node) specChanged(s *step) {
	n.chosen, n.look.due = choice{}, 0
	if n.Record.Halted != "" && n.Record.HaltedUnder != wantedHash(&s.Object.Spec, n.Spec.ID) {
		n.forgetFailures() // the new spec may have fixed the cause
	}
	if n.Spec.Stopped {
		n.release()
	}
	n.noteGeneration(s)
}

// noteGeneration records that the process has the settings of the current spec, if it has.
func (n *Node) noteGeneration(s *step) {
	if n.Process != nil && !n.outdated(s) {
		n.Record.Generation = s.Object.Generation
	}
}

// forgetFailures ends the node's back-off or halt.
func (n *Node) forgetFailures() {
	n.Record.Halted = ""
	n.Record.Failures = 0
	n.Record.NextStart = time.Time{}
	n.backoff = backoff{}
}

// attach makes a process the node's process.
func (n *Node) attach(s *step, id proc.Identity, adopted bool) {
	n.Process = &Process{ID: id, adopted: adopted, startedAt: s.now.Mono, unready: !adopted, NotReady: "it is not responding yet"}
	n.Report = nodestatus.Status{}
	n.chosen = choice{}
}

// detach forgets the node's process. A request to stop it must not apply to the next one.
func (n *Node) detach() {
	n.Process, n.request, n.chosen = nil, plan.None, choice{}
	n.Report = nodestatus.Status{Incarnation: n.Report.Incarnation, Version: n.Report.Version}
}

// has reports whether id is the node's process on this machine.
func (n *Node) has(id proc.Identity) bool {
	return n.Process != nil && !n.place.elsewhere && n.Process.ID == id
}

// describeProcess returns "pid 7", or "pid 7 on 10.0.0.2" for a node elsewhere.
func (n *Node) describeProcess() string {
	if n.place.elsewhere {
		return fmt.Sprintf("%s on %s", n.Process.ID, n.place.host)
	}
	return n.Process.ID.String()
}

// wantedHash returns a hash of the parts of the spec that affect the node with this id.
func wantedHash(spec *v1alpha1.ClusterSpec, id string) string {
	s := (&v1alpha1.Cluster{Spec: *spec}).Clone().Spec
	s.Access = nil
	for i := range s.Nodes {
		if s.Nodes[i].ID != id {
			s.Nodes[i].Stopped, s.Nodes[i].Labels = false, nil
		}
	}
	b, _ := json.Marshal(s) // a spec can always be encoded
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}
