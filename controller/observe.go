package controller

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/internal/recorder"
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
// changes can be detected. It is guarded by Controller.mu.
type reports struct {
	leaders map[group]leadership
	views   map[key]view // by reporting node
}

// group is a raft group of a cluster.
type group struct{ cluster, id string }

func (g group) String() string {
	if g.id == catalogue {
		return "the " + g.id
	}
	return "shard " + g.id
}

// leadership is the latest known leader of a group, with its raft term. The term is 0 if the leader
// is known only from the status that an earlier controller stored.
type leadership struct {
	leader string
	term   uint64
}

// view is what one node last reported about the other nodes.
type view struct {
	at     time.Duration // when the report was received, on the monotonic clock
	states map[string]string
}

func newReports() reports {
	return reports{leaders: map[group]leadership{}, views: map[key]view{}}
}

// remember reads the leaders from the status of the Node objects, which an earlier controller
// stored. This prevents a LeaderChanged event for a leader that has not changed.
func (o *reports) remember(nodes []v1alpha1.Node) {
	for _, n := range nodes {
		for _, id := range n.Status.LeaderOf {
			o.leaders[group{n.Namespace, id}] = leadership{leader: n.Name}
		}
	}
}

// forget removes all reports about a cluster. A new cluster with the same name starts again with
// term 1, so its leaders would otherwise be ignored as outdated.
func (o *reports) forget(cluster string) {
	for g := range o.leaders {
		if g.cluster == cluster {
			delete(o.leaders, g)
		}
	}
	for k := range o.views {
		if k.cluster == cluster {
			delete(o.views, k)
		}
	}
}

// recordReports compares a node's latest response with earlier ones and records events for the
// changes. Only the worker that currently reconciles the node may call it.
func (c *Controller) recordReports(n *node) {
	st := &n.machine.status
	var news []v1alpha1.Event
	c.mu.Lock()
	for _, g := range st.Groups {
		if e, ok := c.reports.updateLeader(group{n.key.cluster, g.ID}, g); ok {
			news = append(news, e)
		}
	}
	news = append(news, c.reports.updateView(n.key, st.Gossip, c.clock.Mono())...)
	problems := newProblems(n.key, n.problems, st.Problems)
	if len(n.problems) != len(st.Problems) || len(problems) > 0 {
		c.queue.Add(key{cluster: n.key.cluster})
	}
	n.problems = st.Problems
	c.mu.Unlock()
	news = append(news, problems...)
	news = append(news, n.repairs.update(n.key, st)...)
	if text := diskFilling(st.Load, n.diskFilling); st.Load != nil && (text != "") != n.diskFilling {
		if n.diskFilling = text != ""; n.diskFilling {
			news = append(news, recorder.About(n.key.cluster, n.key.node, v1alpha1.EventWarning, v1alpha1.EventDiskFilling, text))
		}
	}
	for _, e := range news {
		c.events.Record(e)
	}
}

const (
	// A disk causes a warning if it will be full within fullSoon, or has fewer than littleSpace
	// bytes free.
	fullSoon    = 24 * time.Hour
	littleSpace = 1 << 30
)

// diskFilling returns a warning if a node's disk will soon be full, and "" otherwise. warned says
// that the warning is already in effect. The thresholds are then doubled, so that small
// fluctuations do not end the warning and cause it again.
func diskFilling(l *nodestatus.Load, warned bool) string {
	factor := 1
	if warned {
		factor = 2
	}
	if l == nil || l.DiskFreeBytes == nil {
		return ""
	}
	free := fmt.Sprintf("%.1f GiB", float64(*l.DiskFreeBytes)/(1<<30))
	left := time.Duration(l.DiskFullSeconds) * time.Second
	switch {
	case left > 0 && left <= fullSoon*time.Duration(factor):
		in := fmt.Sprintf("%d minutes", int(left.Minutes())+1)
		if left > 2*time.Hour {
			in = fmt.Sprintf("%.0f hours", left.Hours())
		}
		return fmt.Sprintf("its disk will be full in about %s at the current rate of growth; %s are free", in, free)
	case *l.DiskFreeBytes < littleSpace*uint64(factor):
		return fmt.Sprintf("its disk is nearly full: only %s are free", free)
	}
	return ""
}

// newProblems returns events for problems that the node has not reported before.
func newProblems(k key, was, now []nodestatus.Problem) (news []v1alpha1.Event) {
	for _, p := range now {
		if !slices.ContainsFunc(was, func(o nodestatus.Problem) bool { return o.Reason == p.Reason && o.Group == p.Group && o.File == p.File }) {
			news = append(news, recorder.About(k.cluster, k.node, v1alpha1.EventWarning, p.Reason, problemText(k.cluster, p)))
		}
	}
	return news
}

// problemText returns the message of a problem. If the problem concerns a raft group, the name of
// the group comes first.
func problemText(cluster string, p nodestatus.Problem) string {
	if p.Group == "" {
		return p.Message
	}
	return fmt.Sprintf("%v: %s", group{cluster, p.Group}, p.Message)
}

// updateLeader records the leader that a node reports for a group, and returns an event if there
// was an election. It ignores a report whose term is not higher than the known term, because the
// reporting node may lag behind.
func (o *reports) updateLeader(g group, told nodestatus.Group) (e v1alpha1.Event, news bool) {
	was := o.leaders[g]
	if told.Leader == "" || told.Term <= was.term {
		return e, false
	}
	o.leaders[g] = leadership{told.Leader, told.Term}
	if was.term == 0 && was.leader == told.Leader {
		return e, false
	}
	message := fmt.Sprintf("leads %v in term %d", g, told.Term)
	switch {
	case was.leader == told.Leader:
		message += ", again"
	case was.leader != "":
		message += ", after " + was.leader
	}
	e = recorder.About(g.cluster, told.Leader, v1alpha1.EventNormal, v1alpha1.EventLeaderChanged, message)
	e.Annotations = map[string]string{
		v1alpha1.AnnotationGroup:  g.id,
		v1alpha1.AnnotationTerm:   strconv.FormatUint(told.Term, 10),
		v1alpha1.AnnotationLeader: told.Leader,
	}
	if was.leader != "" {
		e.Annotations[v1alpha1.AnnotationLastLeader] = was.leader
	}
	return e, true
}

// updateView records the gossip states that one node reports for the other nodes, and returns an
// event for each state that has changed.
func (o *reports) updateView(from key, told []nodestatus.Gossip, now time.Duration) (news []v1alpha1.Event) {
	was := o.views[from].states
	states := map[string]string{}
	maps.Copy(states, was) // a node that the report does not mention keeps its previous state
	for _, t := range told {
		event, ok := gossipEvents[t.State]
		if t.Node == from.node || t.State == was[t.Node] || !ok {
			continue
		}
		states[t.Node] = t.State
		if t.State == gossipAlive && was[t.Node] == "" {
			continue // the first report about a healthy node is not an event
		}
		e := recorder.About(from.cluster, t.Node, event.eventType, event.reason, fmt.Sprintf("%s sees it as %s", from.node, t.State))
		e.Source.Component = "node/" + from.node
		news = append(news, e)
	}
	if told != nil {
		o.views[from] = view{now, states}
	}
	return news
}

// missedBy looks at the nodes that have recently reported on node k. If a majority of them see k as
// suspect, dead or left, it returns a reason and a message. Otherwise it returns empty strings. A
// minority is not enough, because those nodes may themselves be the ones that are disconnected.
func (o *reports) missedBy(k key, now time.Duration) (reason, message string) {
	var by []string
	of, states := 0, map[string]bool{}
	for from, v := range o.views {
		state, ok := v.states[k.node]
		if !ok || from.cluster != k.cluster || from.node == k.node || now-v.at > gossipFresh {
			continue
		}
		of++
		if state != gossipAlive {
			by = append(by, from.node)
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

// catalogue is the id of the catalogue's raft group.
const catalogue = v1alpha1.GroupCatalogue
