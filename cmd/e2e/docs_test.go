package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// The test runs the commands in the console blocks (code blocks marked "console") of every page.
// Each command must print the output that its page shows. Each page gets a new cluster.
func TestConsoleBlocks(t *testing.T) {
	t.Parallel()
	for _, name := range consolePages(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text := readPage(t, name)
			steps := consoleSteps(name, text)
			if len(steps) == 0 || len(consoleFence.FindAllString(text, -1)) != strings.Count(text, "\n```console\n$ ") {
				t.Fatal("a console block would not run: begin each with the unindented line ```console, followed by a command after \"$ \"")
			}
			for _, program := range []string{"curl", "kcat", "python3", "node"} {
				if slices.ContainsFunc(steps, func(s step) bool { return strings.HasPrefix(s.command, program+" ") }) {
					need(t, program)
				}
			}
			if slices.ContainsFunc(steps, func(s step) bool { return strings.HasPrefix(s.command, debianPython+" ") }) {
				needKafkaPython(t)
			}
			runConsole(t, steps, fileBlocks(text))
		})
	}
}

// consoleFence matches the first line of a console block, in any form that Markdown allows.
var consoleFence = regexp.MustCompile("(?mi)^[ \t>]*(```+|~~~+) *console")

// consolePages returns the pages that have a console block, in the root folder and under docs.
func consolePages(t *testing.T) (pages []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS("../.."), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && name != "." && !strings.HasPrefix(name, "docs"):
			return fs.SkipDir
		case path.Ext(name) == ".md" && consoleFence.MatchString(readPage(t, name)):
			pages = append(pages, name)
		}
		return nil
	})
	if err != nil || !slices.Contains(pages, "README.md") || !slices.Contains(pages, "docs/start.md") {
		t.Fatalf("found console blocks in %v: %v", pages, err)
	}
	return pages
}

// readPage returns the text of a documentation page. name is the page's path, relative to the root
// of the repository.
func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// need skips the test in -short mode, or if one of the programs is not installed.
func need(t testing.TB, programs ...string) {
	t.Helper()
	if testing.Short() {
		t.Skip("it starts real clusters")
	}
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("NOT TESTED: " + program + " is not installed")
		}
	}
}

// step is a command in a console block, with its output.
type step struct {
	line    string // where the command is, such as "README.md:12"
	command string
	output  []string
}

var fileBlock = regexp.MustCompile("(?ms)^```[a-z]+\n(?:#|//) (\\S+\\.\\w+)\n(.*?)^```$")

// fileBlocks returns the example files on a page, by base name. An example file is a code block
// that starts with a comment containing only the file's name.
func fileBlocks(text string) map[string]string {
	files := map[string]string{}
	for _, m := range fileBlock.FindAllStringSubmatch(text, -1) {
		files[path.Base(m[1])] = m[2]
	}
	return files
}

// consoleSteps returns a step for each command in the console blocks of a page.
func consoleSteps(page, text string) []step {
	var steps []step
	inside := false
	for i, line := range strings.Split(text, "\n") {
		switch {
		case !inside:
			inside = line == "```console"
		case line == "```":
			inside = false
		case strings.HasPrefix(line, "$ "):
			steps = append(steps, step{line: fmt.Sprint(page, ":", i+1), command: line[2:]})
		case len(steps) > 0:
			last := &steps[len(steps)-1]
			last.output = append(last.output, line)
		}
	}
	return steps
}

// shell runs a command line with the folder bin at the front of the PATH, and returns its output.
func (c *cluster) shell(command, bin string) (string, error) {
	cmd := exec.Command("sh", "-c", command)
	cmd.Dir = c.dir
	cmd.Env = append(c.command().Env, "PATH="+bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	var out, problem bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &problem
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%w\n%s%s", err, out.String(), problem.String())
	}
	return out.String(), nil
}

// bin creates a folder that contains a link to wiberctl, and returns the folder's path, so that the
// caller can add it to the PATH.
func (c *cluster) bin() string {
	c.t.Helper()
	bin := filepath.Join(c.dir, "bin")
	if err := os.Mkdir(bin, 0o755); err != nil {
		c.t.Fatal(err)
	}
	if err := os.Symlink(wiberctl, filepath.Join(bin, "wiberctl")); err != nil {
		c.t.Fatal(err)
	}
	return bin
}

// realPorts returns a replacer that changes the port numbers used in the documentation to the ports
// of this cluster.
func (c *cluster) realPorts() *strings.Replacer {
	ports := []string{"8080", fmt.Sprint(c.gateway)}
	for i, node := range c.names {
		n := c.node[node]
		ports = append(ports, fmt.Sprint(9101+i), fmt.Sprint(n.Port), fmt.Sprint(9301+i), fmt.Sprint(n.HTTPPort), fmt.Sprint(9401+i), fmt.Sprint(n.KafkaPort))
	}
	return strings.NewReplacer(ports...)
}

// otherMachine matches a manifest's host field if its value does not start with 127, which means
// that the node is on another machine.
var otherMachine = regexp.MustCompile(`host: ([^1]|1[^2]|12[^7])`)

// startsCluster matches the commands with which a page starts its own cluster.
var startsCluster = regexp.MustCompile(`^(make run|wiberctl (up|apply|run) )`)

// runConsole runs the steps and checks their output. It runs them in a new folder that contains the
// given example files, and replaces the documentation's ports with free ones. It starts a cluster
// first, unless the first step does that.
func runConsole(t *testing.T, steps []step, files map[string]string) {
	c := newCluster(t, manifest{derivedPorts: true})
	short := "nodes:\n"
	for _, node := range c.names {
		short += fmt.Sprintf("  - {id: %s, host: 127.0.0.1, port: %d}\n", node, c.node[node].Port)
	}
	c.write("cluster.yaml", short)
	bin := c.bin()
	real := c.realPorts()
	for name, text := range files {
		// Manifests for other machines have their own tests. Here they would make the controller
		// connect to the real network.
		if !otherMachine.MatchString(text) {
			c.write(name, real.Replace(text))
		}
	}
	if !startsCluster.MatchString(steps[0].command) {
		c.run("up", "-d", "-f", "cluster.yaml")
	}
	for _, s := range steps {
		if s.command == "wiberctl up -d" {
			s.command += " -f cluster.yaml"
		}
		if s.command == "make run" {
			c.launch()
			c.awaitUp(t, s)
			continue
		}
		want := normal(strings.Join(s.output, "\n"))
		got, err := c.shell(real.Replace(s.command), bin)
		// A node's status may be up to a second old, so curl commands are retried.
		for begin := clock.Mono(); strings.HasPrefix(s.command, "curl http") && (err != nil || !matches(want, normal(got))) && clock.Mono()-begin < 5*time.Second; {
			wait(100 * time.Millisecond)
			got, err = c.shell(real.Replace(s.command), bin)
		}
		if err != nil {
			t.Errorf("%s: %s: %v", s.line, s.command, err)
		} else if !matches(want, normal(got)) {
			t.Errorf("%s: %s\nprints\n%s\nand the page shows\n%s", s.line, s.command, got, strings.Join(s.output, "\n"))
		}
	}
	if c.up != nil && strings.HasSuffix(steps[len(steps)-1].command, "wiberctl down") {
		c.up.Wait()
		c.up = nil
	}
}

// awaitUp waits until "wiberctl up" has printed the output that the page shows.
func (c *cluster) awaitUp(t *testing.T, s step) {
	t.Helper()
	eventually(t, 60*time.Second, "up prints what the page shows", func() error {
		log, err := os.ReadFile(filepath.Join(c.dir, "up.log"))
		if err != nil {
			return err
		}
		if want, got := normal(strings.Join(s.output, "\n")), normal(string(log)); !matches(want, got) {
			return fmt.Errorf("it prints\n%s", log)
		}
		return nil
	})
}

var (
	times   = regexp.MustCompile(`\b\d+(\.\d+)?(ms|µs|[smhd])(\d+[smhd])*\b`)
	numbers = regexp.MustCompile(`\d+`)
	spaces  = regexp.MustCompile(` +`)
	roles   = regexp.MustCompile(`\b(leader|follower)\b`)
	places  = regexp.MustCompile(`(?m)^[a-z]+(/\d+)?@\d+ `)
)

// normal masks what differs between runs: numbers, times, roles and column widths. Message
// positions such as orders/1@0 must match exactly, so their digits are first converted to letters,
// which are not masked.
func normal(text string) string {
	text = strings.TrimSpace(text)
	text = places.ReplaceAllStringFunc(text, func(place string) string {
		return strings.Map(func(r rune) rune {
			if '0' <= r && r <= '9' {
				return 'A' + r - '0'
			}
			return r
		}, place)
	})
	text = times.ReplaceAllString(text, "TIME")
	text = roles.ReplaceAllString(text, "ROLE")
	text = numbers.ReplaceAllString(text, "0")
	return spaces.ReplaceAllString(text, " ")
}

// matches compares two outputs. In want, … matches any text, including several lines.
func matches(want, got string) bool {
	pattern := regexp.QuoteMeta(want)
	pattern = strings.ReplaceAll(pattern, "…\n", "(?s:.*)")
	pattern = strings.ReplaceAll(pattern, "…", "(?s:.*)")
	return regexp.MustCompile("^" + pattern + "$").MatchString(got)
}

func TestMatches(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		want, got string
		match     bool
	}{
		{"17 in 0.4s", "3 in 12ms", true},
		{"orders/1@0 eps=4", "orders/1@0 eps=31", true},
		{"orders/1@0 eps=4", "orders/0@0 eps=4", false},
		{"orders@1 eps=4", "orders@2 eps=4", false},
		{"n1   leader   2s", "n2  follower  1m5s", true},
		{"…\nReady\n…", "x\nReady\ny", true},
		{"Ready", "Not Ready", false},
		{"node/n1 stopped", "node/n1 killed", false},
		{`{"code":"RANGE","at":99}`, `{"code":"RANGE","at":2}`, true},
		{`{"code":"RANGE"}`, `{"code":"NO_TOPIC"}`, false},
		{`[{"id":"n1",…},{"id":"n2","up":true}]`, `[{"id":"n1","up":false},{"id":"n2","up":true}]`, true},
		{`[{"id":"n1",…},{"id":"n2","up":true}]`, `[{"id":"n1","up":true},{"id":"n2","up":false}]`, false},
	} {
		if matches(normal(c.want), normal(c.got)) != c.match {
			t.Errorf("%q and %q", c.want, c.got)
		}
	}
}
