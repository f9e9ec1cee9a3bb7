package controller

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// carryOut carries out an effect, or begins it if it is a task. Only a write to the store can fail.
func (o *owner) carryOut(e supervise.Effect) error {
	c := o.c
	switch e := e.(type) {
	case supervise.SaveRecord:
		return c.store.PutRun(e.Record)
	case supervise.SaveHold:
		if e.Hold == nil {
			return c.store.DeleteHold(o.name, e.Node)
		}
		return c.store.PutHold(*e.Hold)
	case supervise.SaveRevisions:
		return c.store.PutRevisions(o.name, e.Revisions)
	case supervise.SaveNode:
		_, err := c.store.Put(e.Object.Clone(), false)
		return err
	case supervise.SaveNodeStatus:
		return saveStatus(c.store, e.Object.Clone())
	case supervise.SaveStatus:
		return saveStatus(c.store, e.Object.Clone())
	case supervise.Forget:
		return forgetNode(c.store, o.name, e.Node)
	case supervise.Signal:
		o.signal(e)
	case supervise.AppendLog:
		// A log that was deleted, or that another process has opened, is left alone.
		if err := proc.AppendLog(e.File, e.Line); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, proc.ErrLogInUse) {
			c.log.Warn("cannot append to the log of a node", "cluster", o.name, "node", e.Node, "err", err)
		}
	case supervise.Record:
		c.events.Record(e.Event)
	case supervise.Log:
		c.log.Log(c.ctx, e.Level, e.Message, e.Attrs...)
	case supervise.Reply:
		o.reply(e.ID, e.Err)
	case supervise.WakeAt:
		o.timer.Reset(e.At - c.clock.Mono())
	default:
		o.begin(e)
	}
	return nil
}

// begin starts the task of an effect.
func (o *owner) begin(e supervise.Effect) {
	c, ask := o.c, o.c.prober(o.name)
	switch e := e.(type) {
	case supervise.Locate:
		o.goTask(func(ctx context.Context) supervise.Input { return locate(ctx, c.o.ownAddress, e) })
	case supervise.Search:
		o.goTask(func(ctx context.Context) supervise.Input {
			in, p := ask.search(ctx, e)
			if root := e.Cluster.Spec.DataRoot; p != nil {
				return withProcess{in, e.Spec.ID, p, filepath.Join(root, e.Spec.ID), datadir.LogFile(root, e.Spec.ID)}
			}
			return in
		})
	case supervise.Probe:
		p := o.processes[e.Process]
		o.goTask(func(ctx context.Context) supervise.Input { return ask.probe(ctx, e, p) })
	case supervise.Observe:
		o.goTask(func(ctx context.Context) supervise.Input { return ask.observe(ctx, e) })
	case supervise.Drain:
		o.goTask(func(ctx context.Context) supervise.Input { return ask.drain(ctx, e) })
	case supervise.AskToExit:
		o.goTask(func(ctx context.Context) supervise.Input { return ask.askToExit(ctx, e) })
	case supervise.PutLayout:
		o.goTask(func(ctx context.Context) supervise.Input { return ask.putLayout(ctx, e) })
	case supervise.SendFault:
		o.goTask(func(ctx context.Context) supervise.Input { return sendFault(ctx, c.o.nodes, e) })
	case supervise.Prepare:
		o.goTask(func(ctx context.Context) supervise.Input { return c.prepare(ctx, e) })
	case supervise.Start:
		o.goTask(func(context.Context) supervise.Input {
			run := e.Record
			p, err := c.start(e)
			if err != nil {
				return supervise.Started{Node: run.Node, Err: err}
			}
			return withProcess{supervise.Started{Node: run.Node, Process: p.Identity()}, run.Node, p, run.DataDir, run.LogFile}
		})
	case supervise.SetStopped:
		o.goTask(func(context.Context) supervise.Input { return c.setStopped(o.name, e) })
	case supervise.Delete:
		o.deleting = true
		o.goTask(func(context.Context) supervise.Input {
			kept, err := c.completeDeletion(e)
			o.kept = kept
			return supervise.Deleted{Err: err}
		})
	default:
		panic(fmt.Sprintf("controller: unknown effect %T", e))
	}
}

// withProcess is the result of a task that has found or started a process.
type withProcess struct {
	supervise.Input
	node         string
	process      proc.Process
	dir, logFile string
}

// watch keeps a process for signals, and reports its exit.
func (o *owner) watch(node string, p proc.Process, dir, logFile string) {
	id := p.Identity()
	if o.processes[id] != nil {
		return
	}
	o.processes[id] = p
	o.c.wg.Go(func() {
		select {
		case <-p.Done():
		case <-o.donec:
			return
		}
		in := supervise.Exited{Node: node, Process: id, Exit: p.Exit(), LastError: proc.LastError(logFile), FolderGone: !datadir.Exists(dir)}
		if in.Exit.Signal == "" {
			if err := datadir.DiskError(dir); err != nil {
				in.DiskError = err.Error()
			}
		}
		o.post(func() {
			o.step(in)
			delete(o.processes, id)
		})
	})
}

// signal sends a signal. If the process has exited, Exited follows.
func (o *owner) signal(e supervise.Signal) {
	err := o.processes[e.Process].Signal(e.Signal)
	if err == nil || errors.Is(err, proc.ErrGone) {
		return
	}
	o.c.log.Error("cannot send a signal to a node", "cluster", o.name, "node", e.Node, "pid", e.Process.PID, "err", err)
	o.reply(e.Request, fmt.Errorf("signal node %s: %w", e.Node, err)) // Step ends the request when its time is up
}

// saveStatus stores the status of an object, unless the object has been deleted or replaced.
func saveStatus(st *store.Store, obj v1alpha1.Object) error {
	if err := st.UpdateStatus(obj); !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrConflict) {
		return err
	}
	return nil
}

// forgetNode removes a node from the store.
func forgetNode(st *store.Store, cluster, id string) error {
	if err := st.DeleteRun(cluster, id); err != nil {
		return err
	}
	if err := st.Delete(store.Key{Kind: v1alpha1.KindNode, Namespace: cluster, Name: id}, ""); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	return nil
}
