package group

import (
	"github.com/wiber/wiber/member/internal/storage"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/store"
)

// The exported methods in this file that have no comment are documented in storage.Replica.
var _ storage.Replica = (*Replica)(nil)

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

func (g *Replica) Lost() uint64  { return g.lost.Load() }
func (g *Replica) Running() bool { return g.phase.Load() == phaseRunning }
func (g *Replica) Stopped() bool { return g.phase.Load() == phaseStopped }

func (g *Replica) Restore(from *store.State) error { return from.Restore(uint64(g.id), g.sm) }

func (g *Replica) Restored(conf *raftnode.ConfState, lost uint64) {
	g.setConfLocked(conf)
	g.lost.Store(lost)
}

func (g *Replica) Checkpoint(whole bool) (*store.GroupState, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if whole {
		g.sm.ForgetCheckpoints()
	}
	return g.checkpointLocked()
}

func (g *Replica) checkpointLocked() (*store.GroupState, error) {
	if g.stateless() || g.applied() == 0 {
		return nil, nil
	}
	conf, err := raftnode.EncodeConf(g.conf)
	if err != nil {
		return nil, err
	}
	return &store.GroupState{Group: uint64(g.id), ConfState: conf, State: g.sm.Checkpoint()}, nil
}

func (g *Replica) Seal(segment uint64, rows []topics.StreamRecord) []topics.StreamRecord {
	g.mu.Lock()
	sealed := g.broker.Seal(segment)
	g.mu.Unlock()
	return sealed.Records(rows)
}

func (g *Replica) Unload(segment uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.broker.Unload(segment)
}

func (g *Replica) Unindexed(first, last uint64) []topics.Located {
	g.mu.Lock()
	unindexed := g.broker.Unindexed(first, last)
	g.mu.Unlock()
	return unindexed()
}

func (g *Replica) FirstLive(s topics.Stream) uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broker.FirstLive(s)
}

func (g *Replica) FirstOffsets() (list []topics.StreamRecord, applied uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broker.FirstOffsets(), g.applied()
}

func (g *Replica) Removed() uint64 {
	if g.broker == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broker.Removed()
}

func (g *Replica) Snapshot(first, saved uint64) (s storage.Snapshot, err error) {
	unindexed := func() []topics.Located { return nil }
	g.mu.Lock()
	s.Applied, s.Term = g.applied(), g.state.Term
	if s.Conf, err = raftnode.EncodeConf(g.conf); err == nil && saved != s.Applied {
		s.Checkpoint, err = g.checkpointLocked()
	}
	if g.broker != nil {
		unindexed, s.Removed = g.broker.Unindexed(first, s.Applied), g.broker.Removed()
	}
	g.mu.Unlock()
	s.Unindexed = unindexed()
	return s, err
}

func (g *Replica) Stage(next func() (key, value []byte, err error)) (storage.State, error) {
	if g.broker != nil {
		return topics.StageBroker(next)
	}
	return g.catalogue.Successor(next, &g.mu)
}

func (g *Replica) Stop() {
	g.phase.Store(phaseStop)
	g.o.Wake()
}

func (g *Replica) Restart() {
	g.phase.Store(phaseRestart)
	g.o.Wake()
}

// rewrite holds the arguments of Rewrite.
type rewrite struct{ first, segment uint64 }

func (g *Replica) Rewrite(first, segment uint64) {
	g.rewrite.Store(&rewrite{first, segment})
	g.o.Wake()
}

func (g *Replica) ReleaseDedup() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.broker.ReleaseDedup()
}

// Install makes the new state visible, and notifies all watchers, because anything may have changed.
func (g *Replica) Install(state storage.State, conf *raftnode.ConfState) {
	g.mu.Lock()
	switch state := state.(type) {
	case *topics.StagedBroker:
		g.broker.Replace(state.Broker)
	case *topics.Catalogue:
		g.catalogue.Replace(state)
		g.o.CatalogueChangedLocked(g.catalogue)
	}
	g.setConfLocked(conf)
	g.lost.Store(0)
	last := g.sm.LastStamp().TS
	g.mu.Unlock()
	if g.id == raftnode.Catalogue {
		g.o.CatalogueReplaced()
	}
	for _, other := range g.set.replicas {
		if other == g || g.id == raftnode.Catalogue {
			other.notifyAll()
		}
	}
	g.announce(last)
}

// OnStopped must be called when the host has stopped the group.
func (g *Replica) OnStopped() {
	g.phase.Store(phaseStopped)
	g.o.WakeSettle()
}

// Switch carries out the requests of Replica.Stop, Replica.Restart and Replica.Rewrite. Only the
// raft loop may call it.
func (s *Set) Switch(host Host) error {
	for _, g := range s.replicas {
		if g.rewrite.Load() != nil {
			r := g.rewrite.Swap(nil)
			host.Rewrite(g.id, r.first, r.segment)
		}
		switch g.phase.Load() {
		case phaseStop:
			g.phase.Store(phaseStopping)
			host.Stop(g.id)
		case phaseRestart:
			if err := host.Restart(g.id); err != nil {
				return err
			}
			s.SetStatus(host.Status())
			g.phase.Store(phaseRunning)
		}
	}
	return nil
}

// notifyAll wakes the callers that were waiting for entries that are now applied, and notifies the
// watchers of all streams.
func (g *Replica) notifyAll() {
	g.mu.Lock()
	defer g.unlock()
	g.endWaitsLocked()
	for _, watches := range g.watches {
		for _, w := range watches {
			g.laterLocked(w.Call)
		}
	}
}
