package controller

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

// After a failure of the store, the owner waits before it reads its state again. The delay doubles
// from errorMin to errorMax, and begins again after errorMax without a failure.
const (
	errorMin = 5 * time.Millisecond
	errorMax = 30 * time.Second
)

// reloadEvery is how often the owner reads the cluster without having been told of a change. So a
// lost notification costs only time.
const reloadEvery = 10 * time.Second

// owner is the goroutine that owns a cluster. It feeds inputs to a supervise.Cluster and carries out
// the effects. Other goroutines send it functions to run; a sender waits while the owner is busy.
// The owner never waits for Controller.applyMu or for a node.
type owner struct {
	c    *Controller
	name string

	callc    chan func()
	changedc chan struct{} // has a value if the cluster or its notes may have changed
	donec    chan struct{} // closed when the goroutine ends
	view     atomic.Pointer[map[string]nodeView]
	// kept lists what a purge did not remove. It may be read after donec is closed.
	kept []string

	// Only the goroutine uses the remaining fields.

	// cluster is nil at first and after a failure, until it is read from the store.
	cluster  *supervise.Cluster
	loadedAt time.Duration
	failure  failure
	// deleting is set when the store may no longer have the cluster.
	deleting  bool
	processes map[proc.Identity]proc.Process
	tasks     int // in progress
	lastID    uint64
	waiting   map[uint64]chan<- error // requests by id
	timer     timesvc.Timer
}

// failure is the last error that made the owner drop its state.
type failure struct {
	err       error
	at, delay time.Duration
}

func newOwner(c *Controller, name string) *owner {
	return &owner{c: c, name: name, callc: make(chan func()), changedc: make(chan struct{}, 1), donec: make(chan struct{}),
		processes: map[proc.Identity]proc.Process{}, waiting: map[uint64]chan<- error{}, timer: c.clock.NewTimer(0)}
}

// run returns when the cluster is deleted or shut down, or when the controller exits.
func (o *owner) run() {
	defer close(o.donec)
	defer o.timer.Stop()
	defer o.c.board.Publish(o.name, nil)
	beginc := o.c.beginc
	for o.cluster == nil || !o.cluster.Ended() {
		select {
		case f := <-o.callc:
			f()
		case <-o.changedc:
			o.load()
		case <-o.timer.C():
			if o.cluster == nil || o.c.clock.Mono()-o.loadedAt >= reloadEvery {
				o.load()
			}
			o.step(supervise.Tick{})
		case <-beginc:
			beginc = nil
			o.step(supervise.Begin{})
		case <-o.c.ctx.Done():
			for o.tasks > 0 {
				(<-o.callc)()
			}
			return
		}
	}
}

// load passes the stored cluster to Step. If the owner has no state, it first restores that, but not
// while tasks of the previous state are in progress or during the delay after a failure.
func (o *owner) load() {
	if o.deleting || o.c.ctx.Err() != nil || o.cluster == nil && o.tasks > 0 {
		return
	}
	if wait := o.failure.at + o.failure.delay - o.c.clock.Mono(); o.cluster == nil && wait > 0 {
		o.timer.Reset(wait)
		return
	}
	o.loadedAt = o.c.clock.Mono()
	o.c.refreshAccess()
	restore := o.cluster == nil
	if restore {
		o.cluster = supervise.New(supervise.Options{
			Executable: o.c.programs.Own, Earlier: o.c.programs.Others, Build: nodestatus.BuildOf(o.c.programs.Own),
			Key: datadir.KeyFile{Key: o.c.o.key, Path: o.c.o.KeyFile}, Seed: rand.Uint64(),
		})
	}
	in, err := o.read()
	if err != nil {
		o.fail(err)
		return
	}
	o.advance(in)
	if restore && isClosed(o.c.beginc) {
		o.advance(supervise.Begin{})
	}
}

// step passes an input to Step, after any change of the cluster that came before it.
func (o *owner) step(in supervise.Input) {
	select {
	case <-o.changedc:
		o.load()
	default:
	}
	o.advance(in)
}

// advance runs one Step and carries out its effects. When the controller exits, it only saves
// records, such as that of a process that has just been started.
func (o *owner) advance(in supervise.Input) {
	exiting := o.c.ctx.Err() != nil
	switch in.(type) {
	case supervise.Applied, supervise.Started:
	default:
		if exiting {
			return // the result of a canceled task says nothing about its node
		}
	}
	if o.cluster == nil {
		return
	}
	clock := o.c.clock
	now := supervise.Time{Wall: clock.Now(), Mono: clock.Mono()}
	effects := o.cluster.Step(now, in)
	o.publishView()
	o.c.board.Publish(o.name, o.cluster.Faults())
	var err error
	for _, e := range effects {
		if _, isSave := e.(supervise.SaveRecord); exiting && !isSave {
			continue
		}
		if err = o.carryOut(e); err != nil {
			o.fail(err)
			break
		}
	}
	o.c.passes.count(in, clock.Mono()-now.Mono, err)
}

// fail drops the owner's state and its requests. It continues later as the next controller would.
func (o *owner) fail(err error) {
	now, delay := o.c.clock.Mono(), o.failure.delay
	if now > o.failure.at+delay+errorMax {
		delay = 0
	}
	o.cluster, o.failure = nil, failure{err, now, min(cmp.Or(2*delay, errorMin), errorMax)}
	o.c.board.Publish(o.name, nil) // their leases expire
	o.timer.Reset(o.failure.delay)
	o.c.log.Error("reconcile", "key", "cluster/"+o.name, "err", err)
	for id := range o.waiting {
		o.reply(id, err)
	}
}

func (o *owner) reply(id uint64, err error) {
	if replyc, ok := o.waiting[id]; ok {
		delete(o.waiting, id)
		replyc <- err
	}
}

// goTask runs a slow effect in the background, and passes its result to Step.
func (o *owner) goTask(task func(context.Context) supervise.Input) {
	o.tasks++
	o.c.wg.Go(func() {
		in := task(o.c.ctx)
		o.post(func() {
			if p, ok := in.(withProcess); ok {
				o.watch(p.node, p.process, p.dir, p.logFile)
				in = p.Input
			}
			o.step(in)
			if o.tasks--; o.cluster == nil {
				o.load()
			}
		})
	})
}

// post makes the owner's goroutine run f. It returns false if that has ended.
func (o *owner) post(f func()) bool {
	select {
	case o.callc <- f:
		return true
	case <-o.donec:
		return false
	}
}

// changed tells the owner that the cluster or its notes may have changed. It does not block.
func (o *owner) changed() {
	select {
	case o.changedc <- struct{}{}:
	default:
	}
}

// sync returns when the owner has seen the stored cluster and updated the Node objects.
func (o *owner) sync() error { return o.inspect(func(*supervise.Cluster) {}) }

// inspect calls f in the owner's goroutine, with the state that has seen the stored cluster. f must
// not block or change the state, and may keep only a clone.
func (o *owner) inspect(f func(*supervise.Cluster)) error {
	errc := make(chan error, 1)
	posted := o.post(func() {
		if o.load(); o.cluster == nil {
			errc <- cmp.Or(o.failure.err, errExiting())
			return
		}
		f(o.cluster)
		errc <- nil
	})
	if !posted {
		return o.endError()
	}
	return <-errc
}

// submit passes a request to Step, and returns the function that waits for its outcome.
func (o *owner) submit(r supervise.Request) (wait func(context.Context) error) {
	var id uint64 // used only in the owner's goroutine
	replyc := make(chan error, 1)
	o.post(func() {
		o.lastID++
		id, o.waiting[o.lastID] = o.lastID, replyc
		if o.step(supervise.Requested{ID: id, Request: r}); o.cluster == nil {
			o.reply(id, cmp.Or(o.failure.err, errExiting()))
		}
	})
	return func(ctx context.Context) error {
		select {
		case err := <-replyc:
			return err
		case <-ctx.Done():
			o.post(func() { o.cancel(id, ctx.Err()) })
			return ctx.Err()
		case <-o.donec:
		}
		select {
		case err := <-replyc:
			return err
		default:
			return o.endError()
		}
	}
}

// cancel ends a request with err.
func (o *owner) cancel(id uint64, err error) {
	o.reply(id, err)
	o.step(supervise.Canceled{ID: id})
}

// endError returns the error for a request that comes after the owner has ended.
func (o *owner) endError() error {
	if o.deleting && o.c.ctx.Err() == nil {
		return v1alpha1.NotFound(v1alpha1.KindCluster, o.name)
	}
	return errExiting()
}

func errExiting() error {
	return v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "the controller is shutting down")
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
