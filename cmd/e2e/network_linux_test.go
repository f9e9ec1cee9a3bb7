package e2e

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// network is a set of simulated machines in 10.0.0.0/24, connected by a Linux bridge. Its Linux
// namespaces have no names, so they disappear when the test process exits, and several networks can
// exist at the same time.
type network struct {
	t      *testing.T
	dir    string
	bridge *namespaces // the namespaces that contain the bridge, whose address is 10.0.0.254

	mu       sync.Mutex // guards machines and their addresses
	machines []*machine
}

// machine is a simulated computer with its own IP addresses, process ids and home folder. The home
// folder has the same path on all machines. Every machine can resolve the name of any machine to
// its current address.
type machine struct {
	net      *network
	name, ip string
	disk     string      // the path at which the test can access the machine's home folder
	system   *namespaces // nil while the machine is off
}

// namespaces is a set of three Linux namespaces: network, pid and mount. They exist until their
// first process, init, exits.
type namespaces struct{ init *exec.Cmd }

// newNetwork creates a network without machines. It skips the test if this process is not allowed
// to create the namespaces or the bridge.
func newNetwork(t *testing.T) *network {
	t.Helper()
	need(t, "ip", "nsenter", "mount")
	n := &network{t: t, dir: t.TempDir()}
	if err := os.Mkdir(n.home(), 0o755); err != nil {
		t.Fatal(err)
	}
	var err error
	// Give the bridge a fixed hardware address. Otherwise that address would change when machines
	// are added or removed.
	n.bridge, err = newNamespaces("ip link add br0 address 02:00:00:00:00:01 type bridge; ip addr add 10.0.0.254/24 dev br0; ip link set br0 up")
	if err != nil {
		t.Skipf("NOT TESTED: machines need root, for namespaces and a bridge: %v", err)
	}
	t.Cleanup(n.bridge.end)
	return n
}

// newNamespaces creates namespaces and runs a shell script in them.
func newNamespaces(script string, args ...string) (*namespaces, error) {
	// The final cat keeps the shell, and so the namespaces, alive. It reads a pipe from the test
	// process, so it exits when that process exits. While the shell waits for cat, it also reaps
	// orphaned processes, as init does.
	script = "set -e; mount --make-rprivate /; mount -t proc proc /proc; ip link set lo up; " + script + "; echo ready; cat; exit"
	cmd := exec.Command("sh", append([]string{"-c", script, "init"}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS}
	var problem bytes.Buffer
	cmd.Stderr = &problem
	if _, err := cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		err = cmd.Wait()
		return nil, fmt.Errorf("%w: %s", err, &problem)
	}
	return &namespaces{cmd}, nil
}

func (s *namespaces) pid() string { return strconv.Itoa(s.init.Process.Pid) }

// end kills all processes in the namespaces, and waits for them.
func (s *namespaces) end() {
	s.init.Process.Kill()
	s.init.Wait()
}

// configure runs a shell script in the network namespace of s. The script does not enter the pid
// namespace, so it can refer to processes by the pids that the test knows.
func (s *namespaces) configure(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("nsenter", "--target", s.pid(), "--net", "sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// inNetwork runs f in the network namespace at path. The sockets and processes that f creates belong
// to that namespace.
func inNetwork(path string, f func() error) error {
	done := make(chan error, 1)
	go func() {
		// Never unlock the thread. It then exits with this goroutine, so no other goroutine runs in
		// the changed network namespace.
		runtime.LockOSThread()
		ns, err := os.Open(path)
		if err == nil {
			defer ns.Close()
			err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET)
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

func (n *network) home() string  { return filepath.Join(n.dir, "home") }
func (n *network) hosts() string { return filepath.Join(n.dir, "hosts") }

// dial connects to a machine as an outside client would: it connects from the bridge's address,
// which belongs to no machine. The host in addr is an IP address or the name of a machine.
func (n *network) dial(ctx context.Context, kind, addr string) (conn net.Conn, err error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	for _, m := range n.machines {
		if m.name == host {
			host = m.ip
		}
	}
	n.mu.Unlock()
	err = inNetwork("/proc/"+n.bridge.pid()+"/ns/net", func() error {
		conn, err = new(net.Dialer).DialContext(ctx, kind, net.JoinHostPort(host, port))
		return err
	})
	return conn, err
}

// add starts a machine with an empty home folder.
func (n *network) add(name, ip string) *machine {
	n.t.Helper()
	m := &machine{net: n, name: name, disk: filepath.Join(n.dir, name)}
	if err := os.Mkdir(m.disk, 0o755); err != nil {
		n.t.Fatal(err)
	}
	n.mu.Lock()
	n.machines = append(n.machines, m)
	n.mu.Unlock()
	n.t.Cleanup(func() {
		if m.system != nil {
			m.system.end()
		}
		if n.t.Failed() {
			m.showLogs()
		}
	})
	m.boot(ip)
	return m
}

// setAddress makes the machine's name resolve to ip.
func (m *machine) setAddress(ip string) error {
	n := m.net
	n.mu.Lock()
	defer n.mu.Unlock()
	m.ip = ip
	hosts := "127.0.0.1 localhost\n"
	for _, other := range n.machines {
		hosts += fmt.Sprintf("%-15s %s\n", other.ip, other.name)
	}
	// Overwrite the file without truncating it, because machines may be reading it. No old text
	// remains at the end, because the new content is never shorter.
	f, err := os.OpenFile(n.hosts(), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(hosts)
	return err
}

// boot turns a machine on, with the given IP address. The machine still has its files, but runs no
// programs yet.
func (m *machine) boot(ip string) {
	n := m.net
	n.t.Helper()
	err := m.setAddress(ip)
	if err == nil {
		m.system, err = newNamespaces(`mount --bind "$1" "$2"; mount --bind "$3" /etc/hosts`, m.disk, n.home(), n.hosts())
	}
	if err != nil {
		n.t.Fatal(err)
	}
	// Derive the hardware address from the IP address. If a machine returns with the same IP
	// address, the other machines' ARP caches are then still valid.
	hardware := net.HardwareAddr(append([]byte{2, 0}, net.ParseIP(ip).To4()...))
	n.bridge.configure(n.t, fmt.Sprintf("ip link add %[1]s type veth peer name eth0 address %[2]s netns %[3]s; ip link set %[1]s master br0 up", m.name, hardware, m.system.pid()))
	m.system.configure(n.t, "ip addr add "+ip+"/24 dev eth0; ip link set eth0 up")
}

// lose turns a machine off without closing its connections, like a power failure.
func (m *machine) lose() {
	m.net.t.Helper()
	m.net.bridge.configure(m.net.t, "ip link del "+m.name)
	m.system.end()
	m.system = nil
}

// write writes a file in the machine's home folder.
func (m *machine) write(name, text string) {
	m.net.t.Helper()
	if err := os.WriteFile(filepath.Join(m.disk, name), []byte(text), 0o644); err != nil {
		m.net.t.Fatal(err)
	}
}

// command returns a shell command that runs in the machine's home folder, with wiberctl in the PATH.
func (m *machine) command(line string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--target", m.system.pid(), "--net", "--pid", "--mount", "sh", "-c", "cd; umask 022; "+line)
	cmd.Env = []string{"HOME=" + m.net.home(), "PATH=" + filepath.Dir(wiberctl) + ":" + os.Getenv("PATH")}
	return cmd
}

// try runs a shell command, and returns what it wrote to standard output and standard error.
func (m *machine) try(line string) (string, error) {
	out, err := m.command(line).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s$ %s: %w\n%s", m.name, line, err, out)
	}
	return string(out), err
}

// run is like try, but the command must succeed.
func (m *machine) run(line string) string {
	m.net.t.Helper()
	out, err := m.try(line)
	if err != nil {
		m.net.t.Fatal(err)
	}
	return out
}

// showLogs prints the end of each log in the home folder.
func (m *machine) showLogs() {
	filepath.WalkDir(m.disk, func(path string, _ fs.DirEntry, _ error) error {
		if strings.HasSuffix(path, ".log") {
			text, _ := os.ReadFile(path)
			m.net.t.Logf("--- %s\n%s", strings.TrimPrefix(path, m.net.dir), text[max(0, len(text)-4000):])
		}
		return nil
	})
}

func TestMachinesShareOnlyTheNetwork(t *testing.T) {
	t.Parallel()
	n := newNetwork(t)
	m1, m2 := n.add("m1", "10.0.0.1"), n.add("m2", "10.0.0.2")
	m1.run("touch file; sleep 1000 >/dev/null 2>&1 &")
	if out := m2.run("ls; cat /proc/[0-9]*/comm"); strings.Contains(out, "file") || strings.Contains(out, "sleep") {
		t.Errorf("m2 sees the files or processes of m1:\n%s", out)
	}
	m1.lose()
	m1.boot("10.0.0.11")
	if out := m1.run("ls; cat /proc/[0-9]*/comm"); !strings.Contains(out, "file") || strings.Contains(out, "sleep") {
		t.Errorf("after a boot, m1 should have its files but not its processes:\n%s", out)
	}
	if out := m2.run("getent hosts m1"); !strings.HasPrefix(out, "10.0.0.11 ") {
		t.Errorf("m1 resolves to %s", out)
	}
	eventually(t, 10*time.Second, "m1 refuses a connection", func() error {
		if _, err := n.dial(t.Context(), "tcp", "m1:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			return fmt.Errorf("dial returned %v", err)
		}
		return nil
	})
}
