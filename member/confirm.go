package member

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// A replica uses a new configuration only when it knows that the change is committed, and forgets
// that in a crash unless its commit index is synced. Until then it still needs a majority of the
// old voters, of which one is lost already. So a replacement is complete only when enough nodes
// have confirmed that they will never count on the old replica again.

// confirmations records which peers have confirmed this node as a voter. Any goroutine may use it.
type confirmations struct {
	mu    sync.Mutex    // guards the fields below; a leaf lock
	by    []uint64      // the raft ids of these peers
	since time.Duration // when this node first asked; 0 before
}

// The bodies of transport.KindConfirm.
const (
	confirmRequest = 0
	confirmAnswer  = 1
)

const (
	// confirmLevel is the level of the first program that understands transport.KindConfirm.
	confirmLevel topics.Level = 3
	// assumeConfirmed is the time after which a connected peer with an older program counts as
	// having confirmed. A healthy node syncs a new commit index much sooner.
	assumeConfirmed = 2 * time.Second
)

// ConfirmReplacement reports whether this node's replacement is complete, so that the cluster
// survives the loss of any one node. If not, it asks the peers that have not confirmed it yet, and
// must be called again later.
func (e *Engine) ConfirmReplacement() bool {
	if planted.Bug == planted.ReadyWhenVoting {
		return !slices.ContainsFunc(e.Status(), func(g raftnode.GroupStatus) bool { return !slices.Contains(g.Voters, e.id) })
	}
	// Once the nodes have changed, a replacement is a move, which ends only when it is durable.
	if l := (movingNode{e}).Layout(); e.layout().Origin().Revision > 0 {
		return len(l.Moving) == 0 && slices.Contains(l.Target.Voters, e.id)
	}
	if !e.durablyReplaced(e.id) {
		return false
	}
	waited := e.confirmations.waited(e.c.Mono())
	for _, n := range e.unconfirmed() {
		switch level := e.levels.ofPeer(n.RaftID); {
		case level >= confirmLevel:
			e.groups.Catalogue().Send(n.RaftID, transport.KindConfirm, []byte{confirmRequest})
		case level > 0 && waited >= assumeConfirmed:
			e.confirmations.add(n.RaftID)
		}
	}
	nodes := len(e.layout().Replicas(raftnode.Catalogue))
	return nodes-len(e.unconfirmed())-1 > nodes/2
}

// receiveConfirm answers a peer's request as soon as the answer is yes, or records a peer's answer.
func (e *Engine) receiveConfirm(from uint64, body []byte) error {
	switch {
	case len(body) != 1 || body[0] > confirmAnswer:
		return fmt.Errorf("a malformed confirmation of %d bytes", len(body))
	case body[0] == confirmAnswer:
		e.confirmations.add(from)
	case e.durablyReplaced(from):
		e.groups.Catalogue().Send(from, transport.KindConfirm, []byte{confirmAnswer})
	}
	return nil
}

// hasReplaced reports whether, in all groups, id is a voter and no earlier replica of its node is.
func (e *Engine) hasReplaced(id uint64) bool { return replacedIn(e.Status(), id) }

// durablyReplaced is like hasReplaced, but also requires that this node would know it after a crash.
func (e *Engine) durablyReplaced(id uint64) bool {
	status := e.Status()
	return replacedIn(status, id) &&
		!slices.ContainsFunc(status, func(g raftnode.GroupStatus) bool { return !raftnode.CanCheckpoint(e.log, g.Group, g.ConfIndex) })
}

func replacedIn(status []raftnode.GroupStatus, id uint64) bool {
	return !slices.ContainsFunc(status, func(g raftnode.GroupStatus) bool { return !g.IsFullVoter(id) })
}

// unconfirmed returns the other nodes that have not confirmed this one, or are being replaced too.
func (e *Engine) unconfirmed() layout.Nodes {
	return slices.DeleteFunc(slices.Clone(e.layout().Replicas(raftnode.Catalogue)), func(n layout.Node) bool {
		return n.Number() == raftnode.NodeOf(e.id) || e.confirmations.has(n.RaftID) && e.hasReplaced(n.RaftID)
	})
}

// waited returns the time since its first call.
func (c *confirmations) waited(now time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since == 0 {
		c.since = now
	}
	return now - c.since
}

func (c *confirmations) add(peer uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(c.by, peer) {
		c.by = append(c.by, peer)
	}
}

func (c *confirmations) has(peer uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.by, peer)
}

// ofPeer returns the level that a peer's program supports, or 0 if the peer is not connected.
func (l *levels) ofPeer(peer uint64) topics.Level {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.peers[raftnode.NodeOf(peer)]; p.connected {
		return p.supported
	}
	return 0
}
