package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// separated is a cluster in which each node has its own network namespace. A router connects the
// namespaces, and can drop the packets between any two nodes.
type separated struct {
	*cluster
	prefix string // the common prefix of the names of the cluster's network namespaces
}

// newSeparated creates the namespaces and starts the nodes. It skips the test if this process is
// not allowed to create network namespaces.
func newSeparated(t *testing.T) *separated {
	t.Helper()
	s := &separated{newCluster(t, manifest{}), fmt.Sprintf("wiber-%d-", os.Getpid())}
	if out, err := exec.Command("ip", "netns", "add", s.prefix+"router").CombinedOutput(); err != nil {
		t.Skipf("NOT TESTED: network namespaces need root and the ip command: %v %s", err, out)
	}
	t.Cleanup(func() { s.ip("netns", "del", s.prefix+"router") })
	router := s.prefix + "router"
	s.ip("netns", "exec", router, "sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
	for _, node := range s.names {
		ns, subnet := s.prefix+node, strings.TrimSuffix(address(node), ".1")
		s.ip("netns", "add", ns)
		t.Cleanup(func() { s.ip("netns", "del", ns) })
		s.ip("link", "add", node, "netns", router, "type", "veth", "peer", "name", "eth0", "netns", ns)
		s.ip("-n", router, "addr", "add", subnet+".254/24", "dev", node)
		s.ip("-n", router, "link", "set", node, "up")
		s.ip("-n", ns, "addr", "add", address(node)+"/24", "dev", "eth0")
		s.ip("-n", ns, "link", "set", "eth0", "up")
		s.ip("-n", ns, "link", "set", "lo", "up")
		s.ip("-n", ns, "route", "add", "default", "via", subnet+".254")
		n := s.node[node]
		n.Host = address(node)
		s.node[node] = n
	}
	s.declare(s.names...)
	if err := os.WriteFile(filepath.Join(s.dir, "wiber.key"), []byte(strings.Repeat("01", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, node := range s.names {
		s.begin(node)
	}
	for _, node := range s.names {
		eventually(t, 30*time.Second, node+" is ready", func() error { return s.ready(node) })
	}
	return s
}

// begin starts a node in its network namespace.
func (s *separated) begin(node string) {
	s.t.Helper()
	cmd := s.nodeCommand(node, "--data-root", ".data", "--key-file", "wiber.key")
	wrap(cmd, "ip", "netns", "exec", s.prefix+node)
	s.spawnNode(node, cmd)
}

// address returns the IP address of a node such as n1. Each node is in a different subnet.
func address(node string) string { return "10.231." + node[1:] + ".1" }

func (s *separated) ip(args ...string) {
	s.t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		s.t.Errorf("ip %s: %v %s", strings.Join(args, " "), err, out)
	}
}

// cut makes the router drop all packets between two nodes, and heal restores the link.
func (s *separated) cut(a, b string)  { s.rule("add", a, b) }
func (s *separated) heal(a, b string) { s.rule("del", a, b) }

func (s *separated) rule(verb, a, b string) {
	s.t.Helper()
	s.ip("-n", s.prefix+"router", "rule", verb, "from", address(a), "to", address(b), "blackhole")
	s.ip("-n", s.prefix+"router", "rule", verb, "from", address(b), "to", address(a), "blackhole")
}

// in runs f in a node's network namespace. The sockets and processes that f creates belong to that
// namespace.
func (s *separated) in(node string, f func() error) error {
	return inNetwork("/run/netns/"+s.prefix+node, f)
}

// dialer returns a dial function that connects from inside a node's network namespace.
func (s *separated) dialer(node string) func(ctx context.Context, addr string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (conn net.Conn, err error) {
		err = s.in(node, func() error {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
			return err
		})
		return conn, err
	}
}

// get sends a GET request to a node's HTTP port, from inside that node's network namespace, and
// decodes the JSON response into v.
func (s *separated) get(node, path string, v any) error {
	dial := s.dialer(node)
	c := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) }}}
	return getJSONBy(&c, fmt.Sprintf("http://127.0.0.1:%d%s", s.node[node].HTTPPort, path), v)
}

func (s *separated) ready(node string) error { return s.get(node, "/readyz", new(any)) }

// linked returns nil if a node is connected to all others.
func (s *separated) linked(node string) error {
	var status nodestatus.Status
	err := s.get(node, "/v1/status", &status)
	for _, l := range status.Links {
		if !l.Up {
			err = fmt.Errorf("%s is not connected to %s", node, l.Node)
		}
	}
	return err
}

// longest records the longest duration of an operation.
type longest struct {
	mu sync.Mutex
	d  time.Duration
}

func (l *longest) took(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.d = max(l.d, d)
}

func (l *longest) get() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.d
}

// served records the longest time that a node took for each of three operations: reporting that it
// is ready, publishing and reading.
type served struct{ ready, publish, read longest }

// serve starts three loops that use one node until ctx ends: one publishes, one reads, and one
// checks that the node is ready. The result records the longest time that each operation took to
// succeed, including retries.
func (s *separated) serve(ctx context.Context, wg *sync.WaitGroup, node string) *served {
	got := new(served)
	c, err := client.New(client.Options{Nodes: []string{fmt.Sprintf("127.0.0.1:%d", s.node[node].Port)}, Dial: s.dialer(node), Clock: clock, Deadline: 2 * time.Minute})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	again := func(l *longest, do func(i int) error) {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				for begin := clock.Mono(); ; wait(50 * time.Millisecond) {
					err := do(i)
					l.took(clock.Mono() - begin)
					if err == nil || ctx.Err() != nil {
						break
					}
				}
				wait(50 * time.Millisecond)
			}
		})
	}
	again(&got.ready, func(int) error { return s.ready(node) })
	again(&got.publish, func(i int) error {
		_, err := c.Publish(ctx, client.Message{Topic: fmt.Sprintf("from-%s-%d", node, i%8), ID: fmt.Appendf(nil, "%d", i), Value: []byte(node)})
		return err
	})
	again(&got.read, func(i int) error {
		h := c.History(ctx, fmt.Sprintf("from-%s-%d", node, i%8), client.HistoryOptions{Read: wire.ReadLinearizable})
		defer h.Close()
		for h.Next() {
		}
		return h.Err()
	})
	return got
}

var cutFor = time.Duration(setting("WIBER_E2E_CUT_SECONDS", 15)) * time.Second

// While two of three nodes cannot reach each other, the third becomes the leader. After a few
// seconds all three nodes are ready and serve clients. One of the two separated nodes is then
// restarted, and becomes ready although the link is still down. When the link is restored, the two
// nodes reconnect within 5 s.
func TestOneBrokenLinkOfThree(t *testing.T) {
	// Not parallel: it has time limits.
	s := newSeparated(t)
	users, stop := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	defer serving.Wait()
	defer stop()
	all := map[string]*served{}
	for _, node := range s.names {
		all[node] = s.serve(users, &serving, node)
	}
	wait(time.Second)
	s.cut("n1", "n2")
	wait(cutFor)
	stop()
	serving.Wait()
	for _, node := range s.names {
		a := all[node]
		t.Logf("%s: longest without readiness %v, for a publish %v, for a read %v", node, a.ready.get(), a.publish.get(), a.read.get())
		if worst := max(a.ready.get(), a.publish.get(), a.read.get()); worst > 8*time.Second {
			t.Errorf("%s did not serve for %v", node, worst)
		}
	}
	s.byHand["n2"].end(syscall.SIGKILL)
	s.begin("n2")
	eventually(t, 10*time.Second, "n2 is ready after a restart", func() error { return s.ready("n2") })
	healed := clock.Mono()
	s.heal("n1", "n2")
	eventually(t, 90*time.Second, "n1 and n2 are connected", func() error { return errors.Join(s.linked("n1"), s.linked("n2")) })
	took := clock.Mono() - healed
	t.Logf("connected %v after the link was healed", took)
	if took > 5*time.Second {
		t.Errorf("it took %v", took)
	}
}
