package share

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// syncState is the outcome of the last exchanges about one generation of a cluster.
type syncState struct {
	generation int64
	peers      []peer
}

// Outcome is the result of the exchanges after a change. It covers the peers that should be reported
// to the user (see the function expected).
type Outcome struct {
	listen string
	peers  []peer
}

// Problems returns a message for each peer that may not have the change.
func (o Outcome) Problems() []string { return problems(o.peers) }

// Reached reports whether the controller on a node's machine has the change.
func (o Outcome) Reached(n v1alpha1.NodeSpec) bool {
	return slices.ContainsFunc(o.peers, func(p peer) bool { return p.addr == peerAddr(o.listen, n) && p.reason == "" })
}

// problems returns a message for each peer whose copy may differ from this controller's.
func problems(peers []peer) (texts []string) {
	for _, p := range peers {
		if p.reason != "" {
			texts = append(texts, p.problem)
		}
	}
	return texts
}

// reportPeers stores the outcome of a round of exchanges, and records an event for each peer whose
// state has changed. cl is the cluster as it was when the round began.
func (x *Exchanger) reportPeers(cl *v1alpha1.Cluster, peers []peer) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if now, err := x.cluster(cl.Name); err != nil || now == nil || now.Generation != cl.Generation || now.DeletionTimestamp != nil {
		return // the outcome is out of date
	}
	before := x.synced[cl.Name]
	if before.generation == cl.Generation && slices.Equal(before.peers, peers) {
		return
	}
	x.synced[cl.Name] = syncState{cl.Generation, peers}
	x.o.Machine.Changed(cl.Name)
	reasons := map[string]string{}
	for _, p := range before.peers {
		reasons[p.addr] = p.reason
	}
	for _, p := range peers {
		switch p.reason {
		case reasons[p.addr]:
		case "":
			x.o.Events.Normal(cl.Name, "", v1alpha1.EventSynced, "the controller at %s has the same settings again", p.addr)
		default:
			x.o.Events.Warning(cl.Name, "", v1alpha1.EventNotSynced, "%s", p.problem)
		}
	}
}

// Synced returns the Synced condition of a cluster, without a time of transition. ok is false if the
// cluster has no peers to report.
func (x *Exchanger) Synced(cluster string) (c v1alpha1.Condition, ok bool) {
	x.mu.Lock()
	state := x.synced[cluster]
	x.mu.Unlock()
	if len(state.peers) == 0 {
		return c, false
	}
	c = v1alpha1.Condition{Type: v1alpha1.ClusterSynced, ObservedGeneration: state.generation}
	if i := slices.IndexFunc(state.peers, func(p peer) bool { return p.reason != "" }); i >= 0 {
		c.Status, c.Reason, c.Message = v1alpha1.ConditionFalse, state.peers[i].reason, strings.Join(problems(state.peers), "; ")
	} else {
		c.Status, c.Reason, c.Message = v1alpha1.ConditionTrue, "Synced", fmt.Sprintf("%d controllers have the same settings", len(state.peers)+1)
	}
	return c, true
}

// Forget drops the outcome of the exchanges about a deleted cluster.
func (x *Exchanger) Forget(cluster string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.synced, cluster)
	x.o.Outvoted.set(cluster, "")
}
