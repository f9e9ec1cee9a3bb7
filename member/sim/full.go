package sim

import (
	"errors"
	"log/slog"
	"syscall"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
)

// fill makes a node's disk full for some time, in one of two ways: either no bytes are free, or no
// files can be created. In the second case, the node gains nothing by releasing its reserve of
// disk space.
func (m nemesis) fill(n *node) {
	if !n.up || n.limited() {
		return
	}
	if n.full = m.chance(0.5); !n.full {
		size := n.disk.Bytes()
		n.space = func() int64 { return size - n.disk.Bytes() }
	}
	n.limit()
	m.countReplacing("full disks", 1)
	if m.chance(0.3) {
		m.crash(n, n.kill)
	}
	m.after(m.between(500*time.Millisecond, 5*time.Second), func() {
		if !m.calm {
			n.free()
		}
	})
}

// limit makes the process's file operations fail as n.space and n.full require.
func (n *node) limit() {
	n.faults.Limit(n.space)
	if n.full {
		n.faults.Add(vfstest.Rule{Op: vfstest.OpCreate, Err: syscall.ENOSPC})
	}
}

func (n *node) limited() bool { return n.full || n.space != nil }

// free removes the limits from a node's disk.
func (n *node) free() {
	if n.full, n.space = false, nil; n.faults != nil {
		n.faults.Clear()
		n.limit()
	}
}

// noSpace reports whether err was caused by the node's full disk.
func (n *node) noSpace(err error) bool { return n.limited() && errors.Is(err, syscall.ENOSPC) }

// readOnly starts a node in read-only mode after its normal start failed on a full disk. The node
// must apply the same entries as the others, and serve local reads.
func (n *node) readOnly() error {
	o := n.w.logOptions(n.random())
	o.ReadOnly = true
	log, err := n.folder.OpenLog(o)
	if err != nil {
		return err
	}
	n.engine, err = member.NewEngine(member.EngineConfig{
		Folder: n.folder, Log: log, Transport: spy{n}, Reference: n.reference, Raw: n.raw,
		Mono: func() time.Duration { return n.w.now }, Wake: func() {}, Logger: slog.New(slog.DiscardHandler),
		DedupIDs: n.w.dedupIDs, AutoCreateTopics: true, ReadOnly: true,
	})
	if err != nil {
		n.engine = nil
		return err
	}
	n.checkedLevel = topics.HighestLevel() // a read-only node cannot raise node.json, and stores nothing
	for w := n.engine.Pump(); len(w.Apply) > 0; w = n.engine.Pump() {
		for _, a := range w.Apply {
			n.w.moves.committed(a)
			n.apply(a)
		}
	}
	for _, s := range n.w.work.streams {
		n.w.work.readAt(n, s, 0)
	}
	n.w.count("read-only nodes")
	return nil
}
