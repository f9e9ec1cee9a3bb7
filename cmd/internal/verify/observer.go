package verify

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// observeEvery is the time between two requests for a status. It is shorter than the back-off after
// a crash, so the next exit of a node does not hide one.
const observeEvery = 400 * time.Millisecond

// observer records the leaders of the partitions, and the exits of nodes.
type observer struct {
	cluster *Cluster
	rec     *history.Recorder
	groups  []string // the raft group of each partition

	mu      sync.Mutex
	leaders map[string]nodestatus.Group // by group, the report with the highest term
	exits   map[string]time.Time        // by node, the time of its last known exit
	crashes int
}

// newObserver returns an observer that ignores the exits in nodes, because they precede the run.
func newObserver(c *Cluster, rec *history.Recorder, shards []int, nodes []v1alpha1.Node) *observer {
	o := &observer{cluster: c, rec: rec, leaders: map[string]nodestatus.Group{}, exits: map[string]time.Time{}}
	for _, shard := range shards {
		o.groups = append(o.groups, strconv.Itoa(shard))
	}
	for _, n := range nodes {
		if last := n.Status.LastTermination; last != nil {
			o.exits[n.Name] = last.At.Time
		}
	}
	return o
}

// run observes until ctx ends. A request that fails is left to the next one.
func (o *observer) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	poll := func(look func(context.Context)) {
		wg.Go(func() {
			for ok := true; ok; ok = pause(ctx, o.cluster.API.Clock, observeEvery) {
				limited, cancel := context.WithTimeout(ctx, calmTimeout)
				look(limited)
				cancel()
			}
		})
	}
	poll(func(ctx context.Context) { o.lookForExits(ctx) })
	for _, n := range o.cluster.Nodes {
		node := o.cluster.nodeAPI(n)
		poll(func(ctx context.Context) {
			var status struct{ Groups []nodestatus.Group }
			if node.Get(ctx, "/v1/status", nil, &status) == nil {
				o.seeGroups(status.Groups)
			}
		})
	}
}

// seeGroups takes the leaders from a node's report, unless another node has reported a later term.
func (o *observer) seeGroups(groups []nodestatus.Group) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, g := range groups {
		if g.Leader != "" && g.Term >= o.leaders[g.ID].Term {
			o.leaders[g.ID] = g
		}
	}
	o.recordLeadersLocked()
}

func (o *observer) recordLeadersLocked() {
	for partition, group := range o.groups {
		o.rec.SeeLeader(partition, o.leaders[group].Leader)
	}
}

func (o *observer) lookForExits(ctx context.Context) error {
	nodes, err := apiclient.List[v1alpha1.Node](ctx, o.cluster.API, "nodes", nil)
	o.seeNodes(nodes)
	return err
}

func (o *observer) seeNodes(nodes []v1alpha1.Node) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, n := range nodes {
		last := n.Status.LastTermination
		if last == nil || last.At.Equal(o.exits[n.Name]) {
			continue
		}
		o.exits[n.Name] = last.At.Time
		exit := history.Exit{At: o.rec.Now(), Node: n.Name, Killed: wasRequested(last), Detail: last.Reason}
		if !exit.Killed {
			o.crashes++
		}
		o.rec.AddExit(exit)
		for id, g := range o.leaders {
			if g.Leader == n.Name {
				o.leaders[id] = nodestatus.Group{Term: g.Term + 1}
			}
		}
	}
	o.recordLeadersLocked()
}

// wasRequested reports whether a fault or a user has ended a process. The controller says so only in
// the reason, before the node's last words.
func wasRequested(t *v1alpha1.Termination) bool {
	how, _, _ := strings.Cut(t.Reason, ": ")
	return slices.ContainsFunc([]string{"by fault", "by user request", "stopped on request"}, func(s string) bool { return strings.Contains(how, s) })
}

// crashed reports whether a node has exited by itself.
func (o *observer) crashed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.crashes > 0
}

// currentLeaders returns the leader of each partition, and that of the catalogue. A leader is empty
// if it is unknown.
func (o *observer) currentLeaders() (partitions []string, catalogue string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, group := range o.groups {
		partitions = append(partitions, o.leaders[group].Leader)
	}
	return partitions, o.leaders["catalogue"].Leader
}
