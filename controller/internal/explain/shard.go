package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

const (
	// farBehind is the number of entries that a replica may lack before that is a problem.
	farBehind = 1000
	// maxElections is the number of elections in an explanation.
	maxElections = 5
)

// Report is what a node says about its replicas.
type Report struct {
	Node      string
	Err       error // why there is no Status
	Status    nodestatus.Status
	Elections []nodestatus.Election
	Older     bool // the node's program does not record elections
}

// Ask returns a report of each node of the cluster, in the order of the spec and then those that are
// leaving. It asks all at once.
func (v *View) Ask(ctx context.Context, client nodeapi.Client) []Report {
	cl := v.Cluster
	nodes := cl.AllNodes()
	reports := make([]Report, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		if object := v.node(n.ID); object != nil {
			n = object.Listening()
		}
		all.Go(func() {
			addr := nodeapi.Address(n, n.HTTPPort)
			status, err := client.Status(ctx, addr)
			if err == nil && (status.Cluster != cl.Name || status.Node != n.ID) {
				err = errors.New("another node is listening on its port")
			}
			if reports[i] = (Report{Node: n.ID, Err: err}); err != nil {
				return
			}
			seen, err := client.Elections(ctx, addr)
			refusal, ok := errors.AsType[*nodeapi.Error](err)
			reports[i] = Report{Node: n.ID, Status: status, Elections: seen.Elections, Older: ok && refusal.Status == http.StatusNotFound}
		})
	}
	all.Wait()
	return reports
}

// CheckShard returns a NotFound error unless name is the catalogue or a shard of cl.
func CheckShard(cl *v1alpha1.Cluster, name string) error {
	n, err := strconv.Atoi(name)
	if name == v1alpha1.GroupCatalogue || err == nil && n >= 0 && n < cl.Spec.Shards && strconv.Itoa(n) == name {
		return nil
	}
	missing := v1alpha1.NotFound(v1alpha1.KindShard, name)
	missing.Message += fmt.Sprintf(`: use "%s" or a number from 0 to %d`, v1alpha1.GroupCatalogue, cl.Spec.Shards-1)
	return missing
}

// Shard explains a shard or the catalogue.
func (v *View) Shard(name string, reports []Report) *v1alpha1.Explanation {
	e := v.begin(v1alpha1.KindShard, name)
	v.addFaults(e, "")
	s, followers := leadership(name, reports)
	e.Shard, s.Elections = s, v.elections(name, reports)
	nodes, responding, following, moves, joining := 0, 0, 0, 0, v.Cluster.Joining()
	for _, r := range reports {
		replica := v.replica(name, r, s, followers)
		moving := v.moving(r.Node) != ""
		if moving {
			moves++
			e.Causes = append(e.Causes, v1alpha1.Cause{Node: r.Node, Message: v.describeMove(r, followers)})
			if r.Err == nil {
				replica.Problem = "" // it is expected to be behind
			}
		}
		s.Replicas = append(s.Replicas, replica)
		if slices.Contains(joining, r.Node) {
			continue
		}
		if nodes++; r.Err == nil {
			responding++
		}
		if replica.Problem == "" {
			following++
		}
		if replica.Problem == "" || moving {
			continue
		}
		e.Causes = append(e.Causes, v1alpha1.Cause{Node: r.Node, Message: replica.Problem})
		v.advise(e, "See what is wrong with "+r.Node, "why "+r.Node)
	}
	quorum := plan.Quorum(nodes)
	switch {
	case responding == 0:
		e.State, e.Summary = v1alpha1.ShardUnknown, "no node responds"
	case s.Leader == "" && responding < quorum:
		e.State, e.Summary = v1alpha1.ShardNoLeader, fmt.Sprintf("only %d of %d nodes respond, and an election needs %d; nothing can be written", responding, nodes, quorum)
	case s.Leader == "":
		e.State, e.Summary = v1alpha1.ShardNoLeader, "an election is in progress, or the nodes cannot connect to each other; nothing can be written"
	case following < nodes:
		e.State, e.Summary = v1alpha1.ShardDegraded, fmt.Sprintf("%s is the leader, but only %d of %d replicas are up to date; a write needs %d", s.Leader, following, nodes, quorum)
	case moves > 0:
		e.State, e.Healthy, e.Summary = v1alpha1.ShardAvailable, true, s.Leader+" is the leader, and the shard is moving, because the cluster's nodes are being changed"
	default:
		e.State, e.Healthy, e.Summary = v1alpha1.ShardAvailable, true, s.Leader+" is the leader, and all replicas are up to date"
	}
	if s.Leader != "" && !slices.ContainsFunc(s.Elections, func(el v1alpha1.Election) bool { return el.Term == s.Term }) {
		s.Elections = append(s.Elections, v1alpha1.Election{Term: s.Term, Leader: s.Leader, Reason: causeUnknown, Message: whyUnknown(reports)})
	}
	s.Elections = s.Elections[max(len(s.Elections)-maxElections, 0):]
	return e
}

func (r *Report) group(name string) (nodestatus.Group, bool) {
	i := slices.IndexFunc(r.Status.Groups, func(g nodestatus.Group) bool { return g.ID == name })
	if i < 0 {
		return nodestatus.Group{}, false
	}
	return r.Status.Groups[i], true
}

// leadership returns the highest term and its leader, and the followers as that leader sees them. A
// node in a lower term may still think that it leads.
func leadership(name string, reports []Report) (s *v1alpha1.ShardState, followers []nodestatus.Follower) {
	s = new(v1alpha1.ShardState)
	for _, r := range reports {
		g, _ := r.group(name)
		if g.Term > s.Term {
			s.Term, s.Leader = g.Term, ""
		}
		if g.Term == s.Term {
			s.Leader = cmp.Or(s.Leader, g.Leader)
		}
		s.Commit = max(s.Commit, g.Commit)
	}
	for _, r := range reports {
		if g, ok := r.group(name); ok && r.Node == s.Leader {
			if followers = g.Followers; g.Leader != r.Node { // it has stepped down
				s.Leader = ""
			}
		}
	}
	return s, followers
}

func (v *View) replica(name string, r Report, s *v1alpha1.ShardState, followers []nodestatus.Follower) v1alpha1.ReplicaState {
	replica := v1alpha1.ReplicaState{Node: r.Node, Role: "unknown"}
	g, joined := r.group(name)
	at := slices.IndexFunc(followers, func(f nodestatus.Follower) bool { return f.Node == r.Node })
	if joined {
		replica.Role, replica.Term, replica.Applied = g.Role, g.Term, g.Applied
		replica.Behind = new(s.Commit - min(g.Applied, s.Commit))
	} else if at >= 0 && followers[at].Match > 0 { // a leader learns Match from the first response in its term
		replica.Behind = new(followers[at].Lag)
	}
	problem := slices.IndexFunc(r.Status.Problems, func(p nodestatus.Problem) bool { return p.Group == name })
	switch {
	case r.Err != nil:
		replica.Problem = v.silence(r)
	case r.Status.Replacement != nil:
		replica.Problem = fmt.Sprintf("it is getting a new copy of the data (%d%%)", r.Status.Replacement.Percent)
	case !joined:
		replica.Problem = "it has not joined the cluster yet"
	case problem >= 0:
		replica.Problem = r.Status.Problems[problem].Message
	case at >= 0 && !followers[at].Active:
		replica.Problem = fmt.Sprintf("it is running, but the leader %s does not hear from it", s.Leader)
	case *replica.Behind > farBehind:
		replica.Problem = fmt.Sprintf("it is %d entries behind", *replica.Behind)
	case s.Leader == "":
		replica.Problem = v.unlinked(r)
	}
	return replica
}

// silence says why a node does not respond.
func (v *View) silence(r Report) string {
	if n := v.node(r.Node); n != nil && n.Status.PID == 0 && n.Status.Phase != v1alpha1.NodeUnknown {
		return fmt.Sprintf("it is not running (%s)", n.Status.Phase)
	}
	return "it does not respond: " + nodeapi.Briefly(r.Err)
}

// unlinked names the running nodes to which a node has no connection, or returns "".
func (v *View) unlinked(r Report) string {
	var peers []string
	for _, l := range r.Status.Links {
		if n := v.node(l.Node); !l.Up && n != nil && n.Status.PID != 0 {
			peers = append(peers, l.Node)
		}
	}
	if len(peers) == 0 {
		return ""
	}
	return "it is not connected to " + strings.Join(peers, ", ")
}

// causeUnknown is the reason of an election that no report has.
const causeUnknown = "Unknown"

// causes has a message for each cause, in which PREVIOUS and LEADER stand for the previous and the
// new leader. If nodes report different causes for an election, the one that comes first is used. A
// leader's own reason is the most exact. A timeout comes late, because a node that is disconnected
// sees one whatever happens to the others.
var causes = []cause{
	{nodestatus.CauseDrain, "PREVIOUS handed over because it was draining, before a stop or restart"},
	{nodestatus.CauseBalancing, "PREVIOUS handed over to spread the leaders evenly; LEADER is the preferred leader"},
	{nodestatus.CauseBetterConnected, "PREVIOUS handed over because LEADER was connected to more nodes"},
	{nodestatus.CauseDiskFull, "PREVIOUS handed over because its disk was full"},
	{nodestatus.CauseDamage, "PREVIOUS handed over because its copy was damaged"},
	{nodestatus.CauseReplicaRemoved, "PREVIOUS handed over because its replica was being removed"},
	{nodestatus.CauseHandover, "PREVIOUS handed over; its reason is unknown"},
	{nodestatus.CauseConnectionClosed, "the connection to PREVIOUS closed, probably because its process exited"},
	{nodestatus.CauseElectionTimeout, "PREVIOUS did not respond within the election timeout: it hung, was overloaded or was disconnected"},
	{nodestatus.CauseNoMajority, "PREVIOUS stepped down because it lost contact with the majority"},
	{nodestatus.CauseFirstElection, "the first election of a new cluster"},
	{nodestatus.CauseStart, "there was no leader after LEADER had started"},
}

type cause struct{ name, message string }

// rank returns the position of a cause in causes, or len(causes) if it is not there.
func rank(name string) int {
	if i := slices.IndexFunc(causes, func(c cause) bool { return c.name == name }); i >= 0 {
		return i
	}
	return len(causes)
}

// elections merges the elections that the nodes remember with those that the controller has events
// of, and sorts them by term.
func (v *View) elections(name string, reports []Report) []v1alpha1.Election {
	byTerm := map[uint64]v1alpha1.Election{}
	add := func(e v1alpha1.Election, at time.Time) {
		if known, ok := byTerm[e.Term]; ok {
			if known.At.Before(at) {
				at = known.At.Time
			}
			if rank(known.Reason) <= rank(e.Reason) {
				e, known = known, e
			}
			e.Previous = cmp.Or(e.Previous, known.Previous)
		}
		e.At.Time = at
		byTerm[e.Term] = e
	}
	for _, r := range reports {
		for _, e := range r.Elections {
			if e.Group == name {
				add(v1alpha1.Election{Term: e.Term, Leader: e.Leader, Previous: e.Previous, Reason: e.Cause}, v.Now.Add(-time.Duration(e.AgeMillis)*time.Millisecond))
			}
		}
	}
	for _, e := range v.events() {
		notes := e.Annotations
		if term, err := strconv.ParseUint(notes[v1alpha1.AnnotationTerm], 10, 64); err == nil && notes[v1alpha1.AnnotationGroup] == name {
			add(v1alpha1.Election{Term: term, Leader: notes[v1alpha1.AnnotationLeader], Previous: notes[v1alpha1.AnnotationLastLeader], Reason: causeUnknown}, e.LastTimestamp.Time)
		}
	}
	var all []v1alpha1.Election
	for _, term := range slices.Sorted(maps.Keys(byTerm)) {
		e := byTerm[term]
		if e.Message = whyUnknown(reports); term == 1 {
			e.Reason = nodestatus.CauseFirstElection
		}
		if i := rank(e.Reason); i < len(causes) {
			e.Message = strings.NewReplacer("PREVIOUS", cmp.Or(e.Previous, "the previous leader"), "LEADER", e.Leader).Replace(causes[i].message)
		}
		all = append(all, e)
	}
	return all
}

// whyUnknown says why the cause of an election is unknown.
func whyUnknown(reports []Report) string {
	var older []string
	for _, r := range reports {
		if r.Older {
			older = append(older, r.Node)
		}
	}
	if len(older) == 0 {
		return "the cause is unknown, because no node that responds has seen it"
	}
	return "the cause is unknown, because the older version on " + strings.Join(older, ", ") + " does not record it"
}
