package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/proc/proctest"
	"github.com/wiber/wiber/timesvc"
)

// TestMain lets the test binary act as wiberctl. That includes running as a node, because the
// controller starts its nodes from a copy of its own executable, which here is the test binary.
func TestMain(m *testing.M) {
	program := func() { os.Exit(Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)) }
	if len(os.Args) > 1 && (os.Args[1] == "controller" || os.Args[1] == "node") {
		program()
	}
	testscript.Main(m, map[string]func(){"wiberctl": program, "slowcontroller": slowController})
}

// slowController imitates a controller that is slow to shut down. It listens on GATEWAY_PORT. When
// it is asked to shut down, it closes the port, waits a moment, writes the file "ended" and exits.
func slowController() {
	self, err := proc.NewOS().Identify(os.Getpid())
	if err != nil {
		panic(err)
	}
	asked := make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Server", apiserver.ServerName) })
	mux.HandleFunc("POST /cluster/shutdown", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(apiserver.Shutdown{Identity: self, Stopped: []string{"demo/n1"}})
		close(asked)
	})
	server := &http.Server{Addr: "127.0.0.1:" + os.Getenv("GATEWAY_PORT"), Handler: mux}
	go server.ListenAndServe()
	<-asked
	_ = server.Shutdown(context.Background())
	_ = pause(context.Background(), timesvc.NewSystem(timesvc.Skew{}), 500*time.Millisecond)
	_ = os.WriteFile("ended", nil, 0o644)
}

// TestScripts runs the scripts in testdata with the real program, so controllers and nodes are
// separate processes. Each script gets a cluster.yaml with three nodes, a one.yaml with one node,
// free ports for them (PORT1..PORT3, HTTP1..HTTP3), and other free ports in GATEWAY_PORT and SPARE.
func TestScripts(t *testing.T) {
	if signal.Ignored(syscall.SIGHUP) {
		// Under nohup, this process ignores SIGHUP. Child processes would inherit that setting and
		// miss the SIGHUP that scripts send. If this process installs a handler, its children start
		// with the default handling of SIGHUP instead.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup:               setUpScript,
		Condition: func(name string) (bool, error) {
			if name != "root" {
				return false, fmt.Errorf("unknown condition %q", name)
			}
			return os.Geteuid() == 0, nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"certificate": writeCertificate,
			"damage":      damage,
			"eventually":  eventually,
			"otheruser":   runAsOtherUser,
			"occupy":      occupy,
			"release":     release,
		},
	})
}

// quickScripts are the scripts that also run under -short.
var quickScripts = []string{"get", "groups", "names", "node", "page", "settings", "terminal", "usage", "version"}

func setUpScript(env *testscript.Env) error {
	if testing.Short() && !slices.Contains(quickScripts, strings.TrimPrefix(filepath.Base(env.WorkDir), "script-")) {
		env.T().Skip("runs processes for seconds")
	}
	port, held, err := proctest.FreePorts("127.0.0.1", 3)
	if err != nil {
		return err
	}
	env.Defer(func() { held.Close() })
	env.Values[occupied{}] = new(listenerBox)
	env.Setenv("NO_COLOR", "1")
	env.Setenv("GATEWAY_PORT", strconv.Itoa(port+9))
	env.Setenv("SPARE", strconv.Itoa(port+8))
	three, one := "nodes:\n", "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: one}\nspec:\n  nodes:\n"
	for i := range 3 {
		env.Setenv(fmt.Sprintf("PORT%d", i+1), strconv.Itoa(port+i))
		env.Setenv(fmt.Sprintf("HTTP%d", i+1), strconv.Itoa(port+i+200))
		env.Setenv(fmt.Sprintf("KAFKA%d", i+1), strconv.Itoa(port+i+300))
		line := fmt.Sprintf("  - {id: n%d, host: 127.0.0.1, port: %d}\n", i+1, port+i)
		three += line
		if i == 0 {
			one += "  " + line
		}
	}
	for name, text := range map[string]string{"cluster.yaml": three, "one.yaml": one} {
		if err := os.WriteFile(filepath.Join(env.WorkDir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	env.Defer(func() {
		if left := endProcessesIn(env.WorkDir); len(left) > 0 {
			env.T().Fatal("processes are still running: ", left)
		}
	})
	return nil
}

// endProcessesIn kills the controllers and nodes that a script has left running, and returns those
// that do not exit. A controller may start a node just before it is killed, so one pass is not enough.
func endProcessesIn(folder string) (left []int) {
	clock := timesvc.NewSystem(timesvc.Skew{})
	for left = processesIn(folder); len(left) > 0 && clock.Mono() < time.Minute; left = processesIn(folder) {
		for _, pid := range left {
			syscall.Kill(pid, syscall.SIGKILL)
		}
		_ = pause(context.Background(), clock, 20*time.Millisecond)
	}
	return left
}

// processesIn returns the processes that have a folder in their command lines. The working directory
// counts too, because the command line of a process is empty for a moment while it starts.
func processesIn(folder string) (pids []int) {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		text, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		where := string(text)
		if err == nil && where == "" {
			where, _ = os.Readlink(filepath.Join("/proc", e.Name(), "cwd"))
		}
		if strings.Contains(where+"/", folder+"/") {
			pids = append(pids, pid)
		}
	}
	return pids
}

// eventually is a script command that runs a program repeatedly until the program succeeds and its
// output matches a regular expression:
//
//	eventually 20s 'n1 +True' wiberctl get nodes
//
// With a leading "!", it waits until the output does not match.
func eventually(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) < 3 {
		ts.Fatalf("usage: eventually DURATION REGEXP PROGRAM [ARGUMENT…]")
	}
	limit, err := time.ParseDuration(args[0])
	ts.Check(err)
	pattern, err := regexp.Compile("(?m)" + args[1])
	ts.Check(err)
	clock := timesvc.NewSystem(timesvc.Skew{})
	var out []byte
	for clock.Mono() < 4*limit { // a busy machine needs longer
		cmd := exec.Command(args[2], args[3:]...)
		cmd.Dir = ts.MkAbs(".")
		cmd.Env = scriptEnviron(ts)
		if cmd.Path, err = lookPath(ts, args[2]); err != nil {
			ts.Fatalf("%v", err)
		}
		began := clock.Mono()
		out, err = cmd.CombinedOutput()
		if pattern.Match(out) != neg && err == nil {
			return
		}
		// Each attempt starts a process, so a long wait or a busy machine gets fewer of them.
		ts.Check(pause(context.Background(), clock, min(max(50*time.Millisecond, clock.Mono()-began, began/4), 300*time.Millisecond)))
	}
	ts.Fatalf("timed out after %s waiting for %q; the last output is\n%s", limit, args[1], out)
}

// runAsOtherUser is like the script command exec, but runs the program as another user. It gives
// that user access to the script's folder. It works only if the test runs as root.
func runAsOtherUser(ts *testscript.TestScript, neg bool, args []string) {
	wiberctl, err := lookPath(ts, "wiberctl")
	ts.Check(err)
	for _, path := range []string{ts.Getenv("WORK"), filepath.Dir(wiberctl)} {
		for ; path != filepath.Clean(os.TempDir()) && path != "/"; path = filepath.Dir(path) {
			ts.Check(os.Chmod(path, 0o755))
		}
	}
	err = ts.Exec("setpriv", append([]string{"--reuid=65534", "--regid=65534", "--clear-groups"}, args...)...)
	if (err != nil) != neg {
		ts.Fatalf("%s: %v", strings.Join(args, " "), err)
	}
}

// scriptEnviron returns the environment of a script's programs.
func scriptEnviron(ts *testscript.TestScript) []string {
	var env []string
	for _, name := range []string{"NO_COLOR", "GATEWAY_PORT", "HOME", "PATH", "WORK"} {
		env = append(env, name+"="+ts.Getenv(name))
	}
	return env
}

// lookPath finds a program in the script's PATH, which contains wiberctl.
func lookPath(ts *testscript.TestScript, name string) (string, error) {
	for _, dir := range filepath.SplitList(ts.Getenv("PATH")) {
		if path := filepath.Join(dir, name); isExecutable(path) {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not on the PATH", name)
}

func isExecutable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// occupied is the key under which a script's environment stores the listener that occupy opens.
type occupied struct{}

type listenerBox struct{ io.Closer }

// occupy is the script command "occupy PORT [peer-udp]". It listens on TCP port PORT, so that the
// program under test finds that port in use. With peer-udp, it listens on UDP port PORT+100
// instead. That is a node's peer port if PORT is the node's client port.
func occupy(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) == 0 || len(args) > 2 || len(args) == 2 && args[1] != "peer-udp" {
		ts.Fatalf("usage: occupy PORT [peer-udp]")
	}
	var closer io.Closer
	var err error
	if len(args) == 1 {
		closer, err = net.Listen("tcp", net.JoinHostPort("127.0.0.1", args[0]))
	} else {
		port, bad := strconv.Atoi(args[0])
		ts.Check(bad)
		closer, err = net.ListenPacket("udp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port+100)))
	}
	ts.Check(err)
	ts.Defer(func() { closer.Close() })
	ts.Value(occupied{}).(*listenerBox).Closer = closer
}

// release closes the occupied port.
func release(ts *testscript.TestScript, _ bool, _ []string) {
	ts.Check(ts.Value(occupied{}).(*listenerBox).Close())
}

// damage is the script command "damage FILE OFFSET|TEXT". It changes one byte of a file, even while
// a node is using the file. It changes the byte at OFFSET, or the first byte of the first
// occurrence of TEXT. FILE may be a pattern: damage then changes the first matching file that
// contains the offset or the text.
func damage(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: damage FILE OFFSET|TEXT")
	}
	files, err := filepath.Glob(ts.MkAbs(args[0]))
	ts.Check(err)
	for _, path := range files {
		data, err := os.ReadFile(path)
		ts.Check(err)
		offset, err := strconv.Atoi(args[1])
		if err != nil {
			offset = bytes.Index(data, []byte(args[1]))
		}
		if offset < 0 || offset >= len(data) {
			continue
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		ts.Check(err)
		_, err = f.WriteAt([]byte{data[offset] ^ 0xff}, int64(offset))
		ts.Check(errors.Join(err, f.Close()))
		return
	}
	ts.Fatalf("%s: no file has %s", args[0], args[1])
}
