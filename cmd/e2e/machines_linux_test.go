package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// spread is a cluster on three machines, each with a controller.
type spread struct {
	*network
	m1, m2, m3 *machine
	manifest   string // the cluster's manifest, as last applied
}

func newSpread(t *testing.T) *spread {
	n := newNetwork(t)
	s := &spread{network: n, m1: n.add("m1", "10.0.0.1"), m2: n.add("m2", "10.0.0.2"), m3: n.add("m3", "10.0.0.3")}
	s.manifest = fileBlocks(guideOnMachines(t))["cluster.yaml"]
	return s
}

func guideOnMachines(t *testing.T) string {
	_, text, _ := strings.Cut(readPage(t, "docs/deploy.md"), "\n## Three machines\n")
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// The scenarios in this test share one cluster, and each continues where the previous one ended.
func TestThreeMachines(t *testing.T) {
	t.Parallel()
	need(t, "openssl")
	s := newSpread(t)
	for _, story := range []struct {
		name string
		run  func()
	}{
		{"the commands of the guide", s.followGuide},
		{"strangers", s.strangers},
		{"settings roll out", s.rollOut},
		{"a restart is not a failure", s.restartOne},
		{"two restarts at once", s.restartTwo},
		{"stop and start from other machines", s.stopAndStart},
		{"up without --listen", s.upOnLoopback},
		{"a machine returns with another host", s.returnWithAnotherHost},
		{"a machine misses a deletion", s.missDeletion},
		{"down on each machine in turn", s.downInTurn},
	} {
		t.Log(story.name)
		if story.run(); t.Failed() {
			return
		}
	}
}

func TestMachineReturnsWithAnotherAddressForItsName(t *testing.T) {
	t.Parallel()
	s := newSpread(t)
	s.manifest = strings.ReplaceAll(s.manifest, "10.0.0.", "m")
	for _, m := range s.machines {
		m.write("wiber.key", strings.Repeat("01", key.Bytes))
		startController(m, m.name)
	}
	s.apply(s.m1, "--wait")
	stop := s.publish("returns")
	s.m3.lose()
	s.manifest += "  dedupIds: 5000\n"
	s.apply(s.m2, "")
	s.m3.boot("10.0.0.13")
	startController(s.m3, "m3")
	s.awaitSetting("dedupIds", "5000")
	stop()
}

// startController starts a machine's controller at the address or name host.
func startController(m *machine, host string) {
	m.net.t.Helper()
	m.run("wiberctl controller -d --key-file wiber.key --listen " + host + ":8080")
}

// apply applies the manifest on a machine, and returns the output.
func (s *spread) apply(m *machine, flags string) string {
	s.t.Helper()
	m.write("cluster.yaml", s.manifest)
	return m.run("wiberctl apply -f cluster.yaml --timeout 4m " + flags)
}

// awaitSetting waits until, on every machine, the given field of the cluster's spec has the given
// value and the cluster is ready.
func (s *spread) awaitSetting(field, value string) {
	s.t.Helper()
	for _, m := range s.machines {
		m.run("wiberctl wait cluster/shop --for=create --timeout 2m")
		m.run(fmt.Sprintf("wiberctl wait cluster/shop '--for=jsonpath={.spec.%s}=%s' --timeout 2m", field, value))
		m.run("wiberctl wait cluster/shop --for=condition=Ready --timeout 2m")
	}
}

// awaitOutput runs a command on a machine repeatedly, until the output contains the given text.
func (s *spread) awaitOutput(m *machine, command, text string) {
	s.t.Helper()
	eventually(s.t, 30*time.Second, fmt.Sprintf("%s prints %q", command, text), func() error {
		out, _ := m.try(command)
		if strings.Contains(out, text) {
			return nil
		}
		wait(500 * time.Millisecond) // each attempt starts a process
		return errors.New(out)
	})
}

func (s *spread) key() *key.Key {
	s.t.Helper()
	k, err := key.Read(filepath.Join(s.m1.disk, "wiber.key"))
	if err != nil {
		s.t.Fatal(err)
	}
	return k
}

// publish publishes to a new topic from outside the machines, until stop is called. No publish may
// fail, and stop checks that the topic has each message once.
func (s *spread) publish(topic string) (stop func()) {
	s.t.Helper()
	k := s.key()
	c, err := client.New(client.Options{
		Nodes: []string{"m1:9101", "m2:9101", "m3:9101"}, Clock: clock, Deadline: 2 * time.Minute, Login: access.LoginAs(access.Admin, k.Password),
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := s.dial(ctx, "tcp", addr)
			if err != nil {
				return nil, err
			}
			return access.StartTLS(ctx, conn, addr, k.ClientTLS())
		},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	sent, slowest := 0, time.Duration(0)
	one := func() {
		if _, err := c.Publish(context.Background(), client.Message{Topic: topic, ID: fmt.Append(nil, sent), Value: []byte("x")}); err != nil {
			s.t.Errorf("publish %d to %s: %v", sent, topic, err)
		}
		sent++
	}
	one()
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ; ctx.Err() == nil; wait(50 * time.Millisecond) {
			begin := clock.Mono()
			one()
			slowest = max(slowest, clock.Mono()-begin)
		}
	})
	s.t.Cleanup(func() { c.Close(); wg.Wait() })
	return func() {
		cancel()
		wg.Wait()
		h := c.History(s.t.Context(), topic, client.HistoryOptions{Read: wire.ReadLinearizable})
		defer h.Close()
		stored := 0
		for h.Next() {
			stored++
		}
		if stored != sent || h.Err() != nil {
			s.t.Errorf("%s has %d of %d messages: %v", topic, stored, sent, h.Err())
		}
		s.t.Logf("%d publishes, the slowest took %v", sent, slowest.Round(time.Millisecond))
	}
}

var prompt = regexp.MustCompile(`(?m)^(m\d)?\$ (.*)\n`)

// followGuide runs the shell sessions in "Three machines" of docs/deploy.md, and checks the
// output. A prompt such as "m1$" names the machine on which a command runs. Commands with a plain
// "$" prompt run on a fourth machine, the laptop.
func (s *spread) followGuide() {
	text := ""
	for _, rest := range strings.Split(guideOnMachines(s.t), "```shell-session\n")[1:] {
		block, _, _ := strings.Cut(rest, "```")
		text += block
	}
	laptop := s.add("laptop", "10.0.0.100")
	laptop.run("mkdir bin; ln -s " + wiberctl + " bin")
	// Replace scp with a local copy. This works because every machine's home folder can also be
	// reached as ../NAME, where NAME is the name of the machine.
	scp := `scp() { cp -P $(echo "$@" | sed -E 's,(m[123]):,../\1/,g'); }; `
	on := map[string]*machine{"": laptop, "m1": s.m1, "m2": s.m2, "m3": s.m3}
	s.machines = s.machines[:3]
	s.m1.write("cluster.yaml", s.manifest)
	outputs := prompt.Split(text, -1)[1:]
	for i, line := range prompt.FindAllStringSubmatch(text, -1) {
		if strings.HasPrefix(line[2], "kcat") && !hasProgram(s.t, "kcat") {
			continue
		}
		want := normal(outputs[i])
		eventually(s.t, 30*time.Second, line[2]+" prints what the guide shows", func() error {
			got := on[line[1]].run(scp + line[2])
			if matches(want, normal(slowLine.ReplaceAllString(got, ""))) {
				s.t.Logf("%s%s", line[0], got)
				return nil
			}
			if !strings.Contains(line[2], "status") { // only "wiberctl status" is retried, because its output can be out of date
				s.t.Fatalf("%s prints\n%s", line[2], got)
			}
			wait(500 * time.Millisecond)
			return errors.New(got)
		})
	}
}

// slowLine matches what apply and pub print if a busy machine responds late.
var slowLine = regexp.MustCompile(`(?m)^(Warning: .*\(no response\)|.*; still retrying).*\n`)

// hasProgram reports whether a program is installed. If it is not, a subtest is reported as skipped.
func hasProgram(t *testing.T, program string) (has bool) {
	t.Run(program, func(t *testing.T) {
		need(t, program)
		has = true
	})
	return has
}

// strangers checks that no port reveals a topic or its messages to a client that has no password.
// It also checks that only admin may use /cluster/share, through which controllers send each other
// their copies of the Cluster object.
func (s *spread) strangers() {
	s.manifest += "    - {name: audit, write: '*'}\n"
	s.apply(s.m2, "")
	s.awaitOutput(s.m3, "wiberctl get cluster shop -o yaml", "audit")
	s.m1.run("wiberctl pub secrets top-secret")
	const get = "GET /topics/secrets/messages HTTP/1.0\r\n\r\n"
	for port, request := range map[string]string{
		"8080": get, "9101": "HISTORY secrets\nQUIT\n", "9201": get, "9301": get,
		"9401": "\x00\x00\x00\x0e\x00\x03\x00\x01\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff", // a Kafka Metadata request for all topics
	} {
		for _, secure := range []bool{false, true} {
			if got := s.knock("m2:"+port, secure, request); strings.Contains(got, "secret") {
				s.t.Errorf("port %s, TLS %t: a stranger gets %q", port, secure, got)
			}
		}
	}
	uid := s.m1.run("wiberctl get cluster shop -o jsonpath={.metadata.uid}")
	body := fmt.Sprintf(`{"deleted":[{"uid":%q,"number":1,"purge":true}]}`, strings.TrimSpace(uid))
	for login, want := range map[[2]string]int{
		{"admin", "guess"}:                   http.StatusUnauthorized,
		{"audit", s.key().Password("audit")}: http.StatusForbidden,
	} {
		r, _ := http.NewRequest(http.MethodPost, "https://10.0.0.2:8080/cluster/share?cluster=shop", strings.NewReader(body))
		r.SetBasicAuth(login[0], login[1])
		r.Close = true
		var request strings.Builder
		r.Write(&request)
		if got := s.knock("m2:8080", true, request.String()); !strings.HasPrefix(got, fmt.Sprint("HTTP/1.1 ", want)) {
			s.t.Errorf("%s sends a tombstone and gets %q", login[0], got)
		}
	}
}

// knock sends a request from outside the machines, and returns what arrives until the connection is
// closed.
func (s *spread) knock(addr string, secure bool, request string) string {
	s.t.Helper()
	conn, err := s.dial(s.t.Context(), "tcp", addr)
	if err != nil {
		s.t.Fatal(err)
	}
	defer conn.Close()
	if secure {
		if conn, err = access.StartTLS(s.t.Context(), conn, addr, &tls.Config{InsecureSkipVerify: true}); err != nil {
			return err.Error()
		}
	}
	conn.SetDeadline(clock.Now().Add(busy * 10 * time.Second))
	io.WriteString(conn, request)
	got, err := io.ReadAll(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		s.t.Errorf("%s keeps a stranger's connection open after %q", addr, got)
	}
	return string(got)
}

func (s *spread) rollOut() {
	stop := s.publish("rollout")
	s.manifest += "  dedupIds: 5000\n"
	s.oneAtATime(func() { s.apply(s.m3, "--wait") })
	for _, m := range s.machines {
		// apply --wait has returned, so the nodes on all machines have been restarted.
		if out := m.run("wiberctl events"); !strings.Contains(out, "the settings changed") {
			s.t.Errorf("%s has not restarted its node:\n%s", m.name, out)
		}
	}
	s.awaitSetting("dedupIds", "5000")
	stop()
}

// restartOne restarts a node on its own machine. The node is usually back before the other machines
// probe it again, but they must still learn that it has not crashed.
func (s *spread) restartOne() {
	const field = "wiberctl get node n1 -o jsonpath={.status.%s}"
	s.awaitOutput(s.m1, "curl -s http://127.0.0.1:9301/v1/status | grep -o '\"state\": *\"alive\"' | wc -l", "3")
	restarts := s.m2.run(fmt.Sprintf(field, "restarts"))
	s.m1.run("wiberctl restart n1")
	s.awaitOutput(s.m2, fmt.Sprintf(field, "pid"), s.m1.run(fmt.Sprintf(field, "pid")))
	if now := s.m2.run(fmt.Sprintf(field, "restarts")); now != restarts {
		s.t.Errorf("m2 counted %s failures of n1 before the restart, and counts %s now", restarts, now)
	}
	s.awaitSetting("dedupIds", "5000")
}

func (s *spread) restartTwo() {
	stop := s.publish("restarts")
	s.oneAtATime(func() {
		var wg sync.WaitGroup
		for m, node := range map[*machine]string{s.m1: "n1", s.m2: "n2"} {
			wg.Go(func() {
				// A controller may refuse to restart its node if it has already noticed that the
				// other node is restarting.
				if out, err := m.try("wiberctl restart " + node); err != nil && !strings.Contains(out, "the quorum would be lost") {
					s.t.Error(err)
				}
			})
		}
		wg.Wait()
	})
	s.awaitSetting("dedupIds", "5000")
	stop()
}

func (s *spread) stopAndStart() {
	s.m1.run("wiberctl stop n3")
	s.m3.run("wiberctl wait node/n3 --for=jsonpath={.status.phase}=Stopped --timeout 2m")
	s.m2.run("wiberctl start n3")
	s.awaitSetting("nodes[2].stopped", "false")
}

func (s *spread) upOnLoopback() {
	s.m3.run("wiberctl down")
	if out := s.m3.run("wiberctl up -d"); !strings.Contains(out, "Warning: cluster shop is on several machines, but the others cannot reach this controller") {
		s.t.Errorf("up prints\n%s", out)
	}
	s.m3.run("wiberctl down")
	if out := s.m3.run("wiberctl up -d --listen 10.0.0.3:8080"); strings.Contains(out, "Warning") {
		s.t.Errorf("up --listen prints\n%s", out)
	}
	s.awaitSetting("dedupIds", "5000")
}

// oneAtATime runs f, which restarts each node at most once. It fails the test if two nodes are down
// at the same time.
func (s *spread) oneAtATime(f func()) {
	isDown := func(m *machine) bool {
		conn, err := s.dial(s.t.Context(), "tcp", m.name+":9301")
		if err == nil {
			conn.Close()
		}
		return errors.Is(err, syscall.ECONNREFUSED)
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ; ctx.Err() == nil; wait(20 * time.Millisecond) {
			for i, a := range s.machines {
				// Two nodes cannot be checked at the same instant, so the order is a, b, and a
				// again. If all three checks find their node down, a and b were down at the same
				// time.
				if b := s.machines[(i+1)%3]; isDown(a) && isDown(b) && isDown(a) {
					s.t.Errorf("the nodes on %s and %s are down at the same time", a.name, b.name)
					return
				}
			}
		}
	})
	f()
}

// returnWithAnotherHost turns m3 off, and starts it again at another address and without its data.
// The controller on m3 first runs with the wrong key, which "wiberctl status" must report. Once it
// has the right key, m3 rejoins the cluster.
func (s *spread) returnWithAnotherHost() {
	stop := s.publish("moves")
	s.m3.lose()
	s.m1.run("wiberctl wait node/n3 --for=jsonpath={.status.phase}=Unknown --timeout 2m")
	s.awaitOutput(s.m1, "wiberctl status", "the controller at 10.0.0.3:8080 cannot be reached")
	s.manifest = strings.NewReplacer("10.0.0.3", "10.0.0.13", "5000", "6000").Replace(s.manifest)
	if out := s.apply(s.m1, ""); !strings.Contains(out, "Warning: the controller at 10.0.0.13:8080 cannot be reached") {
		s.t.Errorf("apply does not warn:\n%s", out)
	}
	s.m3.boot("10.0.0.13")
	s.m3.run("rm -r .data; wiberctl controller -d --listen 10.0.0.13:8080")
	s.awaitOutput(s.m2, "wiberctl status", "the controller at 10.0.0.13:8080 has another key")
	s.m3.run("wiberctl down")
	startController(s.m3, "10.0.0.13")
	s.awaitSetting("dedupIds", "6000")
	stop()
}

// While m2 is off, missDeletion deletes the cluster with its data and creates a new cluster with
// the same name. When m2 returns, it must join the new cluster and keep no topics of the old one.
func (s *spread) missDeletion() {
	s.m2.lose()
	s.m3.run("wiberctl delete cluster shop --purge-data")
	s.m1.run("wiberctl wait cluster/shop --for=delete --timeout 2m")
	s.manifest = strings.Replace(s.manifest, "6000", "7000", 1)
	s.apply(s.m1, "")
	s.m2.boot("10.0.0.2")
	startController(s.m2, "10.0.0.2")
	s.awaitOutput(s.m2, "wiberctl get cluster shop -o jsonpath={.spec.dedupIds}", "7000")
	s.awaitSetting("dedupIds", "7000")
	if out := s.m2.run("wiberctl get topics"); strings.Contains(out, "secrets") {
		s.t.Errorf("the new cluster has topics of the deleted one:\n%s", out)
	}
}

// downInTurn runs "wiberctl down" on one machine after the other. No node may wait for permission
// to leave, even though stopping the second node leaves the cluster without a majority.
func (s *spread) downInTurn() {
	for i, m := range s.machines {
		out := m.run("wiberctl down")
		if !strings.Contains(out, fmt.Sprintf("node/n%d stopped\n", i+1)) {
			s.t.Errorf("down on %s prints\n%s", m.name, out)
		}
		if log := m.run(fmt.Sprintf("cat .data/n%d/logs/console.log", i+1)); strings.Contains(log, "not leaving yet") {
			s.t.Errorf("the node on %s has waited:\n%s", m.name, log)
		}
	}
}
