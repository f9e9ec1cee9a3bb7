package e2e

import (
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/wiber/wiber/topics/nodestatus"
)

// Settings of the long tests. The Makefile sets the environment variables.
var (
	seed    = setting("WIBER_E2E_SEED", 0)     // 0 picks a random seed
	gapRuns = setting("WIBER_E2E_GAP_RUNS", 3) // how many leaders TestLeaderKillStopsAPublisherForLessThan3s kills
)

func setting(name string, otherwise int) int {
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		panic(fmt.Sprintf("%s=%q is not a number", name, text))
	}
	return n
}

// awaitSettled waits until all nodes have applied the same entries, and checks that the chain
// hashes of every group are equal.
func (c *cluster) awaitSettled() {
	c.t.Helper()
	eventually(c.t, 60*time.Second, "all nodes have applied the same", func() error {
		var first []nodestatus.Group
		for _, node := range c.names {
			groups, err := c.status(node)
			if err != nil {
				return err
			}
			if first == nil {
				first = groups
			}
			if len(groups) != len(first) {
				return fmt.Errorf("%s has %d groups, %s %d", node, len(groups), c.names[0], len(first))
			}
			for i, g := range groups {
				if g.ID != first[i].ID || g.Applied != first[i].Applied || g.Applied != g.Commit {
					return fmt.Errorf("group %s: %s applied %d of %d, %s %d", g.ID, node, g.Applied, g.Commit, c.names[0], first[i].Applied)
				}
				if g.Chain != first[i].Chain || g.Chain == "" {
					c.t.Fatalf("group %s at %d: chain %q on %s, %q on %s", g.ID, g.Applied, g.Chain, node, first[i].Chain, c.names[0])
				}
			}
		}
		return nil
	})
}
