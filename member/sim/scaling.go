package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// scaling is an operator who changes the cluster's nodes, whether or not the previous change is
// complete. Like a controller, it submits a layout until the catalogue has its revision.
type scaling struct {
	w    *world
	wish []*node // the nodes of the layout that is being submitted; nil if there is none
	// previous has the nodes that the cluster wanted before the last change.
	previous []*node
	lostAt   time.Duration // when a folder or a machine was last lost
}

// spareNames is the number of names that a cluster can get in addition to those of its founders.
const spareNames = 4

// begin must be called before the nodes start.
func (s *scaling) begin() { s.w.after(s.w.between(2*time.Second, 5*time.Second), s.act) }

// act makes the next change, often before the previous one is complete.
func (s *scaling) act() {
	w := s.w
	if w.calm {
		return
	}
	pause := w.between(2*time.Second, 7*time.Second)
	if w.chance(0.35) {
		pause = w.between(20*time.Millisecond, time.Second)
	}
	w.after(pause, s.act)
	if s.wish != nil || len(w.moves.layout.Nodes) == 0 {
		return
	}
	if removed := s.unwanted(); len(removed) > 0 && w.chance(0.3) {
		n := removed[w.rnd.IntN(len(removed))]
		n.dead = n.dead && n.state() != topics.NodeRemoved // the machine returns with its old folder
		nemesis{w}.restart(n)
	}
	for range 5 {
		if what, nodes := s.choose(); s.safe(nodes) {
			w.count(what)
			s.disturb(nodes)
			s.want(nodes)
			return
		}
	}
}

// choose returns a random change. Small clusters are likelier, because they cost less time.
func (s *scaling) choose() (what string, nodes []*node) {
	w := s.w
	nodes = w.wanted()
	w.rnd.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	if i := slices.IndexFunc(nodes, func(n *node) bool { return n.dead }); i >= 0 && w.chance(0.7) {
		return "replacements of a dead node", s.resize(slices.Delete(nodes, i, i+1), len(nodes))
	}
	switch pick := w.rnd.IntN(10); {
	case !w.moves.settled() && s.previous != nil && w.chance(0.5):
		return "cancelled changes of the nodes", s.previous
	case pick == 0:
		return "replacements of all nodes", s.resize(nil, min(len(nodes), 3))
	case pick < 3:
		return "replacements of a name", s.resize(nodes[1:], len(nodes))
	}
	size := []int{1, 1, 2, 2, 3, 3, 3, 3, 4, 5}[w.rnd.IntN(10)]
	switch {
	case size == len(nodes):
		return "", nil
	case size < len(nodes):
		return fmt.Sprintf("shrinks to %s", []string{"one node", "two nodes", "more nodes"}[min(size, 3)-1]), nodes[:size]
	}
	return "growths of the cluster", s.resize(nodes, size)
}

// resize adds nodes that the cluster does not want, until there are enough. They are new, leaving
// or removed. It returns nil if there are too few.
func (s *scaling) resize(nodes []*node, size int) []*node {
	w := s.w
	for len(nodes) < size {
		others := slices.DeleteFunc(s.unwanted(), func(n *node) bool { return n.dead || slices.Contains(nodes, n) })
		switch {
		case len(w.nodes) < w.o.Nodes+spareNames && (len(others) == 0 || w.chance(0.3)):
			nodes = append(nodes, w.addNode())
		case len(others) == 0:
			return nil
		default:
			nodes = append(nodes, others[w.rnd.IntN(len(others))])
		}
	}
	return nodes
}

func (s *scaling) unwanted() []*node {
	return slices.DeleteFunc(slices.Clone(s.w.nodes), func(n *node) bool { return n.state().Wanted() })
}

// safe reports whether the cluster promises to survive a change to these nodes, given the data that
// is lost or damaged.
func (s *scaling) safe(nodes []*node) bool {
	if !slices.ContainsFunc(nodes, func(n *node) bool { return !n.dead }) {
		return false
	}
	for _, n := range s.w.present() {
		switch {
		case n.altered != nil: // it would pass its message on to a new node
			return false
		case n.wounded != nil && copies(nodes, n) < 2:
			return false
		case (n.erased || n.dead) && len(nodes) < 3 && slices.Contains(nodes, n) && s.w.now < s.lostAt+3*time.Second:
			return false // a leader may not have noticed the loss yet
		}
	}
	return true
}

// copies returns how many of the nodes, apart from one, have all data.
func copies(nodes []*node, except *node) (have int) {
	for _, n := range nodes {
		if n != except && n.state() == topics.NodeMember && !n.erased && !n.dead {
			have++
		}
	}
	return have
}

// mayLose reports whether every group keeps its majority if a node's data is lost now. Only one
// node's data is lost or damaged at a time.
func (s *scaling) mayLose(n *node) bool {
	w := s.w
	small := func(nodes []*node) bool { return len(nodes) < 3 && slices.Contains(nodes, n) }
	return !n.superseded() && !w.moves.needed[raftnode.NodeOf(n.id)] && !small(w.wanted()) && !small(s.wish) &&
		!slices.ContainsFunc(w.present(), func(o *node) bool {
			return o.erased || o.dead || o.wounded != nil || o.altered != nil || o.state() == topics.NodeMember && o.identity().Member == nil
		})
}

// mayWound reports whether two nodes with all data will remain to repair a node's file.
func (s *scaling) mayWound(n *node) bool {
	return copies(s.w.wanted(), n) >= 2 && (s.wish == nil || copies(s.wish, n) >= 2)
}

// steady reports whether the cluster has this number of nodes or more, and they are not changing.
func (s *scaling) steady(nodes int) bool {
	return s.wish == nil && s.w.moves.settled() && len(s.w.wanted()) >= nodes
}

// disturb adds the faults that matter most at the beginning of a change.
func (s *scaling) disturb(wish []*node) {
	w, m := s.w, nemesis{s.w}
	n := wish[w.rnd.IntN(len(wish))]
	switch w.rnd.IntN(6) {
	case 0: // a node that stays is unavailable
		if n.up && n.engine != nil {
			w.net.Isolate(n.id)
			w.after(w.between(2*time.Second, 5*time.Second), w.net.HealAll)
		}
	case 1: // a node that stays learns of the change late
		m.drift(n)
	case 2:
		w.after(w.between(0, time.Second), func() {
			if !w.calm {
				m.erase(n)
			}
		})
	case 3:
		w.after(w.between(0, 3*time.Second), func() { s.destroy(w.anyMachine()) })
	}
}

// destroy turns a machine off until its node has been removed.
func (s *scaling) destroy(n *node) {
	if s.w.calm || n.engine == nil || !s.mayLose(n) {
		return
	}
	n.powerCut()
	n.dead, s.lostAt = true, s.w.now
	s.w.count("dead machines")
}

// want submits a layout, and starts its new nodes before or after that.
func (s *scaling) want(nodes []*node) {
	w := s.w
	s.wish, s.previous = nodes, w.wanted()
	var delay time.Duration
	if !w.calm && w.chance(0.3) {
		delay = w.between(0, time.Second)
	}
	for _, n := range nodes {
		if !n.up && delay > 0 {
			n.start()
			w.count("nodes started before their layout")
		}
	}
	change := topics.LayoutChange{Revision: w.moves.layout.Revision + 1}
	for _, n := range nodes {
		change.Nodes = append(change.Nodes, topics.WantedNode{Name: n.name, Address: topics.Address{Host: n.name}})
	}
	w.after(delay, func() { s.submit(change) })
}

func (s *scaling) submit(change topics.LayoutChange) {
	w := s.w
	if w.moves.layout.Revision >= change.Revision {
		return
	}
	w.after(w.between(100*time.Millisecond, 500*time.Millisecond), func() { s.submit(change) })
	if n := w.work.anyNode(); n != nil && !n.paused && n.engine.Level() >= topics.LayoutLevel { // as in Engine.ChangeLayout
		n.engine.Change(topics.NewLayout(change), 0, func(topics.Result, error) {})
		n.wake()
	}
}

// changed is called after each change of the catalogue's layout.
func (s *scaling) changed(before *topics.Layout) {
	w := s.w
	if w.moves.layout.Revision > before.Revision {
		for _, n := range s.wish {
			if !n.up {
				nemesis{w}.restart(n)
			}
		}
		s.wish = nil
	}
	for i, was := range before.Nodes {
		switch n := w.byName(was.Name); {
		case was.State == w.moves.layout.Nodes[i].State:
		case n.state() == topics.NodeRemoved:
			n.erased = false
			w.count("removed nodes")
			if !w.calm && w.chance(0.3) { // nothing may depend on it any more
				w.after(0, func() { nemesis{w}.blackout(n) })
			}
		case n.state() == topics.NodeJoining:
			w.count(was.State.String() + " nodes that were wanted again")
		}
	}
}

// finish is called repeatedly after the faults have ended. It removes a dead node, and stops the
// removed nodes that cannot find out about it.
func (s *scaling) finish() {
	w := s.w
	alive := slices.DeleteFunc(w.wanted(), func(n *node) bool { return n.dead })
	if s.wish == nil && len(alive) < len(w.wanted()) {
		s.want(alive)
	}
	for _, n := range w.nodes {
		if n.engine != nil && n.superseded() && !slices.ContainsFunc(w.wanted(), func(o *node) bool { return o.dials(n) || n.dials(o) }) {
			n.kill()
		}
	}
}

// done reports whether the cluster has exactly the nodes of the last layout, and the removed ones
// have exited.
func (s *scaling) done() bool {
	return s.wish == nil && s.w.moves.done() && !slices.ContainsFunc(s.unwanted(), func(n *node) bool { return n.engine != nil })
}
