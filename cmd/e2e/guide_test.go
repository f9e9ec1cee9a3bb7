package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// clientPrograms returns the example files of docs/clients.md, by file name.
func clientPrograms(t *testing.T) map[string]string {
	t.Helper()
	return fileBlocks(readPage(t, "docs/clients.md"))
}

// docs/clients.md has a Python and a JavaScript program that read a topic. After a lost connection,
// both continue without missing or repeating a message.
func TestGuideReaders(t *testing.T) {
	t.Parallel()
	for program, file := range map[string]string{"python3": "read.py", "node": "read.mjs"} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			need(t, program)
			c := startScratch(t, 1)
			bin := c.bin()
			c.readThrough(unreliable(t, c.gateway))
			if _, err := c.shell("seq 500 | wiberctl pub numbers - -q", bin); err != nil {
				t.Fatal(err)
			}
			reader := exec.CommandContext(limited(t), program, file, "numbers")
			reader.Dir, reader.Stderr = c.dir, t.Output()
			out, err := reader.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := reader.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				reader.Process.Kill()
				reader.Wait()
			}()
			lines := bufio.NewScanner(out)
			for i := 1; i <= 510; i++ {
				if i == 501 { // the reader has printed all 500 messages and is waiting for more
					if _, err := c.shell("seq 501 510 | wiberctl pub numbers - -q", bin); err != nil {
						t.Fatal(err)
					}
				}
				if !lines.Scan() || lines.Text() != fmt.Sprint(i) {
					t.Fatalf("message %d: the program prints %q", i, lines.Text())
				}
			}
		})
	}
}

// The worker program stores the result of each job exactly once, even if the workers are
// killed and restarted.
func TestGuideWorkers(t *testing.T) {
	t.Parallel()
	need(t, "python3")
	c := startScratch(t, 1)
	bin := c.bin()
	c.readThrough(unreliable(t, c.gateway))
	if _, err := c.shell("wiberctl create topic jobs --partitions 2 && seq 200 | wiberctl pub jobs - -q", bin); err != nil {
		t.Fatal(err)
	}
	start := func() (end func()) {
		var workers []*exec.Cmd
		for _, partition := range []string{"jobs/0", "jobs/1"} {
			w := exec.CommandContext(limited(t), "python3", "worker.py", partition)
			w.Dir, w.Stderr = c.dir, t.Output()
			if err := w.Start(); err != nil {
				t.Fatal(err)
			}
			workers = append(workers, w)
		}
		return func() {
			for _, w := range workers {
				w.Process.Kill()
				w.Wait()
			}
		}
	}
	results := func(done func(n int) bool) {
		eventually(t, 30*time.Second, "the workers have stored results", func() error {
			out, err := c.shell(`python3 -c 'import sqlite3
for row in sqlite3.connect("results.db").execute("SELECT count(*), count(DISTINCT job), coalesce(sum(result), 0) FROM results"): print(*row)'`, bin)
			if err != nil {
				return err // the table does not exist yet
			}
			var n, different, sum int
			if _, err := fmt.Sscan(out, &n, &different, &sum); err != nil {
				t.Fatal(err)
			}
			if n != different || n == 200 && sum != 2686700 {
				t.Fatalf("%d results of %d jobs, with the sum %d", n, different, sum)
			}
			if !done(n) {
				return fmt.Errorf("%d results", n)
			}
			return nil
		})
	}
	end := start()
	results(func(n int) bool { return n > 0 })
	end()
	end = start()
	defer end()
	results(func(n int) bool { return n == 200 })
}

// limited returns a context with a timeout, in case a program hangs.
func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second*busy)
	t.Cleanup(cancel)
	return ctx
}

// readThrough writes the example reader and worker programs to the cluster's folder. It changes
// them to connect to addr instead of the controller.
func (c *cluster) readThrough(addr string) {
	c.t.Helper()
	files := clientPrograms(c.t.(*testing.T))
	for _, name := range []string{"read.py", "read.mjs", "worker.py"} {
		c.write(name, strings.ReplaceAll(files[name], "127.0.0.1:8080", addr))
	}
}

// unreliable starts a proxy in front of a controller and returns the proxy's address. To test
// readers of server-sent events, the proxy breaks a connection in the middle of an event, up to
// three times in total. It also inserts a comment line (":") after each event, which readers must
// ignore.
func unreliable(t *testing.T, gateway int) (addr string) {
	t.Helper()
	var connections atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request, err := http.NewRequestWithContext(r.Context(), r.Method, fmt.Sprintf("http://127.0.0.1:%d%s", gateway, r.URL), r.Body)
		if err != nil {
			panic(err)
		}
		request.Header = r.Header
		answer, err := http.DefaultTransport.RoundTrip(request)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer answer.Body.Close()
		w.WriteHeader(answer.StatusCode)
		body, before := bufio.NewReader(answer.Body), int64(0)
		for {
			line, err := body.ReadBytes('\n')
			if n := connections.Load(); n < 3 && before > 10_000 && len(line) > 20 && connections.CompareAndSwap(n, n+1) {
				w.Write(line[:20])
				http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}
			if bytes.Equal(line, []byte("\n")) {
				line = []byte("\n:\n\n")
			}
			before += int64(len(line))
			w.Write(line)
			http.NewResponseController(w).Flush()
			if err != nil {
				return
			}
		}
	}))
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}

// The Go program of docs/clients.md works.
func TestGuideGo(t *testing.T) {
	t.Parallel()
	need(t)
	c, _ := startEmbedded(t, nil)
	program := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(program, []byte(c.realPorts().Replace(clientPrograms(t)["main.go"])), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "run", program).CombinedOutput(); err != nil || !strings.HasPrefix(string(out), "hello from Go\n") {
		t.Errorf("%v\n%s", err, out)
	}
}

// Nodes that are started without a controller form a cluster, as docs/deploy.md shows.
func TestGuideMachines(t *testing.T) {
	t.Parallel()
	need(t, "curl", "openssl")
	text := readPage(t, "docs/deploy.md")
	files := fileBlocks(text)
	_, section, _ := strings.Cut(text, "\n## Run nodes without a controller\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile("(?ms)^```sh\n(.*?)^```$").FindAllStringSubmatch(section, -1)
	if len(blocks) != 3 {
		t.Fatalf("the section has %d blocks: a key, nodes and clients are expected", len(blocks))
	}
	c := newCluster(t, manifest{derivedPorts: true})
	bin := c.bin()
	var places []string // pairs of an address on the page and the local address that replaces it
	for i, node := range c.names {
		host := fmt.Sprintf("10.0.0.%d", i+1)
		places = append(places,
			host+", port: 9101", fmt.Sprintf("127.0.0.1, port: %d", c.node[node].Port),
			host+":9101", fmt.Sprintf("127.0.0.1:%d", c.node[node].Port),
			host+":9301", fmt.Sprintf("127.0.0.1:%d", c.node[node].HTTPPort))
	}
	here := strings.NewReplacer(places...)
	c.write("machines.yaml", here.Replace(files["machines.yaml"]))
	if _, err := c.shell(blocks[0][1], bin); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(blocks[1][1]) {
		command, _, _ := strings.Cut(line, "#")
		args := strings.Fields(command)[1:]
		c.spawnNode(args[slices.Index(args, "--id")+1], c.command(args...))
	}
	out, err := c.shell("set -e\n"+here.Replace(blocks[2][1]), bin)
	if err != nil || !strings.Contains(out, "| hello from another machine\n") || !strings.Contains(out, `"spec":{"partitions":3`) {
		t.Errorf("%v\n%s", err, out)
	}
}

// The systemd unit file in docs/deploy.md passes "systemd-analyze verify".
func TestGuideService(t *testing.T) {
	t.Parallel()
	need(t, "systemd-analyze")
	files := fileBlocks(readPage(t, "docs/deploy.md"))
	unit := filepath.Join(t.TempDir(), "wiber.service")
	if err := os.WriteFile(unit, []byte(strings.ReplaceAll(files["wiber.service"], "/usr/local/bin/wiberctl", wiberctl)), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("systemd-analyze", "verify", "--man=no", unit).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}
