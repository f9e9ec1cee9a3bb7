package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// levels knows which feature level the program of each node supports, and keeps the version of
// node.json ahead of the data in the folder. Any goroutine may call its methods.
type levels struct {
	layout func() *layout.Layout
	self   string
	own    topics.Level // the highest level that this program supports
	// mark gives node.json the version of a level. marked is the highest level for which it has
	// succeeded.
	mark   func(topics.Level) error
	marked atomic.Uint32

	mu    sync.Mutex           // guards peers; a leaf lock
	peers map[uint64]peerLevel // by number, because a peer may connect before the layout has its name
}

type peerLevel struct {
	supported topics.Level // from the peer's last greeting
	connected bool
}

func newLevels(c EngineConfig, layout func() *layout.Layout) *levels {
	id := c.Folder.Identity()
	l := &levels{layout: layout, self: id.Node, own: cmp.Or(c.Level, topics.HighestLevel()), mark: c.Folder.meta.Raise, peers: map[uint64]peerLevel{}}
	if c.ReadOnly {
		l.mark = func(topics.Level) error { return nil } // such a node stores nothing
	}
	return l
}

// greeted records the level in a peer's greeting. Programs without levels send none.
func (l *levels) greeted(peer uint64, supported topics.Level) {
	l.update(peer, func(p *peerLevel) { p.supported = max(supported, 1) })
}

func (l *levels) connected(peer uint64, up bool) {
	l.update(peer, func(p *peerLevel) { p.connected = up })
}

func (l *levels) update(peer uint64, change func(*peerLevel)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[raftnode.NodeOf(peer)]
	change(&p)
	l.peers[raftnode.NodeOf(peer)] = p
}

// nodes returns the level that each node supports. That of a node which is not connected is 0,
// because its next process may be another program.
func (l *levels) nodes() []nodestatus.NodeLevel {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.layout().Nodes()
	nodes := make([]nodestatus.NodeLevel, len(all))
	for i, n := range all {
		nodes[i].Node = n.Name
		if p := l.peers[n.Number()]; n.Name == l.self {
			nodes[i].Supported = int(l.own)
		} else if p.connected {
			nodes[i].Supported = int(p.supported)
		}
	}
	return nodes
}

// check returns why the level must not be raised, or nil.
func (l *levels) check(r topics.Raise) error {
	for _, name := range r.Without {
		if _, ok := l.layout().ByName(name); !ok {
			return wire.Errorf(wire.Syntax, "the cluster has no node %q; its nodes are %s", name, strings.Join(l.layout().Nodes().Names(), ", "))
		}
	}
	var reasons []string
	for _, n := range l.nodes() {
		switch {
		case n.Supported == 0 && !slices.Contains(r.Without, n.Node):
			reasons = append(reasons, fmt.Sprintf("%s is not connected to %s (start it, or skip it with --without %[1]s)", n.Node, l.self))
		case n.Supported != 0 && n.Supported < int(r.Level):
			reasons = append(reasons, fmt.Sprintf("%s supports only level %d (restart its controller, if any, and then the node with the new program)", n.Node, n.Supported))
		}
	}
	if len(reasons) > 0 {
		return &backend.RefusedError{Reason: fmt.Sprintf("cannot raise the feature level to %d: %s", r.Level, strings.Join(reasons, "; "))}
	}
	return nil
}

// allow must succeed before this node applies entries or stores a state of a level. From then on,
// programs that do not support the level refuse the folder, and do not take its files for damaged.
// After ENOSPC it can be called again.
func (l *levels) allow(level topics.Level) error {
	if uint32(level) <= max(l.marked.Load(), 1) {
		return nil
	}
	if err := l.mark(level); err != nil {
		return fmt.Errorf("record feature level %d: %w", level, err)
	}
	l.marked.Store(uint32(level))
	return nil
}

// highestLevel returns the highest level of some entries.
func highestLevel(entries []raftnode.Entry) (level topics.Level) {
	for i := range entries {
		level = max(level, topics.EntryLevel(entries[i].Data))
	}
	return level
}

// Level returns the cluster's feature level, according to this node's copy of the catalogue.
func (e *Engine) Level() topics.Level { return e.groups.Level() }

// Levels returns the cluster's feature level, and the levels that its nodes support.
func (e *Engine) Levels() nodestatus.Levels {
	return nodestatus.Levels{Level: int(e.Level()), Nodes: e.levels.nodes()}
}

// RequestLevel asks the catalogue's leader to raise the feature level. This node and the leader both
// check that the nodes support it, so the request never goes to a program that does not know it.
// done may be called by any goroutine, when this node has applied the command or the request has
// failed.
func (e *Engine) RequestLevel(r topics.Raise, done func(topics.Result, error)) {
	if err := e.levels.check(r); err != nil {
		done(topics.Result{}, err)
		return
	}
	e.groups.Catalogue().SubmitUnchecked(topics.NewRaise(r), 0, func(result topics.Result, err error) {
		switch {
		case err != nil:
			done(result, err)
		case result.Code != topics.OK:
			done(result, &backend.RefusedError{Reason: fmt.Sprintf(
				"cannot raise the feature level to %d: the catalogue's leader is not connected to all nodes, or one of them has restarted; try again", r.Level)})
		default:
			e.WhenApplied(raftnode.Catalogue, result.Index, func() { done(result, nil) })
		}
	})
}

// RaiseLevel raises the cluster's feature level to the highest one that a node supports, if all
// nodes support it. The nodes in without need not be connected. With dryRun, it only checks. The
// error is a *backend.RefusedError if a node is not connected, or runs an older program.
func (e *Engine) RaiseLevel(ctx context.Context, without []string, dryRun bool) (nodestatus.Raised, error) {
	if err := e.cat.Barrier(ctx); err != nil {
		return nodestatus.Raised{}, err
	}
	before, r := e.Level(), topics.Raise{Without: without}
	for _, n := range e.levels.nodes() {
		r.Level = max(r.Level, topics.Level(n.Supported))
	}
	if r.Level <= before {
		return nodestatus.Raised{Previous: int(before), Level: int(before)}, nil
	}
	raised := nodestatus.Raised{Previous: int(before), Level: int(r.Level)}
	if dryRun {
		return raised, e.levels.check(r)
	}
	_, err := group.Await(ctx, func(done func(topics.Result, error)) { e.RequestLevel(r, done) })
	if failed, ok := errors.AsType[*wire.Error](err); ok && failed.Code == wire.Timeout || err != nil && err == ctx.Err() {
		err = wire.Errorf(wire.Timeout, "timed out waiting for the catalogue: the feature level may have been raised; try again")
	}
	return raised, err
}
