package supervise

import (
	"cmp"
	"log/slog"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// unknownAfter is the number of failed probes in a row after which a node is Unknown.
const unknownAfter = 3

// probe asks the node's process on this machine how it is.
func (n *Node) probe(s *step) {
	p := n.Process
	p.liveness.began = s.now.Mono
	s.emit(Probe{
		Spec:        n.Listening(),
		Process:     p.ID,
		DataDir:     dataDir(s.Object, n.Spec.ID),
		Confirmed:   p.confirmed,
		Incarnation: n.Record.Incarnation,
		Starting:    len(n.Report.Groups) == 0,
		WasReady:    p.Ready,
		Missed:      p.Misses > 0,
	})
}

// Listening returns the node's spec with the address at which its process is reached.
func (n *Node) Listening() v1alpha1.NodeSpec {
	spec := n.Spec.WithPorts(n.ports())
	if n.Process != nil && !n.place.elsewhere && n.place.unresolved && n.Record.Address != "" {
		// With the name, a healthy node would count as not ready, and could be restarted although
		// the quorum depends on it.
		spec.Host = n.Record.Address
	}
	return spec
}

func (in Probed) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil {
		return
	}
	if !n.has(in.Process) {
		n.abandonLook()
		return
	}
	defer n.probeSooner()
	defer n.finishLook(s)
	n.recordHealth(s, in)
	switch {
	case in.Exiting:
		n.Process.Ready = false // Exited follows, and reports it
	case in.Miss != nil:
		if in.Impostor && n.refused != in.Miss.Text {
			n.refused = in.Miss.Text
			s.warning(n, v1alpha1.EventRefused, "%s", n.refused)
		}
		n.missed(s, in.Miss)
	default:
		if id := in.Identity; id != nil {
			n.Process.confirmed, n.refused = true, ""
			n.Record.UID, n.Record.Incarnation, n.Record.KeyID = id.UID, id.Incarnation, id.KeyID
		}
		if reported := in.Status.Process.Settings; reported != "" && s.Object.Spec.IsSpread() {
			// The other machines see only this report. If it shows outdated settings, they wait for
			// the node to restart, whatever the record says.
			n.Record.Settings, n.Record.Revision = reported, cmp.Or(in.Status.Process.Revision, n.Record.Revision)
			n.Record.AddressHash = cmp.Or(in.Status.Process.Address, n.Record.AddressHash)
			n.noteGeneration(s)
		}
		n.answered(s, in.Answer)
	}
}

// missed counts a failed probe.
func (n *Node) missed(s *step, miss *Miss) {
	n.Process.Misses++
	n.setReadiness(s, miss.Text)
	n.Process.NotReady = "it is not responding: " + miss.Text
}

// answered records the response of the node's process.
func (n *Node) answered(s *step, a Answer) {
	p := n.Process
	p.Misses, n.Report = 0, a.Status
	p.lag = n.lag(s)
	n.recordReport(s)
	n.setReadiness(s, a.NotReady)
	s.scaling.observe(s, n)
	if p.Ready {
		if !p.everReady {
			s.log(slog.LevelInfo, n, "node ready", "pid", p.ID.PID)
		}
		p.everReady, p.readyAt = true, s.now.Mono
	} else if why := n.diskFull(); why != "" {
		p.NotReady = why // the status is the later of the two answers
	}
}

// setReadiness stores the outcome of a probe, and records an event if it differs from the last.
// notReady is empty if the node is ready.
func (n *Node) setReadiness(s *step, notReady string) {
	p, ready := n.Process, notReady == ""
	switch {
	case ready && !p.Ready && p.unready:
		s.normal(n, v1alpha1.EventReady, "%s is serving requests", n.describeProcess())
	case !ready && p.Ready && !p.Stopping && !s.scaling.departs(n.Spec.ID):
		s.warning(n, v1alpha1.EventNotReady, "%s", notReady)
	}
	p.unready = p.unready || !ready
	p.Ready, p.NotReady, p.ProbedAt = ready, notReady, s.now.Wall
}

// lag returns by how many entries the node is behind in its worst group, measured from the highest
// commit index that any node has reported.
func (n *Node) lag(s *step) (lag uint64) {
	committed := make(map[string]uint64, len(n.Report.Groups))
	for _, other := range s.Nodes {
		for _, g := range other.Report.Groups {
			committed[g.ID] = max(committed[g.ID], g.Commit)
		}
	}
	for _, g := range n.Report.Groups {
		if last := committed[g.ID]; last > g.Applied {
			lag = max(lag, last-g.Applied)
		}
	}
	return lag
}

// diskFull returns the message of the node's DiskFull problem, or "" if there is none.
func (n *Node) diskFull() string {
	for _, p := range n.Report.Problems {
		if p.Reason == v1alpha1.EventDiskFull {
			return p.Message
		}
	}
	return ""
}
