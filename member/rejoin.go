package member

import (
	"context"
	"fmt"
	"strings"
	"syscall"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
)

// replacement returns the progress of this node's replacement by a new replica, or nil if the node
// is not being replaced.
func (n *node) replacement() *nodestatus.Replacement {
	id := n.identity()
	if id.Replacement == nil || n.joining() != nil {
		return nil
	}
	r := &nodestatus.Replacement{Reason: id.Replacement.Reason, Since: id.Replacement.Since, OldData: n.folder.oldData()}
	if e := n.engine.Load(); e != nil {
		r.Percent = e.copied()
		if missing := e.unconfirmed(); len(missing) > 0 && e.hasReplaced(e.id) && e.layout().Origin().Revision == 0 {
			r.Waiting = "waiting for confirmation from " + strings.Join(missing.Names(), ", ")
		}
		return r
	}
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	r.Waiting = n.boot.wait
	return r
}

// copied returns the percentage of the cluster's log that this node has applied or fetched. It is
// at most 99, because the replacement is complete only when the peers have confirmed it.
func (e *Engine) copied() int {
	var applied, committed uint64
	for _, s := range e.Status() {
		has := max(s.Applied, e.log.Group(uint64(s.Group)).Stored().Through)
		applied += has
		committed += max(has, s.Commit, s.NeedsSnapshot, e.groups.Get(s.Group).Committed())
	}
	return int(min(applied*100/max(committed, 1), 99))
}

// Reply answers the query q from a node whose folder is empty or retired (see Identity.Retired).
// The caller passes a partly filled response in a; Reply completes and returns it. connected says
// whether a process of the asking node already has a raft link to this node. In two cases, Reply
// also submits a command that writes the asking node's uid into the catalogue. The first is that
// the asking node was added, or was not running when the cluster was formed. The second is that it
// asks to be replaced, and mayReplace allows that.
func (e *Engine) Reply(a, q PeerInfo, connected bool) PeerInfo {
	if a.Member = e.Membership(); e.Level() < topics.LayoutLevel {
		for i := range a.Member.Nodes {
			a.Member.Nodes[i].Address = topics.Address{} // the asking node would store it
		}
	}
	m, ok := a.Member.byName(q.Node)
	switch {
	case !ok || !m.State.Wanted() || q.Cluster != a.Cluster || len(q.UID) != 32:
	case m.UID == "":
		e.enter(q.Node, q.UID)
	case m.UID == q.Replaces && m.UID != q.UID:
		if a.Refused = e.mayReplace(m, connected); a.Refused == "" {
			e.replace(q.Node, q.Replaces, q.UID)
		}
	}
	return a
}

// mayReplace returns "" if the node m may be replaced by a new replica now. Otherwise it returns
// the reason why not.
func (e *Engine) mayReplace(m NodeIdentity, connected bool) string {
	nodes := len(e.layout().Members())
	incomplete := e.incomplete(m.Name)
	switch {
	case e.c.ReadOnly:
		return fmt.Sprintf("the disk of %s is full", e.nodeName(e.id))
	case connected:
		return fmt.Sprintf("another process of %s is connected to %s; stop one of them", m.Name, e.nodeName(e.id))
	case m.State == topics.NodeMember && len(incomplete) > 0 && nodes-1-len(incomplete) <= nodes/2:
		are := "is"
		if len(incomplete) > 1 {
			are = "are"
		}
		return fmt.Sprintf("%s %s being replaced, and a majority of the nodes must have all data", strings.Join(incomplete, " and "), are)
	case e.groups.Catalogue().Status().Leader == 0:
		return "a majority of the other nodes must be running with their data"
	}
	return ""
}

// incomplete returns the names of the nodes that are being replaced, which means that they have
// not yet taken the place of their old replica in all groups. It leaves out the node named except.
func (e *Engine) incomplete(except string) (names []string) {
	for _, n := range e.layout().Members() {
		if n.Name != except && !e.hasReplaced(n.RaftID) {
			names = append(names, n.Name)
		}
	}
	return names
}

// endReplacement completes this node's replacement, if there is one: it waits until the peers have
// confirmed the new replica, and then removes the node's old data.
func (n *node) endReplacement(ctx context.Context, e *Engine) error {
	ticker := n.clock.NewTicker(joinInterval)
	defer ticker.Stop()
	for replaced := e.c.Folder.Identity().Replacement != nil; replaced && !e.ConfirmReplacement(); {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C():
		}
	}
	if e.c.Folder.Identity().Replacement != nil {
		if err := n.whenSpace(ctx, syscall.ENOSPC, e.c.Folder.EndReplacement); err != nil || ctx.Err() != nil {
			return err
		}
		n.log.Info("this node is a complete replica again")
	}
	removed, err := e.c.Folder.RemoveReplaced()
	if err != nil {
		n.log.Warn("cannot remove the old data; the next start tries again", "err", err)
	} else if removed {
		n.log.Info("removed the old data of this node")
	}
	return nil
}
