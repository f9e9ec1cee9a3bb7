package e2e

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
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
	"github.com/wiber/wiber/topics/client"
)

// killSeconds is the number of seconds for which TestProcessesAreKilledAtRandom kills processes.
var killSeconds = setting("WIBER_E2E_KILL_SECONDS", 20)

// supervisor is a controller process that a test kills and starts again. The nodes are started by
// the controller, so they are not child processes of the test.
type supervisor struct {
	*cluster
	cmd *exec.Cmd // the controller's process; nil while the controller is not running
}

// newSupervisor creates a cluster without starting its controller.
func newSupervisor(t testing.TB, m manifest) *supervisor {
	s := &supervisor{cluster: newCluster(t, m)}
	t.Cleanup(s.kill)
	return s
}

// begin starts the controller without waiting for it.
func (s *supervisor) begin() {
	s.t.Helper()
	log, err := os.OpenFile(filepath.Join(s.dir, "up.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	s.cmd = s.command("controller", "--state", filepath.Join(s.dir, ".data", "controller"))
	s.cmd.Stdout, s.cmd.Stderr = log, log
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := s.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
}

// answers waits until the controller responds, and returns its nodes.
func (s *supervisor) answers() (nodes map[string]v1alpha1.Node) {
	s.t.Helper()
	eventually(s.t, 30*time.Second, "the controller answers", func() (err error) {
		nodes, err = s.nodes()
		return err
	})
	return nodes
}

// kill terminates the controller with SIGKILL.
func (s *supervisor) kill() {
	if s.cmd != nil {
		s.cmd.Process.Kill()
		s.cmd.Wait()
		s.cmd = nil
	}
}

// apply starts the controller, applies cluster.yaml, and waits until all nodes are ready.
func (s *supervisor) apply() {
	s.t.Helper()
	s.begin()
	s.answers()
	s.run("apply", "-f", "cluster.yaml")
	s.awaitReady(s.names...)
}

// running returns the pids of the processes that run as this node. It omits a process that the
// controller has forked for the node but that has not called exec yet.
func (s *supervisor) running(node string) (pids []int) {
	for _, pid := range s.processes() {
		arguments, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cmdline"))
		if err == nil && strings.Contains(string(arguments), "\x00node\x00--id\x00"+node+"\x00") {
			pids = append(pids, pid)
		}
	}
	return pids
}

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
		// A payload line cannot be mistaken for a MSG line, because each payload is just a number.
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
	if testing.Short() {
		t.Skip("it starts a real cluster")
	}
	s := newSupervisor(t, manifest{})
	s.apply()
	s.run("pub", "ticks", "0")
	sub := s.rawSub("n1", "ticks")

	cl := s.client(client.Options{}, "n1", "n2", "n3")
	producer, err := cl.Producer(client.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	ctx, stop := context.WithCancel(context.Background())
	sent := 1
	var publishing sync.WaitGroup
	publishing.Go(func() {
		ticker := clock.NewTicker(5 * time.Millisecond)
		defer ticker.Stop()
		for ; ctx.Err() == nil; sent++ {
			err := producer.Send(context.Background(), client.Message{Topic: "ticks", Value: strconv.AppendInt(nil, int64(sent), 10)}, func(r client.Result) {
				if r.Err != nil {
					t.Errorf("message %d: %v", r.N, r.Err)
				}
			})
			if err != nil {
				t.Error(err)
				return
			}
			<-ticker.C()
		}
	})
	defer publishing.Wait()
	defer stop()

	before := s.answers()
	unchanged := func(when string, but ...string) {
		t.Helper()
		now := s.answers()
		for _, node := range s.names {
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
		s.kill()
		s.begin()
		// This wait is short, so that the next kill may hit the new controller before it serves
		// requests.
		wait(time.Duration(rand.IntN(100)) * time.Millisecond)
		s.kill()
		s.begin()
		unchanged(fmt.Sprintf("round %d", round))
	}

	// A node exits while there is no controller.
	s.kill()
	victim := before["n2"].Status.PID
	if err := syscall.Kill(victim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	s.begin()
	unchanged("with n2 dead", "n2")
	s.awaitReady(s.names...)
	if n2 := s.answers()["n2"].Status; n2.PID == victim || n2.Restarts != before["n2"].Status.Restarts+1 {
		t.Errorf("n2: %+v", n2)
	}
	before = s.answers()

	// The controller is killed while it starts a node. The node must end up with exactly one
	// process.
	for range 3 {
		if err := syscall.Kill(s.pid("n3"), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		eventually(t, 30*time.Second, "n3 is about to start", func() error {
			n3 := s.answers()["n3"].Status
			if n3.NextStart == nil {
				return fmt.Errorf("it is %s %s", n3.Phase, n3.Reason)
			}
			wait(n3.NextStart.Sub(clock.Now()) + time.Duration(rand.IntN(40)-5)*time.Millisecond)
			return nil
		})
		s.kill()
		s.begin()
		s.awaitReady(s.names...)
		if pids := s.running("n3"); len(pids) != 1 || pids[0] != s.pid("n3") {
			t.Errorf("processes of n3: %v, the controller says %d", pids, s.pid("n3"))
		}
	}
	unchanged("after starts that were cut short", "n3")

	stop()
	publishing.Wait()
	if err := producer.Flush(context.Background()); err != nil {
		t.Error(err)
	}
	eventually(t, 30*time.Second, "the subscription has everything", func() error { return sub.gapless(sent) })
}

// If nodes were started by hand, the controller adopts them and manages them like nodes that it has
// started itself.
func TestNodesStartedByHandAreAdopted(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it starts a real cluster")
	}
	s := newSupervisor(t, manifest{})
	byHand := map[string]*exec.Cmd{}
	ended := map[string]chan error{}
	for _, node := range s.names {
		cmd := s.command("node", "--id", node, "--config", filepath.Join(s.dir, "cluster.yaml"), "--data-root", filepath.Join(s.dir, ".data"))
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		byHand[node], ended[node] = cmd, make(chan error, 1)
		go func() { ended[node] <- cmd.Wait() }()
	}
	for _, node := range s.names {
		eventually(t, 30*time.Second, node+" answers", func() error { _, err := s.status(node); return err })
	}
	s.apply()
	for name, n := range s.answers() {
		if n.Status.PID != byHand[name].Process.Pid || n.Status.Restarts != 0 || n.Status.Incarnation != 1 {
			t.Errorf("%s: %+v", name, n.Status)
		}
	}
	if out := s.run("events", "--for", "node/n1"); !strings.Contains(out, "Adopted") {
		t.Errorf("no event reports it:\n%s", out)
	}

	// After a kill, the controller reports the signal and restarts the node.
	s.run("kill", "n2")
	if err := <-ended["n2"]; err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("n2 ended with %v", err)
	}
	s.awaitReady(s.names...)
	n2 := s.answers()["n2"].Status
	if n2.Restarts != 1 || n2.LastTermination == nil || n2.LastTermination.Signal != "SIGKILL" && n2.LastTermination.Reason != "killed by user request (SIGKILL)" {
		t.Errorf("n2: %+v %+v", n2, n2.LastTermination)
	}
	// A restart drains the node, so its process must exit without an error.
	s.run("restart", "n1")
	if err := <-ended["n1"]; err != nil {
		t.Errorf("n1 ended with %v", err)
	}
	s.awaitReady(s.names...)
	s.run("down")
	if err := <-ended["n3"]; err != nil {
		t.Errorf("n3 ended with %v", err)
	}
}

// Nodes and the controller are killed at random. In the end all are ready, no acknowledged message
// is lost, a subscription has every message once, and no node ever had two processes.
func TestProcessesAreKilledAtRandom(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it kills for " + strconv.Itoa(killSeconds) + " s")
	}
	number := uint64(seed)
	if number == 0 {
		number = rand.Uint64N(1_000_000) + 1
	}
	random := rand.New(rand.NewPCG(number, 2))
	t.Logf("seed %d", number)
	s := newSupervisor(t, manifest{})
	s.apply()
	s.run("create", "topic", "orders", "--partitions", strconv.Itoa(verify.Partitions))
	target := &verify.Cluster{API: &apiclient.Client{Base: fmt.Sprintf("http://127.0.0.1:%d", s.gateway), Cluster: "e2e", HTTP: httpClient, Clock: clock}}
	for _, name := range s.names {
		node := s.answers()[name]
		target.Nodes = append(target.Nodes, node.Listening())
	}
	rec := history.NewRecorder(clock, history.Setup{Seed: number, Topic: "orders", Partitions: verify.Partitions, Nodes: s.names})
	workload, err := verify.StartWorkload(target, rec, 2000)
	if err != nil {
		t.Fatal(err)
	}
	defer workload.Stop()

	nodesKilled, controllersKilled, ackedBefore := 0, 0, rec.Acknowledged()
	killNode := func(sig syscall.Signal) {
		node := s.names[random.IntN(len(s.names))]
		for _, pid := range s.running(node) {
			if syscall.Kill(pid, sig) == nil {
				nodesKilled++
			}
		}
	}
	for end := clock.Mono() + time.Duration(killSeconds)*time.Second; clock.Mono() < end; {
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
			s.kill()
			controllersKilled++
			for range random.IntN(3) {
				killNode(syscall.SIGKILL)
			}
			wait(time.Duration(random.IntN(1000)) * time.Millisecond)
			s.begin()
		}
		wait(time.Duration(random.IntN(2000)) * time.Millisecond)
		// Half of the time, wait until the cluster has recovered. The other half of the time, the
		// next kill may hit a cluster that is still degraded.
		if random.IntN(2) == 0 {
			s.answers()
			s.awaitReady(s.names...)
		}
		for _, node := range s.names {
			if pids := s.running(node); len(pids) > 1 {
				t.Errorf("%s has the processes %v", node, pids)
			}
		}
	}
	ackedDuringKills := rec.Acknowledged() - ackedBefore
	s.answers()
	// A node that got SIGTERM while a second node was down delays its exit until the second node is
	// back. Wait until no node is still about to exit.
	for _, node := range s.names {
		eventually(t, 60*time.Second, node+" runs and is not leaving", func() error {
			status, err := s.nodeStatus(node)
			if err == nil && status.Process.Draining {
				err = fmt.Errorf("%+v", status.Process)
			}
			return err
		})
	}
	s.awaitReady(s.names...)
	eventually(t, 30*time.Second, "the cluster is Ready", func() error {
		var cl v1alpha1.Cluster
		err := getJSON(fmt.Sprintf("http://127.0.0.1:%d/apis/wiber.dev/v1alpha1/clusters/e2e", s.gateway), &cl)
		if err == nil && !v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterReady) {
			err = fmt.Errorf("%+v", cl.Status.Conditions)
		}
		return err
	})
	workload.Settle(history.StuckAfter, func() bool { return false })
	for _, err := range workload.Stop() {
		t.Error(err)
	}
	s.awaitSettled()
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
	if nodesKilled == 0 || controllersKilled == 0 || ackedDuringKills == 0 {
		t.Error("the run proves nothing: it acknowledged or killed nothing")
	}
	s.run("down")
}
