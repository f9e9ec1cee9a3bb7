package supervise_test

import (
	"errors"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// taskResult is the outcome of a task. The task acts at once, and the result arrives later, so it
// may be outdated by then.
type taskResult struct {
	in supervise.Input
	// asked is the node to which the task has sent a request, if any.
	asked string
	// found is the process that the task has started or found, if any.
	found *process
}

func (m *machine) beginTask(e supervise.Effect, fails bool) {
	r := m.runTask(e, fails)
	if r.in == nil {
		return // not a task
	}
	delay := m.w.moment(8 * time.Millisecond)
	if p := m.w.processOf(r.asked); p != nil && p.hung {
		delay += requestTimeout
	}
	m.tasks++
	m.later(delay, func() {
		if r.found != nil {
			m.watch(r.found)
		}
		m.tasks--
		m.step(r.in)
		if m.up && m.cluster == nil {
			m.load()
		}
	})
}

func (m *machine) runTask(e supervise.Effect, fails bool) taskResult {
	w := m.w
	var err error
	if fails {
		err = errInjected
	}
	switch e := e.(type) {
	case supervise.Locate:
		in := supervise.Located{Node: e.Node, Host: e.Host, Unresolved: fails}
		if e.Host == m.host && !fails {
			in.Address = m.host
		}
		return taskResult{in: in}
	case supervise.Search:
		return m.search(e, fails)
	case supervise.Probe:
		return taskResult{in: m.probe(e, fails), asked: e.Spec.ID}
	case supervise.Observe:
		in := supervise.Observed{Node: e.Spec.ID, Answer: w.ask(e.Spec.ID)}
		if fails {
			in.Answer = timedOut()
		}
		return taskResult{in: in, asked: e.Spec.ID}
	case supervise.Prepare:
		return taskResult{in: m.prepare(e, err)}
	case supervise.Start:
		return m.start(e, err)
	case supervise.Drain:
		return taskResult{in: supervise.Drained{Node: e.Spec.ID, Process: e.Process, Err: w.askToDrain(e.Spec.ID, 0, err)}, asked: e.Spec.ID}
	case supervise.AskToExit:
		return taskResult{in: supervise.AskedToExit{Node: e.Spec.ID, Err: w.askToDrain(e.Spec.ID, v1alpha1.ExitRestart, err)}, asked: e.Spec.ID}
	case supervise.PutLayout:
		return taskResult{in: m.putLayout(e, fails), asked: e.Spec.ID}
	case supervise.SetStopped:
		return taskResult{in: m.setStopped(e, err)}
	case supervise.Delete:
		return taskResult{in: m.delete(e, err)}
	}
	return taskResult{}
}

func (m *machine) search(e supervise.Search, fails bool) taskResult {
	in, p := supervise.Searched{Node: e.Spec.ID}, m.w.processOf(e.Spec.ID)
	in.LogInUse = p != nil && p.start > 0
	if fails || !m.w.responds(p) {
		return taskResult{in: in, asked: e.Spec.ID}
	}
	in.Answer, in.Process = p.identity(), &p.id
	return taskResult{in: in, found: p}
}

func (m *machine) probe(e supervise.Probe, fails bool) supervise.Probed {
	in := supervise.Probed{Node: e.Spec.ID, Process: e.Process, Answer: m.w.ask(e.Spec.ID)}
	p := m.w.processOf(e.Spec.ID)
	if p != nil {
		p.missed = fails
	}
	switch {
	case fails, m.w.listens(p) && p.hung:
		in.Answer, in.Health.Silent = timedOut(), e.Missed
	case !m.w.listens(p):
		in.Health.Silent = e.Missed
		in.Exiting = e.WasReady
	case len(in.Status.Groups) > 0 && !e.Confirmed:
		id := p.identity()
		in.Identity = &id
	}
	return in
}

func (m *machine) prepare(e supervise.Prepare, err error) supervise.Prepared {
	p := m.w.processOf(e.Spec.ID)
	if err == nil && m.w.listens(p) && p.hung {
		err = errors.New("its port is in use")
	}
	return supervise.Prepared{Node: e.Spec.ID, Err: err, Running: err == nil && m.w.responds(p), Settings: m.disk.cluster.settings}
}

func (m *machine) start(e supervise.Start, err error) taskResult {
	node := e.Record.Node
	if p := m.w.processOf(node); err == nil && p != nil && p.start > 0 {
		err = proc.ErrLogInUse
	}
	if err != nil {
		return taskResult{in: supervise.Started{Node: node, Err: err}}
	}
	if !m.w.data[node] && !slices.Contains(nodeIDs, node) && len(e.Join) == 0 {
		m.w.violate(oneCluster, "%s is started without --join", node)
	}
	p := m.w.spawn(node, m.disk.cluster, e.Record.Starts)
	return taskResult{in: supervise.Started{Node: node, Process: p.id}, found: p}
}

func (w *world) askToDrain(node string, code int, err error) error {
	p := w.processOf(node)
	if err == nil && !w.responds(p) {
		err = errors.New("it is not responding")
	}
	if err == nil {
		w.drain(p, code)
	}
	return err
}

func (m *machine) setStopped(e supervise.SetStopped, err error) supervise.StoppedSet {
	switch {
	case err != nil:
		return supervise.StoppedSet{Err: err}
	case m.disk.wanted() == nil:
		return supervise.StoppedSet{Err: errors.New("it is being deleted")}
	case e.Generation != 0 && e.Generation != m.disk.cluster.Generation:
		return supervise.StoppedSet{Outdated: true}
	}
	m.update(func(cl *v1alpha1.Cluster) {
		for i, n := range cl.Spec.Nodes {
			if slices.Contains(e.Nodes, n.ID) {
				cl.Spec.Nodes[i].Stopped = e.Stopped
			}
		}
	})
	return supervise.StoppedSet{}
}

// delete completes a deletion. One that fails has done all but its last write.
func (m *machine) delete(e supervise.Delete, err error) supervise.Deleted {
	m.deleting = true
	m.checkNoProcess("the deletion")
	for _, id := range allIDs {
		if m.w.machineOf(id) == m && e.Cluster.Annotations[datadir.PurgeAnnotation] != "" {
			delete(m.w.data, id)
		}
	}
	m.disk.forgetNodes()
	if err == nil {
		m.disk.cluster = nil
	}
	return supervise.Deleted{Err: err}
}
