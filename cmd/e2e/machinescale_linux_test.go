package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/key"
)

// A cluster with one controller per machine grows from one node to three. Then a machine dies, and a
// machine that leaves as well applies its replacement. The dead machine returns with its outdated copy.
func TestMachinesAreAddedAndReplaced(t *testing.T) {
	t.Parallel()
	s := newSpread(t)
	m4 := s.add("m4", "10.0.0.4")
	for _, m := range s.machines {
		m.write("wiber.key", strings.Repeat("01", key.Bytes))
		startController(m, m.ip)
	}
	list := func(numbers ...int) {
		s.manifest = "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: shop}\nspec:\n  shards: 1\n  nodes:\n"
		for _, i := range numbers {
			s.manifest += fmt.Sprintf("    - {id: n%d, host: 10.0.0.%[1]d, port: 9101}\n", i)
		}
	}
	list(1)
	s.apply(s.m1, "--wait")
	stop := s.publish("scaling")
	s.m1.run("wiberctl scale --replicas 3 --host 10.0.0.2 --host 10.0.0.3 --wait --timeout 4m")

	s.m3.lose()
	list(2, 4)
	s.apply(s.m1, "--wait")

	s.m3.boot("10.0.0.3")
	startController(s.m3, s.m3.ip)
	for _, m := range s.machines {
		s.awaitOutput(m, `echo "[$(wiberctl get nodes -o "jsonpath={.items[*].metadata.name}")]"`, "[n2 n4]")
	}
	m4.run("wiberctl wait cluster/shop --for=condition=Ready --timeout 2m")
	stop()
	if revision := m4.run("wiberctl get cluster shop -o jsonpath={.status.scaling.revision}"); strings.TrimSpace(revision) != "2" {
		t.Errorf("the layout has the revision %s after two changes", revision)
	}
	for m, folder := range map[*machine]string{s.m1: ".data/n1", s.m3: ".data/n3"} {
		m.run(fmt.Sprintf("ls %[1]s && wiberctl down --purge-data && ! ls %[1]s", folder))
	}
}
