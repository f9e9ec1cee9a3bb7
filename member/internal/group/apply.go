package group

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// Apply applies committed entries, and answers their requests if this node leads the group. Only one
// goroutine may call it. After an error the process must exit.
func (g *Replica) Apply(a raftnode.Apply) error {
	var all []topics.Outcome
	var own *topics.ChainReport
	g.mu.Lock()
	level := g.sm.Level()
	for _, entry := range a.Entries {
		outcomes, err := g.applyLocked(entry)
		if err != nil {
			g.mu.Unlock()
			return fmt.Errorf("%s: %w", g.id.Name(), err)
		}
		all = append(all, outcomes...)
		if r, ok := g.clockedLocked(g.o.ID); ok {
			own = &r
		}
	}
	if g.catalogue != nil {
		g.o.CatalogueChangedLocked(g.catalogue)
	}
	leading, last, conf := g.state.Role == raftnode.Leader, g.sm.LastStamp().TS, g.conf
	if now := g.sm.Level(); now > max(level, g.o.FoundingLevel) && g.id == raftnode.Catalogue && g.applied() > g.atStart {
		g.laterLocked(func() { g.o.Logger.Info("the feature level was raised", "featureLevel", now) })
	}
	if own != nil {
		g.judgeLocked()
	}
	g.unlock()

	if own != nil {
		g.report(conf, *own)
	}
	if g.id == raftnode.Catalogue {
		g.o.CatalogueApplied(all)
	}
	if leading {
		// g.leader may have held back requests until these entries were applied. Tell the raft loop to
		// check whether the group now has something to propose.
		g.dirty.Store(true)
		g.answer(&a, all)
	}
	g.mu.Lock()
	g.endWaitsLocked()
	g.notifyWatchersLocked(all)
	g.unlock()
	g.announce(last)
	return nil
}

// applyLocked applies an entry to the state machine, and records any configuration change.
func (g *Replica) applyLocked(entry raftnode.Entry) ([]topics.Outcome, error) {
	outcomes, err := g.sm.Apply(entry)
	if err != nil {
		return nil, err
	}
	if entry.Conf != nil {
		conf, err := raftnode.DecodeConf(entry.Conf)
		if err != nil {
			return nil, err
		}
		g.setConfLocked(conf)
	}
	if g.broker != nil && entry.Index <= g.atStart {
		g.replayed = g.broker.Stored()
	}
	return outcomes, nil
}

// answer sends the results of applied requests to the nodes that submitted them.
func (g *Replica) answer(a *raftnode.Apply, all []topics.Outcome) {
	bySession := make(map[topics.ForwardingSession][]topics.Result)
	for _, o := range all {
		bySession[o.Session] = append(bySession[o.Session], o.Result)
	}
	for _, session := range slices.SortedFunc(maps.Keys(bySession), compareSessions) {
		results := bySession[session]
		for i := range results {
			results[i].Synced, results[i].Replicas = a.Synced, a.Replicas
			if a.Replicas == 0 { // the entry was committed before this node became leader
				results[i].Synced, results[i].Replicas = g.syncedAt(results[i].Index)
			}
		}
		g.deliver(session, results)
	}
}

func compareSessions(a, b topics.ForwardingSession) int {
	return cmp.Or(cmp.Compare(a.RaftID, b.RaftID), cmp.Compare(a.Start, b.Start))
}

// CatalogueChanged tells a shard that the catalogue has applied entries, for which the shard's leader
// may be waiting. deleted lists the uids of the topics that they deleted.
func (g *Replica) CatalogueChanged(deleted []uint64) {
	g.mu.Lock()
	if g.state.Proposing {
		g.dirty.Store(true)
	}
	// notifyDeletedLocked scans all watches of the shard, which can be expensive, so call it
	// only if a topic was deleted.
	if len(deleted) > 0 {
		g.notifyDeletedLocked(deleted)
	}
	g.unlock()
}
