package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics/backend"
)

// flipValue damages a message on a node's disk for good.
func (l *ledger) flipValue(n *node, value string) {
	l.t.Helper()
	file, at := nemesis{l.world}.find(n.disk, []byte(value))
	if err := n.disk.Flip(file, at, 1); err != nil {
		l.t.Fatal(err)
	}
	n.wounded = &wound{file: file[len(vfs.Join(nodeDir, "")):]}
}

func (l *ledger) within(d time.Duration, what string, done func() bool) {
	l.t.Helper()
	if l.until(l.now+d, done); l.checks.violation != nil || !done() {
		l.t.Fatalf("%s within %v: no (%v)", what, d, l.checks.violation)
	}
}

// A bit flips in the segment that the leader is writing, and the cluster is idle. Whoever finds it,
// the node repairs the segment at once. If a client depends on the leader, another node takes over.
func TestDamageInTheLeadersActiveSegment(t *testing.T) {
	for name, find := range map[string]func(*ledger, *node){
		"a read":      func(l *ledger, n *node) { _, _ = n.engine.ReadAtMost(l.stream, 1, 1) },
		"a duplicate": func(l *ledger, n *node) { l.send(n, "second", backend.Publish{ID: "second"}) },
		"the scrub":   nil,
	} {
		t.Run(name, func(t *testing.T) {
			l := newLedger(t)
			l.pass(4 * time.Second) // the preferred voter leads
			n := l.leaderExcept(nil)
			for _, v := range []string{"first", "second", "third"} {
				l.succeeds(l.send(n, v, backend.Publish{ID: v}))
			}
			l.pass(200 * time.Millisecond)
			l.flipValue(n, "second")
			if find != nil {
				find(l, n)
				l.within(300*time.Millisecond, "another leader", func() bool {
					return slices.ContainsFunc(l.nodes, func(o *node) bool { return o != n && l.leadership(o).Serving })
				})
			}
			l.within(scrubInterval+3*time.Second, "the repair", func() bool { return n.engine.Storage().Repairs > 0 })
			l.wantLog(n, "[first second third]")

			n.powerCut()
			n.start()
			l.pass(2 * time.Second)
			l.wantLog(n, "[first second third]")
		})
	}
}

// If no node has an intact copy, readers must not keep the leadership moving.
func TestLeadershipMovesRarelyIfAllCopiesAreDamaged(t *testing.T) {
	l := newLedger(t)
	l.succeeds(l.produce(l.leaderExcept(nil), "only"))
	l.pass(200 * time.Millisecond)
	for _, n := range l.nodes {
		l.flipValue(n, "only")
	}
	before := l.leadership(l.leaderExcept(nil)).Term
	for range 60 {
		_, _ = l.leaderExcept(nil).engine.ReadAtMost(l.stream, 0, 1)
		l.pass(100 * time.Millisecond)
	}
	n := l.leaderExcept(nil)
	if changes := l.leadership(n).Term - before; changes == 0 || changes > 8 {
		t.Errorf("%d changes of the leader in 6 s", changes)
	}
	l.succeeds(l.produce(n, "next"))
}
