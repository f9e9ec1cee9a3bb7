package wibertest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
)

var three = Options{Nodes: 3, Topics: map[string]int{"orders": 2}}

// innerTest is a test whose failures and cleanup the outer test controls.
type innerTest struct {
	testing.TB
	mu       sync.Mutex
	output   []string
	failed   bool
	cleanups []func()
}

// inner runs a test, and returns what it printed.
func inner(t testing.TB, test func(*innerTest)) (output string, failed bool) {
	in := &innerTest{TB: t}
	var wg sync.WaitGroup
	wg.Go(func() { test(in) })
	wg.Wait()
	for _, cleanup := range slices.Backward(in.cleanups) {
		cleanup()
	}
	return strings.Join(in.output, "\n"), in.failed
}

func (t *innerTest) Cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

func (t *innerTest) TempDir() string {
	dir, err := os.MkdirTemp("", "wibertest")
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("%v", err)
		}
	})
	return dir
}

func (t *innerTest) Logf(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.output = append(t.output, fmt.Sprintf(format, args...))
}

func (t *innerTest) Errorf(format string, args ...any) {
	t.Logf(format, args...)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failed = true
}

func (t *innerTest) Fatalf(format string, args ...any) {
	t.Errorf(format, args...)
	runtime.Goexit()
}

func (t *innerTest) Failed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failed
}

// publish publishes a message to orders/0, and returns its offset.
func publish(t testing.TB, c *Cluster, id string) uint64 {
	t.Helper()
	cl, err := client.New(client.Options{Nodes: c.Addresses(), Clock: timesvc.NewSystem(timesvc.Skew{})})
	if err != nil {
		t.Fatalf("%v", err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	receipt, err := cl.Publish(ctx, client.Message{Topic: "orders/0", ID: []byte(id), Value: []byte(id)})
	if err != nil {
		t.Fatalf("publish %s: %v", id, err)
	}
	return receipt.Offset
}

func refuses(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

func TestAllNodesAreReadyAndKnowTheTopics(t *testing.T) {
	t.Parallel()
	for nodes, want := range map[int]int{0: 1, 2: 2, 5: 5} {
		c := Start(t, Options{Nodes: nodes, Topics: map[string]int{"orders": 7, "refunds": 1}})
		if len(c.URLs()) != want || len(c.Brokers()) != want || len(c.Addresses()) != want {
			t.Fatalf("Nodes: %d gives %v, %v and %v", nodes, c.URLs(), c.Brokers(), c.Addresses())
		}
		for i, url := range c.URLs() {
			if topic, ok := c.nodes[i].backend().Topic("orders"); !ok || topic.Partitions != 7 {
				t.Errorf("n%d has the topic %v", i+1, topic)
			}
			resp, err := http.Get(url + "/v1/status")
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if !strings.Contains(strings.ReplaceAll(string(body), " ", ""), fmt.Sprintf(`"node":"n%d"`, i+1)) {
				t.Errorf("%s: %s", url, body)
			}
		}
	}
}

func TestKilledNodesKeepPortsAndData(t *testing.T) {
	t.Parallel()
	c := Start(t, three)
	publish(t, c, "first")
	all := c.Inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, Nodes: []string{"n1", "n2", "n3"}})
	third := c.Inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, Nodes: []string{"n3"}})
	for _, addr := range slices.Concat(c.Brokers(), c.Addresses()) {
		if !refuses(addr) {
			t.Errorf("a killed node accepts connections at %s", addr)
		}
	}
	all()
	all()
	if b := c.Brokers(); refuses(b[0]) || refuses(b[1]) || !refuses(b[2]) {
		t.Error("n1 and n2 must run again, and n3 must not, because it has a second fault")
	}
	third()
	if first, second := publish(t, c, "first"), publish(t, c, "second"); first != 0 || second != 1 {
		t.Errorf("the offsets are %d and %d", first, second)
	}
}

func TestLeaderOfFollowsElections(t *testing.T) {
	t.Parallel()
	c := Start(t, three)
	c.Inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, LeaderOf: "orders/1"})
	c.Inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, LeaderOf: "orders/1"})
	last := slices.DeleteFunc(slices.Clone(c.nodes), (*node).isKilled)
	if len(last) != 1 {
		t.Fatalf("%d nodes are running", len(last))
	}
	const want = "leaderOf orders/1: there is no leader, because only 1 of 3 nodes are running"
	if _, err := c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, LeaderOf: "orders/1"}); fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestFaultsEndAfterTheirDuration(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{})
	for i, action := range []v1alpha1.FaultAction{v1alpha1.FaultKill, v1alpha1.FaultPause} {
		const duration = 100 * time.Millisecond
		began := time.Now()
		c.Inject(v1alpha1.FaultSpec{Action: action, Nodes: []string{"n1"}, Duration: v1alpha1.Duration(duration)})
		if offset := publish(t, c, string(action)); offset != uint64(i) || time.Since(began) < duration {
			t.Errorf("%s: offset %d after %v", action, offset, time.Since(began))
		}
	}
}

func TestInvalidInputFailsTheTest(t *testing.T) {
	t.Parallel()
	kill := v1alpha1.FaultKill
	for _, x := range []struct {
		options Options
		fault   v1alpha1.FaultSpec
		want    string
	}{
		{options: Options{Nodes: -1}, want: "Options.Nodes is -1, but must be from 1 to 99"},
		{options: Options{Nodes: 100}, want: "Options.Nodes is 100"},
		{options: Options{Topics: map[string]int{"orders": 0}}, want: `Options.Topics["orders"]: spec.partitions`},
		{options: Options{Topics: map[string]int{"a b": 1}}, want: `Options.Topics["a b"]: metadata.name`},
		{want: "spec.action"},
		{fault: v1alpha1.FaultSpec{Action: kill}, want: "spec.nodes"},
		{fault: v1alpha1.FaultSpec{Action: kill, Nodes: []string{"n2"}}, want: `n2`},
		{fault: v1alpha1.FaultSpec{Action: kill, LeaderOf: "orders"}, want: "spec.leaderOf"},
		{fault: v1alpha1.FaultSpec{Action: kill, LeaderOf: "orders/0"}, want: `topic "orders" not found`},
		{Options{Topics: three.Topics}, v1alpha1.FaultSpec{Action: kill, LeaderOf: "orders/2"}, `the last partition of topic "orders" is 1`},
		{fault: v1alpha1.FaultSpec{Action: v1alpha1.FaultPartition, Nodes: []string{"n1"}}, want: "needs two nodes"},
	} {
		output, failed := inner(t, func(t *innerTest) { Start(t, x.options).Inject(x.fault) })
		if first, _, _ := strings.Cut(output, "wibertest: the logs"); !failed || !strings.Contains(first, x.want) {
			t.Errorf("%+v, %+v: got %q, want a failure with %q", x.options, x.fault, first, x.want)
		}
	}
}

func TestNodeThatExitsFailsTheTest(t *testing.T) {
	t.Parallel()
	output, failed := inner(t, func(t *innerTest) {
		c := Start(t, Options{})
		n := c.nodes[0]
		if err := n.backend().Drain(context.Background(), "a test", true); err != nil {
			t.Fatalf("%v", err)
		}
		<-n.exited
	})
	if !failed || !strings.Contains(output, "node n1 has exited") || !strings.Contains(output, "node is running") {
		t.Errorf("failed: %v, output: %s", failed, output)
	}
}

// The test is not parallel, because it counts the goroutines and descriptors of the process.
func TestNothingIsLeftBehind(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	long := v1alpha1.Duration(time.Minute)
	faults := []v1alpha1.FaultSpec{
		{Action: v1alpha1.FaultKill, Duration: long},
		{Action: v1alpha1.FaultPause},
		{Action: v1alpha1.FaultPartition, Duration: long},
		{Action: v1alpha1.FaultDelay, Delay: long},
		{Action: v1alpha1.FaultSlowDisk, Delay: long},
		{Action: v1alpha1.FaultFullDisk},
		{Action: v1alpha1.FaultDropResponse},
		{Action: v1alpha1.FaultDelayResponse, Delay: long},
		{Action: v1alpha1.FaultKafkaError, Error: "NOT_ENOUGH_REPLICAS"},
	}
	// Each cycle heals one fault, and ends with all faults active and a request in flight on each node.
	cycle := func(i int) {
		output, _ := inner(t, func(t *innerTest) {
			c := Start(t, three)
			publish(t, c, "first")
			for k, f := range faults {
				f.Nodes = []string{c.nodes[(i+k)%3].name()}
				if heal := c.Inject(f); k == i%len(faults) {
					heal()
					c.Inject(f)
				}
			}
			for _, addr := range c.Addresses() {
				if conn, err := net.Dial("tcp", addr); err == nil {
					fmt.Fprintln(conn, "PUB orders second")
					t.cleanups = slices.Insert(t.cleanups, 0, func() { conn.Close() })
				}
			}
		})
		if output != "" {
			t.Fatalf("cycle %d printed %s", i, output)
		}
	}
	count := func() (goroutines, descriptors, files int) {
		open, _ := os.ReadDir("/dev/fd")
		left, _ := os.ReadDir(temp)
		return runtime.NumGoroutine(), len(open), len(left)
	}
	goroutines := runtime.NumGoroutine()
	cycle(0) // opens the descriptors that the runtime keeps
	_, descriptors, _ := count()
	for i := 1; i < *cycles; i++ {
		cycle(i)
	}
	for deadline := time.Now().Add(patience); ; <-time.After(time.Millisecond) {
		g, d, f := count()
		if g <= goroutines && d <= descriptors && f == 0 {
			return
		}
		if time.Now().After(deadline) {
			stacks := make([]byte, 1<<16)
			t.Fatalf("%d goroutines, %d descriptors and %d files are left:\n%s", g-goroutines, d-descriptors, f, stacks[:runtime.Stack(stacks, true)])
		}
	}
}

var cycles = flag.Int("cycles", 9, "the number of clusters in TestNothingIsLeftBehind")

// BenchmarkStart measures Start with one topic. Run it with -benchtime 500x.
func BenchmarkStart(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			var took []float64
			for b.Loop() {
				output, failed := inner(b, func(t *innerTest) {
					began := time.Now()
					Start(t, Options{Nodes: nodes, Topics: map[string]int{"orders": 1}})
					took = append(took, 1000*time.Since(began).Seconds())
				})
				if failed {
					b.Fatal(output)
				}
			}
			slices.Sort(took)
			b.ReportMetric(took[len(took)/2], "median-ms")
			b.ReportMetric(took[len(took)*99/100], "p99-ms")
			b.ReportMetric(took[len(took)-1], "max-ms")
		})
	}
}
