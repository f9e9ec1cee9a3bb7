package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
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

// killEverything kills all nodes and the controller at the same time, and returns the number of
// processes.
func (c *cluster) killEverything() int {
	c.t.Helper()
	pids := c.processes()
	c.up.Process.Kill()
	for _, pid := range pids {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	c.up.Wait()
	c.up = nil
	eventually(c.t, 10*time.Second, "everything is dead", func() error {
		if left := c.processes(); len(left) > 0 {
			return fmt.Errorf("still alive: %v", left)
		}
		return nil
	})
	return len(pids) + 1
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

// stored is a message that was read back from a node.
type stored struct {
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	Offset    uint64 `json:"offset"`
	TS        uint64 `json:"ts"`
	Eps       int64  `json:"eps"`
	Lamport   uint64 `json:"lamport"`
	ID        string `json:"id"`
	Value     string `json:"value"`
}

// messages returns the messages of a partition on a node.
func (c *cluster) messages(node, topic string) []stored {
	c.t.Helper()
	cmd := c.command("history", topic, "--node", node, "--read", "local", "-o", "json")
	out, err := cmd.StdoutPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	var problem strings.Builder
	cmd.Stderr = &problem
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	var messages []stored
	decoder := json.NewDecoder(bufio.NewReader(out))
	for decoder.More() {
		var m stored
		if err := decoder.Decode(&m); err != nil {
			c.t.Fatalf("history %s of %s: %v", topic, node, err)
		}
		messages = append(messages, m)
	}
	if err := cmd.Wait(); err != nil {
		c.t.Fatalf("history %s of %s: %v\n%s", topic, node, err, problem.String())
	}
	return messages
}
