package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"
)

// The nodes' logs of a group can differ at their ends, and a node may have acknowledged an entry
// before it wrote the commit index. Two rules of raft decide what to apply:
//
//   - Among the logs of a majority, the one with the highest last term and index has all committed
//     entries.
//   - Entries with the same index and term are equal, and so are all entries before them. An entry
//     can therefore be read from any node, once its term is known.

// position identifies an entry.
type position struct{ index, term uint64 }

// run is a sequence of entries with the same term.
type run struct{ term, first, last uint64 }

// view is what one node's log says about one group.
type view struct {
	// tail has the entries since the last damage that were not overwritten.
	tail []run
	// highest has the highest index of each term, including overwritten entries.
	highest map[uint64]uint64
	// before has the entry before the first one of each term.
	before map[uint64]position
	commit uint64
	// hidden is set if damage may hide the end of the log: no entry was written after it.
	hidden bool
	// doubtful is set if the node may have had entries that cannot be read.
	doubtful bool
}

func (v *view) add(e entry) {
	for len(v.tail) > 0 && v.tail[len(v.tail)-1].first >= e.index {
		v.tail = v.tail[:len(v.tail)-1]
	}
	v.highest[e.term], v.hidden = max(v.highest[e.term], e.index), false
	if e.index == 1 {
		v.before[e.term] = position{}
	}
	if n := len(v.tail); n > 0 && v.tail[n-1].last >= e.index-1 {
		previous := &v.tail[n-1]
		if previous.term == e.term {
			previous.last = e.index
			return
		}
		previous.last = e.index - 1
		v.before[e.term] = position{previous.last, previous.term}
	} else {
		v.tail = v.tail[:0]
	}
	v.tail = append(v.tail, run{e.term, e.index, e.index})
}

// matches returns the highest index up to which the node is known to have had a log.
func (v *view) matches(log []run) (index uint64) {
	for _, r := range log {
		if highest := v.highest[r.term]; highest >= r.first {
			index = min(highest, r.last)
		}
	}
	return index
}

// survey reads a node's log and sets r.views. It returns the first damage that it has found.
func (r *replica) survey(ctx context.Context) (damage, err error) {
	r.views = make([]view, 1+r.Member.Shards)
	for group := range r.views {
		r.views[group] = view{highest: map[uint64]uint64{}, before: map[uint64]position{}, commit: r.checkpoints[uint64(group)].index}
	}
	groups := uint64(len(r.views))
	err = r.read(ctx, visitor{
		entry: func(e entry) error {
			if e.group >= groups {
				return fmt.Errorf("%s has an entry of group %d, but the cluster has %d shards", r.log, e.group, r.Member.Shards)
			}
			r.views[e.group].add(e)
			return nil
		},
		commit: func(group, index uint64) {
			if group < groups {
				r.views[group].commit = max(r.views[group].commit, index)
			}
		},
		damage: func(err error) {
			if damage == nil {
				damage = err
			}
			for group := range r.views {
				v := &r.views[group]
				v.tail, v.hidden, v.doubtful = nil, true, true
			}
		},
		// A torn frame is normal after a crash, but a changed bit in the last frame looks the same.
		torn: func() {
			for group := range r.views {
				r.views[group].doubtful = true
			}
		},
	})
	return damage, err
}

// groupLog says which entries of a group are applied.
type groupLog struct {
	runs []run
	last uint64
}

// has reports whether an entry is one of them.
func (l *groupLog) has(e entry) bool {
	i := sort.Search(len(l.runs), func(i int) bool { return l.runs[i].last >= e.index })
	return e.index <= l.last && i < len(l.runs) && l.runs[i].term == e.term
}

// chooseLogs sets s.logs.
func (s *Source) chooseLogs(ctx context.Context) error {
	for _, r := range s.replicas {
		damage, err := r.survey(ctx)
		if err != nil {
			return err
		}
		if damage != nil {
			s.warn("the log of node %s is incomplete: %v", r.Node, damage)
		}
	}
	for group := range 1 + s.identity.Shards {
		var views []*view
		for _, r := range s.replicas {
			views = append(views, &r.views[group])
		}
		log, err := s.chooseLog(group, views, len(s.identity.Nodes))
		if err != nil {
			return err
		}
		s.logs = append(s.logs, log)
	}
	return nil
}

// chooseLog returns the entries of a group that may have been committed.
func (s *Source) chooseLog(group int, views []*view, nodes int) (*groupLog, error) {
	majority := nodes/2 + 1
	runs, whole := newest(views)
	log := &groupLog{runs: runs}
	if len(runs) > 0 {
		log.last = runs[len(runs)-1].last
	}
	// A node that is missing or doubtful may have had all entries.
	matched := slices.Repeat([]uint64{log.last}, max(nodes, len(views)))
	commit, ends := uint64(0), 0
	for i, v := range views {
		if !v.doubtful {
			matched[i] = v.matches(runs)
		}
		if !v.hidden {
			ends++
		}
		commit = max(commit, v.commit)
	}
	var err error
	switch needed := nodes - majority + 1; {
	case !whole || commit > log.last:
		err = s.loss("committed entries of %s are damaged or missing on all nodes", groupName(group))
	case ends < needed:
		err = s.loss("the newest acknowledged messages may be missing, because fewer than %d of the %d nodes have an intact log", needed, nodes)
	}
	// Entries that a majority never had were not acknowledged, and no client has read them.
	slices.Sort(matched)
	log.last = min(log.last, max(commit, matched[len(matched)-majority]))
	return log, err
}

// newest returns the log that ends with the highest term and index. If damage on all nodes hides
// where one of its terms begins, whole is false, and the result is the newest log that is known.
func newest(views []*view) (runs []run, whole bool) {
	highest, before := map[uint64]uint64{}, map[uint64]position{}
	for _, v := range views {
		for term, index := range v.highest {
			highest[term] = max(highest[term], index)
		}
		maps.Copy(before, v.before)
	}
	// A term is known if its beginning is, and the term before it. Terms rise along a log, so
	// ascending order decides the earlier one first.
	known, end := map[uint64]bool{0: true}, position{}
	for _, term := range slices.Sorted(maps.Keys(highest)) {
		previous, found := before[term]
		if known[term] = found && known[previous.term]; known[term] {
			end = position{highest[term], term}
		}
	}
	whole = len(highest) == 0 || end.term == slices.Max(slices.Collect(maps.Keys(highest)))
	for ; end.term != 0; end = before[end.term] {
		runs = append(runs, run{end.term, before[end.term].index + 1, end.index})
	}
	slices.Reverse(runs)
	return runs, whole
}

func groupName(group int) string {
	if group == 0 {
		return "the catalogue"
	}
	return fmt.Sprintf("shard %d", group-1)
}

// replay applies the chosen entries of each group to its machine, unless that is nil. It reads the
// nodes' logs in turn, until all entries are applied or no node has a next one.
func (s *Source) replay(ctx context.Context, machines []*machine) error {
	for turn, idle := 0, 0; idle < len(s.replicas) && !s.isReplayed(machines); turn++ {
		idle++
		err := s.replicas[turn%len(s.replicas)].read(ctx, visitor{entry: func(e entry) error {
			if e.group >= uint64(len(machines)) {
				return nil
			}
			m := machines[e.group]
			if m == nil || e.index != m.applied+1 || !s.logs[e.group].has(e) {
				return nil
			}
			idle = 1
			err := m.apply(e)
			for _, r := range s.replicas {
				if c := r.checkpoints[e.group]; err == nil && c.index == e.index && c.chain != m.chain {
					err = fmt.Errorf("the result differs from the checkpoint of node %s", r.Node)
				}
			}
			if err != nil {
				return fmt.Errorf("entry %d of %s: %w", e.index, groupName(int(e.group)), err)
			}
			return nil
		}})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Source) isReplayed(machines []*machine) bool {
	for group, m := range machines {
		if m != nil && m.applied < s.logs[group].last {
			return false
		}
	}
	return true
}
