package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/client"
)

// A publisher sends a message every 5 ms through a follower. When the leader of the topic is
// killed, the acknowledgements stop for less than 3 s.
func TestLeaderKillStopsAPublisherForLessThan3s(t *testing.T) {
	// Not parallel: it has a time limit.
	c := newCluster(t, manifest{})
	c.start()
	var gaps []time.Duration
	for i := range gapRuns {
		gaps = append(gaps, c.leaderKillGap(fmt.Sprint("ticks", i)))
		c.awaitReady(c.names...)
	}
	median, longest := medianAndMax(gaps)
	fmt.Printf("leader kill: %d runs, median gap %s, longest %s\n", len(gaps), median.Round(time.Millisecond), longest.Round(time.Millisecond))
	if longest >= 3*time.Second {
		t.Errorf("a publisher was stopped for %s; all gaps: %v", longest, gaps)
	}
}

// leaderKillGap kills the leader with "wiberctl kill" while a client publishes, and returns the
// longest time without a receipt.
func (c *cluster) leaderKillGap(topic string) time.Duration {
	c.t.Helper()
	c.run("create", "topic", topic)
	leader, f := c.leader(topic), &feed{topic: topic, size: 8, burst: 1, every: 5 * time.Millisecond}
	f.start(c, c.roamingClient(client.Options{}, c.others(leader)[0]))
	c.awaitBytes(f, f.size)
	measuring, stop := context.WithCancel(c.t.Context())
	gapc := make(chan time.Duration, 1)
	go func() { gapc <- f.longestGap(measuring.Done()) }()
	c.awaitBytes(f, 100*f.size)
	c.run("kill", leader)
	c.awaitBytes(f, 200*f.size)
	f.stop()
	stop()
	return <-gapc
}

func medianAndMax(values []time.Duration) (median, longest time.Duration) {
	sorted := slices.Sorted(slices.Values(values))
	return sorted[len(sorted)/2], sorted[len(sorted)-1]
}
