package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// bench is a cluster for benchmarks. Its nodes are started without a controller.
type bench struct {
	*cluster
	b     *testing.B
	nodes map[string]*exec.Cmd
	// wrap returns a command under which the node is run, such as strace. wrap may be nil.
	wrap func(node string) []string
	size int // size of each message, in bytes
	// pause is how long a client waits after each acknowledgement. It must be 0 unless
	// pubLoad.flight is 1.
	pause time.Duration
}

func newBench(b *testing.B, wrap func(b *bench, node string) []string) *bench {
	m := &bench{cluster: newCluster(b, manifest{derivedPorts: true}), b: b, nodes: map[string]*exec.Cmd{}, size: measureBytes}
	if wrap != nil {
		m.wrap = func(node string) []string { return wrap(m, node) }
	}
	for _, node := range m.names {
		m.start(node)
	}
	m.ready(m.names...)
	return m
}

// start starts a node.
func (m *bench) start(node string) {
	m.b.Helper()
	args := []string{wiberctl, "node", "--id", node, "--config", filepath.Join(m.dir, "cluster.yaml"), "--data-root", filepath.Join(m.dir, ".data")}
	if m.wrap != nil {
		args = append(m.wrap(node), args...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = m.dir // the nodes find their shared key in this folder
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		m.b.Fatal(err)
	}
	m.nodes[node] = cmd
}

// stop sends a signal to nodes and waits until they have exited.
func (m *bench) stop(sig syscall.Signal, nodes ...string) {
	for _, node := range nodes {
		syscall.Kill(-m.nodes[node].Process.Pid, sig)
	}
	for _, node := range nodes {
		m.nodes[node].Wait()
	}
}

// ready waits until nodes are ready. It checks every 2 ms.
func (m *bench) ready(nodes ...string) {
	m.b.Helper()
	ticker := clock.NewTicker(2 * time.Millisecond)
	defer ticker.Stop()
	begin := clock.Mono()
	for _, node := range nodes {
		url := m.nodeURL(node, "/readyz")
		for !answersOK(url) {
			if clock.Mono()-begin > time.Minute {
				m.b.Fatalf("%s is not ready after a minute", node)
			}
			<-ticker.C()
		}
	}
}

func answersOK(url string) bool {
	resp, err := httpClient.Get(url)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// lean is a minimal client for benchmarks: a plain TCP connection that sends the same publish
// request again and again. Each message has bench.size bytes.
type lean struct {
	conn    net.Conn
	in      *bufio.Reader
	request []byte
}

func (m *bench) dial(node, topic string) (*lean, error) {
	conn, err := net.Dial("tcp", m.addresses(node)[0])
	if err != nil {
		return nil, err
	}
	l := &lean{conn: conn, in: bufio.NewReaderSize(conn, 64<<10)}
	l.request = fmt.Appendf(nil, "PUBN %s %d\n%s\n", topic, m.size, bytes.Repeat([]byte{'x'}, m.size))
	if _, err := l.in.ReadSlice('\n'); err != nil {
		return nil, err
	}
	return l, nil
}

// send sends n requests.
func (l *lean) send(n int) error {
	for n > 0 {
		k := min(n, 256)
		if _, err := l.conn.Write(bytes.Repeat(l.request, k)); err != nil {
			return err
		}
		n -= k
	}
	return nil
}

// acked reads one acknowledgement.
func (l *lean) acked() error {
	line, err := l.in.ReadSlice('\n')
	if err == nil && !bytes.HasPrefix(line, []byte("+ACK ")) {
		err = fmt.Errorf("a publish is answered with %q", line)
	}
	return err
}

func measureTopic(i int) string { return fmt.Sprintf("m%d", i%measureTopics) }

// makeTopics publishes a message to every topic.
func (m *bench) makeTopics() {
	m.b.Helper()
	for i := range measureTopics {
		l, err := m.dial(m.names[0], measureTopic(i))
		if err == nil {
			err = errors.Join(l.send(1), l.acked(), l.conn.Close())
		}
		if err != nil {
			m.b.Fatal(err)
		}
	}
}

// pubLoad describes the load that a benchmark generates: a group of clients that publish.
type pubLoad struct {
	clients int
	flight  int                              // how many requests each client keeps in flight
	place   func(i int) (node, topic string) // returns where client i publishes
}

// spread distributes the clients over all nodes and topics.
func (m *bench) spread(i int) (node, topic string) {
	return m.names[i%len(m.names)], measureTopic(i / len(m.names))
}

// window holds the measurements from one call of bench.run.
type window struct {
	acks      int
	seconds   float64
	latencies []time.Duration
	cpu       time.Duration // processor time that all nodes used together
	// foreign is the processor time that was used by anything other than the nodes and the
	// benchmark, such as the kernel and other processes. It is a percentage of the machine's
	// capacity.
	foreign float64
}

// run lets the clients of l publish, first for the duration warmUp and then for the duration d. It
// returns the measurements of the second period only.
func (m *bench) run(l pubLoad, warmUp, d time.Duration) window {
	m.b.Helper()
	begin := clock.Mono() + warmUp
	end := begin + d
	var wg sync.WaitGroup
	times := make([][]time.Duration, l.clients)
	errs := make([]error, l.clients)
	for i := range l.clients {
		wg.Go(func() { times[i], errs[i] = m.publish(l, i, begin, end) })
	}
	wait(warmUp)
	at, cpu, own, all := clock.Mono(), m.cpu(), ownCPU(), machineCPU()
	wait(end - at)
	w := window{cpu: m.cpu() - cpu, seconds: (clock.Mono() - at).Seconds()}
	foreign := machineCPU() - all - w.cpu - (ownCPU() - own)
	w.foreign = max(0, 100*foreign.Seconds()/w.seconds/float64(runtime.NumCPU()))
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		m.b.Fatal(err)
	}
	for _, t := range times {
		w.latencies = append(w.latencies, t...)
	}
	slices.Sort(w.latencies)
	w.acks = len(w.latencies)
	return w
}

// publish runs client number i of the load l. The arguments begin and end are times on clock.Mono,
// and the client stops at end. The result has the latencies of the requests that were acknowledged
// between these two times.
func (m *bench) publish(l pubLoad, i int, begin, end time.Duration) ([]time.Duration, error) {
	c, err := m.dial(l.place(i))
	if err != nil {
		return nil, err
	}
	defer c.conn.Close()
	sent := make([]time.Duration, l.flight) // ring buffer of send times; responses arrive in order
	var took []time.Duration
	first := clock.Mono()
	for k := range sent {
		sent[k] = first
	}
	if err := c.send(l.flight); err != nil {
		return nil, err
	}
	for k := 0; ; {
		if err := c.acked(); err != nil {
			return nil, err
		}
		now, n := clock.Mono(), 0
		for {
			if now >= begin && now < end {
				took = append(took, now-sent[k])
			}
			sent[k] = now
			k = (k + 1) % l.flight
			n++
			if c.in.Buffered() == 0 || n == l.flight {
				break
			}
			if err := c.acked(); err != nil {
				return nil, err
			}
		}
		if now >= end {
			return took, nil
		}
		if m.pause > 0 {
			wait(m.pause)
			sent[0] = clock.Mono()
		}
		if err := c.send(n); err != nil {
			return nil, err
		}
	}
}

// cpu returns the processor time that all nodes have used.
func (m *bench) cpu() time.Duration { return m.cpuOf(m.names...) }

func (m *bench) cpuOf(nodes ...string) (sum time.Duration) {
	for _, node := range nodes {
		sum += processCPU(m.b, m.nodes[node].Process.Pid)
	}
	return sum
}

// processCPU returns the processor time that a process has used.
func processCPU(t testing.TB, pid int) (sum time.Duration) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	for _, f := range fields[11:13] { // user and system time, in hundredths of a second
		n, _ := strconv.Atoi(f)
		sum += time.Duration(n) * 10 * time.Millisecond
	}
	return sum
}

// ownCPU returns the processor time used by the test process, in which the benchmark's clients run.
func ownCPU() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// machineCPU returns the processor time that all processes have used.
func machineCPU() (sum time.Duration) {
	stat, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(stat), "\n")
	for i, f := range strings.Fields(line) {
		if i == 0 || i == 4 || i == 5 || i > 8 { // skip the label and the idle, iowait and guest columns
			continue
		}
		n, _ := strconv.Atoi(f)
		sum += time.Duration(n) * 10 * time.Millisecond
	}
	return sum
}

// memory returns a node's current resident memory and its peak resident memory, both in MB.
func (m *bench) memory(node string) (rss, peak float64) {
	return memoryOf(m.b, m.nodes[node].Process.Pid)
}

// totalMemory returns the resident memory of all nodes in MB.
func (m *bench) totalMemory() (sum float64) {
	for _, node := range m.names {
		rss, _ := m.memory(node)
		sum += rss
	}
	return sum
}

func memoryOf(t testing.TB, pid int) (rss, peak float64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(status)) {
		if f := strings.Fields(line); len(f) == 3 {
			kb, _ := strconv.ParseFloat(f[1], 64)
			switch f[0] {
			case "VmRSS:":
				rss = kb * 1024 / 1e6
			case "VmHWM:":
				peak = kb * 1024 / 1e6
			}
		}
	}
	return rss, peak
}
