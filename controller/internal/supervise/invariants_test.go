package supervise_test

import (
	"fmt"
	"strings"

	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// The checks read the world and the stores, never what Step believes.

type invariant string

const (
	oneProcess   invariant = "a folder never has two processes, and no process is forgotten"
	recordedOnly invariant = "only the recorded process gets a signal"
	keepsQuorum  invariant = "no unforced action costs the cluster its quorum"
	keepsVoters  invariant = "a node that still votes is not stopped for leaving"
	newestLayout invariant = "an older layout never replaces a newer one"
	oneCluster   invariant = "an added node forms no cluster"
	sameEnd      invariant = "every run ends in the state of the run without faults"
)

type violation struct {
	invariant invariant
	detail    string
}

func (w *world) violate(inv invariant, format string, args ...any) {
	if w.broken == nil {
		w.broken = &violation{inv, fmt.Sprintf(format, args...)}
	}
}

// checkProcesses is called after every effect.
func (w *world) checkProcesses() {
	for _, p := range w.processes {
		m := w.machineOf(p.node)
		switch first := w.processOf(p.node); {
		case first != p:
			w.violate(oneProcess, "%s runs beside %s", p, first)
		case m.disk.records[p.node].Starts < p.start:
			w.violate(oneProcess, "the start of %s is not stored", p)
		case m.disk.nodes[p.node].Status.PID == p.id.PID && !m.disk.nodes[p.node].Status.Elsewhere && !m.recorded(p):
			w.violate(oneProcess, "%s is in the status, but not in the record", p)
		}
	}
}

// checkNoProcess is called when the controller gives up the machine's nodes.
func (m *machine) checkNoProcess(occasion string) {
	for _, p := range m.w.processes {
		if m.w.machineOf(p.node) == m {
			m.w.violate(oneProcess, "%s has survived %s", p, occasion)
		}
	}
}

func (m *machine) checkSignal(e supervise.Signal) {
	if p := m.watched[e.Process]; p == nil || p.node != e.Node || !m.recorded(p) {
		m.w.violate(recordedOnly, "%s gets the signal %q, but the record of %s has %v", e.Process, e.Signal, e.Node, m.disk.records[e.Node].Process)
	}
}

// checkQuorumWithout is called when a process is asked to exit. A process whose last probe has
// failed seems to be no loss, and the controller cannot know better.
func (w *world) checkQuorumWithout(p *process) {
	if !w.forced && !p.missed && w.votes(p) && w.voters() == w.catalogue.quorum() {
		w.violate(keepsQuorum, "%s is stopped while too few other nodes work", p)
	}
}

// settled reports whether the processes are as the stores want them, and the statuses say so.
func (w *world) settled() bool {
	for _, m := range w.machines {
		first, cl := w.machines[0].disk.cluster, m.disk.cluster
		switch {
		case m.off, cl == nil && first == nil:
		case cl == nil || first == nil || cl.Generation != first.Generation || cl.DeletionTimestamp != nil:
			return false
		case m.cluster == nil || !m.settled():
			return false
		}
	}
	return true
}

func (m *machine) settled() bool {
	w, cl := m.w, m.disk.cluster
	for _, spec := range cl.Spec.Nodes {
		home, p, status := w.machineOf(spec.ID), w.processOf(spec.ID), m.disk.nodes[spec.ID].Status
		if spec.Stopped || home.disk.holds[spec.ID] != nil {
			if p != nil || status.PID != 0 {
				return false
			}
		} else if p == nil || !w.votes(p) || p.missed || !home.recorded(p) || p.config.revision != cl.revision || status.PID != p.id.PID {
			return false
		}
	}
	ready := w.voters()
	if c := v1alpha1.FindCondition(m.disk.status.Conditions, v1alpha1.ClusterScaling); c != nil || !w.catalogue.Settled() {
		return c != nil && c.Reason == v1alpha1.LayoutDiffers && w.catalogue.Settled()
	}
	if ready == len(cl.Spec.Nodes) && m.disk.status.Rollout.Phase != v1alpha1.RolloutComplete {
		return false
	}
	if ready < w.catalogue.quorum() {
		ready = 0
	}
	return m.disk.status.ObservedGeneration == cl.Generation && m.disk.status.ReadyNodes == ready
}

// outcome describes the state that runs are compared by: the reason of the Ready condition, the
// revision, and for each node its stored phase, hold, process and data. It leaves out pids, times and
// counters, which depend on what was interrupted.
func (w *world) outcome() string {
	parts := []string{"no cluster"}
	if m := w.machines[0]; m.off {
		parts[0] = "shut down"
	} else if c := v1alpha1.FindCondition(m.disk.status.Conditions, v1alpha1.ClusterReady); c != nil && m.disk.cluster != nil {
		parts[0] = c.Reason
	}
	for _, id := range allIDs {
		d := &w.machineOf(id).disk
		if w.catalogue.state(id) == "" && d.nodes[id].Name == "" {
			continue
		}
		words := []string{id}
		add := func(is bool, word string) {
			if is {
				words = append(words, word)
			}
		}
		add(d.nodes[id].Status.Phase != "", string(d.nodes[id].Status.Phase))
		if m := d.nodes[id].Status.Membership; m != nil {
			add(true, m.State)
		}
		add(d.holds[id] != nil, "held")
		add((w.processOf(id) != nil) != (d.nodes[id].Status.PID != 0), "misreported")
		add(!w.data[id], "without data")
		parts = append(parts, strings.Join(words, " "))
	}
	if d := &w.machines[0].disk; d.cluster != nil && d.status.Rollout.Revision > 1 {
		parts = append(parts, fmt.Sprintf("revision %d", d.status.Rollout.Revision))
	}
	return strings.Join(parts, ", ")
}
