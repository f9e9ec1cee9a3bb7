package sim

import (
	"bytes"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics/nodestatus"
)

// wound is a flipped bit in a node's file. Unlike the bits that rot.go flips, it is never flipped
// back. The node must replace the damaged file, and must keep its raft id.
type wound struct {
	file    string // the path, relative to the node's folder
	content []byte // the file's content after the flip
}

// wound flips a bit in a file that node n has finished writing. It does so only if all other nodes
// have intact data. Half of the time it also kills n's process at once, so that the node restarts
// before it has noticed the damage. A single node can repair only its index files.
func (m nemesis) wound(n *node) {
	single := m.scaling.steady(1) && len(m.wanted()) == 1
	if !single && !m.scaling.mayWound(n) || !n.up || n.paused || n.engine == nil || n.rotten != nil || n.disk.Off() || n.superseded() ||
		slices.ContainsFunc(m.present(), func(o *node) bool { return o.erased || o.dead || o.wounded != nil }) {
		return
	}
	// Skip the last segment, which the checkpoint may not cover yet.
	var old []string
	segments := n.log.Segments()
	for _, s := range segments[:max(len(segments)-1, 0)] {
		old = append(old, s.Names()...)
	}
	state := m.chance(0.4)
	// header is the size of a segment's header. The header is never damaged here, because that can
	// make the node rejoin as a new replica.
	const header = 4096
	files := slices.DeleteFunc(n.engine.ScrubFiles(), func(f member.ScrubFile) bool {
		if single {
			// The index file of a store segment may get other terms, which the checks would notice.
			return path.Ext(f.Name) != ".idx" || strings.Contains(f.Name, ".store")
		}
		if state {
			return path.Ext(f.Name) != ".state"
		}
		return !slices.Contains(old, path.Base(f.Name)) || f.Bytes <= header
	})
	if len(files) == 0 {
		return
	}
	f := files[m.rnd.IntN(len(files))]
	name, off := vfs.Join(nodeDir, f.Name), m.rnd.Int64N(f.Bytes)
	if path.Ext(name) == ".wal" {
		off = max(off, header)
	}
	if err := n.disk.Flip(name, off, uint(m.rnd.IntN(8))); err != nil {
		m.checks.fail("flip: %v", err)
	}
	content, _ := n.disk.ReadFile(name, 1<<30)
	n.wounded = &wound{f.Name, content}
	if m.chance(0.5) {
		m.crash(n, n.kill)
	}
	m.awaitRepair(n)
}

// awaitRepair waits until a node no longer uses its damaged file. The run cannot end successfully
// before that.
func (m nemesis) awaitRepair(n *node) {
	if n.wounded == nil || n.superseded() {
		return
	}
	if n.engine != nil && !n.disk.Off() && len(n.engine.DamagedFiles()) == 0 && !n.needsSnapshot() {
		if content, _ := n.disk.ReadFile(vfs.Join(nodeDir, n.wounded.file), 1<<30); !bytes.Equal(content, n.wounded.content) {
			n.wounded = nil
			return
		}
	}
	m.after(500*time.Millisecond, func() { m.awaitRepair(n) })
}

func (n *node) needsSnapshot() bool {
	return slices.ContainsFunc(n.engine.Status(), func(s raftnode.GroupStatus) bool { return s.NeedsSnapshot != 0 })
}

// settled is called after each step of the settle loop, and counts what the step has done. If the
// step installed a snapshot, settled also updates what the checks know about the node's log. After
// a step that freed segments or installed a snapshot, it sometimes cuts the node's power.
func (c *checks) settled(n *node, before nodestatus.Storage) {
	now := n.engine.Storage()
	for _, g := range n.engine.Status() {
		n.starved = n.starved || n.space != nil && g.NeedsSnapshot != 0
	}
	for what, happened := range map[string]bool{
		"steps that free segments":    now.FreedBytes > before.FreedBytes,
		"chunks copied by compaction": now.CompactedBytes > before.CompactedBytes,
		"chunks fetched from others":  now.FetchedBytes > before.FetchedBytes,
		"repaired segments":           now.Repairs > before.Repairs && now.FreedBytes > before.FreedBytes,
		"rebuilt index files":         now.Repairs > before.Repairs && now.FreedBytes == before.FreedBytes && path.Ext(now.Repaired[len(now.Repaired)-1]) == ".idx",
		"repaired checkpoints":        now.Repairs > before.Repairs && now.Snapshots > before.Snapshots,
	} {
		if happened {
			c.w.count(what)
		}
	}
	if now.FreedBytes > before.FreedBytes && !c.w.calm && c.w.chance(0.02) {
		n.after(0, func() { nemesis{c.w}.crash(n, n.powerCut) })
	}
	if now.Snapshots == before.Snapshots {
		return
	}
	c.w.countReplacing("snapshots", 1)
	for id := range n.durable {
		g := n.log.Group(uint64(id))
		last, _ := g.LastIndex()
		c.recoveredEntries(n, id, g, last)
		if _, index := n.engine.Chain(raftnode.GroupID(id)); index > 0 {
			c.applied(n, raftnode.GroupID(id))
		}
	}
	c.w.keyed.check(n)
	if !c.w.calm && c.w.chance(0.1) {
		n.after(c.w.between(0, 20*time.Millisecond), func() { nemesis{c.w}.crash(n, n.powerCut) })
	}
}
