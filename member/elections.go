package member

import (
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/nodestatus"
)

// maxElections is the number of elections that a node remembers.
const maxElections = 64

// elections are the latest elections that this node has seen, oldest first. Any goroutine may call
// the methods.
type elections struct {
	mu   sync.Mutex // a leaf lock
	seen []election
}

type election struct {
	raftnode.Election
	at time.Duration // on EngineConfig.Mono
}

// add records an election. To make room, it drops the oldest one that is not the latest of its
// group, so a group with many elections does not displace the others.
func (l *elections) add(e raftnode.Election, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen = append(l.seen, election{e, now})
	for i := 0; len(l.seen) > maxElections && i < len(l.seen); i++ {
		if slices.ContainsFunc(l.seen[i+1:], func(later election) bool { return later.Group == l.seen[i].Group }) {
			l.seen = slices.Delete(l.seen, i, i+1)
		}
	}
}

func (l *elections) list(nodes *layout.Layout, now time.Duration) []nodestatus.Election {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := make([]nodestatus.Election, len(l.seen))
	for i, e := range l.seen {
		list[i] = nodestatus.Election{
			Group: e.Group.String(), Term: e.Term, Leader: nodes.Name(e.Leader), Previous: nodes.Name(e.Previous),
			Cause: causeNames[e.Cause], AgeMillis: max(now-e.at, 0).Milliseconds(),
		}
	}
	return list
}

var causeNames = map[raftnode.Cause]string{
	raftnode.CauseFirst:       nodestatus.CauseFirstElection,
	raftnode.CauseStart:       nodestatus.CauseStart,
	raftnode.CauseClosed:      nodestatus.CauseConnectionClosed,
	raftnode.CauseTimeout:     nodestatus.CauseElectionTimeout,
	raftnode.CauseNoMajority:  nodestatus.CauseNoMajority,
	raftnode.CauseHandover:    nodestatus.CauseHandover,
	raftnode.CauseDrain:       nodestatus.CauseDrain,
	raftnode.CauseBalance:     nodestatus.CauseBalancing,
	raftnode.CauseConnections: nodestatus.CauseBetterConnected,
	raftnode.CauseDiskFull:    nodestatus.CauseDiskFull,
	raftnode.CauseDamage:      nodestatus.CauseDamage,
	raftnode.CauseRemoval:     nodestatus.CauseReplicaRemoved,
}

// Elections returns the response of GET /v1/elections.
func (b nodeBackend) Elections() nodestatus.Elections {
	return nodestatus.Elections{Elections: b.elections.list(b.layout(), b.c.Mono())}
}
