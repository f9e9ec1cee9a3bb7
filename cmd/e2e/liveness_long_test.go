//go:build long

package e2e

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

// Three nodes with the default livenessTimeout get as many messages as they accept.
func TestNoNodeIsKilledUnderFullLoad(t *testing.T) {
	c := newCluster(t, manifest{spec: "  retention: {bytes: 128MiB}\n"})
	c.start()
	bench := c.commandContext(t.Context(), "bench", "pub", "--size", "1024", "--partitions", "4", "--publishers", "4",
		"--duration", cmp.Or(os.Getenv("WIBER_LOAD_DURATION"), "10m"))
	out, err := bench.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Errorf("the load has ended early: %v", err)
	}
	nodes, err := c.nodes()
	if err != nil || len(nodes) != 3 {
		t.Fatalf("%d nodes: %v", len(nodes), err)
	}
	for name, n := range nodes {
		if ended := n.Status.LastTermination; ended != nil {
			t.Errorf("%s has exited: %s", name, ended.Reason)
		}
		if strings.Contains(c.run("logs", name), "the node hangs") {
			t.Errorf("%s has reported that it hangs", name)
		}
	}
}
