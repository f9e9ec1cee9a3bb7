package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The node on m1 has no controller: a shell loop restarts it, as systemd would. The controller on
// m2 only observes that node. It can show the node's status and logs and request a restart, but it
// refuses to kill or stop the node.
func TestObserverOfANodeWithoutController(t *testing.T) {
	t.Parallel()
	n := newNetwork(t)
	m1, m2 := n.add("m1", "10.0.0.1"), n.add("m2", "10.0.0.2")
	const manifest = "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: shop}\nspec:\n  nodes: [{id: n1, host: m1, port: 9101}]\n"
	const topic = "---\napiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: orders}\nspec: {partitions: 2}\n"
	for _, m := range n.machines {
		m.write("cluster.yaml", manifest)
		m.run("umask 077; echo " + strings.Repeat("01", 32) + " >wiber.key")
	}
	m1.run("(while :; do wiberctl node --id n1 --config cluster.yaml --key-file wiber.key; echo $? >>exits; done) >/dev/null 2>&1 &")
	m2.run("wiberctl controller -f cluster.yaml --key-file wiber.key >observer.log 2>&1 &")
	// awaitFile waits until a file on m2 matches a pattern, and returns its content.
	awaitFile := func(name, pattern string) (text string) {
		t.Helper()
		eventually(t, 30*time.Second, name+" matches "+pattern, func() error {
			b, _ := os.ReadFile(filepath.Join(m2.disk, name))
			if text = string(b); !regexp.MustCompile(pattern).MatchString(text) {
				return errors.New(text)
			}
			return nil
		})
		return text
	}
	expect := func(command, pattern string) {
		t.Helper()
		out, _ := m2.try("WIBER_KEY_FILE=wiber.key wiberctl " + command)
		if !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("wiberctl %s does not print %s:\n%s", command, pattern, out)
		}
		t.Logf("wiberctl %s\n%s", command, out)
	}

	awaitFile("observer.log", "controller started")
	expect("wait cluster/shop --for=condition=Ready --timeout 2m", "condition met")
	m2.run("wiberctl logs n1 -f >followed 2>&1 &")
	awaitFile("followed", "node is running")
	expect("kill n1", "it runs on m1")
	expect("stop n1", "only observes the nodes in cluster.yaml")
	expect("restart n1 --force", "node/n1 restarted")
	if exits := m1.run("cat exits"); exits != "75\n" {
		t.Errorf("the node exited with %q", exits)
	}
	followed := awaitFile("followed", `(?s)node is running.*forced by user request.*--- the node restarted.*node is running`)
	if strings.Count(followed, "node is running") != 2 {
		t.Errorf("lines are repeated:\n%s", followed)
	}
	expect("logs n1 -p -n 20", "forced by user request")
	expect("status", `n1 +Running .* m1\n`)

	m2.write("next.yaml", manifest+"  dedupIds: 5000\n"+topic)
	m2.run("mv next.yaml cluster.yaml")
	expect("wait topic/orders --for=create --timeout 2m", "condition met")
	eventually(t, 30*time.Second, "the observer shows that an update is pending", func() error {
		if out, _ := m2.try("WIBER_KEY_FILE=wiber.key wiberctl get nodes"); !strings.Contains(out, "update pending") {
			return errors.New(out)
		}
		return nil
	})

	m1.lose()
	expect("wait node/n1 --for=jsonpath={.status.phase}=Unknown --timeout 2m", "condition met")
	expect("logs n1", "not responding on m1")
	expect("describe node n1", "cannot reach it on m1")
	expect("down", "^controller stopped\n$")
	if exists := m2.run("ls .data"); exists != "controller\n" {
		t.Errorf("the observer has created %s", exists)
	}
}
