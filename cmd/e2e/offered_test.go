package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// Programs and scripts that were written for 21388d6d work with today's cluster.
func TestClientsOfFirstRelease(t *testing.T) {
	program := releasedProgram(t, releaseMetaDB)
	t.Parallel()
	c := newCluster(t, manifest{})
	c.start()
	run := func(program, input string, args ...string) string {
		t.Helper()
		cmd := c.command(args...)
		var stderr strings.Builder
		cmd.Path, cmd.Stdin, cmd.Stderr = program, strings.NewReader(input), &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Errorf("%s %q: %v\n%s", program, args, err, &stderr)
		}
		return string(out)
	}
	want := func(got string, parts ...string) {
		t.Helper()
		for _, part := range parts {
			if !strings.Contains(got, part) {
				t.Errorf("no %q in:\n%.2000s", part, got)
			}
		}
	}

	var lines strings.Builder
	for i := range 1200 {
		fmt.Fprintln(&lines, i)
	}
	want(run(program, lines.String(), "pub", "numbers", "-q"), "1200 messages acknowledged")
	want(run(wiberctl, "last\n", "pub", "numbers"), "numbers@1200 ")
	lines.WriteString("last\n")
	for _, args := range [][]string{{"history", "numbers"}, {"sub", "numbers", "--from", "earliest", "--limit", "1201"}} {
		if got := run(program, "", append(args, "-o", "value")...); got != lines.String() {
			t.Errorf("%s printed %d bytes, want %d", args[0], len(got), lines.Len())
		}
	}
	const topic = "apiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: orders}\nspec: {partitions: 3}\n"
	want(run(program, topic, "apply", "-f", "-"), "orders created")
	want(run(program, "", "pub", "orders", "tea", "--key", "table-7"), "orders/0@0 ")
	want(run(program, "", "get", "nodes"), "n1", "n2", "n3", "Running")
	want(run(program, "", "get", "topics"), "numbers", "orders")
	want(run(wiberctl, run(program, "", "get", "topics", "-o", "yaml"), "apply", "-f", "-"), "orders unchanged")

	// A producer without an epoch resends a message that is older than the remembered receipts.
	var requests strings.Builder
	for seq := 1; seq <= 1100; seq++ {
		fmt.Fprintf(&requests, "PUBN till 1 p=till-4 seq=%d noack\nx\n", seq)
	}
	requests.WriteString("PUBN till 1 p=till-4 seq=1\nx\nPUBN till 1 p=till-4 seq=1100\nx\nPUBN till 1 p=till-4 seq=1102\nx\nPUBN till 1 p=new seq=2\nx\nQUIT\n")
	conn, err := net.Dial("tcp", c.addresses("n2")[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(conn, requests.String())
	replies := bufio.NewScanner(conn)
	for _, parts := range [][]string{{"+HELLO"}, {"+ACK till - ", "dup=1"}, {"+ACK till 1099 ", "dup=1"}, {"-ERR GAP expected=1101"}, {"-ERR GAP expected=1"}, {"+BYE"}} {
		replies.Scan()
		want(replies.Text(), parts...)
	}

	response, err := httpClient.Post(c.url("/cluster/start"), "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	if response.Body.Close(); response.StatusCode != http.StatusOK {
		t.Errorf("POST /cluster/start with {}: %s", response.Status)
	}
}

// Nodes that are started by hand with one data root share a key, whatever their working folders,
// and a controller with another key adopts them.
func TestNodesWithOwnDataRootAreAdopted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{spec: "  dataRoot: elsewhere\n"})
	root := filepath.Join(c.dir, "elsewhere")
	for _, node := range c.names[:2] { // the controller starts the third one
		cmd := c.nodeCommand(node, "--data-root", root, "--bootstrap", "n1,n2")
		cmd.Dir = filepath.Join(c.dir, "shell-"+node)
		if err := os.Mkdir(cmd.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		c.spawnNode(node, cmd)
	}
	for node := range c.byHand {
		eventually(t, 30*time.Second, node+" answers", func() error { _, err := c.status(node); return err })
	}
	c.startAndApply()
	c.run("wait", "cluster/e2e", "--for=condition=Ready")
	for node, cmd := range c.byHand {
		if pid := c.pid(node); pid != cmd.Process.Pid {
			t.Errorf("%s has pid %d, want %d", node, pid, cmd.Process.Pid)
		}
	}
	c.run("pub", "orders", "tea")

	// The next controller also restarts nodes with their key.
	c.killController()
	c.launchController()
	c.awaitController()
	c.awaitReady(c.names...)
	c.run("restart", "n1")
	c.run("wait", "cluster/e2e", "--for=condition=Ready")
	if out := c.run("get", "cluster", "-o", "json"); !strings.Contains(out, "the nodes use the key file "+c.dir) {
		t.Errorf("the status does not name the key file:\n%s", out)
	}
	c.run("down", "--purge-data")
	if left, _ := os.ReadDir(root); len(left) > 0 {
		t.Errorf("the purge left %v", left)
	}
}
