package supervise

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// gossipFresh is how long a node's report about the other nodes stays valid. Reports must expire,
// because a node that hangs no longer updates them.
const gossipFresh = 5 * time.Second

// The gossip states that a node can report for another node.
const (
	gossipAlive   = "alive"
	gossipSuspect = "suspect"
	gossipDead    = "dead"
	gossipLeft    = "left"
)

// gossipEvents maps a gossip state to its event. Other states are ignored.
var gossipEvents = map[string]struct {
	eventType v1alpha1.EventType
	reason    string
}{
	gossipAlive:   {v1alpha1.EventNormal, v1alpha1.EventAlive},
	gossipSuspect: {v1alpha1.EventWarning, v1alpha1.EventSuspect},
	gossipDead:    {v1alpha1.EventWarning, v1alpha1.EventDead},
	gossipLeft:    {v1alpha1.EventNormal, v1alpha1.EventLeft},
}

// reports holds what the nodes last reported about raft groups and about each other, so that
// changes can be detected.
type reports struct {
	leaders map[string]leadership // by raft group
	views   map[string]view       // by reporting node
}

// groupName returns the name of a raft group for users.
func groupName(id string) string {
	if id == v1alpha1.GroupCatalogue {
		return "the " + id
	}
	return "shard " + id
}

// leadership is the latest known leader of a group, with its raft term. The term is 0 if the leader
// is known only from the status that an earlier controller stored.
type leadership struct {
	leader string
	term   uint64
}

// view is what one node last reported about the other nodes.
type view struct {
	at     time.Duration     // when the report was received
	states map[string]string // replaced, never changed
}

func newReports() reports {
	return reports{leaders: map[string]leadership{}, views: map[string]view{}}
}

func (o *reports) clone() reports { return reports{maps.Clone(o.leaders), maps.Clone(o.views)} }

// remember reads the leaders from the status that an earlier controller has stored. This prevents a
// LeaderChanged event for a leader that has not changed.
func (o *reports) remember(n v1alpha1.Node) {
	for _, id := range n.Status.LeaderOf {
		o.leaders[id] = leadership{leader: n.Name}
	}
}

// updateLeader records the leader that a node reports for a group, and an event if there was an
// election. It ignores a report whose term is not higher than the known term, because the reporting
// node may lag behind.
func (o *reports) updateLeader(s *step, told nodestatus.Group) {
	was := o.leaders[told.ID]
	if told.Leader == "" || told.Term <= was.term {
		return
	}
	o.leaders[told.ID] = leadership{told.Leader, told.Term}
	if was.term == 0 && was.leader == told.Leader {
		return
	}
	message := fmt.Sprintf("leads %s in term %d", groupName(told.ID), told.Term)
	switch {
	case was.leader == told.Leader:
		message += ", again"
	case was.leader != "":
		message += ", after " + was.leader
	}
	e := s.event(told.Leader, v1alpha1.EventNormal, v1alpha1.EventLeaderChanged, message)
	e.Annotations = map[string]string{
		v1alpha1.AnnotationGroup:  told.ID,
		v1alpha1.AnnotationTerm:   strconv.FormatUint(told.Term, 10),
		v1alpha1.AnnotationLeader: told.Leader,
	}
	if was.leader != "" {
		e.Annotations[v1alpha1.AnnotationLastLeader] = was.leader
	}
	s.emit(Record{e})
}

// updateView records the gossip states that the node from reports for the other nodes, and an event
// for each state that has changed.
func (o *reports) updateView(s *step, from string, told []nodestatus.Gossip) {
	was := o.views[from].states
	states := map[string]string{}
	maps.Copy(states, was) // a node that the report does not mention keeps its previous state
	for _, t := range told {
		event, ok := gossipEvents[t.State]
		if t.Node == from || t.State == was[t.Node] || !ok {
			continue
		}
		states[t.Node] = t.State
		if t.State == gossipAlive && was[t.Node] == "" {
			continue // the first report about a healthy node is not an event
		}
		e := s.event(t.Node, event.eventType, event.reason, fmt.Sprintf("%s sees it as %s", from, t.State))
		e.Source.Component = "node/" + from
		s.emit(Record{e})
	}
	if told != nil {
		o.views[from] = view{s.now.Mono, states}
	}
}

// missedBy looks at the nodes that have recently reported on a node. If a majority of them see it as
// suspect, dead or left, it returns a reason and a message. Otherwise it returns empty strings. A
// minority is not enough, because those nodes may themselves be the ones that are disconnected.
func (o *reports) missedBy(node string, now time.Duration) (reason, message string) {
	var by []string
	of, states := 0, map[string]bool{}
	for from, v := range o.views {
		state, ok := v.states[node]
		if !ok || from == node || now-v.at > gossipFresh {
			continue
		}
		of++
		if state != gossipAlive {
			by = append(by, from)
			states[state] = true
		}
	}
	if 2*len(by) <= of {
		return "", ""
	}
	slices.Sort(by)
	state, verb := gossipDead, "see"
	if states[gossipSuspect] {
		state = gossipSuspect
	} else if states[gossipLeft] {
		state = gossipLeft
	}
	if len(by) == 1 {
		verb = "sees"
	}
	return gossipEvents[state].reason, fmt.Sprintf("%s %s it as %s", strings.Join(by, ", "), verb, state)
}
