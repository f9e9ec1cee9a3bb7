package controller

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

// exitTimeout is how long to wait for the exit of a process after it has closed its connections.
const exitTimeout = 50 * time.Millisecond

// prober carries out the tasks that send requests to the nodes of one cluster. It has no state.
type prober struct {
	cluster    string
	nodes      nodeapi.Client
	procs      proc.Processes
	key        *clusterkey.Key
	clock      timesvc.Clock
	throughput *recorder.Throughput
}

func (c *Controller) prober(cluster string) prober {
	return prober{cluster, c.o.nodes, c.procs, c.o.key, c.clock, c.throughput}
}

func httpAddress(spec v1alpha1.NodeSpec) string { return nodeapi.Address(spec, spec.HTTPPort) }

// ask returns the status of a node, and the result of its readiness probe.
func (p prober) ask(ctx context.Context, spec v1alpha1.NodeSpec) (st nodestatus.Status, ready, err error) {
	ready = p.nodes.Ready(ctx, httpAddress(spec))
	if nodeapi.TimedOut(ready) || errors.As(ready, new(*nodeapi.HungError)) {
		return st, nil, ready
	}
	st, err = p.nodes.Status(ctx, httpAddress(spec))
	if err == nil && (st.Node != spec.ID || st.Cluster != p.cluster) {
		err = fmt.Errorf("node %s of cluster %s responds on its port %d", st.Node, st.Cluster, spec.HTTPPort)
	}
	return st, ready, err
}

// answer converts the results of ask, and counts the node's messages.
func (p prober) answer(st nodestatus.Status, ready, err error) supervise.Answer {
	if err != nil {
		miss := &supervise.Miss{Text: nodeapi.Briefly(err), Refused: errors.Is(err, syscall.ECONNREFUSED)}
		if dns, ok := errors.AsType[*net.DNSError](err); ok {
			miss.Lookup = dns.Err
		}
		return supervise.Answer{Miss: miss}
	}
	p.throughput.Take(p.cluster, st.Node, &st, p.clock.Now())
	a := supervise.Answer{Status: st}
	if ready != nil {
		a.NotReady = nodeapi.Briefly(ready)
	}
	return a
}

// probe asks a process on this machine how it is.
func (p prober) probe(ctx context.Context, e supervise.Probe, process proc.Process) supervise.Probed {
	in := supervise.Probed{Node: e.Spec.ID, Process: e.Process}
	var st nodestatus.Status
	var ready, err error
	if e.Missed {
		err = p.nodes.Alive(ctx, httpAddress(e.Spec))
		in.Health.Silent = err != nil
	}
	if err == nil {
		st, ready, err = p.ask(ctx, e.Spec)
	}
	if hung, ok := errors.AsType[*nodeapi.HungError](err); ok {
		in.Health = supervise.Health{Hang: hung.Why}
	}
	in.Health.Traced = in.Health != (supervise.Health{}) && e.Process.Traced()
	if err == nil && len(st.Groups) > 0 {
		if !e.Confirmed || e.Incarnation != st.Incarnation {
			err = p.confirm(ctx, e, &in)
		}
		if e.Starting && errors.As(ready, new(*nodeapi.NotReadyError)) {
			ready = p.nodes.Ready(ctx, httpAddress(e.Spec)) // the first answer may be from before the node had started
		}
	}
	in.Exiting = err != nil && e.WasReady && p.exits(ctx, process)
	in.Answer = p.answer(st, ready, err)
	return in
}

// confirm checks that the recorded process is the one that answers on the node's port.
func (p prober) confirm(ctx context.Context, e supervise.Probe, in *supervise.Probed) error {
	answer, err := p.nodes.Identity(ctx, httpAddress(e.Spec))
	if err != nil {
		return err
	}
	if answer.PID != e.Process.PID || answer.BootID != "" && answer.BootID != e.Process.BootID || !datadir.SameFolder(answer.DataDir, e.DataDir) {
		in.Impostor = true
		return fmt.Errorf("port %d is in use by pid %d with the folder %s, instead of pid %d with %s", e.Spec.HTTPPort, answer.PID, answer.DataDir, e.Process.PID, e.DataDir)
	}
	in.Identity = &answer
	return nil
}

// exits reports whether a process that has stopped responding exits within exitTimeout. Its
// connections close shortly before its exit is visible.
func (p prober) exits(ctx context.Context, process proc.Process) bool {
	timer := p.clock.NewTimer(exitTimeout)
	defer timer.Stop()
	select {
	case <-process.Done():
		return true
	case <-timer.C():
	case <-ctx.Done():
	}
	return false
}

// observe asks a node on another machine how it is.
func (p prober) observe(ctx context.Context, e supervise.Observe) supervise.Observed {
	st, ready, err := p.ask(ctx, e.Spec)
	switch {
	case err != nil:
	case st.Process.Start == "":
		err = fmt.Errorf("its version %s is too old to be observed", st.Version)
	case ready == nil && len(st.Groups) == 0:
		// The node has restarted between the two requests, and its old process said that it was ready.
		ready = &nodeapi.NotReadyError{Why: "starting"}
	}
	left := (err != nil || st.Process.Start != e.Start) && p.hasLeft(ctx, e)
	return supervise.Observed{Node: e.Spec.ID, Answer: p.answer(st, ready, err), Left: left}
}

// hasLeft asks the witnesses whether the node's known process has told them that it is shutting down.
func (p prober) hasLeft(ctx context.Context, e supervise.Observe) bool {
	isFarewell := func(g nodestatus.Gossip) bool { return g.Node == e.Spec.ID && g.LeftStartNumber == e.StartNumber }
	var left atomic.Bool
	var wg sync.WaitGroup
	for _, spec := range e.Witnesses {
		wg.Go(func() {
			if st, err := p.nodes.Status(ctx, httpAddress(spec)); err == nil && slices.ContainsFunc(st.Gossip, isFarewell) {
				left.Store(true)
			}
		})
	}
	wg.Wait()
	return left.Load()
}

func (p prober) drain(ctx context.Context, e supervise.Drain) supervise.Drained {
	return supervise.Drained{Node: e.Spec.ID, Process: e.Process, Err: p.nodes.Drain(ctx, httpAddress(e.Spec), e.Reason, e.Force)}
}

func (p prober) askToExit(ctx context.Context, e supervise.AskToExit) supervise.AskedToExit {
	return supervise.AskedToExit{Node: e.Spec.ID, Err: p.nodes.Restart(ctx, httpAddress(e.Spec), e.Start, e.Reason, e.Force)}
}
