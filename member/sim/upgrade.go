package sim

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
)

// upgrade is an operator whose cluster begins with a program of a lower feature level. It restarts
// the nodes with the current program one by one, and tries to raise the level all the time, also too
// early. In other runs, all nodes have the current program from the start.
type upgrade struct {
	w    *world
	from topics.Level    // the highest level that the old program supports
	old  map[string]bool // the nodes that run the old program, or will at their next start
}

// begin must be called before the nodes start.
func (u *upgrade) begin(from topics.Level) {
	w := u.w
	u.from = from
	latest := w.o.Duration / 2
	if w.o.clients == keyedClients {
		latest = w.o.Duration / 5 // leave time for passes
	}
	for _, n := range w.nodes {
		u.old[n.name], n.ranOld = true, from == 1
		w.after(w.between(w.o.Duration/10, latest), func() { u.install(n) })
	}
	w.after(time.Second, u.finish)
}

// program returns the highest level that a node's program supports.
func (u *upgrade) program(n *node) topics.Level {
	if u.old[n.name] {
		return u.from
	}
	return topics.HighestLevel()
}

func (u *upgrade) install(n *node) {
	if n.replaced { // a process runs on the node's backup
		u.w.after(time.Second, func() { u.install(n) })
		return
	}
	if u.old[n.name] {
		delete(u.old, n.name)
		nemesis{u.w}.crash(n, n.kill)
	}
}

// finish requests the highest level through a random node. It may skip a node that is down, which
// then returns with the current program.
func (u *upgrade) finish() {
	w := u.w
	if w.calm && w.scaling.wish == nil {
		return
	}
	w.after(w.between(100*time.Millisecond, time.Second), u.finish)
	n, other := w.nodes[w.rnd.IntN(len(w.nodes))], w.nodes[w.rnd.IntN(len(w.nodes))]
	raise := topics.Raise{Level: topics.HighestLevel()}
	if n.engine == nil || n.paused || n.engine.Level() == raise.Level {
		return
	}
	if !other.up && !other.replaced && len(u.old) <= 1 {
		u.install(other)
		raise.Without = []string{other.name}
	}
	n.engine.RequestLevel(raise, func(_ topics.Result, err error) {
		if err == nil {
			w.count("raised feature levels")
		} else {
			w.count("refusals to raise the feature level")
		}
	})
	n.wake()
}

// lagging returns how many of the cluster's nodes have the old program. Removed ones do not count.
func (u *upgrade) lagging() (nodes int) {
	for name := range u.old {
		if u.w.byName(name).state() != topics.NodeRemoved {
			nodes++
		}
	}
	return nodes
}

// appended checks that no entry is written that a node's program could not apply.
func (u *upgrade) appended(n *node, recs []wal.Record) {
	if u.lagging() == 0 {
		return
	}
	for _, r := range recs {
		for _, e := range r.Entries {
			if e.GetType() != raftpb.EntryNormal {
				continue
			}
			level := topics.EntryLevel(e.GetData())
			for it := topics.Commands(e.GetData()); it.Next(); {
				level = max(level, it.Command.Kind.Level())
			}
			if level > u.from {
				u.w.checks.fail("%s writes an entry of level %d while %d nodes support only level %d", n.name, level, u.lagging(), u.from)
			}
		}
	}
}

// applied checks, once for each process and level, that node.json keeps older programs away from
// what the node has applied.
func (u *upgrade) applied(n *node, a raftnode.Apply) {
	level := topics.EntryLevel(a.Entries[len(a.Entries)-1].Data)
	if level <= n.checkedLevel {
		return
	}
	n.checkedLevel = level
	b, err := n.disk.ReadFile(vfs.Join(nodeDir, nodefile.Name), nodefile.MaxBytes)
	if err != nil {
		return // the power has failed
	}
	_, version, err := nodefile.DecodeVersion(b)
	if err == nil && (version < level.Formats().NodeFile || version > u.from.Formats().NodeFile && u.lagging() > 0) {
		u.w.checks.fail("%s has a node.json of version %d after an entry of level %d, and %d nodes support only level %d", n.name, version, level, u.lagging(), u.from)
	}
}
