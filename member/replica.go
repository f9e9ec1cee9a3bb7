package member

import (
	"github.com/wiber/wiber/member/internal/storage"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/store"
)

// replica implements storage.Replica.
type replica struct {
	*group
	e *Engine
}

// To install a snapshot, a group is stopped and restarted. These are the phases that it passes
// through. The settle loop requests the stop by setting phaseStop, and the restart by setting
// phaseRestart. The raft loop carries out these requests, and sets the other phases.
const (
	phaseRunning = iota
	phaseStop
	phaseStopping
	phaseStopped
	phaseRestart
)

func (r replica) ID() raftnode.GroupID         { return r.id }
func (r replica) Status() raftnode.GroupStatus { return r.e.Status()[r.id] }
func (r replica) AppliedIndex() uint64         { return r.appliedIndex() }
func (r replica) Lost() uint64                 { return r.lost.Load() }
func (r replica) Reader() *topics.Reader       { return r.reader }
func (r replica) RetryExpiry(s topics.Stream)  { r.expiry.Changed(s) }
func (r replica) Replayed() bool               { return r.e.replayed(r.group) }
func (r replica) SentPoint() topics.Point      { return r.e.sentPoint(r.group) }
func (r replica) Running() bool                { return r.phase.Load() == phaseRunning }
func (r replica) Stopped() bool                { return r.phase.Load() == phaseStopped }

func (r replica) PointAt(index uint64) topics.Point     { return r.pointAt(index) }
func (r replica) Descent(p topics.Point) topics.Descent { return r.descent(p) }

func (r replica) CheckBatches(from uint64, batches []topics.StreamRecord) error {
	return r.e.checkBatches(r.group, from, batches)
}

func (r replica) CheckSnapshot(from uint64, state storage.State) error {
	return r.e.checkSnapshot(r.group, from, state)
}

func (r replica) Restore(from *store.State) error { return from.Restore(uint64(r.id), r.sm) }

func (r replica) Restored(conf *raftnode.ConfState, lost uint64) {
	r.setConfLocked(conf)
	r.lost.Store(lost)
}

func (r replica) Checkpoint(whole bool) (*store.GroupState, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if whole {
		r.sm.ForgetCheckpoints()
	}
	return r.checkpointLocked()
}

func (r replica) checkpointLocked() (*store.GroupState, error) {
	if r.stateless() || r.applied() == 0 {
		return nil, nil
	}
	conf, err := raftnode.EncodeConf(r.conf)
	if err != nil {
		return nil, err
	}
	return &store.GroupState{Group: uint64(r.id), ConfState: conf, State: r.sm.Checkpoint()}, nil
}

func (r replica) Seal(segment uint64, rows []topics.StreamRecord) []topics.StreamRecord {
	r.mu.Lock()
	sealed := r.broker.Seal(segment)
	r.mu.Unlock()
	return sealed.Records(rows)
}

func (r replica) Unload(segment uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.broker.Unload(segment)
}

func (r replica) Unindexed(first, last uint64) []topics.Located {
	r.mu.Lock()
	unindexed := r.broker.Unindexed(first, last)
	r.mu.Unlock()
	return unindexed()
}

func (r replica) FirstLive(s topics.Stream) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.broker.FirstLive(s)
}

func (r replica) FirstOffsets() (list []topics.StreamRecord, applied uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.broker.FirstOffsets(), r.applied()
}

func (r replica) Removed() uint64 {
	if r.broker == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.broker.Removed()
}

func (r replica) Snapshot(first, saved uint64) (s storage.Snapshot, err error) {
	unindexed := func() []topics.Located { return nil }
	r.mu.Lock()
	s.Applied, s.Term = r.applied(), r.state.Term
	if s.Conf, err = raftnode.EncodeConf(r.conf); err == nil && saved != s.Applied {
		s.Checkpoint, err = r.checkpointLocked()
	}
	if r.broker != nil {
		unindexed, s.Removed = r.broker.Unindexed(first, s.Applied), r.broker.Removed()
	}
	r.mu.Unlock()
	s.Unindexed = unindexed()
	return s, err
}

func (r replica) Stage(next func() (key, value []byte, err error)) (storage.State, error) {
	if r.broker != nil {
		return topics.StageBroker(next)
	}
	return r.e.cat.cat.Successor(next, &r.mu)
}

func (r replica) Stop() {
	r.phase.Store(phaseStop)
	r.e.c.Wake()
}

func (r replica) Restart() {
	r.phase.Store(phaseRestart)
	r.e.c.Wake()
}

func (r replica) ReleaseDedup() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.broker.ReleaseDedup()
}

// Install makes the new state visible, and notifies all watchers, because anything may have changed.
func (r replica) Install(state storage.State, conf *raftnode.ConfState) {
	e, g := r.e, r.group
	g.mu.Lock()
	switch state := state.(type) {
	case *topics.StagedBroker:
		g.broker.Replace(state.Broker)
	case *topics.Catalogue:
		e.cat.cat.Replace(state)
		e.updateLayoutLocked()
	}
	g.setConfLocked(conf)
	g.lost.Store(0)
	last := g.sm.LastStamp().TS
	g.mu.Unlock()
	if g.id == raftnode.Catalogue {
		e.cat.forgetChanges()
		e.catalogueApplied(nil)
	}
	for _, other := range e.groups {
		if other == g || g.id == raftnode.Catalogue {
			other.notifyAll()
		}
	}
	g.announce(last)
}

// switchGroups runs in the raft loop. It stops and restarts the groups for which the settle loop
// has requested this.
func (e *Engine) switchGroups() error {
	for _, g := range e.groups {
		switch g.phase.Load() {
		case phaseStop:
			g.phase.Store(phaseStopping)
			e.host.Stop(g.id)
		case phaseRestart:
			if err := e.host.Restart(g.id); err != nil {
				return err
			}
			e.publishStatus()
			g.phase.Store(phaseRunning)
		}
	}
	return nil
}

// notifyAll wakes the callers that were waiting for entries that are now applied, and notifies the
// watchers of all streams.
func (g *group) notifyAll() {
	g.mu.Lock()
	defer g.unlock()
	g.endWaitsLocked()
	for _, watches := range g.watches {
		for _, w := range watches {
			g.laterLocked(w.call)
		}
	}
}
