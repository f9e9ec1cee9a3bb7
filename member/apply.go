package member

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// Apply applies committed entries, and answers their requests if this node leads the group. After
// ENOSPC nothing was applied, and Apply must be called again later with the same entries. After any
// other error the process must exit.
func (e *Engine) Apply(a raftnode.Apply) error {
	if err := e.levels.allow(highestLevel(a.Entries)); err != nil {
		if errors.Is(err, syscall.ENOSPC) {
			e.keeper.RanOut(err)
		}
		return err
	}
	g := e.groups[a.Group]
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
		if r, ok := g.clockedLocked(e.id); ok {
			own = &r
		}
	}
	if g.id == raftnode.Catalogue {
		e.updateLayoutLocked()
	}
	leading, last, conf := g.state.Role == raftnode.Leader, g.sm.LastStamp().TS, g.conf
	if now := g.sm.Level(); now > max(level, e.member.Level) && g.id == raftnode.Catalogue && g.applied() > g.atStart {
		g.laterLocked(func() { e.c.Logger.Info("the feature level was raised", "featureLevel", now) })
	}
	if own != nil {
		e.judgeLocked(g)
	}
	g.unlock()

	if own != nil {
		e.report(g, conf, *own)
	}
	if g.id == raftnode.Catalogue {
		e.catalogueApplied(all)
	}
	if leading {
		// g.leader may have held back requests until these entries were applied. Tell the raft loop to
		// check whether the group now has something to propose.
		g.dirty.Store(true)
		e.answer(g, &a, all)
	}
	g.mu.Lock()
	g.endWaitsLocked()
	g.notifyWatchersLocked(all)
	g.unlock()
	g.announce(last)
	return nil
}

// applyLocked applies an entry to the state machine, and records any configuration change.
func (g *group) applyLocked(entry raftnode.Entry) ([]topics.Outcome, error) {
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
func (e *Engine) answer(g *group, a *raftnode.Apply, all []topics.Outcome) {
	bySession := make(map[topics.ForwardingSession][]topics.Result)
	for _, o := range all {
		bySession[o.Session] = append(bySession[o.Session], o.Result)
	}
	for _, session := range slices.SortedFunc(maps.Keys(bySession), compareSessions) {
		results := bySession[session]
		for i := range results {
			results[i].Synced, results[i].Replicas = a.Synced, a.Replicas
			if a.Replicas == 0 { // the entry was committed before this node became leader
				results[i].Synced, results[i].Replicas = e.syncedAt(g.id, results[i].Index)
			}
		}
		e.deliver(g, session, results)
	}
}
