package e2e

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/verify"
	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/cmd/internal/verify/report"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// killSeconds is the number of seconds for which TestProcessesAreKilledAtRandom kills processes.
var killSeconds = setting("WIBER_E2E_KILL_SECONDS", 20)

// rawSub is a subscription that uses the text protocol directly on one connection. It does not
// reconnect, so a test notices if that connection breaks.
type rawSub struct {
	conn net.Conn
	endc chan struct{}

	mu      sync.Mutex
	offsets []uint64
	err     error
}

func (c *cluster) rawSub(node, topic string) *rawSub {
	c.t.Helper()
	conn, err := net.Dial("tcp", c.addresses(node)[0])
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	if _, err := fmt.Fprintf(conn, "SUB %s 1 from=earliest\n", topic); err != nil {
		c.t.Fatal(err)
	}
	s := &rawSub{conn: conn, endc: make(chan struct{})}
	go s.read()
	return s
}

func (s *rawSub) read() {
	defer close(s.endc)
	lines := bufio.NewReader(s.conn)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			s.mu.Lock()
			s.err = err
			s.mu.Unlock()
			return
		}
		// A payload line cannot be mistaken for a MSG line, because the payloads are too short.
		if f := strings.Fields(line); len(f) > 4 && f[0] == "MSG" {
			offset, err := strconv.ParseUint(f[3], 10, 64)
			s.mu.Lock()
			if err != nil {
				s.err = err
			}
			s.offsets = append(s.offsets, offset)
			s.mu.Unlock()
		}
	}
}

// gapless returns nil if the offsets 0 to n-1 have each arrived once and in order, and the
// connection has not broken. Otherwise it returns an error.
func (s *rawSub) gapless(n int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	for i, offset := range s.offsets {
		if offset != uint64(i) {
			return fmt.Errorf("offset %d came as number %d", offset, i)
		}
	}
	if len(s.offsets) != n {
		return fmt.Errorf("%d messages came, %d were acknowledged", len(s.offsets), n)
	}
	return nil
}

// The controller is killed with SIGKILL at random moments and restarted. The nodes keep their pids
// and restart counts, an open subscription continues, and a node that exited while the controller
// was down is restarted.
func TestControllerIsKilledAtAnyTime(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	c.startAndApply()
	ticks := &feed{topic: "ticks", size: 8, burst: 1, every: 25 * time.Millisecond}
	c.startFeeds(ticks)
	sub := c.rawSub("n1", ticks.topic)

	before := c.awaitController()
	unchanged := func(when string, but ...string) {
		t.Helper()
		now := c.awaitController()
		for _, node := range c.names {
			if len(but) > 0 && but[0] == node {
				continue
			}
			was, is := before[node].Status, now[node].Status
			if is.PID != was.PID || is.Restarts != was.Restarts || is.PID == 0 {
				t.Errorf("%s: %s has pid %d and %d restarts, had %d and %d", when, node, is.PID, is.Restarts, was.PID, was.Restarts)
			}
		}
	}
	for round := range 5 {
		wait(time.Duration(rand.IntN(300)) * time.Millisecond)
		c.killController()
		c.launchController()
		// This wait is short, so that the next kill may hit the new controller before it serves
		// requests.
		wait(time.Duration(rand.IntN(100)) * time.Millisecond)
		c.killController()
		c.launchController()
		unchanged(fmt.Sprintf("round %d", round))
	}

	// A node exits while there is no controller.
	c.killController()
	victim := before["n2"].Status.PID
	if err := syscall.Kill(victim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.launchController()
	unchanged("with n2 dead", "n2")
	c.awaitReady(c.names...)
	if n2 := c.awaitController()["n2"].Status; n2.PID == victim || n2.Restarts != before["n2"].Status.Restarts+1 {
		t.Errorf("n2: %+v", n2)
	}
	before = c.awaitController()

	// The controller is killed while it starts a node. The node must end up with exactly one
	// process.
	for range 3 {
		if err := syscall.Kill(c.pid("n3"), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		eventually(t, 30*time.Second, "n3 is about to start", func() error {
			n3 := c.awaitController()["n3"].Status
			if n3.NextStart == nil {
				return fmt.Errorf("it is %s %s", n3.Phase, n3.Reason)
			}
			wait(n3.NextStart.Sub(clock.Now()) + time.Duration(rand.IntN(40)-5)*time.Millisecond)
			return nil
		})
		c.killController()
		c.launchController()
		c.awaitReady(c.names...)
		if pids := c.running("n3"); len(pids) != 1 || pids[0] != c.pid("n3") {
			t.Errorf("processes of n3: %v, the controller says %d", pids, c.pid("n3"))
		}
	}
	unchanged("after starts that were cut short", "n3")

	ticks.stop()
	eventually(t, 30*time.Second, "the subscription has everything", func() error { return sub.gapless(int(ticks.acked.Load())) })
}

// If nodes were started by hand, the controller adopts them and manages them like nodes that it has
// started itself.
func TestNodesStartedByHandAreAdopted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	for _, node := range c.names {
		c.startByHand(node, "--data-root", filepath.Join(c.dir, ".data"))
	}
	for _, node := range c.names {
		eventually(t, 30*time.Second, node+" answers", func() error { _, err := c.status(node); return err })
	}
	c.startAndApply()
	for name, n := range c.awaitController() {
		if n.Status.PID != c.byHand[name].Process.Pid || n.Status.Restarts != 0 || n.Status.Incarnation != 1 {
			t.Errorf("%s: %+v", name, n.Status)
		}
	}
	if out := c.run("events", "--for", "node/n1"); !strings.Contains(out, "Adopted") {
		t.Errorf("no event reports it:\n%s", out)
	}

	// After a kill, the controller reports the signal and restarts the node.
	c.run("kill", "n2")
	if <-c.byHand["n2"].endc; !strings.Contains(c.byHand["n2"].ProcessState.String(), "killed") {
		t.Errorf("n2 ended with %v", c.byHand["n2"].ProcessState)
	}
	c.awaitReady(c.names...)
	n2 := c.awaitController()["n2"].Status
	if n2.Restarts != 1 || n2.LastTermination == nil || n2.LastTermination.Signal != "SIGKILL" && n2.LastTermination.Reason != "killed by user request (SIGKILL)" {
		t.Errorf("n2: %+v %+v", n2, n2.LastTermination)
	}
	// A restart drains the node, so its process must exit without an error.
	c.run("restart", "n1")
	eventually(t, 30*time.Second, "n1 exits", c.byHand["n1"].exitedWell)
	c.awaitReady(c.names...)
	c.run("down")
	eventually(t, 30*time.Second, "n3 exits", c.byHand["n3"].exitedWell)
}

// Nodes and the controller are killed at random. In the end all are ready, no acknowledged message
// is lost, a subscription has every message once, and no node ever had two processes.
func TestProcessesAreKilledAtRandom(t *testing.T) {
	t.Parallel()
	number := uint64(seed)
	if number == 0 {
		number = rand.Uint64N(1_000_000) + 1
	}
	random := rand.New(rand.NewPCG(number, 2))
	t.Logf("seed %d", number)
	c := newCluster(t, manifest{})
	c.startAndApply()
	c.run("create", "topic", "orders", "--partitions", strconv.Itoa(verify.Partitions))
	target := &verify.Cluster{API: &apiclient.Client{Base: c.url(""), Cluster: "e2e", HTTP: httpClient, Clock: clock}}
	for _, name := range c.names {
		node := c.awaitController()[name]
		target.Nodes = append(target.Nodes, node.Listening())
	}
	rec := history.NewRecorder(clock, history.Setup{Seed: number, Topic: "orders", Partitions: verify.Partitions, Nodes: c.names})
	workload, err := verify.StartWorkload(target, rec, 2000)
	if err != nil {
		t.Fatal(err)
	}
	defer workload.Stop()

	nodesKilled, controllersKilled, ackedBefore := 0, 0, rec.Acknowledged()
	killNode := func(sig syscall.Signal) {
		node := c.names[random.IntN(len(c.names))]
		for _, pid := range c.running(node) {
			if syscall.Kill(pid, sig) == nil {
				nodesKilled++
			}
		}
	}
	// A slow machine has so few rounds that chance may spare the controller or all nodes.
	killed := func() bool { return nodesKilled > 0 && controllersKilled > 0 }
	for end := clock.Mono() + time.Duration(killSeconds)*time.Second; clock.Mono() < end || !killed() && clock.Mono() < end+busy*time.Minute; {
		switch random.IntN(8) {
		case 0, 1, 2:
			killNode(syscall.SIGKILL)
		case 3:
			killNode(syscall.SIGKILL)
			killNode(syscall.SIGKILL)
		case 4:
			killNode(syscall.SIGTERM)
		default:
			// Kill the controller, kill up to two nodes while it is down, and then start it again.
			c.killController()
			controllersKilled++
			for range random.IntN(3) {
				killNode(syscall.SIGKILL)
			}
			wait(time.Duration(random.IntN(1000)) * time.Millisecond)
			c.launchController()
		}
		wait(time.Duration(random.IntN(2000)) * time.Millisecond)
		// Half of the time, wait until the cluster has recovered. The other half of the time, the
		// next kill may hit a cluster that is still degraded.
		if random.IntN(2) == 0 {
			c.awaitController()
			c.awaitReady(c.names...)
		}
		for _, node := range c.names {
			if pids := c.running(node); len(pids) > 1 {
				t.Errorf("%s has the processes %v", node, pids)
			}
		}
	}
	ackedDuringKills := rec.Acknowledged() - ackedBefore
	c.awaitController()
	// A node that got SIGTERM while a second node was down delays its exit until the second node is
	// back. Wait until no node is still about to exit.
	for _, node := range c.names {
		eventually(t, 60*time.Second, node+" runs and is not leaving", func() error {
			status, err := c.nodeStatus(node)
			if err == nil && status.Process.Draining {
				err = fmt.Errorf("%+v", status.Process)
			}
			return err
		})
	}
	c.awaitReady(c.names...)
	eventually(t, 30*time.Second, "the cluster is Ready", func() error {
		var cl v1alpha1.Cluster
		err := getJSON(c.url("/apis/wiber.dev/v1alpha1/clusters/e2e"), &cl)
		if err == nil && !v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterReady) {
			err = fmt.Errorf("%+v", cl.Status.Conditions)
		}
		return err
	})
	workload.Settle(history.StuckAfter, func() bool { return false })
	for _, err := range workload.Stop() {
		t.Error(err)
	}
	c.awaitSettled()
	if err := verify.ReadReplicas(target, rec, verify.Patience); err != nil {
		t.Fatal(err)
	}
	record := rec.Record()
	result := history.Check(record)
	if result.Verdict != history.Pass {
		report.Text(t.Output(), record, result)
		t.Error(result.Reason)
	}
	fmt.Printf("killed for %d s: seed=%d nodes=%d controllers=%d acked=%d (%d during the kills) unknown=%d\n",
		killSeconds, number, nodesKilled, controllersKilled, result.Counts.Acknowledged, ackedDuringKills, result.Counts.Unknown)
	if !killed() || ackedDuringKills == 0 {
		t.Error("the run proves nothing: it acknowledged or killed nothing")
	}
	c.run("down")
}
