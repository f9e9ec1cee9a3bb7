//go:build long

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
)

// scaleSteps are the nodes of 1 → 3 → 5 → 3 → 1. The first node does not stay.
var scaleSteps = [][]string{{"n1", "n2", "n3"}, {"n1", "n2", "n3", "n4", "n5"}, {"n2", "n3", "n4"}, {"n3"}}

// newScaling starts a cluster of one node, with ports for five.
func newScaling(t *testing.T) *cluster {
	c := newCluster(t, manifest{nodes: 5})
	c.declare("n1")
	c.startAndApply()
	return c
}

// startRoamingFeed publishes 5,000 messages a second with a client that is given only one node.
func (c *cluster) startRoamingFeed(node string) *feed {
	f := &feed{topic: "orders", size: 100, burst: 50, every: 10 * time.Millisecond}
	f.start(c, c.roamingClient(client.Options{}, node))
	c.awaitBytes(f, 5000*f.size)
	return f
}

// The test prints its figures, and fails only if a message is wrong or a remaining node restarts.
// The 5,000 messages a second use the text protocol; HTTP and Kafka add up to 50 each.
func TestScaleUnderLoad(t *testing.T) {
	c := newScaling(t)
	text, web, kafka := c.startRoamingFeed("n1"), c.httpFlow(), c.kafkaFlow("n1")
	c.startFlows(web, kafka)
	var longest pauses
	for _, nodes := range scaleSteps {
		web.slowest.Store(0)
		kafka.slowest.Store(0)
		from, began, acked := len(c.names), clock.Mono(), text.acked.Load()
		gapc := make(chan time.Duration, 1)
		measuring, stop := context.WithCancel(t.Context())
		go func() { gapc <- text.longestGap(measuring.Done()) }()
		c.names = nodes
		c.keepingProcesses(c.applyDeclared)
		took := clock.Mono() - began
		c.awaitBytes(text, 5000*text.size)
		c.awaitFlows(web, kafka)
		stop()
		step := pauses{<-gapc, time.Duration(web.slowest.Load()), time.Duration(kafka.slowest.Load())}
		fmt.Printf("%d -> %d nodes: ready after %v at %.0f messages/s; longest pause: %v\n", from, len(nodes),
			took.Round(time.Millisecond), float64(text.acked.Load()-acked)/(clock.Mono()-began).Seconds(), step)
		longest = pauses{max(longest.text, step.text), max(longest.http, step.http), max(longest.kafka, step.kafka)}
		c.checkFeeds(text)
	}
	text.stop()
	c.finishFlows(web, kafka)
	c.finishFeeds(text)
	fmt.Printf("longest pause of publishing (target 0.5s): %v; %d messages\n", longest, text.acked.Load())
}

// pauses has the longest pause of publishing for each protocol.
type pauses struct{ text, http, kafka time.Duration }

func (p pauses) String() string {
	return fmt.Sprintf("text %d ms, HTTP %d ms, Kafka %d ms", p.text.Milliseconds(), p.http.Milliseconds(), p.kafka.Milliseconds())
}

// Each run adds a node with an empty folder to three nodes without messages, and removes it again.
func TestScaleAddsAnEmptyNode(t *testing.T) {
	c := newCluster(t, manifest{nodes: 9})
	added := c.names[3:]
	c.declare("n1", "n2", "n3")
	c.startAndApply()
	var times []time.Duration
	for _, node := range added {
		c.names = []string{"n1", "n2", "n3", node}
		c.keepingProcesses(func() {
			began := clock.Mono()
			c.applyDeclared()
			times = append(times, (clock.Mono() - began).Round(time.Millisecond))
		})
		c.names = c.names[:3]
		c.keepingProcesses(c.applyDeclared)
	}
	median, _ := medianAndMax(times)
	fmt.Printf("an empty node, from apply to Ready (target 2s): median %v of %v\n", median, times)
}

// During each change, nodes and the controller are killed at random moments. There is no HTTP flow,
// because its requests would end with the controller.
func TestScaleWithKills(t *testing.T) {
	number := uint64(seed)
	if number == 0 {
		number = rand.Uint64N(1_000_000) + 1
	}
	random := rand.New(rand.NewPCG(number, 3))
	t.Logf("WIBER_E2E_SEED=%d", number)
	c := newScaling(t)
	text, kafka := c.startRoamingFeed("n1"), c.kafkaFlow("n1")
	c.startFlows(kafka)
	var controllers, nodes int
	for _, step := range scaleSteps {
		spared, victims := c.awaitController(), slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.names, step))))
		c.declare(step...)
		c.run("apply", "-f", "cluster.yaml", "--no-start")
		for range 4 {
			wait(time.Duration(random.IntN(300)) * time.Millisecond) // a change takes about a second
			if random.IntN(3) == 0 {
				c.killController()
				controllers++
				wait(time.Duration(random.IntN(300)) * time.Millisecond)
				c.launchController()
				continue
			}
			victim := victims[random.IntN(len(victims))]
			for _, pid := range c.running(victim) {
				if syscall.Kill(pid, syscall.SIGKILL) == nil {
					delete(spared, victim)
					nodes++
				}
			}
		}
		c.awaitController()
		c.awaitBytes(text, 5000*text.size) // by now the controller has noticed the last kill
		c.run("wait", "cluster/e2e", "--for=condition=Ready", "--timeout", fmt.Sprint(busy*time.Minute))
		after := c.awaitController()
		for _, name := range step {
			if was, ok := spared[name]; len(after) != len(step) || ok && after[name].Status.PID != was.Status.PID {
				t.Fatalf("want %v, and %s with pid %d:\n%s", step, name, was.Status.PID, c.run("get", "nodes", "-o", "wide"))
			}
		}
		c.awaitFlows(kafka)
		c.checkFeeds(text)
	}
	text.stop()
	c.finishFlows(kafka)
	c.finishFeeds(text)
	c.checkFoldersKept("n1", "n2", "n4", "n5")
	c.checkNoEvents(v1alpha1.EventDataDamaged)
	fmt.Printf("seed %d: %d messages, %d kills of nodes and %d of the controller\n", number, text.acked.Load(), nodes, controllers)
}
