package supervise

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// foreign is put before the host of another machine, to give it an address in a model.
const foreign = "another machine: "

// model is the world of a preview. A process starts at once, exits at any signal, and is ready while
// a quorum responds. What is broken now stays broken until the node is restarted.
type model struct {
	locate    func(host string) string
	addresses map[string]string // by host
	processes map[string]*modelProcess
	lost      map[string]lostNode
	lastPID   int
	layout    *modelLayout
}

// lostNode is a node whose machine does not respond, or does not start it.
type lostNode struct {
	host string
	miss *Miss
}

type modelProcess struct {
	id      proc.Identity
	answer  Answer
	health  Health
	exiting bool
}

func newModel(locate func(host string) string, layout *modelLayout) *model {
	return &model{locate: locate, layout: layout, addresses: map[string]string{}, processes: map[string]*modelProcess{}, lost: map[string]lostNode{}}
}

// takeOver gives the model a node's process. It changes a node of another machine into one of this
// machine, unless that machine has failed to run it. If stuck is set, the process never gets ready.
func (m *model) takeOver(n *Node, keyID string, stuck bool) {
	id, p := n.Spec.ID, n.Process
	if n.place.known && !n.place.unresolved {
		m.addresses[n.place.host] = cmp.Or(n.place.address, foreign+n.place.host)
	}
	if n.place.elsewhere {
		if miss := n.remote.miss; p == nil && miss != nil && !(n.Spec.Stopped && miss.Refused) {
			m.lost[id] = lostNode{n.place.host, miss}
			return
		}
		n.place = place{host: n.place.host, address: foreign + n.place.host, located: true, known: true}
		n.Record.Address, n.Record.KeyID, m.addresses[n.place.host] = n.place.address, keyID, n.place.address
	}
	if p == nil {
		return
	}
	mp := &modelProcess{id: p.ID, answer: Answer{Status: n.Report}, health: p.liveness.Health, exiting: p.Stopping || p.signal != 0 || p.liveness.why != ""}
	mp.answer.Status.Groups, mp.answer.Status.Gossip, mp.answer.Status.Join = caughtUpGroups, nil, nil
	if p.Misses > 0 {
		mp.answer.Miss, mp.health.Silent = &Miss{Text: "no response"}, mp.health.Hang == ""
	} else if stuck {
		mp.answer.NotReady = p.NotReady
	}
	m.processes[id] = mp
}

var caughtUpGroups = []nodestatus.Group{{ID: v1alpha1.GroupCatalogue, Leader: "any"}}

// exits ends the processes that have already been asked to exit.
func (m *model) exits() (inputs []Input) {
	for _, id := range slices.Sorted(maps.Keys(m.processes)) {
		if m.processes[id].exiting {
			inputs = append(inputs, m.exit(id)...)
		}
	}
	return inputs
}

func (m *model) exit(node string) []Input {
	p := m.processes[node]
	if p == nil {
		return nil
	}
	delete(m.processes, node)
	return []Input{Exited{Node: node, Process: p.id, Exit: proc.Exit{Known: true, Code: 2}}} // as after SIGQUIT; the code of a requested exit is ignored
}

func (m *model) runs(node string) bool { return m.processes[node] != nil }

// otherMachine returns the host that an address of the model stands for, or "" for this machine.
func (m *model) otherMachine(address string) string {
	if host, ok := strings.CutPrefix(address, foreign); ok {
		return host
	}
	return ""
}

// carryOut returns the results of an effect.
func (m *model) carryOut(e Effect) []Input {
	switch e := e.(type) {
	case Locate:
		return []Input{Located{Node: e.Node, Host: e.Host, Address: m.address(e)}}
	case Search:
		return []Input{Searched{Node: e.Spec.ID}}
	case Observe:
		return []Input{Observed{Node: e.Spec.ID, Answer: Answer{Miss: m.lost[e.Spec.ID].miss}}}
	case Probe:
		return []Input{m.probe(e)}
	case PutLayout:
		m.layout.put(e.Change)
		return []Input{LayoutPut{Revision: e.Change.Revision, Layout: m.layout.report()}}
	case Prepare:
		return []Input{Prepared{Node: e.Spec.ID, Settings: e.Cluster.Spec.SettingsHash()}}
	case Start:
		m.lastPID-- // differs from every real pid
		p := &modelProcess{id: proc.Identity{PID: m.lastPID}, answer: Answer{Status: nodestatus.Status{Groups: caughtUpGroups}}}
		m.processes[e.Record.Node] = p
		return []Input{Started{Node: e.Record.Node, Process: p.id}}
	case Drain:
		return []Input{Drained{Node: e.Spec.ID, Process: e.Process}}
	case Signal:
		return m.exit(e.Node)
	}
	return nil
}

func (m *model) address(e Locate) string {
	if lost, ok := m.lost[e.Node]; ok && lost.host == e.Host {
		return ""
	}
	address, known := m.addresses[e.Host]
	if !known {
		address = cmp.Or(m.locate(e.Host), foreign+e.Host)
		m.addresses[e.Host] = address
	}
	return address
}

func (m *model) probe(e Probe) Probed {
	in := Probed{Node: e.Spec.ID, Process: e.Process}
	p := m.processes[in.Node]
	if in.Exiting = p == nil; in.Exiting {
		return in
	}
	quorum := m.layout.advance(in.Node, func(id string) bool { return m.runs(id) && m.processes[id].answer.Miss == nil })
	if in.Answer, in.Health = p.answer, p.health; !quorum {
		in.NotReady = "the cluster has no quorum"
	}
	in.Status.Layout = m.layout.report()
	return in
}
