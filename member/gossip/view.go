package gossip

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// State is a node's state as seen by this node.
type State string

// The states of a node. The package comment explains them.
const (
	Unknown State = "unknown"
	Alive   State = "alive"
	Suspect State = "suspect"
	Dead    State = "dead"
	Left    State = "left"
)

// Member is a node of the cluster as seen by this node.
type Member struct {
	Node  string
	State State
	Since time.Time // when the node entered this state, on the wall clock
	Meta  Meta      // last report of the node; zero if there was none
	// LeftIncarnation is the last incarnation of the node that said that it was stopping, or 0. It
	// is kept when the node starts again, so that observers can still tell that exit from a crash.
	LeftIncarnation uint64
}

// view derives the states of nodes from their messages. It ignores nodes that it does not track.
//
// The methods heard and gone are called by memberlist's goroutines. The method tick is called by a
// goroutine of Gossip.Run.
type view struct {
	suspectAfter time.Duration

	mu       sync.Mutex // guards the fields below; no other lock is taken while it is held
	members  map[string]*observed
	lastTick time.Duration
}

// observed is a Member together with the time at which it was last heard from, measured on the
// monotonic clock (Clock.Mono).
type observed struct {
	Member
	heard     time.Duration
	connected uint64 // incarnation of the node's current connection to this node, 0 if none
}

// change is a member with a new state, and its previous state.
type change struct {
	Member
	before State
}

func newView(nodes []string, suspectAfter time.Duration, wall time.Time, mono time.Duration) *view {
	v := &view{suspectAfter: suspectAfter, members: make(map[string]*observed), lastTick: mono}
	v.track(nodes, wall)
	return v
}

// track adds those of the nodes that are new, and forgets all that are not listed.
func (v *view) track(nodes []string, wall time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.members, func(n string, _ *observed) bool { return !slices.Contains(nodes, n) })
	for _, n := range nodes {
		if v.members[n] == nil {
			v.members[n] = &observed{Member: Member{Node: n, State: Unknown, Since: wall}}
		}
	}
}

// heard records that a node is alive. meta is its report, or nil.
func (v *view) heard(node string, meta *Meta, wall time.Time, mono time.Duration) *change {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.members[node]
	if s == nil {
		return nil
	}
	if meta != nil && !meta.follows(&s.Meta) && (meta.Incarnation != s.connected || meta.Incarnation == s.Meta.Incarnation) {
		return nil // the message is outdated or forged
	}
	s.heard = mono
	to := Alive
	if meta != nil {
		s.Meta = meta.clone()
	} else if s.State == Left || s.State == Unknown {
		return nil // a probe response alone does not revive the node; wait for a heartbeat
	}
	if s.Meta.Leaving {
		to, s.LeftIncarnation = Left, s.Meta.Incarnation
	}
	return s.turn(to, wall)
}

// connected records the incarnation that a node reported when it connected (see Gossip.Connected).
func (v *view) connected(node string, incarnation uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if s := v.members[node]; s != nil {
		s.connected = incarnation
	}
}

// gone records that memberlist considers a node gone. The node's state becomes Left if it had
// reported that it is stopping, and Dead otherwise.
func (v *view) gone(node string, wall time.Time) *change {
	v.mu.Lock()
	defer v.mu.Unlock()
	s := v.members[node]
	if s == nil || s.State == Unknown {
		return nil
	}
	if s.Meta.Leaving {
		return s.turn(Left, wall)
	}
	return s.turn(Dead, wall)
}

// tick marks nodes without a recent message as suspect. If this process was itself paused, it could
// not receive messages, so tick restarts the timeout of every node instead.
func (v *view) tick(wall time.Time, mono time.Duration) (changes []change) {
	v.mu.Lock()
	defer v.mu.Unlock()
	paused := mono-v.lastTick > v.suspectAfter/2
	v.lastTick = mono
	for _, s := range v.members {
		if s.State != Alive {
			continue
		}
		if paused {
			s.heard = mono
		} else if mono-s.heard >= v.suspectAfter {
			changes = append(changes, *s.turn(Suspect, wall))
		}
	}
	return changes
}

// turn changes a member's state. It returns nil if the state is the same.
func (s *observed) turn(to State, wall time.Time) *change {
	if s.State == to {
		return nil
	}
	c := &change{before: s.State}
	s.State, s.Since = to, wall
	c.Member = s.Member
	return c
}

// list returns all members sorted by name.
func (v *view) list() []Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := make([]Member, 0, len(v.members))
	for _, s := range v.members {
		m := s.Member
		m.Meta = m.Meta.clone()
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

// missing returns those of the given nodes that do not take part in the gossip: the ones whose
// state is Unknown, Dead or Left.
func (v *view) missing(of []string) (names []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, n := range of {
		if s := v.members[n]; s != nil && s.State != Alive && s.State != Suspect {
			names = append(names, n)
		}
	}
	return names
}
